//! The names of objects.
//!
//! ```text
//! ottla-SPACE/topics/TOPIC_ID-PARTITION/STAMP-NONCE.chunk     or .manifest, .page
//! ottla-SPACE/shared/STAMP-NONCE.batches
//! ottla-SPACE/snapshots/OFFSET-TIME-NONCE.snapshot
//! ottla-SPACE/offsets/TIME-NODE-NONCE.offsets
//! ```
//!
//! Ids and nonces are in hex, because some file systems ignore case. A key that does not have exactly this
//! form is foreign, and nothing deletes it.

use std::fmt;

use metadata::bucket::ObjectId;
use types::{BrokerId, NextOffset, PartitionIndex, TopicPartition, Uuid, Wall};

/// All keys of Ottla begin with this.
pub const PREFIX: &str = "ottla-";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Chunk,
    Manifest,
    Page,
    /// It has batches of many diskless partitions, and belongs to none.
    Shared,
}

impl Kind {
    const OF_PARTITIONS: [Kind; 3] = [Kind::Chunk, Kind::Manifest, Kind::Page];

    fn extension(self) -> &'static str {
        match self {
            Kind::Chunk => "chunk",
            Kind::Manifest => "manifest",
            Kind::Page => "page",
            Kind::Shared => "batches",
        }
    }
}

/// An object of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectKey {
    pub partition: TopicPartition,
    pub id: ObjectId,
    pub kind: Kind,
}

impl ObjectKey {
    #[must_use]
    pub fn shared(id: ObjectId) -> ObjectKey {
        ObjectKey {
            partition: TopicPartition {
                topic_id: Uuid::ZERO,
                partition: PartitionIndex(0),
            },
            id,
            kind: Kind::Shared,
        }
    }
}

/// A snapshot of the metadata. Within a space, a later one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotKey {
    pub space: Uuid,
    /// The end of the metadata log.
    pub end: NextOffset,
    pub written_at: Wall,
    pub nonce: u64,
}

/// The committed offsets of the groups of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetsKey {
    pub space: Uuid,
    /// A restore uses them with the snapshots from this time on.
    pub valid_from: Wall,
    pub node: BrokerId,
    pub nonce: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Object(ObjectKey),
    Shared(ObjectId),
    Snapshot(SnapshotKey),
    Offsets(OffsetsKey),
}

/// An id as keys have it.
#[must_use]
pub fn hex(id: Uuid) -> String {
    format!("{:032x}", u128::from_be_bytes(id.0))
}

#[must_use]
pub fn parse_hex(text: &str) -> Option<Uuid> {
    Some(Uuid(u128::from_str_radix(text, 16).ok()?.to_be_bytes()))
}

/// The folder of a space, with its slash.
#[must_use]
pub fn folder_of(space: Uuid) -> String {
    format!("{PREFIX}{}/", hex(space))
}

/// The folder with the metadata snapshots of a space.
#[must_use]
pub fn snapshots_of(space: Uuid) -> String {
    format!("{}snapshots/", folder_of(space))
}

/// The folder with the offsets of groups.
#[must_use]
pub fn offsets_of(space: Uuid) -> String {
    format!("{}offsets/", folder_of(space))
}

impl Key {
    /// `None` for a foreign key.
    #[must_use]
    pub fn parse(text: &str) -> Option<Key> {
        let (space, rest) = text.strip_prefix(PREFIX)?.split_once('/')?;
        let space = parse_hex(space)?;
        let (rest, extension) = rest.rsplit_once('.')?;
        let (rest, nonce) = rest.rsplit_once('-')?;
        let nonce = u64::from_str_radix(nonce, 16).ok()?;
        let key = match rest.split_once('/')? {
            ("snapshots", name) => {
                let (end, time) = name.split_once('-')?;
                Key::Snapshot(SnapshotKey {
                    space,
                    end: NextOffset(end.parse().ok()?),
                    written_at: Wall(time.parse().ok()?),
                    nonce,
                })
            }
            ("offsets", name) => {
                let (time, node) = name.split_once('-')?;
                Key::Offsets(OffsetsKey {
                    space,
                    valid_from: Wall(time.parse().ok()?),
                    node: BrokerId(node.parse().ok()?),
                    nonce,
                })
            }
            ("shared", stamp) => Key::Shared(ObjectId {
                space,
                stamp: stamp.parse().ok()?,
                nonce,
            }),
            ("topics", name) => {
                let (partition, stamp) = name.split_once('/')?;
                let (topic_id, index) = partition.split_once('-')?;
                let stamp = stamp.parse().ok()?;
                Key::Object(ObjectKey {
                    partition: TopicPartition {
                        topic_id: parse_hex(topic_id)?,
                        partition: PartitionIndex(index.parse().ok()?),
                    },
                    id: ObjectId {
                        space,
                        stamp,
                        nonce,
                    },
                    kind: Kind::OF_PARTITIONS
                        .into_iter()
                        .find(|it| it.extension() == extension)?,
                })
            }
            _ => return None,
        };
        let written = match key {
            Key::Object(it) => it.to_string(),
            Key::Shared(id) => ObjectKey::shared(id).to_string(),
            Key::Snapshot(it) => it.to_string(),
            Key::Offsets(it) => it.to_string(),
        };
        (written == text).then_some(key)
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ObjectId {
            space,
            stamp,
            nonce,
        } = self.id;
        let (folder, topic) = (folder_of(space), hex(self.partition.topic_id));
        let (index, extension) = (self.partition.partition.0, self.kind.extension());
        if self.kind == Kind::Shared {
            return write!(f, "{folder}shared/{stamp:020}-{nonce:016x}.{extension}");
        }
        write!(
            f,
            "{folder}topics/{topic}-{index}/{stamp:020}-{nonce:016x}.{extension}"
        )
    }
}

impl fmt::Display for SnapshotKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (end, time, nonce) = (self.end.0, self.written_at.0, self.nonce);
        let folder = snapshots_of(self.space);
        write!(f, "{folder}{end:020}-{time}-{nonce:016x}.snapshot")
    }
}

impl fmt::Display for OffsetsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (time, node, nonce) = (self.valid_from.0, self.node.0, self.nonce);
        let folder = offsets_of(self.space);
        write!(f, "{folder}{time}-{node}-{nonce:016x}.offsets")
    }
}
