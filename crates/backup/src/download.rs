//! Copies the committed records of partitions into chunks.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use admin::exit::Failure;
use admin::output::tell;
use admin::progress::Progress;
use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use client::{Admin, Isolation, OffsetSpec, TopicPartition};
use env::{Either, race};
use env_tokio::TokioEnv;
use protocol::fetch_response::PartitionData;
use records::filter::{Filtered, retain};
use records::{Batch, BatchError, Batches, ControlRecord, TransactionResult};
use types::{ErrorCode, Uuid};

use super::create::Described;
use super::manifest::{BATCH_BYTES_MAX, CHUNKS, Chunk, Partition, Topic, decode, sha256};
use super::running::Run;
use super::schemas::Named;
use super::store::Store;
use super::{in_parallel, leader};

const CHUNK_BYTES: usize = 16 << 20;
/// How often a partition is begun, if its log changes under the copy.
const TRIES: usize = 3;
const WATCH_PAUSE: Duration = Duration::from_secs(1);

/// What the partitions of a backup have in common.
pub(super) struct Download<'a> {
    pub store: &'a Store,
    pub run: &'a Run,
    /// The chunks that need not be written, by their checksums and the names of their files.
    pub stored: RefCell<BTreeSet<(String, Option<String>)>>,
    /// The compacted topics whose keys look like those under which Kafka Connect stores the offsets of sources.
    pub of_connect: RefCell<BTreeSet<String>>,
    pub written_bytes: Cell<u64>,
    pub progress: RefCell<Progress>,
}

struct Source<'a> {
    at: TopicPartition,
    topic_id: Uuid,
    is_compacted: bool,
    /// How long the broker keeps a tombstone.
    delete_retention_ms: i64,
    /// A last stable offset. `None` for the one that the partition has when its copy begins.
    end: Option<i64>,
    /// An earlier copy.
    previous: Option<&'a Partition>,
}

