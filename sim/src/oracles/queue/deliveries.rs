//! Judges deliveries and the answers to acknowledgements.
//!
//! A deposed leader can still deliver records that its successor has finished. So most checks concern
//! *current* deliveries: their node was the newest leader from the request to the response.

use std::ops::Range;

use super::{Judge, Place, Queue, Time, about_task};

/// `ottla.share.backoff.max.ms`.
pub const BACKOFF_MS_MAX: u64 = 600;

/// A record in a response.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The record.
    pub place: Place,
    /// The delivery count.
    pub count: i16,
    /// The generation in which the session was opened.
    pub generation: u32,
    /// The term of the leader, if the delivery is current.
    pub term: Option<u32>,
    /// When the request was sent.
    pub asked: Time,
    /// The lock has begun or was renewed after this time.
    pub locked: Time,
    /// When the response arrived.
    pub received: Time,
}

/// What a member says about a record. The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The response had no record for the offset.
    Gap = 0,
    /// It is done.
    Accept = 1,
    /// Another attempt may succeed.
    Release = 2,
    /// No attempt will succeed.
    Reject = 3,
    /// The member needs more time.
    Renew = 4,
}

/// A certain answer to the acknowledgements of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// They have succeeded.
    Done,
    /// The member does not hold all the records.
    NotHeld,
    /// The session is gone.
    NoSession,
}

#[derive(Debug)]
pub(super) struct Said {
    pub verdict: Verdict,
    pub about: Delivery,
    pub sent: Time,
    /// When it has succeeded. Without that, it can take effect at any later time.
    pub done: Option<Time>,
    /// Whether the member had the lock for certain.
    pub had_lock: bool,
}

/// A fetch without an answer. It may have delivered each record of its partitions once.
#[derive(Debug)]
pub(super) struct Fetch {
    node: i32,
    pub partitions: Vec<i32>,
    pub sent: Time,
    /// Records with this number or a higher one were written after the process of its node had ended.
    pub numbers_end: usize,
}

impl Queue {
    /// A number that changes when a process of the node ends.
    #[must_use]
    pub fn process_of(&self, node: i32) -> u32 {
        self.stops.get(&node).copied().unwrap_or(0)
    }

    /// The process of a node has ended, and its sessions with it.
    pub fn stopped(&mut self, node: i32) {
        *self.stops.entry(node).or_default() += 1;
        for fetch in self.unanswered.values_mut().filter(|it| it.node == node) {
            fetch.numbers_end = fetch.numbers_end.min(self.written.len());
        }
    }

    /// A member has sent a fetch in a session of this process. Returns the number of the fetch.
    pub fn fetching(
        &mut self,
        (node, process): (i32, u32),
        partitions: Vec<i32>,
        now: Time,
    ) -> u64 {
        self.fetches += 1;
        if process == self.process_of(node) {
            let fetch = Fetch {
                node,
                partitions,
                sent: now,
                numbers_end: usize::MAX,
            };
            self.unanswered.insert(self.fetches, fetch);
        }
        self.fetches
    }

    /// The member has the answer, and will tell of each record in it.
    pub fn fetched(&mut self, number: u64) {
        self.unanswered.remove(&number);
    }

    /// The response has no record for an offset that the member has acquired.
    pub fn missed(&self, place: Place, judge: &mut Judge) {
        let _about = about_task(place);
        judge.check("SH13", self.may_be_compacted(place), || {
            format!("{place:?} was acquired, and the response lacks its record")
        });
    }

    /// A member has acquired an offset in the present generation.
    pub fn delivered(&mut self, delivery: &Delivery, judge: &mut Judge) {
        let _about = about_task(delivery.place);
        let (place, rules) = (delivery.place, self.rules);
        judge.check(
            "SH3",
            (1..=rules.delivery_limit).contains(&delivery.count),
            || {
                format!(
                    "{delivery:?} is beyond the limit of {}",
                    rules.delivery_limit
                )
            },
        );
        let sought = self.sought.get(&place.0);
        judge.check("SH4", sought <= Some(&place.1), || {
            format!("{delivery:?} follows a reset to {sought:?}")
        });
        if let Some(written) = self.written_at(place).filter(|_| rules.delay_ms > 0) {
            let has_waited = delivery.received >= written.sent + at_least(rules.delay_ms);
            let is_released = delivery.count > 1 && self.may_have_lost_delay(place);
            judge.check("SH12", has_waited || is_released, || {
                format!("{delivery:?} comes before the delay of {written:?} is over")
            });
        }
        self.has_reached(place);
        self.tasks.entry(place).or_default();
        if delivery.term.is_some() && !self.may_be_deleted(place) {
            self.judge_repetition(delivery, judge);
            self.judge_backoff(delivery, judge);
            self.judge_order(delivery, judge);
        }
        (self.tasks.entry(place).or_default().deliveries).push(delivery.clone());
    }

