//! Each check of a share group fails for a history with its mistake.

use super::*;

const MS: Time = 1_000_000;

/// Two records with one key, at the offsets 0 and 1. Each step takes a millisecond.
struct Story {
    queue: Queue,
    judge: Judge,
    now: Time,
}

impl Story {
    fn new(change: impl FnOnce(&mut Rules)) -> Story {
        let mut story = Story {
            queue: Queue::default(),
            judge: Judge::default(),
            now: 0,
        };
        let rules = &mut story.queue.rules;
        (rules.delivery_limit, rules.lock_ms) = (2, 1_000);
        change(rules);
        (0..2).for_each(|offset| story.produce(offset));
        story
    }

    fn produce(&mut self, offset: i64) {
        let number = self.queue.writing(0, 7, false, self.now);
        self.queue.produced(number, offset, &mut self.judge);
    }

    fn deliver(&mut self, offset: i64, count: i16) -> Delivery {
        self.now += MS;
        let delivery = Delivery {
            place: (0, offset),
            count,
            generation: self.queue.generation,
            term: Some(0),
            asked: self.now,
            locked: self.now,
            received: self.now,
        };
        self.queue.delivered(&delivery, &mut self.judge);
        delivery
    }

    fn say(&mut self, delivery: &Delivery, verdict: Verdict, answer: Answer) {
        self.now += MS;
        self.queue.acknowledging(delivery, verdict, self.now);
        (self.queue).answered(&[delivery], answer, (Some(0), self.now), &mut self.judge);
    }

    fn pass(&mut self, start: i64) {
        self.now += MS;
        self.queue.starts_at((0, start), self.now, &mut self.judge);
    }

    fn lose_fetches(&mut self, partition: i32) {
        for _ in 0..2 {
            self.now += MS;
            self.queue.fetching((1, 0), vec![partition], self.now);
        }
    }

    fn broken(&mut self) -> Option<&'static str> {
        self.judge.violation.take().map(|it| it.invariant)
    }

    fn audit(&mut self) -> Option<&'static str> {
        self.queue.audit(&mut self.judge);
        self.broken()
    }
}

#[test]
fn each_wrong_delivery_is_named() {
    let mut story = Story::new(|it| it.by_key = true);
    let mut broken_by = |offset, count| {
        story.deliver(offset, count);
        story.broken()
    };
    assert_eq!(broken_by(0, 1), None);
    assert_eq!(broken_by(0, 1), Some("SH2"));
    assert_eq!(broken_by(0, 3), Some("SH3"));
    let second = story.deliver(1, 1);
    story.deliver(0, 2);
    assert_eq!(story.broken(), Some("SH11"));
    story.say(&second, Verdict::Accept, Answer::Done);
    story.deliver(1, 2);
    assert_eq!(story.broken(), Some("SH4"));
}

#[test]
fn only_what_was_written_and_committed_is_read() {
    let Story { queue, judge, .. } = &mut Story::new(|_| {});
    let open = queue.writing(0, 7, true, 0);
    for (offset, number, broken) in [(1, 1, None), (1, 0, Some("SH13")), (2, open, Some("SH13"))] {
        queue.found((0, offset), Some((7, number)), judge);
        assert_eq!(judge.violation.take().map(|it| it.invariant), broken);
    }
}

#[test]
fn a_record_waits_for_its_delay_and_its_back_off() {
    let mut story = Story::new(|it| (it.delay_ms, it.backoff_ms) = (100, 100));
    story.deliver(0, 1);
    assert_eq!(story.broken(), Some("SH12"));
    story.now += 100 * MS;
    let first = story.deliver(1, 1);
    story.now += 100 * MS;
    story.say(&first, Verdict::Release, Answer::Done);
    assert_eq!(story.broken(), None);
    story.deliver(1, 2);
    assert_eq!(story.broken(), Some("SH12"));
}

#[test]
fn a_release_ends_only_the_delay_that_it_names_and_counts_as_a_delivery() {
    for (offset, count, early, uncounted) in [
        (0, 2, None, None),
        (0, 1, Some("SH12"), None),
        (1, 2, Some("SH12"), Some("SH3")),
    ] {
        let mut story = Story::new(|it| it.delay_ms = 100);
        story.queue.taking((0, 0)..(0, 1));
        story.deliver(offset, count);
        assert_eq!((story.broken(), story.audit()), (early, uncounted));
    }
}

#[test]
fn a_refused_accept_is_no_reason_to_pass() {
    let mut story = Story::new(|_| {});
    let first = story.deliver(0, 1);
    story.say(&first, Verdict::Accept, Answer::NotHeld);
    assert_eq!(story.broken(), Some("SH2"));
    story.pass(1);
    assert_eq!(story.audit(), Some("SH6"));
    story.pass(0);
    assert_eq!(story.broken(), Some("SH4"));
}

#[test]
fn a_lost_fetch_excuses_only_records_that_it_can_have_got() {
    let mut story = Story::new(|_| {});
    story.lose_fetches(0);
    story.pass(2);
    assert_eq!(story.audit(), None);
    story.queue.stopped(1);
    story.produce(2);
    story.pass(3);
    assert_eq!(story.audit(), Some("SH6"));

    let mut story = Story::new(|_| {});
    story.lose_fetches(1);
    story.pass(1);
    story.lose_fetches(0);
    story.queue.deleting((0, 1));
    assert_eq!(story.audit(), Some("SH6"));
}

#[test]
fn a_record_that_was_given_up_has_a_true_letter() {
    let mut story = Story::new(|it| it.dead_letters = true);
    let first = story.deliver(0, 1);
    story.say(&first, Verdict::Reject, Answer::Done);
    story.pass(1);
    assert_eq!(story.audit(), Some("SH10"));
    for (count, cause, has_copy, broken) in [
        (1, Cause::Rejected, true, None),
        (2, Cause::Rejected, true, Some("SH10")),
        (1, Cause::Limit, true, Some("SH10")),
        (1, Cause::Rejected, false, Some("SH10")),
    ] {
        let place = (0, 0);
        let letter = Letter {
            place,
            count,
            cause,
            has_copy,
        };
        story.queue.letter(letter, &mut story.judge);
        assert_eq!(story.audit(), broken, "{letter:?}");
    }
}

#[test]
fn a_reset_starts_the_checks_anew() {
    let mut story = Story::new(|_| {});
    for offset in 0..2 {
        let delivery = story.deliver(offset, 1);
        story.say(&delivery, Verdict::Accept, Answer::Done);
    }
    story.pass(2);
    story.queue.resetting([(0, 1)].into());
    story.queue.was_reset();
    story.deliver(1, 1);
    assert_eq!(story.audit(), None);
    story.deliver(0, 1);
    assert_eq!(story.broken(), Some("SH4"));
    story.pass(2);
    assert_eq!(story.audit(), Some("SH6"));
}
