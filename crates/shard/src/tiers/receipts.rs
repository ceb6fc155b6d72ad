//! Tells the bucket what the logs of this node have committed since the last snapshot of the metadata, for a restore
//! ([`tier::restore::tails`]).
//!
//! A *receipt* has the new heads of tiered partitions, and the new part of each diskless log. It goes with the next
//! shared object, or alone if no batch waits. No producer waits for it. It is read from the logs, so a new leader
//! and a new process repeat what may be missing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use env::Env;
use flow::wait::{pause, within};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use metadata::bucket::Head;
use metadata::custody::Doubt;
use records::Batches;
use tier::format::trailer::{Entry, Receipt};
use tier::key::ObjectKey;
use tokio::sync::{Mutex, oneshot};
use types::{LeaderEpoch, NextOffset, Offset, TopicPartition, sometimes};

use super::copies::Copies;
use super::upload::Uploader;
use crate::state::PartitionState;
use crate::{Buffer, ShardMessage};

/// How often the task looks for new heads and refused batches, and repeats an upload that has failed.
const CHECK_MS: i64 = 1_000;
/// The batches of one object are committed one after the other. So a receipt waits for them, in these steps.
const GATHER_MS: [i64; 4] = [2, 5, 10, 30];
/// The most that a receipt has of one log, and about the most that it has of all.
const LOG_BYTES_MAX: usize = 1 << 20;
const RECEIPT_BYTES_MAX: usize = 4 << 20;
const READS_AT_ONCE: usize = 8;
/// One slow disk must not hold the receipt for the others back.
const READ_MS: i64 = 1_000;

/// How far a replica of a tiered partition is.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    partition: TopicPartition,
    /// `None` unless it leads.
    leader_epoch: Option<LeaderEpoch>,
    head: Head,
    start: Offset,
    high_watermark: NextOffset,
    log_end: NextOffset,
    /// No batch waits for the coordinator of its transaction.
    is_decided: bool,
}

impl Standing {
    pub(crate) fn of<E: Env>(state: &PartitionState<E>, is_decided: bool) -> Option<Standing> {
        let replica = &state.replica;
        let head = (state.head()).filter(|_| state.cut.is_none() && !replica.is_offline())?;
        Some(Standing {
            partition: state.id,
            leader_epoch: replica.is_leader().then(|| replica.leader_epoch()),
            head: *head,
            start: state.log_start(),
            high_watermark: replica.high_watermark(),
            log_end: replica.log_end(),
            is_decided,
        })
    }
}

/// The high watermark of a replica has moved.
pub(crate) fn note_commit<E: Env>(state: &PartitionState<E>) {
    if let Some(tiers) = &state.node.config.tiers
        && state.head().is_some_and(|it| it.open_floor().is_some())
        && state.replica.is_leader()
    {
        tiers.buffer.has_committed.notify_one();
    }
}

pub(super) struct Receipts<'a, E: Env> {
    uploader: &'a Uploader<'a, E>,
    copies: &'a Copies<'a, E>,
    buffer: &'a Buffer,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// What the bucket knows of the partitions that this node leads.
    told: BTreeMap<TopicPartition, Told>,
    /// The partitions with uploaded batches for which no receipt has the end of the log.
    undecided: BTreeSet<TopicPartition>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Told {
    leader_epoch: LeaderEpoch,
    /// Those of the head.
    version: i64,
    start: Offset,
    /// The receipts have the log up to here.
    end: Offset,
}

/// What a round has left.
#[derive(PartialEq, Eq)]
enum Outcome {
    Done,
    /// The receipt was full.
    HasMore,
    Failed,
}

impl<'a, E: Env> Receipts<'a, E> {
    pub fn new(
        uploader: &'a Uploader<'a, E>,
        copies: &'a Copies<'a, E>,
        buffer: &'a Buffer,
    ) -> Self {
        Receipts {
            uploader,
            copies,
            buffer,
            known: Mutex::default(),
        }
    }