impl Download<'_> {
    /// Copies the topics in their order, each partition up to its entry in `ends`. Takes over what `previous` has.
    /// Leaves out the topics that are deleted meanwhile.
    pub async fn topics(
        &self,
        admin: &mut Admin<TokioEnv>,
        topics: Vec<Described>,
        ends: &BTreeMap<TopicPartition, i64>,
        previous: &BTreeMap<String, Topic>,
    ) -> Result<BTreeMap<String, Topic>> {
        let (mut sources, mut copies) = (Vec::new(), BTreeMap::new());
        for (topic, saved) in topics {
            let is_compacted = saved.is_compacted();
            let delete_retention_ms = saved.configs.get("delete.retention.ms");
            let delete_retention_ms = delete_retention_ms.and_then(|it| it.parse().ok());
            let before = previous.get(&*topic.name);
            let before = before.filter(|it| it.id == saved.id && it.is_compacted() == is_compacted);
            for (place, number) in topic.partitions.keys().enumerate() {
                let at = TopicPartition::new(topic.name.clone(), *number);
                sources.push(Source {
                    end: ends.get(&at).copied(),
                    at,
                    topic_id: topic.id,
                    is_compacted,
                    delete_retention_ms: delete_retention_ms.unwrap_or(0),
                    previous: before.and_then(|it| it.partitions.get(place)),
                });
            }
            copies.insert(topic.name.to_string(), saved);
        }
        let copied = in_parallel(admin, sources, async |admin, source| {
            let name = source.at.topic.clone();
            Ok((name, self.unless_deleted(admin, source).await?))
        });
        for (name, partition) in copied.await? {
            match (copies.get_mut(&*name), partition) {
                (Some(topic), Some(partition)) => topic.partitions.push(partition),
                (Some(_), None) => drop(copies.remove(&*name)),
                (None, _) => {}
            }
        }
        Ok(copies)
    }

    /// Requests for a deleted topic would be repeated until their timeout. So a second client watches the topic.
    async fn unless_deleted(
        &self,
        admin: &mut Admin<TokioEnv>,
        source: Source<'_>,
    ) -> Result<Option<Partition>> {
        let (name, id) = (source.at.topic.clone(), source.topic_id);
        if leader::is_deleted(admin, &name, id).await {
            return Ok(None);
        }
        let cluster = &*admin.cluster();
        let mut watcher = Admin::new(cluster.env(), cluster.options().clone());
        let deletion = async {
            tokio::time::sleep(WATCH_PAUSE).await;
            while !leader::is_deleted(&mut watcher, &name, id).await {
                tokio::time::sleep(WATCH_PAUSE).await;
            }
        };
        match race(self.partition(admin, source), deletion).await {
            Either::First(Err(_)) if leader::is_deleted(admin, &name, id).await => Ok(None),
            Either::First(copied) => copied.map(Some),
            Either::Second(()) => Ok(None),
        }
    }

    async fn partition(
        &self,
        admin: &mut Admin<TokioEnv>,
        mut source: Source<'_>,
    ) -> Result<Partition> {
        let at = source.at.clone();
        let find = async |admin: &mut Admin<TokioEnv>, place| {
            let found = leader::offsets(admin, vec![at.clone()], place, Isolation::ReadCommitted);
            anyhow::Ok(found.await?[&at])
        };
        for tried in 0..TRIES {
            let start = find(admin, OffsetSpec::Earliest).await?;
            let end = match source.end {
                Some(end) if tried == 0 => end,
                // The log may have been truncated.
                end => (find(admin, OffsetSpec::Latest).await?).min(end.unwrap_or(i64::MAX)),
            };
            let copied = self.try_from(admin, &source, start..end).await;
            let copied = copied.with_context(|| format!("cannot copy {at}"))?;
            let is_last = tried + 1 == TRIES;
            if let Some(partition) = copied.filter(|it| is_last || !it.may_lack_tombstones) {
                return Ok(partition);
            }
            source.previous = None;
        }
        bail!("cannot copy {at}: its records are deleted faster than they are copied");
    }

    /// `None` if the log was truncated, or records were deleted before they were read.
    async fn try_from(
        &self,
        admin: &mut Admin<TokioEnv>,
        source: &Source<'_>,
        Range { start, end }: Range<i64>,
    ) -> Result<Option<Partition>> {
        let mut partition = Partition {
            start,
            end: start,
            last_epoch: -1,
            unreadable: Some(Vec::new()),
            begun_ms: now_ms(),
            ..Partition::default()
        };
        if let Some(previous) = source.previous
            && self.is_usable(previous, start, end)
            && has_same_end(admin, source, previous).await?
            && let Ok(rest) = (self.rest_of_cut_chunk(previous, start).await)
                .inspect_err(|error| tell!("{error:#}; {} is copied again", source.at))
        {
            partition.chunks.extend(rest);
            let whole = previous.chunks.iter().filter(|it| it.start >= start);
            partition.chunks.extend(whole.cloned());
            let unreadable = previous.unreadable.iter().flatten();
            let unreadable = unreadable.filter(|it| it.end > start);
            partition.unreadable = Some(unreadable.map(|it| it.start.max(start)..it.end).collect());
            (partition.end, partition.last_epoch) = (previous.end, previous.last_epoch);
            partition.last_crc = previous.last_crc;
            partition.begun_ms = previous.begun_ms;
            partition.may_lack_tombstones = previous.may_lack_tombstones;
        }
        if !self.extend(admin, source, &mut partition, end).await? {
            return Ok(None);
        }
        // Compaction removes a record before its tombstone. So none is missed if the log still has all copied records.
        if partition.may_lack_tombstones {
            let left = count(admin, source, start..partition.end).await;
            partition.may_lack_tombstones = left != Some(partition.records());
        }
        Ok(Some(partition))
    }

    fn is_usable(&self, previous: &Partition, start: i64, end: i64) -> bool {
        let mut needed = previous.chunks.iter().filter(|it| it.start >= start);
        (previous.start..previous.end).contains(&start)
            && previous.end <= end
            && previous.unreadable.is_some()
            && needed
                .all(|it| (self.stored.borrow()).contains(&(it.sha256.clone(), it.file.clone())))
    }

    /// A chunk must not have deleted records, so the one in which the log now starts is written again. Its records
    /// come from its file, because the broker's copy may be damaged by now.
    async fn rest_of_cut_chunk(&self, previous: &Partition, start: i64) -> Result<Option<Chunk>> {
        let mut chunks = previous.chunks.iter();
        let Some(cut) = chunks.find(|it| it.start < start && start < it.end) else {
            return Ok(None);
        };
        let mut batches = Vec::new();
        for batch in Batches::new(cut.load(self.store).await?) {
            batches.extend(starting_at(batch?, start)?);
        }
        if batches.is_empty() {
            return Ok(None);
        }
        let rest = self.save(&batches, start..cut.end, cut.schemas.clone());
        rest.await.map(Some)
    }

    /// Adds the records up to `end`, or up to a damaged batch. Returns whether the log still fits to `partition`.
    async fn extend(
        &self,
        admin: &mut Admin<TokioEnv>,
        source: &Source<'_>,
        partition: &mut Partition,
        mut end: i64,
    ) -> Result<bool> {
        let mut batches = Vec::new();
        let (mut size, mut named) = (0, Named::default());
        let mut chunk_start = partition.end;
        while partition.end < end {
            let position = (partition.end, partition.last_epoch);
            let data =
                match leader::fetch(admin, (&source.at, source.topic_id), position, end).await {
                    Ok(data) if data.diverging_epoch.epoch < 0 => data,
                    Err(error) if error.code() == Some(ErrorCode::CORRUPT_MESSAGE) => {
                        partition.missed_end = Some(end);
                        break;
                    }
                    Err(error) if error.code() != Some(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                        bail!(Failure::client("reading", &error))
                    }
                    _ => return Ok(false),
                };
            let read = committed(data, partition, &mut end, source.is_compacted, &mut named)?;
            let has_records = size > 0 || !partition.chunks.is_empty();
            let is_late = now_ms() - partition.begun_ms >= source.delete_retention_ms;
            partition.may_lack_tombstones |= read.has_gap && has_records && is_late;
            if source.is_compacted && read.batches.first().is_some_and(is_of_connect) {
                (self.of_connect.borrow_mut()).insert(source.at.topic.to_string());
            }
            for batch in read.batches {
                let records = u64::from(batch.header().records_count.unsigned_abs());
                let bytes = batch.bytes().len();
                self.progress.borrow_mut().add(records, bytes as u64);
                size += bytes;
                batches.push(batch);
            }
            // Apache Kafka sends a damaged batch without an error.
            if partition.end == position.0 {
                partition.missed_end = Some(end);
                break;
            }
            if size >= CHUNK_BYTES {
                let named = std::mem::take(&mut named).into_listed();
                let chunk = self.save(&batches, chunk_start..partition.end, named);
                partition.chunks.push(chunk.await?);
                (batches, size, chunk_start) = (Vec::new(), 0, partition.end);
            }
        }
        if size > 0 {
            let chunk = self.save(&batches, chunk_start..partition.end, named.into_listed());
            partition.chunks.push(chunk.await?);
        }
        Ok(true)
    }

    async fn save(
        &self,
        batches: &[Batch],
        offsets: Range<i64>,
        schemas: Option<Named>,
    ) -> Result<Chunk> {
        let parts: Vec<&[u8]> = batches.iter().map(|it| &it.bytes()[..]).collect();
        let bytes = Bytes::from(parts.concat());
        let headers = || batches.iter().map(Batch::header);
        let mut chunk = Chunk {
            sha256: sha256(&bytes),
            file: None,
            schemas,
            start: offsets.start,
            end: offsets.end,
            records: (headers().map(|it| u64::from(it.records_count.unsigned_abs()))).sum(),
            bytes: bytes.len() as u64,
            oldest_ms: headers().map(|it| it.max_timestamp.0).min().unwrap_or(-1),
        };
        let from = (chunk.sha256.clone(), None);
        let stored = self.stored.borrow().range(from..).next().cloned();
        if let Some((_, file)) = stored.filter(|it| it.0 == chunk.sha256) {
            return Ok(Chunk { file, ..chunk });
        }
        chunk.file = Some(self.run.new_file()?);
        let bytes = self.store.encrypted(&chunk.name(), bytes)?;
        self.store.put(CHUNKS, chunk.name(), bytes).await?;
        (self.stored.borrow_mut()).insert((chunk.sha256.clone(), chunk.file.clone()));
        self.written_bytes.update(|sum| sum + chunk.bytes);
        Ok(chunk)
    }
}

