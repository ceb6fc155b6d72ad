//! Judges, when all members have finished, why the group has passed each record.
//!
//! Each count from 1 to that of a delivery was a delivery, too. If no member has seen it, it needs a
//! fetch of its own that got no answer. The first may also be an operator's release of a delayed record.

use super::{Judge, Place, Queue, Task, Time, Verdict, about_task};

/// What a dead letter says.
#[derive(Clone, Copy, Debug)]
pub struct Letter {
    /// The record.
    pub place: Place,
    /// Its delivery count.
    pub count: i16,
    /// Why it was given up.
    pub cause: Cause,
    /// Whether the letter has a key or a value.
    pub has_copy: bool,
}

/// Why a record was given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member has rejected it.
    Rejected,
    /// Its last delivery has failed.
    Limit,
    /// It has left the log.
    Deleted,
}

impl Queue {
    /// The dead-letter topic tells of a record.
    pub fn letter(&mut self, letter: Letter, judge: &mut Judge) {
        let _about = about_task(letter.place);
        let (Letter { place, count, .. }, limit) = (letter, self.rules.delivery_limit);
        self.tasks.entry(place).or_default().letters += 1;
        let task = &self.tasks[&place];
        let has_cause = match letter.cause {
            Cause::Rejected => task.said.iter().any(|it| it.verdict == Verdict::Reject),
            Cause::Limit => count == limit,
            Cause::Deleted => self.may_be_deleted(place),
        };
        // After a reset, the letter may be of another generation than the accept.
        let is_accepted = self.generation == 0
            && (task.said.iter()).any(|it| it.verdict == Verdict::Accept && it.had_lock);
        let is_true = has_cause
            && !is_accepted
            && (i16::from(letter.cause != Cause::Deleted)..=limit).contains(&count)
            && self.may_have_had(place, count, None, Time::MAX)
            && (letter.has_copy || self.may_be_gone(place));
        judge.check("SH10", is_true, || format!("{letter:?} follows {task:?}"));
    }

    /// All dead letters are read. Returns for each record that the group had to finish whether fetches
    /// without an answer would have excused a skip.
    pub fn audit(&self, judge: &mut Judge) -> Vec<bool> {
        let (limit, mut excused) = (self.rules.delivery_limit, Vec::new());
        for (&place, task) in &self.tasks {
            for it in &task.deliveries {
                let is_counted =
                    self.may_have_had(place, it.count, Some(it.generation), it.received);
                judge.check("SH3", is_counted, || {
                    format!("{it:?} counts deliveries that nobody has got: {task:?}")
                });
            }
            let mut given_up = 0;
            for (&generation, at) in &task.passed {
                let Some(at) = at.filter(|_| place.1 >= self.floors[&(generation, place.0)]) else {
                    continue;
                };
                excused.push(self.unseen_max(place, at) >= limit as usize);
                let is_accepted = task.may_be(Verdict::Accept, generation, at);
                let has_reason = is_accepted
                    || task.may_be(Verdict::Reject, generation, at)
                    || self.may_have_had(place, limit, Some(generation), at);
                judge.check("SH6", has_reason, || {
                    let _about = about_task(place);
                    format!("the group has passed {place:?} after {task:?}")
                });
                given_up += usize::from(!is_accepted);
            }
            if self.rules.dead_letters && given_up > 0 {
                judge.check("SH10", task.letters >= given_up, || {
                    let _about = about_task(place);
                    format!("{place:?} lacks a dead letter after {task:?}")
                });
            }
        }
        excused
    }

    /// Whether the record can have had `count` deliveries by `until`, in this generation or in any.
    fn may_have_had(&self, place: Place, count: i16, generation: Option<u32>, until: Time) -> bool {
        let is_unseen = |count: &i16| {
            let mut all = self.tasks[&place].deliveries.iter();
            !all.any(|it| it.count == *count && generation.is_none_or(|own| own == it.generation))
        };
        let first = 1 + i16::from(self.may_have_lost_delay(place));
        (first..=count).filter(is_unseen).count() <= self.unseen_max(place, until)
    }

    /// How many fetches can have delivered the record by `until`, unseen.
    fn unseen_max(&self, place: Place, until: Time) -> usize {
        let number = self.tasks[&place].number.unwrap_or(0);
        let fetches = self.unanswered.values().filter(|it| {
            it.partitions.contains(&place.0) && it.sent <= until && number < it.numbers_end
        });
        fetches.count()
    }
}

impl Task {
    /// Whether such an acknowledgement can have taken effect in this generation by `until`.
    fn may_be(&self, verdict: Verdict, generation: u32, until: Time) -> bool {
        self.said.iter().any(|it| {
            let is_late = it.about.generation < generation && it.done.is_none();
            it.verdict == verdict
                && it.sent <= until
                && (it.about.generation == generation || is_late)
        })
    }
}
