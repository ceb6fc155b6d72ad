//! `ottla consume --share-group`: acknowledges printed records, and no others.

use std::collections::BTreeMap;
use std::pin::pin;

use admin::exit::{Exit, Failure};
use admin::output::{command, counted, tell};
use admin::range::{self, Ends};
use anyhow::Result;
use clap::ValueEnum;
use client::group::share_admin::{InFlightState, Unfinished};
use client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use client::{Admin, ClientOptions, Isolation, TopicPartition};
use env::{Either, Either3, race, race3};
use env_tokio::{Signals, TokioEnv};
use protocol::Str;
use types::ErrorCode;

use super::{Consume, Sink, StallTimer, interrupted, leave, partitions, stdout_closed, topics};
use crate::group::share::require_share;

/// The records of a poll are locked until all of them are printed.
const POLL_RECORDS_MAX: u64 = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Ack {
    /// The record is finished.
    Accept,
    /// The record is delivered again, also to this command, until it reaches the group's delivery limit.
    Release,
    /// The record is given up, and goes to the group's dead-letter topic if it has one.
    Reject,
}

/// Refuses the options that cannot apply to a share group, and `--ack` without one.
pub(super) fn check(args: &Consume) -> Result<(), Failure> {
    let Some(group) = &args.share_group else {
        return match args.ack {
            Some(_) => Err(Failure::usage("--ack needs --share-group")),
            None => Ok(()),
        };
    };
    let (option, next) = if args.offset.is_some() || args.from_beginning {
        let next = format!(
            "{} sets where all workers start",
            command!("ottla group share seek {} --to start --topic TOPIC", group)
        );
        ("-o and --from-beginning", next)
    } else if args.read_committed || args.read_uncommitted {
        let (option, level) = match args.read_committed {
            true => ("--read-committed", "read_committed"),
            false => ("--read-uncommitted", "read_uncommitted"),
        };
        let next = format!(
            "{} sets it for all workers",
            command!(
                "ottla config set --group {} share.isolation.level={}",
                group,
                level
            )
        );
        (option, next)
    } else if args.filter.is_some() {
        let next = "a worker must acknowledge every record that it gets; leave out --share-group to search the topic";
        ("--filter", next.to_owned())
    } else {
        return Ok(());
    };
    Err(Failure::usage(format!("{option} cannot be used with --share-group")).next(next))
}

pub(super) async fn read(
    args: &Consume,
    group: &str,
    env: TokioEnv,
    options: ClientOptions,
    mut signals: Signals,
    sink: &mut Sink,
) -> Result<Exit> {
    let mut queue = Queue {
        admin: Admin::new(&env, options.clone()),
        group: Str::from(group),
        ends: BTreeMap::new(),
    };
    let topics = match race(queue.look_up(args), signals.next()).await {
        Either::First(found) => match found? {
            Ok(topics) => topics,
            Err(exit) => return Ok(exit),
        },
        Either::Second(_) => return Err(interrupted()),
    };
    let worker = ShareConsumer::new(&env, options, ShareOptions::new(group), &topics);
    let mut worker = worker.map_err(|error| failed(group, &error))?;
    let end = print(args, &mut queue, &mut signals, &mut worker, sink).await;
    let left = leave(&env, end.is_err(), worker.close(), &mut signals).await?;
    let exit = end?;
    // Everything is committed. A member that stays in the group only delays `seek` and `delete`.
    if let Some(Err(error)) = left {
        tracing::warn!(target: "ottla::commands::consume::share", %error, "the worker could not leave its group");
    }
    match exit {
        Exit::Interrupted => Err(interrupted()),
        exit => Ok(exit),
    }
}

async fn print(
    args: &Consume,
    queue: &mut Queue,
    signals: &mut Signals,
    worker: &mut ShareConsumer<TokioEnv>,
    sink: &mut Sink,
) -> Result<Exit> {
    let (env, group) = (&queue.admin.cluster().env().clone(), queue.group.clone());
    let outcome = match args.ack.unwrap_or(Ack::Accept) {
        Ack::Accept => Acknowledgement::Accept,
        Ack::Release => Acknowledgement::Release,
        Ack::Reject => Acknowledgement::Reject,
    };
    let mut stall = StallTimer::new(env, args.connect.timeout);
    let mut closed = pin!(stdout_closed(env));
    let (mut exit, mut waiting_before) = (Exit::Ok, None);
    while !sink.is_done() {
        // A record that is fetched but not printed would lose one of its deliveries.
        let records_max = sink.left.unwrap_or(u64::MAX).min(POLL_RECORDS_MAX) as usize;
        let records = match race3(signals.next(), &mut closed, worker.poll(records_max)).await {
            Either3::First(_) => return Ok(Exit::Interrupted),
            Either3::Second(()) => break,
            Either3::Third(polled) => polled.map_err(|error| failed(&group, &error))?,
        };
        let counted_records = (records.iter()).map(|it| (&it.record, Some(it.delivery_count)));
        let taken = sink.take_deliveries(counted_records).await?;
        for record in &records[..taken] {
            (worker.acknowledge(record, outcome)).map_err(|error| failed(&group, &error))?;
        }
        if let Err(error) = worker.commit().await {
            exit = Exit::Partial;
            tell!("ottla: {}", uncommitted(taken, &error));
        }
        if taken > 0 {
            stall.progress(env);
        }
        let is_old = |at, offset| {
            queue
                .ends
                .get(at)
                .is_some_and(|ends: &Ends| offset < ends.end)
        };
        if args.until_end
            && !sink.is_done()
            && !records
                .iter()
                .any(|it| is_old(&it.record.at, it.record.offset.0))
        {
            match queue.waiting().await? {
                Some(0) => break,
                // Other workers may get all of them.
                waiting if waiting != waiting_before => {
                    waiting_before = waiting;
                    stall.progress(env);
                }
                _ => stall.check(env, &format!("share group {group}"), worker.trouble())?,
            }
        }
    }
    Ok(exit)
}