    /// A member has got these deliveries in one response.
    pub fn responded(&self, all: &[&Delivery], judge: &mut Judge) {
        // With a limit of 2, one failure says too little about a record.
        let is_last = |it: &&Delivery| it.count > 2 && it.count == self.rules.delivery_limit;
        if all.iter().any(is_last) {
            judge.check("SH15", all.len() == 1, || {
                format!("one response has {all:?}")
            });
        }
    }

    fn judge_repetition(&self, delivery: &Delivery, judge: &mut Judge) {
        let task = &self.tasks[&delivery.place];
        let twin = task.deliveries.iter().find(|it| delivery.follows(it, 0));
        judge.check("SH2", twin.is_none(), || {
            format!("{delivery:?} repeats {twin:?}")
        });
        let known = task.said.iter().filter(|it| {
            it.about.generation == delivery.generation
                && it.done.is_some_and(|at| at <= delivery.asked)
        });
        for said in known {
            let (invariant, holds) = match said.verdict {
                Verdict::Release => ("SH3", said.about.count < delivery.count),
                Verdict::Renew => continue,
                _ => ("SH4", false),
            };
            judge.check(invariant, holds, || {
                format!("{delivery:?} follows {said:?}")
            });
        }
    }

    /// A new leader does not wait for the rest of a back-off, and an operator's release has none.
    fn judge_backoff(&self, delivery: &Delivery, judge: &mut Judge) {
        let task = &self.tasks[&delivery.place];
        let last = task.deliveries.iter().find(|it| delivery.follows(it, 1));
        let Some(last) = last.filter(|it| self.rules.backoff_ms > 0 && !self.may_be_taken(it))
        else {
            return;
        };
        let held = (task.said.iter()).filter(|it| it.had_lock && delivery.follows(&it.about, 1));
        let held_until = held.map(|it| it.sent).fold(last.asked, Ord::max);
        let ms = (self.rules.backoff_ms << (last.count - 1).clamp(0, 10)).min(BACKOFF_MS_MAX);
        judge.check(
            "SH12",
            delivery.received >= held_until + at_least(ms),
            || format!("{delivery:?} was held until {held_until}, and has a back-off of {ms} ms"),
        );
    }

    /// A leader that has compacted a record away does not know its key. The next one may still have it.
    fn judge_order(&self, delivery: &Delivery, judge: &mut Judge) {
        let (partition, offset) = delivery.place;
        let key_at = |place| self.written_at(place).map(|it| it.key);
        if !self.rules.by_key || self.may_be_compacted(delivery.place) {
            return;
        }
        let later = self
            .tasks
            .range((partition, offset + 1)..(partition + 1, 0));
        let same_key = later.filter(|(place, _)| key_at(**place) == key_at(delivery.place));
        let overtaker = (same_key.flat_map(|(_, task)| &task.deliveries))
            .find(|it| it.generation == delivery.generation && it.received <= delivery.asked);
        judge.check("SH11", overtaker.is_none(), || {
            format!("{delivery:?} follows {overtaker:?}, which has the same key")
        });
    }

    /// Whether a member has got the record after this delivery.
    #[must_use]
    pub fn is_delivered_again(&self, delivery: &Delivery) -> bool {
        let all = self.tasks.get(&delivery.place).map(|it| &it.deliveries);
        all.and_then(|it| it.last())
            .is_some_and(|it| it.received > delivery.received)
    }

    /// An operator asks to release these records. Returns the number of the request.
    pub fn taking(&mut self, places: Range<Place>) -> usize {
        self.taken.push((places, Time::MAX));
        self.taken.len() - 1
    }

    /// That request has succeeded, so it releases nothing later.
    pub fn took(&mut self, number: usize, now: Time) {
        self.taken[number].1 = now;
    }

    fn may_be_taken(&self, delivery: &Delivery) -> bool {
        let mut all = self.taken.iter();
        all.any(|(places, until)| places.contains(&delivery.place) && *until >= delivery.asked)
    }

    /// Whether an operator may have ended the delay of a record. That counts as its first delivery.
    pub(super) fn may_have_lost_delay(&self, place: Place) -> bool {
        self.rules.delay_ms > 0 && self.taken.iter().any(|(places, _)| places.contains(&place))
    }

