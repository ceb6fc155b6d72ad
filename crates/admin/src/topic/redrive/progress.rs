//! How far the letters of a topic are moved, as the committed offsets of a consumer group.
//!
//! All letters before a committed offset are moved. Its metadata lists `TOPIC:PARTITION:OFFSET` for each partition that
//! later letters may have gone to: their records are at or behind that offset.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use client::{
    Admin, CommittedOffset, ConsumerOptions, GroupConsumer, GroupOptions, GroupProtocol, Isolation,
    Polled, Topic, TopicPartition,
};
use env::{Clock, Env};
use env_tokio::TokioEnv;
use protocol::Str;
use types::Offset;

use super::letters::{letter_of, partition_count, read_some};
use crate::exit::{Exit, Failure};
use crate::output::{command, tell};
use crate::range::{self, Ends};

/// Brokers accept 4,096 bytes of metadata by default.
const METADATA_BYTES_MAX: usize = 3_000;
/// The bytes of an entry of the metadata besides the name of its topic.
const ENTRY_BYTES: usize = 32;
/// A killed run keeps the lock so long. Meanwhile the brokers finish its last writes.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// A run never polls again after it has the lock, so this is the longest time that it can work.
const RUN_TIME_MAX: Duration = Duration::from_secs(20 * 24 * 3600);
const POLL: Duration = Duration::from_millis(500);
/// After this time, the command says what it waits for.
const QUIET_WAIT: Duration = Duration::from_secs(5);

/// The group that stores the progress in a topic of letters.
pub fn group_of(letters: &str) -> Str {
    Str::from(format!("ottla-redrive-{letters}"))
}

/// The progress in one partition of letters.
pub(super) struct Progress {
    pub at: TopicPartition,
    /// All letters before this offset are moved.
    pub next: i64,
    /// Later letters that an interrupted run has moved.
    moved: BTreeSet<i64>,
    /// Where the records of later letters can be.
    targets: BTreeMap<TopicPartition, i64>,
}

impl Progress {
    pub async fn load(
        admin: &mut Admin<TokioEnv>,
        letters: &Topic,
        ends: &BTreeMap<TopicPartition, Ends>,
    ) -> Result<Vec<Progress>> {
        let group = group_of(&letters.name);
        let failed = |error: client::Error| {
            Failure::client(&format!("reading the offsets of group {group}"), &error)
        };
        let partitions = Vec::from_iter(ends.keys().cloned());
        let mut offsets = admin
            .group_offsets(&group, Some(&partitions))
            .await
            .map_err(failed)?;
        let mut all = Vec::new();
        for (at, ends) in ends {
            let committed = offsets.remove(at).transpose().map_err(failed)?;
            let entries = committed.iter().flat_map(|it| it.metadata.split(' '));
            let mut progress = Progress {
                at: at.clone(),
                next: committed
                    .as_ref()
                    .map_or(ends.start, |it| it.offset.0.max(ends.start)),
                moved: BTreeSet::new(),
                targets: entries.filter_map(parse_entry).collect(),
            };
            progress.find_moved(admin).await?;
            all.push(progress);
        }
        Ok(all)
    }

    async fn find_moved(&mut self, admin: &mut Admin<TokioEnv>) -> Result<()> {
        let isolation = Isolation::ReadUncommitted;
        for (target, from) in &self.targets {
            let count = partition_count(admin, &target.topic).await?;
            if count.is_none_or(|count| target.partition as usize >= count) {
                continue;
            }
            let ends = range::ends(admin, std::slice::from_ref(target), isolation).await?[target];
            let mut next = ends.start.max(*from);
            while next < ends.end {
                let (records, end) = read_some(admin, target, next..ends.end, isolation).await?;
                (self.moved).extend(records.iter().filter_map(|it| letter_of(it, &self.at)));
                next = end;
            }
        }
        self.advance(self.next);
        Ok(())
    }

    pub fn has_moved(&self, letter: Offset) -> bool {
        self.moved.contains(&letter.0)
    }