/// What the coordinator and the leaders know about the group.
struct Queue {
    admin: Admin<TokioEnv>,
    group: Str,
    /// With `--until-end`: the ends of the partitions when the command began.
    ends: BTreeMap<TopicPartition, Ends>,
}

impl Queue {
    /// The names of the topics. If a topic is missing, this prints an error and returns the exit code.
    async fn look_up(&mut self, args: &Consume) -> Result<Result<Vec<String>, Exit>> {
        let (admin, group) = (&mut self.admin, &self.group);
        let topics = topics(admin, args).await?;
        let all = match partitions(admin, args, &topics).await? {
            Ok(partitions) => partitions,
            Err(exit) => return Ok(Err(exit)),
        };
        if args.until_end {
            self.ends = range::ends(admin, &all, Isolation::ReadUncommitted).await?;
        }
        // If the group cannot be described, the first heartbeat tells whether that matters.
        if let Some((_, Ok(found))) = admin
            .describe_groups(std::slice::from_ref(group))
            .await
            .pop()
        {
            require_share(&found)?;
        }
        let offsets = admin.share_offsets(group).await.unwrap_or_default();
        let has_read = |topic: &&String| {
            (offsets.iter()).any(|(at, it)| at.topic == **topic && it.start.is_some())
        };
        if let Some(topic) = topics.iter().find(|topic| !has_read(topic)) {
            let seek = command!(
                "ottla group share seek {} --to start --topic {}",
                group,
                topic
            );
            tell!(
                "group {group} is new in topic {topic}, and by default skips the existing records; \
                 {seek} includes them"
            );
        }
        Ok(Ok(topics))
    }

    /// How many records a worker could get, in the partitions whose old records are not all finished.
    /// `None` if the group has not begun to read one of the partitions.
    async fn waiting(&mut self) -> Result<Option<i64>> {
        let offsets = match self.admin.share_offsets(&self.group).await {
            Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => return Ok(None),
            offsets => offsets.map_err(|error| failed(&self.group, &error))?,
        };
        let mut lags = BTreeMap::new();
        for (at, ends) in &self.ends {
            let Some((start, lag)) = offsets.get(at).and_then(|it| Some((it.start?.0, it.lag)))
            else {
                return Ok(None);
            };
            if start < ends.end {
                lags.insert(at.clone(), lag.unwrap_or(ends.end - start));
            }
        }
        let unfinished = Vec::from_iter(lags.keys().cloned());
        // Apache Kafka does not tell what is in flight. There the command waits for the other workers.
        let in_flight = self.admin.share_in_flight(&self.group, &unfinished).await;
        let in_flight = in_flight.unwrap_or_default();
        let waiting = lags.iter().map(|(at, lag)| {
            let in_flight = in_flight.get(at).and_then(|it| it.as_ref().ok());
            (lag - in_flight.map_or(0, unavailable)).max(0)
        });
        Ok(Some(waiting.sum()))
    }
}

/// The number of records that other workers hold, that are delayed, or that are given up.
fn unavailable(in_flight: &Unfinished) -> i64 {
    let records = in_flight.records.iter();
    records
        .filter(|it| !matches!(it.state, InFlightState::Available(delay) if delay.is_zero()))
        .map(|it| it.offsets.end() - it.offsets.start() + 1)
        .sum()
}

fn uncommitted(records: usize, error: &client::Error) -> Failure {
    let what = format!(
        "up to {} may be delivered again",
        counted(records, "printed record")
    );
    let failure = Failure::client(&what, error);
    match error.code() {
        Some(ErrorCode::INVALID_RECORD_STATE) => failure.next(
            "a lock has ended: read the output faster, or raise the group's share.record.lock.duration.ms",
        ),
        _ => failure,
    }
}

fn failed(group: &str, error: &client::Error) -> Failure {
    Failure::client(&format!("consuming in share group {group}"), error)
}
