//! The file of a snapshot, in Kafka's format (KIP-630).
//!
//! The file `00000000000000001234-0000000007.checkpoint` in the directory of the log contains the
//! image of all records below offset 1234. The last of them was written in epoch 7. The file has a
//! header and a footer, so an incomplete file is detected. It gets its name when it is durable.

use std::path::Path;

use bytes::Bytes;
use controller::Record;
use env::{Disk, Env, Spawner};
use metadata::Image;
use raft::{SnapshotId, VoterSet};
use records::{Batch, BatchBuilder, Batches, Codec, ControlRecord};
use state_machine::{KeyValue, LogRecord, for_each_record};
use storage::error::StorageError;
use storage::format::files;
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs, knob};

use super::voters;

const SUFFIX: &str = ".checkpoint";
/// The size of the batches in a snapshot.
const BATCH_BYTES: usize = 1 << 20;

/// What the replica needs of a snapshot. The default is the start of an empty log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub id: SnapshotId,
    pub voters: VoterSet,
}

pub(crate) fn name(id: SnapshotId) -> String {
    format!("{:020}-{:010}{SUFFIX}", id.end.0, id.epoch.0)
}

fn parse_name(name: &str) -> Option<SnapshotId> {
    let (end, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let id = SnapshotId {
        end: NextOffset(end.parse().ok()?),
        epoch: LeaderEpoch(epoch.parse().ok()?),
    };
    (self::name(id) == name).then_some(id)
}

pub(crate) async fn list<D: Disk>(disk: &D, dir: &Path) -> Result<Vec<SnapshotId>, StorageError> {
    let entries = disk.list(dir).await.map_err(StorageError::io(dir))?;
    let ids = entries.iter().filter_map(|entry| parse_name(&entry.name));
    let mut ids: Vec<SnapshotId> = ids.collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Writes a durable snapshot. `last` is the time of its newest record.
pub(crate) async fn write<E: Env>(
    env: &E,
    dir: &Path,
    image: Image,
    voters: VoterSet,
    last: TimestampMs,
) -> Result<Snapshot, StorageError> {
    let (end, epoch) = image.position();
    let id = SnapshotId { end, epoch };
    let snapshot = Snapshot {
        id,
        voters: voters.clone(),
    };
    let bytes = env
        .spawner()
        .offload("snapshot", move || encode(&image, &voters, last))
        .await;
    let path = dir.join(name(id));
    files::replace_durably(env.disk(), &path, bytes)
        .await
        .map_err(StorageError::io(&path))?;
    tracing::info!(path = %path.display(), "a snapshot of the metadata log was made");
    Ok(snapshot)
}

/// Checks the snapshot of another replica, and makes it durable if `may_store` agrees. A later
/// start goes on from a stored one.
pub(crate) async fn adopt<E: Env>(
    env: &E,
    dir: &Path,
    id: SnapshotId,
    bytes: Bytes,
    empty: Image,
    may_store: impl FnOnce(&Image) -> bool,
) -> Result<(Snapshot, Image), StorageError> {
    let (path, copy) = (dir.join(name(id)), bytes.clone());
    let decoded = env
        .spawner()
        .offload("snapshot", move || decode(copy, id, empty))
        .await;
    let decoded = decoded.map_err(|reason| StorageError::damaged(&path, reason))?;
    if may_store(&decoded.1) {
        files::replace_durably(env.disk(), &path, bytes)
            .await
            .map_err(StorageError::io(&path))?;
    }
    Ok(decoded)
}

pub(crate) async fn remove<D: Disk>(
    disk: &D,
    dir: &Path,
    id: SnapshotId,
) -> Result<(), StorageError> {
    let path = dir.join(name(id));
    let removed = disk.remove_file(&path).await;
    removed.map_err(StorageError::io(&path))
}

pub(crate) async fn load<D: Disk>(
    disk: &D,
    dir: &Path,
    id: SnapshotId,
    empty: Image,
) -> Result<(Snapshot, Image), StorageError> {
    let path = dir.join(name(id));
    let bytes = files::read_whole(disk, &path).await;
    let bytes = bytes.map_err(StorageError::io(&path))?.unwrap_or_default();
    decode(bytes, id, empty).map_err(|reason| StorageError::Damaged { path, reason })
}

fn encode(image: &Image, voters: &VoterSet, last: TimestampMs) -> Bytes {
    let (_, epoch) = image.position();
    let header = ControlRecord::SnapshotHeader {
        last_contained_log_timestamp: last,
    };
    let mut file = header.batch(Offset(0), epoch, last).to_vec();
    file.extend_from_slice(&voters::record(voters).batch(Offset(1), epoch, last));
    let mut next = Offset(2);
    let mut records = image.records().peekable();
    while records.peek().is_some() {
        let mut batch = BatchBuilder::new(Codec::None)
            .base_offset(next)
            .leader_epoch(epoch);
        while batch.size()
            < knob!("bytes of a batch in a metadata snapshot": BATCH_BYTES, 100..=1_000)
            && let Some(record) = records.next()
        {
            let KeyValue { key, value } = Record::new(record).encode();
            batch.append(last, key.as_deref(), value.as_deref(), &[]);
        }
        next = next.plus(i64::from(batch.count()));
        file.extend_from_slice(&batch.build());
    }
    file.extend_from_slice(&ControlRecord::SnapshotFooter.batch(next, epoch, last));
    Bytes::from(file)
}

fn decode(bytes: Bytes, id: SnapshotId, mut image: Image) -> Result<(Snapshot, Image), String> {
    let outlines = voters::outline(bytes.clone())?;
    // The checksum of a batch does not cover its offset.
    if outlines
        .windows(2)
        .any(|pair| pair[0].next.position() != pair[1].base)
    {
        return Err("the offsets of a snapshot have no gaps".into());
    }
    let voters = outlines
        .into_iter()
        .find_map(|batch| batch.voters)
        .unwrap_or_default();
    let batches: Vec<_> = Batches::new(bytes.clone()).flatten().collect();
    let control = |batch: Option<&Batch>| batch.and_then(|it| ControlRecord::of_batch(it).ok());
    let header = control(batches.first());
    let footer = control(batches.last());
    if !matches!(header, Some(ControlRecord::SnapshotHeader { .. }))
        || footer != Some(ControlRecord::SnapshotFooter)
    {
        return Err("a snapshot begins with a header and ends with a footer".into());
    }
    for_each_record(bytes, Offset(0), |record: Record| {
        let applied = image.apply(record.metadata());
        applied.map_err(|error| error.to_string())
    })
    .map_err(|error| error.to_string())?;
    image.advance(id.end, id.epoch);
    Ok((Snapshot { id, voters }, image))
}

#[cfg(test)]
mod tests {
    use protocol::TopicRecord;
    use types::{ClusterId, Uuid};

    use super::*;

    const ID: SnapshotId = SnapshotId {
        end: NextOffset(1234),
        epoch: LeaderEpoch(7),
    };

    fn snapshot() -> Snapshot {
        let voter = (
            voters::key(1, Uuid([2; 16])),
            vec![voters::endpoint("CONTROLLER", "one", 9093)],
        );
        Snapshot {
            id: ID,
            voters: VoterSet::with_endpoints([voter]),
        }
    }

    fn empty() -> Image {
        Image::new(ClusterId::from(Uuid([1; 16])))
    }

    fn image() -> Image {
        let mut image = empty();
        for number in 1..4 {
            let topic = TopicRecord {
                name: format!("topic-{number}").into(),
                topic_id: Uuid([number; 16]),
            };
            image.apply(&topic.into()).expect("it is new");
        }
        image.advance(ID.end, ID.epoch);
        image
    }

    #[test]
    fn what_is_written_is_read() {
        let bytes = encode(&image(), &snapshot().voters, TimestampMs(5));
        assert_eq!(decode(bytes, ID, empty()), Ok((snapshot(), image())));
    }

    #[test]
    fn half_a_snapshot_is_none() {
        let bytes = encode(&image(), &snapshot().voters, TimestampMs(5));
        for len in 0..bytes.len() {
            assert!(decode(bytes.slice(..len), ID, empty()).is_err(), "{len}");
        }
    }

    #[test]
    fn names_are_kafkas() {
        assert_eq!(name(ID), "00000000000000001234-0000000007.checkpoint");
        assert_eq!(parse_name(&name(ID)), Some(ID));
        for other in [
            "1234-7.checkpoint",
            "00000000000000001234.log",
            "quorum-state",
        ] {
            assert_eq!(parse_name(other), None, "{other}");
        }
    }
}
