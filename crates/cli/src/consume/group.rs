//! `ottla consume --group`: commits the offsets of printed records, and of no others.

use std::collections::BTreeMap;
use std::pin::pin;

use admin::exit::{Exit, Failure};
use admin::group::change::is_share;
use admin::output::{command, tell};
use admin::range::{self, Ends, Point, Range};
use anyhow::Result;
use client::{
    Admin, ClientOptions, CommittedOffset, GroupConsumer, GroupOptions, Isolation, Polled, Reset,
    TopicPartition,
};
use env::{Clock, Either, Either3, Env, race, race3};
use env_tokio::{Signals, TokioEnv};
use protocol::Str;
use types::{ErrorCode, Mono};

use super::held::{self, Held};
use super::{
    Consume, POLL, Sink, StallTimer, interrupted, leave, partitions, stdout_closed, topics,
};

/// The interval between commits. The last commit is at the end.
const COMMIT_MS: i64 = 1_000;

pub(super) async fn read(
    args: &Consume,
    name: &str,
    env: TokioEnv,
    options: ClientOptions,
    mut signals: Signals,
    range: Option<Range>,
    sink: &mut Sink,
) -> Result<Exit> {
    let reset = match range {
        None
        | Some(Range {
            from: Point::Start,
            until: None,
        }) => Reset::Earliest,
        Some(Range {
            from: Point::End,
            until: None,
        }) => Reset::Latest,
        Some(_) => {
            let text = "with --group, -o can only be start or end: it applies if the group has no committed offset";
            let next =
                command!("ottla group seek {} --to OFFSET", name) + " changes the group's offsets";
            return Err(Failure::usage(text).next(next).into());
        }
    };
    let mut admin = Admin::new(&env, options.clone());
    let mut held = Held::default();
    let looking_up = async {
        let topics = topics(&mut admin, args).await?;
        let all = match partitions(&mut admin, args, &topics).await? {
            Ok(partitions) => partitions,
            Err(exit) => return Ok(Err(exit)),
        };
        let ends = match args.until_end {
            true => {
                let written = range::ends(&mut admin, &all, Isolation::ReadUncommitted).await?;
                let ends = held::readable(&mut admin, args, &written).await?;
                for (at, ends) in ends.iter().filter(|(at, it)| written[*at] != **it) {
                    held.tell(at, ends.end, written[at].end);
                }
                Some(ends)
            }
            false => None,
        };
        anyhow::Ok(Ok((topics, ends)))
    };
    let (topics, ends) = match race(looking_up, signals.next()).await {
        Either::First(found) => match found? {
            Ok(found) => found,
            Err(exit) => return Ok(exit),
        },
        Either::Second(_) => return Err(interrupted()),
    };
    // This closes its connections.
    admin = Admin::new(&env, options.clone());
    let failed = |error: client::Error| failed(name, &error);
    let group = GroupOptions {
        auto_commit: None,
        // A classic member can join both kinds of group, and converts neither.
        protocol: client::GroupProtocol::Classic,
        ..GroupOptions::new(name)
    };
    let topics = topics.iter().map(Str::from);
    let mut member =
        GroupConsumer::new(&env, options, args.options(reset), group, topics).map_err(failed)?;
    let mut printed = Printed::default();
    let end = print(
        args,
        &mut admin,
        ends.as_ref(),
        &mut signals,
        &mut member,
        &mut printed,
        sink,
    )
    .await;
    let leaving = async {
        let committed = printed.commit(&mut member).await;
        let closed = member.close().await;
        committed.and(closed)
    };
    let left = leave(&env, end.is_err(), leaving, &mut signals).await?;
    let exit = end?;
    left.transpose().map_err(failed)?;
    match exit {
        Exit::Interrupted => Err(interrupted()),
        exit => Ok(exit),
    }
}

