//! Writes the records of a backup into one partition.
//!
//! Record number n gets offset n. So the end of a partition says how far an interrupted restore has come.

use std::cell::RefCell;

use admin::exit::Failure;
use admin::progress::Progress;
use anyhow::{Result, ensure};
use client::{Admin, Error, Repeat, TopicPartition};
use env_tokio::TokioEnv;
use protocol::{InitProducerIdRequest, InitProducerIdResponse};
use records::{BatchBuilder, BatchHeader, Record};
use types::{ProducerEpoch, ProducerId, Sequence, Uuid};

use super::leader;
use super::manifest::{Partition, records};
use super::offset_map::OffsetMap;
use super::restore::letters::{OFFSET_HEADER, Origins};
use super::store::Store;

/// Before compression. A larger record has a batch of its own.
const BATCH_BYTES: usize = 900 << 10;

pub(super) struct Upload<'a> {
    store: &'a Store,
    origins: &'a Origins<'a>,
    producer: (ProducerId, ProducerEpoch),
    progress: RefCell<Progress>,
}

pub(super) struct Target<'a> {
    pub at: TopicPartition,
    pub saved: &'a Partition,
    /// How many of the records it has already.
    pub end: i64,
    /// Whether it belongs to a dead-letter topic.
    pub has_letters: bool,
}

impl Upload<'_> {
    pub async fn new<'a>(
        admin: &mut Admin<TokioEnv>,
        store: &'a Store,
        origins: &'a Origins<'a>,
    ) -> Result<Upload<'a>> {
        let request = |_| InitProducerIdRequest {
            transactional_id: None,
            ..InitProducerIdRequest::default()
        };
        let check = |it: &InitProducerIdResponse| Error::check(it.error_code, None);
        let deadline = admin.cluster().deadline();
        let answer = admin
            .cluster()
            .call_any(Repeat::Always, deadline, request, check);
        let answer = (answer.await).map_err(|it| Failure::client("getting a producer id", &it))?;
        Ok(Upload {
            store,
            origins,
            producer: (
                ProducerId(answer.producer_id),
                ProducerEpoch(answer.producer_epoch),
            ),
            progress: RefCell::new(Progress::new("restored", false)),
        })
    }

    /// Writes the records that `target` lacks, with the codecs that they had.
    pub async fn partition(
        &self,
        admin: &mut Admin<TokioEnv>,
        target: &Target<'_>,
    ) -> Result<OffsetMap> {
        let mut map = OffsetMap::default();
        for chunk in &target.saved.chunks {
            // The batch that is being filled, with its codec and its offset.
            let mut open = None;
            for (codec, mut record) in records(chunk.load(self.store).await?) {
                let offset = map.push(record.offset.0);
                if offset < target.end {
                    continue;
                }
                if target.has_letters {
                    self.origins.translate(self.store, &mut record).await?;
                }
                let (key, value) = (record.key.as_deref(), record.value.as_deref());
                let full = open.take_if(|(batch, its_codec, _): &mut (BatchBuilder, _, _)| {
                    let size = batch.size_with(record.timestamp, key, value, &record.headers);
                    *its_codec != codec || size > BATCH_BYTES
                });
                if let Some((batch, _, offset)) = full {
                    self.write(admin, target, batch, offset).await?;
                }
                let (batch, ..) =
                    open.get_or_insert_with(|| (BatchBuilder::new(codec), codec, offset));
                batch.append_record(&record);
            }
            if let Some((batch, _, offset)) = open {
                self.write(admin, target, batch, offset).await?;
            }
        }
        Ok(map)
    }

    async fn write(
        &self,
        admin: &mut Admin<TokioEnv>,
        target: &Target<'_>,
        mut batch: BatchBuilder,
        offset: i64,
    ) -> Result<()> {
        // Sequences wrap around.
        let sequence = Sequence((offset - target.end) as i32 & i32::MAX);
        batch.set_producer(self.producer.0, self.producer.1, sequence);
        let (count, size) = (batch.count().unsigned_abs(), batch.size());
        let batch = batch.build();
        let newest = BatchHeader::parse(&batch)?.max_timestamp.0;
        let written = leader::produce(admin, &target.at, batch).await;
        let written = written.map_err(|it| Failure::client("writing", &it))?;
        ensure!(
            written.base_offset == offset,
            "another producer writes to the topic: stop it, and delete the topic"
        );
        // The answer to a repeated batch has the timestamp of that batch.
        ensure!(
            [-1, newest].contains(&written.log_append_time_ms),
            "the broker has replaced timestamps: delete the topic"
        );
        self.progress.borrow_mut().add(count.into(), size as u64);
        Ok(())
    }
}

/// Whether the last record of `target` is the one that a restore of this backup would have written there.
pub(super) async fn is_continuable(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    target: &Target<'_>,
    topic_id: Uuid,
) -> Result<bool> {
    let Ok(last) = u64::try_from(target.end - 1) else {
        return Ok(true);
    };
    let Some(expected) = nth(store, target.saved, last).await? else {
        return Ok(false);
    };
    let Some(batch) = leader::batch_at(admin, (&target.at, topic_id), target.end - 1).await? else {
        return Ok(false);
    };
    let found = records(batch.into_bytes()).last();
    let content = |mut it: Record| {
        it.headers.retain(|it| it.key != OFFSET_HEADER);
        (it.timestamp, it.key, it.value, it.headers)
    };
    Ok(found.is_some_and(|(_, found)| content(found) == content(expected)))
}

async fn nth(store: &Store, saved: &Partition, mut number: u64) -> Result<Option<Record>> {
    for chunk in &saved.chunks {
        if saved.unreadable.is_some() && number >= chunk.records {
            number -= chunk.records;
            continue;
        }
        for (_, record) in records(chunk.load(store).await?) {
            if number == 0 {
                return Ok(Some(record));
            }
            number -= 1;
        }
    }
    Ok(None)
}
