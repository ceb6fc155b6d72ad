//! The contract of a task with its runtime.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::{
    Bytes, ConsumerRecord, LeaderEpoch, Offset, ProducerRecord, TimestampMs, TimestampType,
    TopicPartition,
};
use ottla_topology::runtime::{Commit, MemoryState, State, StateError, StoreId, Task, TaskId};
use ottla_topology::{Long, Plan, Store, TaskError, TaskOptions, Utf8, WindowStore};

use crate::windows::all_kinds;
use crate::{numbers, plan};

pub const NOW: TimestampMs = TimestampMs(0);
const ID: TaskId = TaskId {
    subtopology: 0,
    partition: 0,
};

pub fn start(plan: &Plan) -> Task {
    Task::new(plan, ID, &TaskOptions::default(), &[], NOW).unwrap()
}

pub fn record(topic: &str, offset: i64, key: &str, time: i64) -> ConsumerRecord {
    let record = numbers(topic)
        .record(Some(&key.to_owned()), Some(&offset))
        .unwrap();
    consumed(
        ProducerRecord {
            timestamp: Some(TimestampMs(time)),
            ..record
        },
        offset,
    )
}

pub fn consumed(record: ProducerRecord, offset: i64) -> ConsumerRecord {
    ConsumerRecord {
        at: TopicPartition {
            topic: record.topic,
            partition: 0,
        },
        offset: Offset(offset),
        timestamp: record.timestamp.unwrap(),
        timestamp_type: TimestampType::CreateTime,
        leader_epoch: LeaderEpoch(0),
        key: record.key,
        value: record.value,
        headers: record.headers,
    }
}

fn merging() -> Plan {
    plan(|t| {
        t.stream(numbers("a"))
            .merge(&t.stream(numbers("b")))
            .to(numbers("out"))
    })
}

fn summing() -> Plan {
    plan(|t| {
        drop(
            t.stream(numbers("in"))
                .group_by_key("by-key", Utf8, Long)
                .reduce("sums", |a, b| a + b),
        )
    })
}

fn offsets(commit: &Commit) -> Vec<i64> {
    commit.offsets.iter().map(|it| it.offset.0).collect()
}

#[test]
fn a_task_takes_the_oldest_record_and_waits_for_an_input_with_lag() {
    let (mut task, state) = (start(&merging()), MemoryState::default());
    let step = |task: &mut Task| {
        task.step(&state, NOW, 100, None).unwrap();
        Vec::from_iter(task.outputs().map(|it| it.record.timestamp.unwrap().0))
    };
    for (offset, time) in [(0, 1), (1, 5), (3, 9)] {
        task.push(0, record("a", offset, "k", time));
    }
    task.set_position(0, Offset(5), false);
    assert_eq!(step(&mut task), [0; 0]);
    task.push(1, record("b", 7, "k", 6));
    assert_eq!(step(&mut task), [1, 5, 6]);
    assert_eq!(offsets(&task.take_commit(&state).unwrap()), [3, 8]);
    assert!(!task.needs_commit());
    task.set_position(1, Offset(8), false);
    assert_eq!(step(&mut task), [9]);
    let commit = task.take_commit(&state).unwrap();
    assert_eq!(offsets(&commit), [5, 8]);

    let task = Task::new(
        &merging(),
        ID,
        &TaskOptions::default(),
        &commit.offsets,
        NOW,
    )
    .unwrap();
    assert_eq!(task.stream_time(), Some(TimestampMs(9)));
}

#[test]
fn a_task_does_not_wait_for_a_partition_that_does_not_exist() {
    let (mut task, state) = (start(&merging()), MemoryState::default());
    task.set_absent(1);
    task.push(0, record("a", 0, "k", 0));
    assert_eq!(task.step(&state, NOW, 100, None), Ok(1));
    assert_eq!(offsets(&task.take_commit(&state).unwrap()), [1]);
}

#[test]
fn a_commit_has_the_last_value_of_each_key_and_queries_see_only_that() {
    let (plan, mut state) = (summing(), MemoryState::default());
    let (mut task, sums) = (start(&plan), Store::named("sums", Utf8, Long));
    for (offset, key) in (0..).zip(["b", "a", "b", "c", "b"]) {
        task.push(0, record("in", offset, key, offset));
    }
    assert_eq!(task.step(&state, NOW, 4, None), Ok(4));
    assert_eq!(task.step(&state, NOW, 4, None), Ok(1));
    assert!(task.buffered_bytes() > 3 * 9);
    assert_eq!(sums.get(&plan, &state, &"b".to_owned()), Ok(None));
    let commit = task.take_commit(&state).unwrap();
    assert_eq!((commit.changelog.len(), task.buffered_bytes()), (3, 0));
    state.apply(commit.changes);
    let text = |key: &str| key.to_owned();
    assert_eq!(
        sums.range(&plan, &state, text("a")..text("c")),
        Ok(vec![(text("a"), 1), (text("b"), 6)])
    );
    assert_eq!(
        sums.range(&plan, &state, text("b")..=text("c")),
        Ok(vec![(text("b"), 6), (text("c"), 3)])
    );
    assert_eq!(sums.range(&plan, &state, text("c")..text("a")), Ok(vec![]));
}

