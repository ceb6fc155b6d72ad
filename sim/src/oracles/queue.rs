//! Checks what the members of a share group get (SH).
//!
//! A deposed leader can still deliver records that its successor has finished. So most checks concern
//! *current* deliveries: their node was the newest leader from the request to the response.
//!
//! SH1 and SH5 are checked by their effects, as SH2 to SH4. Model M10 checks SH7 and SH8.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Judge;

/// A partition of the queue, and an offset.
pub type Place = (i32, i64);

/// What the clients of the queue did and saw. Times are the numbers of [`Queue::tick`].
#[derive(Debug, Default)]
pub struct Queue {
    tasks: BTreeMap<Place, Task>,
    /// For each partition: records before this offset may be deleted.
    deleted: BTreeMap<i32, i64>,
    /// For each partition and key: the newest record that was delivered, and when that was first seen.
    newest_of_key: BTreeMap<(i32, Vec<u8>), (i64, u64)>,
    /// Fetches without an answer. Each may have been a delivery of any record.
    pub unanswered: i64,
    /// The ends of the partitions, once the group has reached them.
    pub ends: Option<Vec<i64>>,
    ticks: u64,
}

#[derive(Debug, Default)]
struct Task {
    deliveries: i64,
    /// The term of the leader and the count of each current delivery.
    current: Vec<(u32, i16)>,
    may_be_accepted: bool,
    may_be_rejected: bool,
    /// When an accept or a reject was first answered.
    finished_at: Option<u64>,
    /// The delivery count of each release, and when it was answered.
    released: Vec<(i16, u64)>,
    has_letter: bool,
}

/// A record in a response.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The record.
    pub place: Place,
    /// Its key, if the group orders by key.
    pub key: Option<Vec<u8>>,
    /// The delivery count.
    pub count: i16,
    /// When the request was sent.
    pub asked_at: u64,
    /// The term of the leader, if the delivery is current.
    pub term: Option<u32>,
}

/// What a member says about a record. The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is done.
    Accept = 1,
    /// Another attempt may succeed.
    Release = 2,
    /// No attempt will succeed.
    Reject = 3,
    /// The member needs more time.
    Renew = 4,
}

impl Queue {
    /// A number that is higher than all earlier ones.
    pub fn tick(&mut self) -> u64 {
        self.ticks += 1;
        self.ticks
    }

    /// The record was acknowledged to its producer.
    pub fn produced(&mut self, place: Place) {
        self.tasks.entry(place).or_default();
    }

    /// A client asks to delete the records before `place`.
    pub fn deleting(&mut self, (partition, offset): Place) {
        let before = self.deleted.entry(partition).or_default();
        *before = offset.max(*before);
    }

    /// Whether the record may be deleted. Then the group can pass it, whoever holds it.
    #[must_use]
    pub fn may_be_deleted(&self, (partition, offset): Place) -> bool {
        self.deleted.get(&partition).is_some_and(|it| offset < *it)
    }

    /// A member has got a record.
    pub fn delivered(&mut self, delivery: &Delivery, limit: i16, judge: &mut Judge) {
        let (Delivery { place, count, .. }, now) = (delivery, self.tick());
        judge.check("SH3", (1..=limit).contains(count), || {
            format!("{delivery:?} is beyond the limit of {limit}")
        });
        let is_judged = !self.may_be_deleted(*place);
        let task = self.tasks.entry(*place).or_default();
        task.deliveries += 1;
        let newest = delivery.key.clone().map(|key| {
            let newest = self.newest_of_key.entry((place.0, key));
            let newest = newest.or_insert((place.1, now));
            let before = *newest;
            if newest.0 < place.1 {
                *newest = (place.1, now);
            }
            before
        });
        let Some(term) = delivery.term.filter(|_| is_judged) else {
            return;
        };
        let is_known = |at: u64| at < delivery.asked_at;
        judge.check("SH2", !task.current.contains(&(term, *count)), || {
            format!("{delivery:?} has gone to two members")
        });
        task.current.push((term, *count));
        let mut released = task.released.iter().filter(|(_, at)| is_known(*at));
        judge.check("SH3", released.all(|(it, _)| it < count), || {
            format!("{delivery:?} follows the releases {:?}", task.released)
        });
        judge.check("SH4", !task.finished_at.is_some_and(is_known), || {
            format!("{delivery:?} follows the answer to its accept or reject")
        });
        if let Some((offset, at)) = newest {
            judge.check("SH11", offset <= place.1 || !is_known(at), || {
                format!("{delivery:?} follows offset {offset}, which has the same key")
            });
        }
    }