    /// Notes where the next letters go. Commit this before they are written.
    pub async fn announce<'a>(
        &mut self,
        admin: &mut Admin<TokioEnv>,
        targets: impl Iterator<Item = &'a TopicPartition>,
    ) -> Result<()> {
        let new = BTreeSet::from_iter(targets.filter(|it| !self.targets.contains_key(it)).cloned());
        let ends = range::ends(admin, &Vec::from_iter(new), Isolation::ReadUncommitted).await?;
        (self.targets).extend(ends.into_iter().map(|(at, ends)| (at, ends.end)));
        Ok(())
    }

    /// Notes that all letters before `next` are moved.
    pub fn advance(&mut self, next: i64) {
        self.next = next;
        self.moved = self.moved.split_off(&next);
        if self.moved.is_empty() {
            self.targets.clear();
        }
    }

    pub fn room(&self) -> Room {
        let mut room = Room::default();
        for target in self.targets.keys() {
            room.take(target);
        }
        room
    }
}

fn parse_entry(entry: &str) -> Option<(TopicPartition, i64)> {
    let (topic, numbers) = entry.split_once(':')?;
    let (partition, offset) = numbers.split_once(':')?;
    Some((
        TopicPartition::new(topic, partition.parse().ok()?),
        offset.parse().ok()?,
    ))
}

/// The room for partitions in the metadata of one commit.
#[derive(Default)]
pub(super) struct Room {
    targets: BTreeSet<TopicPartition>,
    bytes: usize,
}

impl Room {
    /// Returns false if the partition does not fit.
    pub fn take(&mut self, target: &TopicPartition) -> bool {
        if self.targets.insert(target.clone()) {
            self.bytes += target.topic.len() + ENTRY_BYTES;
        }
        self.bytes <= METADATA_BYTES_MAX
    }
}

/// The member of the group that has partition 0 works on all partitions. It does not take part in a rebalance, so
/// another run waits until it has left or died. The coordinator refuses the commits of a member that it has removed.
pub(super) struct Lock {
    member: GroupConsumer<TokioEnv>,
    group: Str,
}

impl Lock {
    pub async fn take(admin: &mut Admin<TokioEnv>, letters: &Topic) -> Result<Lock> {
        let (group, cluster) = (group_of(&letters.name), admin.cluster());
        let (env, options) = (cluster.env(), cluster.options().clone());
        let failed =
            |error: client::Error| Failure::client(&format!("joining group {group}"), &error);
        let began = env.clock().mono();
        let mut notice = Some(began.after(QUIET_WAIT));
        let deadline = began.after(SESSION_TIMEOUT).after(options.timeout);
        let membership = GroupOptions {
            protocol: GroupProtocol::Classic,
            session_timeout: SESSION_TIMEOUT,
            heartbeat_interval: SESSION_TIMEOUT / 10,
            rebalance_timeout: RUN_TIME_MAX,
            auto_commit: None,
            ..GroupOptions::new(group.clone())
        };
        let member = GroupConsumer::new(
            env,
            options,
            ConsumerOptions::default(),
            membership,
            [letters.name.clone()],
        );
        let mut member = member.map_err(failed)?;
        while env.clock().mono() < deadline {
            if let Polled::Assigned(assigned) = member.poll(POLL).await.map_err(failed)?
                && assigned.iter().any(|at| at.partition == 0)
            {
                return Ok(Lock { member, group });
            }
            if notice.take_if(|at| env.clock().mono() >= *at).is_some() {
                tell!("waiting for group {group}: another run has it, or was killed a moment ago");
            }
        }
        let text = format!(
            "nothing was changed: another run is moving the letters of {}",
            letters.name
        );
        let next = command!("ottla group describe {}", group) + " shows where it runs";
        Lock { member, group }.release().await;
        Err(Failure::new(Exit::Precondition, text).next(next).into())
    }

    pub async fn commit(&mut self, progress: &Progress) -> Result<()> {
        let entries = (progress.targets.iter())
            .map(|(at, from)| format!("{}:{}:{from}", at.topic, at.partition));
        let offset = CommittedOffset {
            metadata: Str::from(Vec::from_iter(entries).join(" ")),
            ..CommittedOffset::new(Offset(progress.next), None)
        };
        let committed = self
            .member
            .commit(&[(progress.at.clone(), offset)].into())
            .await;
        Ok(committed.map_err(|error| {
            let failure = Failure::client(
                &format!("storing the progress in group {}", self.group),
                &error,
            );
            match error.is_rebalance() {
                true => failure.next("run the command again to move the remaining letters"),
                false => failure,
            }
        })?)
    }

    pub async fn release(self) {
        if let Err(error) = self.member.close().await {
            tracing::warn!(target: "ottla::commands::topic::redrive::progress", %error, "the next run must wait until the session of this one has ended");
        }
    }
}
