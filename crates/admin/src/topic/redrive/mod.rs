//! Moves dead letters back to their topics, each exactly once.
//!
//! It uses no transaction. A share group reads aborted records by default, so its workers would get the copies of a
//! killed run, and then those of the next run. Instead, a chunk of letters takes three steps:
//!
//! 1. Commit the offset of its first letter, with the end offsets of the partitions that it goes to.
//! 2. Write the records. A header of each names its letter.
//! 3. Commit the offset after the chunk. At the end of a partition, delete the letters before it.
//!
//! After a kill, the next run reads those partitions from those end offsets on, and skips the letters that it finds.
//!
//! | Module | Contents |
//! |---|---|
//! | `letters` | reads letters, and makes their records |
//! | `progress` | what is committed, and the lock that lets only one run work on a topic |

mod letters;
mod progress;

use std::collections::BTreeMap;

use anyhow::Result;
use client::{Admin, Isolation, Producer, ProducerOptions, Topic, TopicPartition};
use env_tokio::TokioEnv;
use types::Offset;

use self::letters::{Restored, Restorer, read_some};
use self::progress::{Lock, Progress};
use super::{REQUEST_BYTES_MAX, find_again, partitions_of};
use crate::exit::{Exit, Failure};
use crate::output::{counted, rows};
use crate::range::{self, Ends};

pub use self::letters::{Letter, newest};
pub use self::progress::group_of;

/// A chunk ends at this size. Its letters can be much smaller than their records.
const CHUNK_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub struct Options {
    /// The topic for all letters, instead of those that they came from.
    pub to: Option<Topic>,
    /// Whether moved letters stay in their topic, too.
    pub keep: bool,
    /// Whether letters that cannot be moved are given up. Otherwise the first one ends the run.
    pub discard_unmovable: bool,
}

rows! {
    /// The dead letters that go to one partition.
    struct Redriven {
        /// Name of the topic. Null for letters that cannot be moved.
        topic: Option<String> => "TOPIC",
        /// Number of the partition.
        partition: Option<i32> => "PARTITION",
        /// Number of letters.
        letters: u64 => "LETTERS",
    }
}

/// One run. It moves only the letters that were there when it was made.
pub struct Mover<'a> {
    admin: &'a mut Admin<TokioEnv>,
    options: Options,
    source: Topic,
    /// A record that fails again comes behind these ends, so it is not moved in a circle.
    pub ends: BTreeMap<TopicPartition, Ends>,
    restorer: Restorer,
}

/// Consecutive letters of one partition, without those that were moved before.
struct Chunk {
    letters: Vec<Restored>,
    /// The offset after them.
    end: i64,
}

