//! Records that wait for their turn behind a repartition, and the time that a task tells others.

use client::{ConsumerRecord, Offset, TimestampMs};
use ottla_topology::runtime::{InputOffset, MemoryState, Promise, Setup, Task, TaskId, Time};
use ottla_topology::{Long, Plan, SECOND, TaskOptions, TestDriver, Tumbling, Utf8, Within};

use crate::tasks::{NOW, record};
use crate::{numbers, plan, read, send};

const FEED: &str = "app-feed-repartition";

/// A task whose inputs start at their committed offsets, or at 0.
pub fn waiting(
    plan: &Plan,
    subtopology: usize,
    committed: &[InputOffset],
    state: &MemoryState,
) -> Task {
    let id = TaskId {
        subtopology,
        partition: 0,
    };
    let mut task = Task::new(plan, id, &TaskOptions::default(), committed, NOW).unwrap();
    (0..task.inputs().len()).for_each(|input| task.set_position(input, Offset(0), false));
    let mut setup = Setup::default();
    setup.time = Time::Waiting;
    task.set_up(&setup, state).unwrap();
    task
}

pub fn promise(end: i64, time: i64) -> Promise {
    Promise {
        end: Offset(end),
        time: TimestampMs(time),
        after: Vec::new(),
        time_max: TimestampMs(i64::MAX),
    }
}

pub fn work(task: &mut Task, state: &MemoryState) {
    while task.step(state, NOW, usize::MAX, None).unwrap() > 0 || task.has_to_catch_up() {
        task.catch_up(state).unwrap();
    }
}

pub struct Dice(pub u64);

impl Dice {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = (self.0.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }
}

/// Its second subtopology passes on the value of each record, which is its offset.
fn passing() -> Plan {
    plan(|t| {
        let fed = t.stream(numbers("in")).repartition("feed", Utf8, Long);
        let last = fed
            .group_by_key("by-key", Utf8, Long)
            .reduce("last", |_, it| it);
        last.to(numbers("out"));
    })
}

/// Three writers of very different speeds.
fn log(dice: &mut Dice, count: i64) -> Vec<ConsumerRecord> {
    let mut times = [0, 1, 2];
    let next = |offset| {
        let writer = [0, 0, 0, 0, 0, 1, 1, 2][dice.below(8)];
        times[writer] += 3 + 3 * dice.below(4) as i64;
        record(FEED, offset, "a", times[writer])
    };
    (0..count).map(next).collect()
}

/// Fetches as a runtime does, with commits and crashes in between. Returns the offsets in the order in
/// which the task has taken them, and how many records it has fetched.
fn sort(log: &[ConsumerRecord], dice: &mut Dice, crashes: bool, lies: bool) -> (Vec<i64>, usize) {
    let (plan, mut state, end) = (passing(), MemoryState::default(), log.len());
    let (mut task, mut committed) = (waiting(&plan, 1, &[], &state), Vec::new());
    let (mut taken, mut fetched, mut known) = (Vec::new(), 0, 0);
    for _ in 0..100_000 {
        known = end.min(known + dice.below(40));
        let later = log[known..].iter().map(|it| it.timestamp.0).min();
        let time = later.map_or(i64::MAX / 2, |it| {
            it + if lies { dice.below(90) as i64 } else { 0 }
        });
        task.promise(0, promise(known as i64, time));
        if let Some(Offset(from)) = task.seek(0, 1, 16 << 10) {
            let records = &log[from as usize..end.min(from as usize + 20)];
            records.iter().for_each(|it| task.push(0, it.clone()));
            task.set_position(0, Offset(from + records.len() as i64), true);
            fetched += records.len();
            assert!(task.queued(0) < 200 + end / 4, "{}", task.queued(0));
        }
        task.step(&state, NOW, 1 + dice.below(30), None).unwrap();
        if dice.below(3) == 0 {
            let commit = task.take_commit(&state).unwrap();
            let value = |it: &[u8]| i64::from_be_bytes(it.try_into().unwrap());
            taken.extend(task.outputs().map(|it| value(&it.record.value.unwrap())));
            state.apply(commit.changes);
            committed = commit.offsets;
            if committed[0].offset == Offset(end as i64) {
                return (taken, fetched);
            }
        }
        if crashes && dice.below(60) == 0 {
            task = waiting(&plan, 1, &committed, &state);
        }
    }
    panic!("it has taken only {} of {end} records", taken.len());
}

#[test]
fn each_record_is_taken_once_and_in_order_across_crashes() {
    for seed in 0..30 {
        let (mut dice, lies) = (Dice(seed), seed % 2 == 1);
        let mut log = log(&mut dice, 400);
        let (mut taken, _) = sort(&log, &mut dice, true, lies);
        // A record that breaks a promise comes too late for its place, but it is not lost.
        match lies {
            true => taken.sort_unstable(),
            false => log.sort_by_key(|it| it.timestamp),
        }
        assert_eq!(
            taken,
            Vec::from_iter(log.iter().map(|it| it.offset.0)),
            "seed {seed}"
        );
    }
}