#[test]
fn windows_expire_in_the_active_task_and_in_a_standby() {
    let plan = all_kinds();
    let (mut task, mut active, mut standby) =
        (start(&plan), MemoryState::default(), MemoryState::default());
    let mut cursors = vec![Bytes::new(); plan.stores().len()];
    for offset in 0..2000 {
        // Each tenth record has expired before it is written.
        let time = if offset % 10 == 9 { offset / 2 } else { offset };
        task.push(0, record("in", offset, &(offset % 17).to_string(), time));
        task.step(&active, NOW, 1, None).unwrap();
        let commit = task.take_commit(&active).unwrap();
        assert!(
            commit
                .changes
                .is_sorted_by(|a, b| (a.store, &a.key) < (b.store, &b.key))
        );
        active.apply(commit.changes);
        let mut changes = Vec::new();
        for (store, record) in commit.changelog {
            plan.stores()[store.0]
                .restore(&consumed(record, 0), &mut changes)
                .unwrap();
        }
        standby.apply(changes);
        for (store, cursor) in plan.stores().iter().zip(&mut cursors) {
            let mut changes = Vec::new();
            store
                .expire(&standby, TimestampMs(time), cursor, 3, &mut changes)
                .unwrap();
            standby.apply(changes);
        }
    }
    for store in plan.stores() {
        let entries = |state: &MemoryState| state.range(store.id, &[], None, usize::MAX).unwrap();
        assert!(entries(&active).len() <= 50, "{store:?}");
        if ["windows", "sessions"].contains(&store.name.as_str()) {
            assert!(!entries(&active).is_empty());
            assert_eq!(entries(&active), entries(&standby), "{store:?}");
        }
    }
    let windows = WindowStore::named("windows", Utf8, Long);
    let starts = |range| {
        let found = windows
            .fetch(&plan, &active, &"3".to_owned(), range)
            .unwrap();
        Vec::from_iter(found.iter().map(|(window, _)| window.start))
    };
    assert_eq!(starts(0..3000), [1970, 1990]);
    assert_eq!(starts(1971..3000), [1990]);
    assert_eq!(starts(1970..1990), [1970]);
}

#[test]
fn a_changelog_of_another_kind_of_store_is_refused() {
    let plan = all_kinds();
    let error = plan
        .store("sessions")
        .unwrap()
        .restore(&record("log", 4, "key", 0), &mut Vec::new());
    assert!(
        error
            .unwrap_err()
            .to_string()
            .contains("holds sessions, but the key at offset 4 of log-0")
    );
}

struct Broken;

impl State for Broken {
    fn get(&self, _: StoreId, _: &[u8]) -> Result<Option<Bytes>, StateError> {
        Err(StateError("the disk has failed".to_owned()))
    }

    fn range(
        &self,
        store: StoreId,
        from: &[u8],
        _: Option<&[u8]>,
        _: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, StateError> {
        self.get(store, from).map(|_| Vec::new())
    }
}

#[test]
fn a_failed_read_makes_no_dead_letter() {
    let options = TaskOptions {
        dead_letters: Some("dead".into()),
        ..TaskOptions::default()
    };
    let mut task = Task::new(&summing(), ID, &options, &[], NOW).unwrap();
    task.push(0, record("in", 0, "a", 0));
    assert!(matches!(
        task.step(&Broken, NOW, 1, None),
        Err(TaskError::State(_))
    ));
    assert_eq!(task.outputs().len(), 0);
}

#[test]
fn a_slice_ends_after_the_record_during_which_its_time_is_up() {
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = is_over.clone();
    let plan = plan(|t| {
        let watched = t
            .stream(numbers("in"))
            .inspect(move |_, value| flag.store(*value >= 2, Ordering::Relaxed));
        watched.to(numbers("out"));
    });
    let (mut task, state) = (start(&plan), MemoryState::default());
    (0..9).for_each(|offset| task.push(0, record("in", offset, "a", 0)));
    let counts = [(); 2].map(|()| task.step(&state, NOW, 9, Some(&is_over)).unwrap());
    assert_eq!(counts, [3, 1]);
}
