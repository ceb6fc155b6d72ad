//! Compares the logs of both clusters with each other, and with what the applications were told.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{Isolation, OffsetSpec, Start, TopicPartition};
use metadata::links::{Linked, Lockout, Phase};

use crate::applications::{INPUT, OUTPUT, TABLE, TOPICS, number};
use crate::board::{Board, Sent, User};
use crate::sites::Side;
use crate::{Ending, Plan, Verdict};

const POLLS_MAX: usize = 300;

/// The values of a partition, by offset.
#[derive(Default)]
pub(crate) struct Log {
    start: i64,
    all: BTreeMap<i64, usize>,
    pub committed: BTreeMap<i64, usize>,
}

/// Each partition at the source and at the target.
pub(crate) type Logs = BTreeMap<TopicPartition, [Log; 2]>;

pub(crate) async fn read(user: User) -> Verdict<Logs> {
    let mut logs = Logs::new();
    for (topic, partitions) in TOPICS {
        for at in (0..partitions).map(|it| TopicPartition::new(topic, it)) {
            let both = [
                read_log(&user, Side::Source, &at).await?,
                read_log(&user, Side::Target, &at).await?,
            ];
            logs.insert(at, both);
        }
    }
    Ok(logs)
}

pub(crate) async fn read_log(user: &User, side: Side, at: &TopicPartition) -> Verdict<Log> {
    let failed =
        |error: client::Error| ("run", format!("{at} cannot be read at {side:?}: {error}"));
    let mut log = Log::default();
    for isolation in [Isolation::ReadUncommitted, Isolation::ReadCommitted] {
        let client = user.client_with(side, |it| {
            (it.consumer.isolation, it.consumer.fetch_wait) =
                (isolation, Duration::from_millis(10));
        });
        let (mut consumer, mut values) = (client.consumer(), BTreeMap::new());
        consumer.assign([(at.clone(), Start::Place(OffsetSpec::Earliest))]);
        for polls in 0.. {
            let records = consumer
                .poll(Duration::from_millis(20))
                .await
                .map_err(failed)?;
            values.extend(
                records
                    .iter()
                    .map(|it| (it.offset.0, number(it.value.as_deref()))),
            );
            match consumer.lag(at) {
                Some(0) => break,
                _ if polls > POLLS_MAX => {
                    return Err((
                        "run",
                        format!(
                            "{at} cannot be read to its end at {side:?}: {:?}",
                            consumer.trouble(at)
                        ),
                    ));
                }
                _ => {}
            }
        }
        log.start = consumer.log_state(at).map_or(0, |it| it.log_start.0);
        match isolation {
            Isolation::ReadUncommitted => log.all = values,
            _ => log.committed = values,
        }
    }
    let is_switched = user
        .board
        .lock()
        .linked
        .get(at)
        .is_some_and(|it| it.topic.phase.is_switched());
    if side == Side::Target && is_switched {
        let (mut admin, names) = (user.client(side).admin(), [at.clone()]);
        for (_, producers) in admin.describe_producers(names.to_vec()).await {
            let mut producers = producers.map_err(failed)?.into_iter();
            let end = user.board.lock().linked[at]
                .progress
                .end
                .map_or(0, |it| it.0);
            if let Some(it) = producers.find(|it| (0..end).contains(&it.current_txn_start_offset)) {
                return Err((
                    "LK6",
                    format!(
                        "{at} has a transaction of the source open from {}",
                        it.current_txn_start_offset
                    ),
                ));
            }
        }
    }
    Ok(log)
}

pub(crate) fn holds(
    invariant: &'static str,
    is_true: bool,
    what: impl FnOnce() -> String,
) -> Verdict {
    is_true.then_some(()).ok_or_else(|| (invariant, what()))
}

pub(crate) fn check(plan: &Plan, board: &Board, logs: &Logs) -> Verdict {
    for (at, [source, target]) in logs {
        let linked = board
            .linked
            .get(at)
            .ok_or(("run", format!("{at} has no copy")))?;
        compare(board, at, linked, source, target)?;
        let stopped = &linked.progress.stopped;
        holds(
            "run",
            stopped.is_empty() || plan.ending == Ending::Loss,
            || format!("{at} has stopped: {stopped}"),
        )?;
        let mut seen = BTreeMap::new();
        for (offset, value) in target.committed.iter().filter(|_| at.topic != OUTPUT) {
            let (sent, first) = (&board.sent[*value], *seen.entry(value).or_insert(offset));
            // A source that loses an abort marker commits the record with the next transaction.
            let is_as_at_source =
                plan.ending == Ending::Loss && source.committed.get(offset) == Some(value);
            holds("LK6", !sent.is_aborted || is_as_at_source, || {
                format!("{at} shows an aborted record at {offset}")
            })?;
            holds(
                "LK2",
                first == offset || !sent.is_idempotent || plan.ending == Ending::Loss,
                || format!("{at} has one record at {first} and at {offset}"),
            )?;
        }
    }
    for (value, sent) in board.sent.iter().enumerate() {
        is_kept(board, value, sent, &logs[&sent.at][1])?;
    }
    holds("run", board.is_done, || {
        let phases = Vec::from_iter(
            board
                .linked
                .values()
                .map(|it| (it.topic.phase, it.progress.is_closed)),
        );
        format!("the operator waits for {}: {phases:?}", board.waits_for)
    })?;
    match plan.ending {
        Ending::Promotion | Ending::Failover => groups(plan, board, logs),
        Ending::Loss | Ending::Deletion | Ending::Drills => Ok(()),
    }
}