impl<'a> Mover<'a> {
    pub async fn new(
        admin: &'a mut Admin<TokioEnv>,
        source: Topic,
        options: Options,
    ) -> Result<Mover<'a>> {
        admin.cluster().require_current_offsets();
        let partitions = partitions_of(&source, &[])?;
        let ends = range::ends(admin, &partitions, Isolation::ReadCommitted).await?;
        Ok(Mover {
            admin,
            restorer: Restorer::new(options.to.clone()),
            options,
            source,
            ends,
        })
    }

    pub async fn plan(&mut self) -> Result<Summary> {
        let mut summary = Summary::default();
        for mut progress in Progress::load(self.admin, &self.source, &self.ends).await? {
            while let Some(chunk) = self.next_chunk(&progress).await? {
                summary.add(&chunk);
                progress.advance(chunk.end);
            }
        }
        Ok(summary)
    }

    pub async fn move_all(&mut self) -> Result<Summary> {
        let mut lock = Lock::take(self.admin, &self.source).await?;
        // After an error, a write may still be under way. The lock then lasts until the session ends, as after a kill.
        let moved = self.move_locked(&mut lock).await?;
        lock.release().await;
        Ok(moved)
    }

    async fn move_locked(&mut self, lock: &mut Lock) -> Result<Summary> {
        let cluster = self.admin.cluster();
        let options = ProducerOptions {
            // The topic's limit decides.
            request_bytes_max: REQUEST_BYTES_MAX,
            buffer_bytes: REQUEST_BYTES_MAX,
            delivery_timeout: cluster.options().timeout,
            is_patient: true,
            allow_auto_create: false,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(cluster.env(), cluster.options().clone(), options);
        let producer = producer.map_err(|error| Failure::client("producing", &error))?;
        let mut summary = Summary::default();
        find_again(self.admin, &self.source.name, self.source.id).await?;
        // Another run may have moved letters since the plan.
        self.refresh_starts().await?;
        for mut progress in Progress::load(self.admin, &self.source, &self.ends).await? {
            while let Some(chunk) = self.next_chunk(&progress).await? {
                summary.add(&chunk);
                if let Some(failure) = summary
                    .unmovable()
                    .filter(|_| !self.options.discard_unmovable)
                {
                    return Err(failure.into());
                }
                let records = Vec::from_iter(chunk.letters.into_iter().flatten());
                let targets = records.iter().map(|(target, _)| target);
                progress.announce(self.admin, targets).await?;
                lock.commit(&progress).await?;
                write(&producer, records).await?;
                progress.advance(chunk.end);
            }
            lock.commit(&progress).await?;
            self.delete_moved(&progress).await?;
        }
        Ok(summary)
    }

    async fn refresh_starts(&mut self) -> Result<()> {
        let partitions = Vec::from_iter(self.ends.keys().cloned());
        let now = range::ends(self.admin, &partitions, Isolation::ReadCommitted).await?;
        for (at, ends) in &mut self.ends {
            ends.start = now.get(at).map_or(ends.start, |it| it.start);
        }
        Ok(())
    }

    /// `None` at the end of the partition.
    async fn next_chunk(&mut self, progress: &Progress) -> Result<Option<Chunk>> {
        let offsets = progress.next..self.ends[&progress.at].end;
        if offsets.is_empty() {
            return Ok(None);
        }
        let (letters, end) =
            read_some(self.admin, &progress.at, offsets, Isolation::ReadCommitted).await?;
        let mut chunk = Chunk {
            letters: Vec::new(),
            end,
        };
        let (mut room, mut bytes) = (progress.room(), 0);
        for letter in letters
            .into_iter()
            .filter(|it| !progress.has_moved(it.offset))
        {
            let offset = letter.offset.0;
            let restored = self
                .restorer
                .restore(self.admin, &progress.at, letter)
                .await?;
            if let Ok((target, record)) = &restored {
                let fits = room.take(target) && bytes < CHUNK_BYTES_MAX;
                if !fits && !chunk.letters.is_empty() {
                    chunk.end = offset;
                    break;
                }
                bytes += [&record.key, &record.value]
                    .into_iter()
                    .flatten()
                    .map(|it| it.len())
                    .sum::<usize>();
            }
            chunk.letters.push(restored);
        }
        Ok(Some(chunk))
    }

    async fn delete_moved(&mut self, progress: &Progress) -> Result<()> {
        if self.options.keep || progress.next <= self.ends[&progress.at].start {
            return Ok(());
        }
        let before = [(progress.at.clone(), Some(Offset(progress.next)))];
        for (at, result) in self.admin.delete_records(before.into()).await {
            result.map_err(|error| {
                Failure::client(
                    &format!("the letters of {at} are moved, but not deleted"),
                    &error,
                )
                .next("run the command again to go on; `--keep` deletes nothing")
            })?;
        }
        Ok(())
    }
}

/// Waits for the results of all records, also after an error.
async fn write(
    producer: &Producer<TokioEnv>,
    records: Vec<(TopicPartition, client::ProducerRecord)>,
) -> Result<()> {
    let mut deliveries = Vec::new();
    for (target, record) in records {
        let delivery = producer.send(record).await;
        let is_refused = delivery.is_err();
        deliveries.push((target, delivery));
        if is_refused {
            break;
        }
    }
    let mut first = None;
    for (target, delivery) in deliveries {
        let error = match delivery {
            Ok(delivery) => delivery.await.err().map(|it| it.error),
            Err(error) => Some(error),
        };
        let what = || format!("some letters are not moved yet: writing to {target}");
        first = first.or_else(|| error.map(|it| Failure::client(&what(), &it)));
    }
    first.map_or(Ok(()), |failure| Err(failure.into()))
}

/// The number of letters for each partition. `None` counts those that cannot be moved.
#[derive(Default)]
pub struct Summary {
    pub counts: BTreeMap<Option<TopicPartition>, u64>,
    /// Why the first of those cannot be moved.
    reason: Option<String>,
}

impl Summary {
    fn add(&mut self, chunk: &Chunk) {
        for letter in &chunk.letters {
            let target = letter.as_ref().ok().map(|(target, _)| target.clone());
            *self.counts.entry(target).or_default() += 1;
            if let Err(reason) = letter {
                self.reason.get_or_insert_with(|| reason.clone());
            }
        }
    }

    pub fn unmovable(&self) -> Option<Failure> {
        let (count, reason) = (self.counts.get(&None)?, self.reason.as_ref()?);
        let text = format!(
            "{} cannot be moved; the first is {reason}",
            counted(*count, "letter")
        );
        let next = "`--to TOPIC` chooses the topic; `--discard-unmovable` moves the other letters and gives these up";
        Some(Failure::new(Exit::Precondition, text).next(next))
    }

    pub fn rows(&self) -> Vec<Redriven> {
        let row = |(target, letters): (&Option<TopicPartition>, &u64)| Redriven {
            topic: target.as_ref().map(|it| it.topic.to_string()),
            partition: target.as_ref().map(|it| it.partition),
            letters: *letters,
        };
        self.counts.iter().map(row).collect()
    }
}