    /// A member has sent an acknowledgement.
    pub fn acknowledging(&mut self, about: &Delivery, verdict: Verdict, now: Time) {
        self.tasks.entry(about.place).or_default().said.push(Said {
            verdict,
            about: about.clone(),
            sent: now,
            done: None,
            had_lock: false,
        });
    }

    /// Whether the time of the lock cannot be over.
    #[must_use]
    pub fn lock_lasts(&self, delivery: &Delivery, now: Time) -> bool {
        now < delivery.locked + at_least(self.rules.lock_ms)
    }

    /// An acknowledgement that is sent well after the end of its lock fails, unless the group has passed the record.
    fn judge_late_answer(&self, delivery: &Delivery, answer: Answer, judge: &mut Judge) {
        let Some(task) = self.tasks.get(&delivery.place) else {
            return;
        };
        let is_own = |it: &&Said| it.about.received == delivery.received;
        let is_late = |it: &&Said| it.sent > delivery.received + at_most(self.rules.lock_ms);
        // The first acknowledgement can be a renewal.
        let Some(said) = task.said.iter().find(is_own).filter(is_late) else {
            return;
        };
        let lost =
            || (self.unanswered.values()).filter(|it| it.partitions.contains(&delivery.place.0));
        let later = task
            .deliveries
            .iter()
            .filter(|it| it.received > delivery.received);
        let count_max = delivery.count as usize + later.count() + lost().count();
        let may_be_passed = task
            .said
            .iter()
            .any(|it| !is_own(&it) && it.verdict != Verdict::Release)
            || count_max >= self.rules.delivery_limit as usize
            || self.may_be_compacted(delivery.place);
        // An earlier fetch of the same member can still get the record.
        let may_hold_again = lost().any(|it| it.sent <= delivery.asked);
        let _about = about_task(delivery.place);
        judge.check(
            "SH16",
            answer != Answer::Done || may_be_passed || may_hold_again,
            || {
                format!(
                    "{said:?} succeeds after its lock of {} ms",
                    self.rules.lock_ms
                )
            },
        );
    }

    /// The leader of `term` has answered the last acknowledgements about `held`, which are of one partition.
    pub fn answered(
        &mut self,
        held: &[&Delivery],
        answer: Answer,
        (term, now): (Option<u32>, Time),
        judge: &mut Judge,
    ) {
        let _about = held.first().map(|it| about_task(it.place));
        let only_time_ends = held.iter().all(|it| {
            term.is_some()
                && it.term == term
                && !self.may_be_deleted(it.place)
                && !self.may_be_taken(it)
        });
        let has_locks = only_time_ends && held.iter().all(|it| self.lock_lasts(it, now));
        if has_locks {
            judge.check("SH2", answer != Answer::NotHeld, || {
                format!("at {now} a member has lost {held:?}")
            });
        }
        // A fetch holds its records for a tenth of the lock, and for a quarter if it has acknowledgements.
        let is_fresh = |it: &&Delivery| now < it.received + at_least(self.rules.lock_ms / 4);
        if only_time_ends && self.rules.is_prompt && held.iter().all(is_fresh) {
            judge.check("SH14", answer != Answer::NotHeld, || {
                format!("at {now} a member has already lost {held:?}")
            });
        }
        for delivery in held
            .iter()
            .filter(|_| only_time_ends && self.has_steady_clocks)
        {
            self.judge_late_answer(delivery, answer, judge);
        }
        for delivery in held {
            let said = &mut self.tasks.entry(delivery.place).or_default().said;
            let own = said.iter().rposition(|it| {
                (it.about.asked, it.about.received) == (delivery.asked, delivery.received)
            });
            let own = own.expect("it was sent");
            match answer {
                Answer::Done => (said[own].done, said[own].had_lock) = (Some(now), has_locks),
                Answer::NotHeld | Answer::NoSession => drop(said.remove(own)),
            }
        }
    }
}

impl Delivery {
    /// Whether the same leader has counted `steps` from `earlier` to this one.
    fn follows(&self, earlier: &Delivery, steps: i16) -> bool {
        (self.generation, self.term, self.count)
            == (earlier.generation, earlier.term, earlier.count + steps)
    }
}

/// The shortest time that a node can take for `ms`. Its clock runs at most a fifth too fast.
fn at_least(ms: u64) -> Time {
    ms * 750_000
}

/// The longest time that a node can take for `ms`, if no fault changes the rate of its clock.
fn at_most(ms: u64) -> Time {
    ms * 1_100_000 + 10_000_000
}