/// Prints records and commits their offsets.
async fn print(
    args: &Consume,
    admin: &mut Admin<TokioEnv>,
    ends: Option<&BTreeMap<TopicPartition, Ends>>,
    signals: &mut Signals,
    member: &mut GroupConsumer<TokioEnv>,
    printed: &mut Printed,
    sink: &mut Sink,
) -> Result<Exit> {
    let name = args.group.as_deref().unwrap_or_default();
    let env = &admin.cluster().env().clone();
    let failed = |error: client::Error| failed(name, &error);
    let mut stall = StallTimer::new(env, args.connect.timeout);
    let mut empty_polls = 0;
    let mut joining_polls = 0;
    let mut held = Held::default();
    let mut closed = pin!(stdout_closed(env));
    loop {
        // A signal ends this loop, so that the member can commit and leave.
        let polled = match race3(member.poll(POLL), signals.next(), &mut closed).await {
            Either3::First(Ok(polled)) => polled,
            Either3::First(Err(error)) => return Err(refused(admin, name, &error).await.into()),
            Either3::Second(_) => return Ok(Exit::Interrupted),
            Either3::Third(()) => return Ok(Exit::Ok),
        };
        match polled {
            Polled::Records(records) => {
                let taken = sink.take(&records).await?;
                for record in &records[..taken] {
                    let next =
                        CommittedOffset::new(record.offset.plus(1), Some(record.leader_epoch));
                    printed.offsets.insert(record.at.clone(), next);
                }
                if taken == records.len() {
                    printed.pass_markers(member);
                }
                if taken > 0 {
                    stall.progress(env);
                    empty_polls = 0;
                } else if member.generation() >= 0 {
                    empty_polls += 1;
                } else if !member.member_id().is_empty() {
                    joining_polls += 1;
                    if joining_polls == 2 {
                        tell!("waiting for the group to rebalance");
                    }
                }
            }
            Polled::Assigned(_) => {
                stall.progress(env);
                empty_polls = 0;
            }
            Polled::Revoked(revoked) => {
                printed.commit(member).await.map_err(failed)?;
                printed.forget(&revoked);
            }
            // Another member owns them now: a commit would be refused.
            Polled::Lost(lost) => printed.forget(&lost),
        }
        if env.clock().mono() >= printed.next_commit {
            printed.next_commit = env.clock().mono().after_ms(COMMIT_MS);
            printed.commit(member).await.map_err(failed)?;
        }
        if sink.is_done() {
            return Ok(Exit::Ok);
        }
        stall.follow(env, member.consumer());
        if ends.is_none() {
            held.watch(env, member.consumer());
        }
        if let Some(ends) = ends
            && member.generation() >= 0
        {
            let consumer = member.consumer();
            let behind = consumer.assignment().find(|at| {
                let position = consumer.position(at).map(|(offset, _)| offset.0);
                ends.get(*at)
                    .is_some_and(|ends| position.is_none_or(|position| position < ends.end))
            });
            match behind {
                Some(at) => stall.check_partition(env, consumer, at)?,
                // A member without partitions waits a little: the next rebalance may assign some.
                None if consumer.assignment().next().is_some() || empty_polls > 4 => {
                    return Ok(Exit::Ok);
                }
                None => {}
            }
        } else if ends.is_some() {
            stall.check(env, &format!("group {name}"), None)?;
        }
    }
}

/// A share group refuses with the same code as a group whose members have other assignors.
async fn refused(admin: &mut Admin<TokioEnv>, group: &str, error: &client::Error) -> Failure {
    if error.code() != Some(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)
        || !is_share(admin, &Str::from(group)).await
    {
        return failed(group, error);
    }
    let text = format!("group {group} is a share group, which only share consumers can join");
    Failure::new(Exit::Precondition, text).next(format!(
        "leave out --group to look at the records, or take them from the queue with {}",
        command!("--share-group {}", group)
    ))
}

fn failed(group: &str, error: &client::Error) -> Failure {
    Failure::client(&format!("consuming in group {group}"), error)
}

/// The offsets after the printed records of the member's partitions.
#[derive(Default)]
struct Printed {
    offsets: BTreeMap<TopicPartition, CommittedOffset>,
    committed: BTreeMap<TopicPartition, CommittedOffset>,
    next_commit: Mono,
}

impl Printed {
    /// Moves on to the member's positions, after all its records were printed. Otherwise the marker
    /// of the last transaction would count as lag.
    fn pass_markers(&mut self, member: &GroupConsumer<TokioEnv>) {
        let mut positions = member.positions();
        positions.retain(|at, _| self.offsets.contains_key(at));
        self.offsets.extend(positions);
    }

    fn forget(&mut self, partitions: &[TopicPartition]) {
        for at in partitions {
            self.offsets.remove(at);
            self.committed.remove(at);
        }
    }

    async fn commit(&mut self, member: &mut GroupConsumer<TokioEnv>) -> client::Result<()> {
        let mut offsets = self.offsets.clone();
        offsets.retain(|at, offset| self.committed.get(at) != Some(offset));
        match member.commit(&offsets).await {
            // Another member may print these records again.
            Err(error) if error.is_rebalance() => {
                tracing::warn!(target: "ottla::commands::consume::group", %error, "the offsets were not committed: the group rebalances");
                Ok(())
            }
            result => result.map(|()| self.committed.extend(offsets)),
        }
    }
}