/// The wall clock also runs while the machine sleeps.
fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// Connect's keys are `["CONNECTOR", {PARTITION}]`. Old workers put that into the field `payload`.
fn is_of_connect(batch: &Batch) -> bool {
    let key = decode(batch).and_then(|(_, mut records)| records.next()?.ok()?.key);
    let key = key.and_then(|it| serde_json::from_slice::<serde_json::Value>(&it).ok());
    key.is_some_and(|key| {
        let key = key.get("payload").unwrap_or(&key);
        key[0].is_string() && key[1].is_object()
    })
}

/// How many committed records the log has at these offsets. `None` if they cannot all be read.
async fn count(
    admin: &mut Admin<TokioEnv>,
    source: &Source<'_>,
    Range { start, mut end }: Range<i64>,
) -> Option<u64> {
    let (mut copy, mut count) = (Partition::default(), 0);
    copy.end = start;
    while copy.end < end {
        let from = copy.end;
        let data = leader::fetch(admin, (&source.at, source.topic_id), (from, -1), end).await;
        let read = committed(
            data.ok()?,
            &mut copy,
            &mut end,
            false,
            &mut Named::default(),
        )
        .ok()?;
        let counts = read.batches.iter().map(|it| it.header().records_count);
        count += counts.map(|it| u64::from(it.unsigned_abs())).sum::<u64>();
        if copy.end == from {
            return None;
        }
    }
    Some(count)
}