    /// A member sends an acknowledgement.
    pub fn acknowledging(&mut self, place: Place, verdict: Verdict) {
        let task = self.tasks.entry(place).or_default();
        task.may_be_accepted |= verdict == Verdict::Accept;
        task.may_be_rejected |= verdict == Verdict::Reject;
    }

    /// The acknowledgement has succeeded.
    pub fn acknowledged(&mut self, delivery: &Delivery, verdict: Verdict) {
        let now = self.tick();
        let task = self.tasks.entry(delivery.place).or_default();
        match verdict {
            Verdict::Accept | Verdict::Reject => drop(task.finished_at.get_or_insert(now)),
            Verdict::Release => task.released.push((delivery.count, now)),
            Verdict::Renew => {}
        }
    }

    /// The dead-letter topic tells of a record.
    pub fn letter(&mut self, place: Place, limit: i16, judge: &mut Judge) {
        let task = self.tasks.entry(place).or_default();
        task.has_letter = true;
        judge.check("SH10", task.may_be_given_up(self.unanswered, limit), || {
            format!("{place:?} has a dead letter after {task:?}")
        });
    }

    /// The group has passed `offsets`, and all dead letters are read.
    pub fn passed(
        &self,
        (partition, offsets): (i32, Range<i64>),
        limit: i16,
        has_letters: bool,
        judge: &mut Judge,
    ) {
        let places = (partition, offsets.start)..(partition, offsets.end);
        for (place, task) in self.tasks.range(places) {
            if task.may_be_accepted || self.may_be_deleted(*place) {
                continue;
            }
            judge.check("SH6", task.may_be_given_up(self.unanswered, limit), || {
                format!("the group has passed {place:?} after {task:?}")
            });
            if has_letters {
                judge.check("SH10", task.has_letter, || {
                    format!("{place:?} has no dead letter after {task:?}")
                });
            }
        }
    }
}

impl Task {
    fn may_be_given_up(&self, unanswered: i64, limit: i16) -> bool {
        self.may_be_rejected || self.deliveries + unanswered >= limit.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Delivers the record at `offset`, which has the key of all others, and returns what that breaks.
    fn deliver(queue: &mut Queue, offset: i64, count: i16) -> (Delivery, Option<&'static str>) {
        let delivery = Delivery {
            place: (0, offset),
            key: Some(vec![1]),
            count,
            asked_at: queue.tick(),
            term: Some(0),
        };
        let mut judge = Judge::default();
        queue.delivered(&delivery, 3, &mut judge);
        (delivery, judge.violation.map(|it| it.invariant))
    }

    #[test]
    fn each_wrong_delivery_is_named() {
        let queue = &mut Queue::default();
        assert_eq!(deliver(queue, 0, 1).1, None);
        assert_eq!(deliver(queue, 0, 1).1, Some("SH2"));
        assert_eq!(deliver(queue, 0, 4).1, Some("SH3"));
        let (second, _) = deliver(queue, 1, 1);
        assert_eq!(deliver(queue, 0, 2).1, Some("SH11"));
        queue.acknowledged(&second, Verdict::Accept);
        assert_eq!(deliver(queue, 1, 2).1, Some("SH4"));
    }

    #[test]
    fn a_record_is_passed_only_with_a_reason_and_a_letter() {
        let broken = |queue: &Queue| {
            let mut judge = Judge::default();
            queue.passed((0, 0..1), 3, true, &mut judge);
            judge.violation.map(|it| it.invariant)
        };
        let mut queue = Queue::default();
        queue.produced((0, 0));
        assert_eq!(broken(&queue), Some("SH6"));
        queue.acknowledging((0, 0), Verdict::Reject);
        assert_eq!(broken(&queue), Some("SH10"));
        queue.letter((0, 0), 3, &mut Judge::default());
        assert_eq!(broken(&queue), None);
    }
}