    /// Runs until the task is aborted.
    pub async fn run(&self) {
        let env = self.uploader.env;
        loop {
            match self.round().await {
                Outcome::Done => {
                    within(env, CHECK_MS, self.buffer.has_committed.notified()).await;
                }
                Outcome::HasMore => {}
                Outcome::Failed => pause(env, CHECK_MS).await,
            }
        }
    }

    /// Uploads one receipt, if there is something to tell. The meter shows a failure.
    pub async fn upload_news(&self) {
        self.round().await;
    }

    async fn round(&self) -> Outcome {
        let mut known = self.known.lock().await;
        let image = self.uploader.shards.replication.image();
        if image.spaces().is_none() || image.doubt().is_some_and(Doubt::hides_history) {
            return Outcome::Done;
        }
        known.undecided.retain(|it| image.head(*it).is_some());
        drop(image);
        let (passed, standings) = self.gather(&mut known.undecided).await;
        let (mut told, mut due) = (BTreeMap::new(), Vec::new());
        for standing in standings {
            let before = known.told.get(&standing.partition).copied();
            let before = before.filter(|it| Some(it.leader_epoch) == standing.leader_epoch);
            told.extend(before.map(|it| (standing.partition, it)));
            let is_undecided = known.undecided.contains(&standing.partition);
            due.extend(Draft::of(standing, before, is_undecided));
        }
        // A log that catches up delays no other one.
        due.sort_by_key(|it| it.end.0 - it.entry.from.0);
        let read = |draft| -> BoxFuture<'_, Option<Draft>> { Box::pin(self.read(draft)) };
        let mut drafts = stream::iter(due).map(read).buffered(READS_AT_ONCE).boxed();
        let (mut entries, mut bytes, mut outcome) = (Vec::new(), 0, Outcome::Done);
        while let Some(draft) = drafts.next().await {
            let Some(Draft {
                entry,
                told: new,
                end,
                ..
            }) = draft
            else {
                continue;
            };
            bytes += entry.batches.len();
            let is_cut = !entry.batches.is_empty() && new.is_some_and(|it| it.end.is_before(end));
            if is_cut || bytes >= RECEIPT_BYTES_MAX {
                outcome = Outcome::HasMore;
            }
            told.extend(new.map(|it| (entry.partition, it)));
            entries.push(entry);
            if bytes >= RECEIPT_BYTES_MAX {
                break;
            }
        }
        drop(drafts);
        let decided = entries.iter().filter(|it| it.is_decided);
        let decided = Vec::from_iter(decided.map(|it| it.partition));
        if !entries.is_empty() && !self.upload(Receipt { passed, entries }).await {
            return Outcome::Failed;
        }
        known.told = told;
        for partition in decided {
            known.undecided.remove(&partition);
        }
        outcome
    }

    /// Returns the number of the last object that the shards have got, and their standings after that.
    async fn gather(&self, undecided: &mut BTreeSet<TopicPartition>) -> (u64, Vec<Standing>) {
        let mut pauses = GATHER_MS.into_iter();
        loop {
            let (passed, partitions) = self.buffer.take_passed();
            let is_new = !partitions.is_empty() && pauses.len() == GATHER_MS.len();
            undecided.extend(partitions);
            // Meanwhile, a producer that waits for each response sends the batch that will carry the receipt.
            let standings = if is_new {
                Vec::new()
            } else {
                self.survey().await
            };
            let is_committing = |it: &Standing| {
                it.leader_epoch.is_some()
                    && it.high_watermark < it.log_end
                    && undecided.contains(&it.partition)
            };
            match pauses
                .next()
                .filter(|_| is_new || standings.iter().any(is_committing))
            {
                Some(ms) => pause(self.uploader.env, ms).await,
                None => return (passed, standings),
            }
        }
    }

    async fn survey(&self) -> Vec<Standing> {
        let mut all = Vec::new();
        for queue in &self.uploader.shards.queues {
            let (reply, standings) = oneshot::channel();
            // A shard stops only when the node stops.
            let _ = queue.send(ShardMessage::Standings(reply)).await;
            all.extend(standings.await.unwrap_or_default());
        }
        all
    }