/// Whether the log still has the last batch of `previous`. Epochs alone do not tell: the only replica of a partition
/// keeps its epoch if its disk goes back to a snapshot.
async fn has_same_end(
    admin: &mut Admin<TokioEnv>,
    source: &Source<'_>,
    previous: &Partition,
) -> Result<bool> {
    let (partition, last) = ((&source.at, source.topic_id), previous.end - 1);
    let batch = match leader::fetch(admin, partition, (last, -1), previous.end).await {
        Ok(data) => Batch::parse(&data.records.unwrap_or_default().into_bytes()),
        Err(error) => match error.code() {
            Some(ErrorCode::OFFSET_OUT_OF_RANGE | ErrorCode::CORRUPT_MESSAGE) => return Ok(false),
            _ => bail!(Failure::client("reading", &error)),
        },
    };
    Ok(batch.is_ok_and(|batch| {
        let it = batch.header();
        (it.last_offset().0, it.leader_epoch.0, it.crc)
            == (last, previous.last_epoch, previous.last_crc)
    }))
}

#[derive(Default)]
struct Read {
    batches: Vec<Batch>,
    /// Whether compaction has removed records among them.
    has_gap: bool,
}

/// The batches before `end` with records that a `read_committed` consumer gets. Advances the end of `partition`, but
/// not past a batch that is cut off or damaged.
///
/// Compaction removes a record for a newer one, which can lie after `end`. Without that one the key would be missing.
/// So a gap in a compacted log moves `end` to the last stable offset.
fn committed(
    data: PartitionData,
    partition: &mut Partition,
    end: &mut i64,
    is_compacted: bool,
    named: &mut Named,
) -> Result<Read> {
    let mut aborted = data.aborted_transactions.unwrap_or_default();
    aborted.sort_by_key(|it| std::cmp::Reverse(it.first_offset));
    let mut aborting = BTreeSet::new();
    let mut read = Read::default();
    for batch in Batches::new(data.records.unwrap_or_default().into_bytes()) {
        let batch = match batch {
            Ok(batch) if batch.verify_crc().is_ok() => batch,
            // These are Kafka's old formats, and no damage.
            Err(error @ BatchError::UnsupportedMagic(0 | 1)) => bail!(error),
            _ => break,
        };
        let (header, from) = (*batch.header(), partition.end);
        let (first, last) = (header.base_offset.0, header.last_offset().0);
        let has_gap = first > from || i64::from(header.records_count) <= last - first;
        if is_compacted && has_gap && from < *end {
            *end = data.last_stable_offset.max(*end);
            read.has_gap = true;
        }
        if first.max(from) >= *end {
            partition.end = from.max(*end);
            break;
        }
        while let Some(transaction) = aborted.pop_if(|it| it.first_offset <= last) {
            aborting.insert(transaction.producer_id);
        }
        let producer = header.producer_id.0;
        // Compaction leaves empty batches, and an empty marker no longer says how its transaction ended.
        let is_empty = header.records_count == 0;
        let is_marker = header.attributes.is_control();
        if is_marker && !is_empty && is_abort(&batch)? {
            aborting.remove(&producer);
        }
        if last < from {
            continue;
        }
        (partition.end, partition.last_epoch) = (last + 1, header.leader_epoch.0);
        partition.last_crc = header.crc;
        let is_aborted = header.attributes.is_transactional() && aborting.contains(&producer);
        if is_empty || is_marker || is_aborted {
            continue;
        }
        let Some((_, records)) = decode(&batch) else {
            partition
                .unreadable
                .get_or_insert_default()
                .push(first.max(from)..last + 1);
            continue;
        };
        named.add(&records);
        read.batches.extend(starting_at(batch, from)?);
    }
    Ok(read)
}

/// The batch without its records before `from`. A log can start within a batch.
fn starting_at(batch: Batch, from: i64) -> Result<Option<Batch>> {
    if batch.header().base_offset.0 >= from {
        return Ok(Some(batch));
    }
    let filtered = retain(&batch, None, BATCH_BYTES_MAX, |offset, _| offset.0 >= from)?;
    Ok(match filtered {
        Filtered::Unchanged => Some(batch),
        Filtered::Rebuilt(bytes) => Some(Batch::parse(&bytes)?),
        Filtered::Empty => None,
    })
}

fn is_abort(marker: &Batch) -> Result<bool> {
    Ok(matches!(
        ControlRecord::of_batch(marker)?,
        ControlRecord::EndTransaction(it) if it.result == TransactionResult::Abort
    ))
}