#[test]
fn the_fetches_of_a_sort_grow_no_faster_than_its_records() {
    let mut dice = Dice(1);
    let [few, many] = [500, 5_000].map(|it| sort(&log(&mut dice, it), &mut dice, false, false).1);
    assert!(many < 15 * few && many < 8 * 5_000, "{few} and {many}");
}

#[test]
fn a_stream_waits_for_the_rows_that_were_written_before_it() {
    let plan = plan(|t| {
        let rows = t.table("rows", numbers("rows"));
        (t.stream(numbers("in")).join("joined", &rows, |_, row| row)).to(numbers("out"));
    });
    let (state, (rows, input)) = (MemoryState::default(), (0, 1));
    let mut task = waiting(&plan, 0, &[], &state);
    (0..3).for_each(|offset| task.push(input, record("in", offset, "a", 20 + offset)));
    work(&mut task, &state);
    assert_eq!(task.processed(), 0);
    let after = vec![Offset(0), Offset(2)];
    task.promise(
        rows,
        Promise {
            after,
            ..promise(1, -1)
        },
    );
    task.push(rows, record("rows", 0, "a", 10));
    work(&mut task, &state);
    assert_eq!((task.queued(input), task.outputs().len()), (1, 2));
}

#[test]
fn a_writer_commits_its_time_and_its_next_deadline() {
    let plan = plan(|t| {
        let first = t.stream(numbers("in")).group_by_key("by-key", Utf8, Long);
        let finals = first.window(Tumbling::of(SECOND)).count("first").on_close();
        let all = finals.group_by("feed", Utf8, Long, |_, _| String::new());
        all.reduce("second", |sum, it| sum + it);
    });
    let mut state = MemoryState::default();
    let mut task = waiting(&plan, 0, &[], &state);
    let mut commit = |task: &mut Task| {
        work(task, &state);
        let mut commit = task.take_commit(&state).unwrap();
        state.apply(commit.changes);
        let offset = commit.offsets.remove(0);
        (
            offset.time().unwrap().0,
            offset.due(FEED).map(|it| it.0),
            task.outputs().len(),
        )
    };
    (0..2).for_each(|offset| task.push(0, record("in", offset, "a", 4_500 + offset * 1_000)));
    assert_eq!(commit(&mut task), (5_500, Some(6_000), 1));
    task.promise(0, promise(2, 9_000));
    assert_eq!(commit(&mut task), (9_000, None, 1));
}

#[test]
fn a_restarted_writer_withdraws_the_deadline_of_a_record_that_has_found_its_partner() {
    let plan = plan(|t| {
        let (left, right) = (t.stream(numbers("left")), t.stream(numbers("right")));
        let (within, formats) = (Within::of(SECOND), (Utf8, Long, Long));
        let pairs = left.left_join_stream("pairs", &right, within, formats, |it, _| *it);
        let all = pairs.group_by("feed", Utf8, Long, |_, _| String::new());
        all.reduce("sums", |sum, it| sum + it);
    });
    let mut state = MemoryState::default();
    let mut task = waiting(&plan, 0, &[], &state);
    task.push(0, record("left", 0, "a", 10));
    task.push(1, record("right", 0, "a", 20));
    task.set_position(0, Offset(1), false);
    task.promise(0, promise(1, 30));
    work(&mut task, &state);
    let commit = task.take_commit(&state).unwrap();
    assert!(commit.offsets[0].due(FEED).is_some());
    state.apply(commit.changes);

    let mut task = waiting(&plan, 0, &commit.offsets, &state);
    assert!(task.needs_commit());
    assert_eq!(task.take_commit(&state).unwrap().offsets[0].due(FEED), None);
}

#[test]
fn a_repartition_keeps_the_order_of_a_key_whose_timestamps_fall() {
    let plan = passing();
    let mut driver = TestDriver::new(&plan);
    (0..3).for_each(|value| send(&mut driver, "in", "a", value, 30 - 10 * value));
    let (state, written) = (MemoryState::default(), driver.records(FEED));
    let mut task = waiting(&plan, 1, &[], &state);
    for (offset, it) in (0..).zip(written) {
        let record = record(FEED, offset, "a", it.timestamp.unwrap().0);
        task.push(
            0,
            ConsumerRecord {
                headers: it.headers,
                ..record
            },
        );
    }
    task.set_position(0, Offset(3), false);
    task.promise(0, promise(3, 30));
    work(&mut task, &state);
    let outputs = task
        .outputs()
        .map(|it| (it.record.value.unwrap()[7], it.record.headers.len()));
    assert_eq!(Vec::from_iter(outputs), [(0, 0), (1, 0), (2, 0)]);
}

#[test]
fn a_stream_that_feeds_its_own_table_goes_through_a_topic_too() {
    let plan = plan(|t| {
        let input = t.stream(numbers("in"));
        let counts = input
            .group_by("all", Utf8, Long, |key, _| key.clone())
            .count("counts");
        input
            .left_join("known", &counts, |_, count| count.unwrap_or(0))
            .to(numbers("out"));
    });
    assert_eq!(
        (plan.subtopologies().len(), plan.why_lag_decides()),
        (2, None)
    );
    let mut driver = TestDriver::new(&plan);
    (0..2).for_each(|time| send(&mut driver, "in", "a", 0, time));
    assert_eq!(read(&mut driver, "out"), ["a=1", "a=2"]);
}