    /// Adds the batches. `None` if that leaves nothing to tell.
    async fn read(&self, mut draft: Draft) -> Option<Draft> {
        let (entry, mut bytes) = (&mut draft.entry, Vec::new());
        while let Some(told) = &mut draft.told
            && told.end.is_before(draft.end)
            && bytes.len() < LOG_BYTES_MAX
        {
            let (led, from) = ((entry.partition, told.leader_epoch), told.end);
            let read = self
                .uploader
                .read_log(led, from, LOG_BYTES_MAX - bytes.len());
            let read = within(self.uploader.env, READ_MS, read).await.flatten();
            let logged = Bytes::from(read.unwrap_or_default().chunks.concat());
            for batch in Batches::new(logged).map_while(Result::ok) {
                let end = batch.header().next_offset();
                // The entry's end of the log must cover its batches.
                if end > draft.end || batch.verify_crc().is_err() {
                    break;
                }
                bytes.extend_from_slice(batch.bytes());
                told.end = end.position();
            }
            if told.end <= from {
                break;
            }
        }
        entry.batches = bytes.into();
        (draft.has_news || !entry.batches.is_empty()).then_some(draft)
    }

    /// Returns whether the bucket has taken it.
    async fn upload(&self, receipt: Receipt) -> bool {
        let env = self.uploader.env;
        // The records can name a new schema.
        let schemas: BoxFuture<'_, ()> = Box::pin(self.copies.upload_unless_resting());
        schemas.await;
        let receipt = match self.buffer.attach(receipt) {
            Ok(is_stored) => return is_stored.await.is_ok(),
            Err(receipt) => receipt,
        };
        sometimes!(Common: "a receipt goes to the bucket alone");
        let image = self.uploader.shards.replication.image();
        let spaces = image.spaces().expect("the cluster has a space");
        // The stamp is taken after the reads, so the object stays as long as those of its pointers.
        let key = ObjectKey::shared(spaces.new_id(self.uploader.nonce()));
        let bytes = self.buffer.trailer(env, &image, receipt).encode().into();
        let timeout_ms = image.broker_config().objects.diskless.timeout_ms;
        drop(image);
        let put = within(env, timeout_ms, self.uploader.cache.bucket.put(&key, bytes));
        put.await.is_some_and(|it| it.is_ok())
    }
}

/// An entry before its log is read.
struct Draft {
    entry: Entry,
    /// What the bucket will know. `None` unless the node leads the partition.
    told: Option<Told>,
    /// The entry needs the log up to here.
    end: NextOffset,
    /// It is worth an upload even without batches.
    has_news: bool,
}

impl Draft {
    /// `None` if there is nothing to tell.
    fn of(standing: Standing, before: Option<Told>, is_undecided: bool) -> Option<Draft> {
        let Standing {
            head,
            start,
            leader_epoch,
            ..
        } = standing;
        let is_diskless = leader_epoch.is_some() && head.open_floor().is_some();
        let from = (before.map_or(start, |it| it.end).max(start)).max(head.settled_end());
        let end = if is_diskless {
            standing.high_watermark
        } else {
            NextOffset(0)
        };
        let is_changed = leader_epoch.is_some()
            && match before {
                Some(it) => (it.version, it.start) != (head.version, head.start),
                // After an unclean election, the bucket must learn where the log ends.
                None => head.manifest.is_some() || is_diskless,
            };
        let has_news = is_changed || (is_undecided && standing.is_decided);
        (has_news || from.is_before(end)).then(|| Draft {
            entry: Entry {
                partition: standing.partition,
                leader_epoch,
                log_end: standing.log_end,
                is_decided: standing.is_decided,
                head: is_changed.then_some(head),
                start,
                from,
                batches: Bytes::new(),
            },
            told: leader_epoch.map(|leader_epoch| Told {
                leader_epoch,
                version: head.version,
                start: head.start,
                end: from,
            }),
            end,
            has_news,
        })
    }
}