/// LK1 and LK4.
fn compare(
    board: &Board,
    at: &TopicPartition,
    linked: &Linked,
    source: &Log,
    target: &Log,
) -> Verdict {
    let (progress, is_switched) = (&linked.progress, linked.topic.phase.is_switched());
    holds("LK4", !is_switched || progress.is_closed, || {
        format!("{at} was switched before it was closed")
    })?;
    if !progress.stopped.is_empty() || !is_switched && !board.is_done {
        return Ok(());
    }
    let (start, end) = (
        source.start.max(target.start),
        progress.end.map_or(i64::MAX, |it| it.0),
    );
    for (offset, value) in target.all.range(start..) {
        let is_own = at.topic != OUTPUT && board.sent[*value].side == Side::Target;
        let is_equal = source
            .all
            .get(offset)
            .map_or(at.topic == TABLE, |it| it == value);
        match *offset < end {
            true => holds(if is_own { "LK4" } else { "LK1" }, is_equal, || {
                format!(
                    "{at} has {value} at {offset}, and its source {:?}; {progress:?}",
                    source.all.get(offset)
                )
            })?,
            false => holds("LK4", is_own || at.topic == OUTPUT, || {
                format!("{at} got a copy at {offset}, after its end at {end}")
            })?,
        }
    }
    let missing = source
        .all
        .range(start..end.max(start))
        .find(|(offset, _)| !target.all.contains_key(offset));
    holds("LK1", missing.is_none() || at.topic == TABLE, || {
        format!("the copy of {at} lacks {missing:?}")
    })
}

/// LK2 and LK3.
fn is_kept(board: &Board, value: usize, sent: &Sent, target: &Log) -> Verdict {
    let (at, linked) = (&sent.at, &board.linked[&sent.at]);
    let Some(offset) = sent.offset.filter(|it| *it >= target.start) else {
        return Ok(());
    };
    let is_replaced = || {
        at.topic == TABLE
            && target
                .all
                .range(offset + 1..)
                .any(|(_, it)| board.sent[*it].key == sent.key)
    };
    let is_there = target
        .committed
        .get(&offset)
        .map_or_else(is_replaced, |it| *it == value);
    let what = || {
        format!(
            "{at} lacks the record that {:?} has acknowledged at {offset}",
            sent.side
        )
    };
    match sent.side {
        Side::Target => holds("LK2", is_there, what),
        Side::Source if linked.topic.phase == Phase::Promoted => {
            let (end, source_end) = (
                linked.progress.end.map(|it| it.0),
                linked.progress.source_end.map(|it| it.0),
            );
            let is_reported = (end..source_end).contains(&Some(offset));
            holds(
                "LK3",
                is_there || is_reported && linked.topic.lockout != Lockout::Seal,
                what,
            )
        }
        Side::Source => Ok(()),
    }
}

/// LK5.
fn groups(plan: &Plan, board: &Board, logs: &Logs) -> Verdict {
    let committed = |topic: &'static str| {
        let logs = logs.iter().filter(move |(at, _)| at.topic == topic);
        logs.flat_map(|(_, [_, target])| target.committed.values())
    };
    let mut surplus = BTreeMap::<usize, i64>::new();
    committed(OUTPUT).for_each(|it| *surplus.entry(*it).or_default() += 1);
    for value in committed(INPUT) {
        holds("LK5", board.audited.contains(value), || {
            format!("audit has skipped {:?}", board.sent[*value])
        })?;
        holds("LK5", surplus.contains_key(value), || {
            format!("copier has skipped {:?}", board.sent[*value])
        })?;
    }
    let has_lost_nothing = board
        .linked
        .values()
        .all(|it| it.progress.left_behind() == Some(0));
    if plan.ending == Ending::Failover || !has_lost_nothing {
        return Ok(());
    }
    committed(INPUT).for_each(|it| *surplus.entry(*it).or_default() -= 1);
    let wrong = surplus.iter().find(|(_, it)| **it != 0);
    holds("LK5", wrong.is_none(), || {
        format!("copier has not processed a value once: {wrong:?}")
    })?;
    // A member that has lost its session can come back at the source, where its group has no lockout.
    for (partition, committed) in &board.audit_commits[usize::from(plan.spares_source)] {
        let first = board.audited_from.get(partition).unwrap_or(committed);
        holds("LK5", first >= committed, || {
            format!(
                "audit has committed {committed} in partition {partition}, and reads {first} again"
            )
        })?;
    }
    Ok(())
}
