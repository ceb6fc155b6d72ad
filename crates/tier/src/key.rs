//! The names of objects.
//!
//! ```text
//! ottla-SPACE/topics/TOPIC_ID-PARTITION/STAMP-NONCE.chunk     or .manifest, .page
//! ottla-SPACE/shared/STAMP-NONCE.batches
//! ottla-SPACE/snapshots/OFFSET-TIME-NONCE.snapshot
//! ottla-SPACE/offsets/TIME-NODE-NONCE.offsets
//! ottla-SPACE/heartbeats/VIA-OFFSET-INTERVAL-NONCE.heartbeat   or .adopted
//! ottla-SPACE/copies/SUBJECT-OFFSET-NUMBER-NONCE.defaults      or .schemas
//! ```
//!
//! Ids and nonces are in hex, because some file systems ignore case. A key that does not have exactly this
//! form is foreign, and nothing deletes it.

use std::fmt;

use metadata::bucket::ObjectId;
use types::{BrokerId, NextOffset, TopicPartition, Uuid, Wall};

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
            partition: TopicPartition::new(Uuid::ZERO, 0),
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

/// The positions of the groups and the logs of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetsKey {
    pub space: Uuid,
    /// A restore uses them with the snapshots from this time on.
    pub valid_from: Wall,
    pub node: BrokerId,
    pub nonce: u64,
}

/// Shows that a cluster uses a space. Its content is its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HeartbeatKey {
    pub space: Uuid,
    /// The space that follows `space` in the writer's history. It is `space` itself for its owner.
    pub via: Uuid,
    /// The end of the writer's metadata log.
    pub end: NextOffset,
    /// When the next one is due.
    pub interval_ms: i64,
    pub nonce: u64,
    /// It says that the writer has adopted the space.
    pub is_marker: bool,
}

/// Something that a restore needs, and that only disks or files have. Of one subject, a later one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopyKey {
    pub space: Uuid,
    pub subject: Subject,
    /// The end of the metadata log.
    pub end: NextOffset,
    /// Orders the copies with the same `end`.
    pub number: i64,
    pub nonce: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// The defaults that a broker gives to topics.
    Defaults(BrokerId),
    /// The log of the registry's topic, which has this id.
    Schemas(Uuid),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Object(ObjectKey),
    Shared(ObjectId),
    Snapshot(SnapshotKey),
    Offsets(OffsetsKey),
    Heartbeat(HeartbeatKey),
    Copy(CopyKey),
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

/// The folder with the shared objects of a space.
#[must_use]
pub fn shared_of(space: Uuid) -> String {
    format!("{}shared/", folder_of(space))
}

/// The folder with the offsets of groups.
#[must_use]
pub fn offsets_of(space: Uuid) -> String {
    format!("{}offsets/", folder_of(space))
}

/// The folder with the heartbeats of all clusters that use a space.
#[must_use]
pub fn heartbeats_of(space: Uuid) -> String {
    format!("{}heartbeats/", folder_of(space))
}

/// The folder with the defaults of topics, and the schemas.
#[must_use]
pub fn copies_of(space: Uuid) -> String {
    format!("{}copies/", folder_of(space))
}

/// The folder with the objects of a partition.
#[must_use]
pub fn objects_of(space: Uuid, partition: TopicPartition) -> String {
    let (topic, index) = (hex(partition.topic_id), partition.partition.0);
    format!("{}topics/{topic}-{index}/", folder_of(space))
}

impl Key {
    #[must_use]
    pub fn space(&self) -> Uuid {
        match self {
            Key::Object(it) => it.id.space,
            Key::Shared(id) => id.space,
            Key::Snapshot(it) => it.space,
            Key::Offsets(it) => it.space,
            Key::Heartbeat(it) => it.space,
            Key::Copy(it) => it.space,
        }
    }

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
            ("heartbeats", name) => {
                let (via, rest) = name.split_once('-')?;
                let (end, interval_ms) = rest.split_once('-')?;
                Key::Heartbeat(HeartbeatKey {
                    space,
                    via: parse_hex(via)?,
                    end: NextOffset(end.parse().ok()?),
                    interval_ms: interval_ms.parse().ok()?,
                    nonce,
                    is_marker: extension == "adopted",
                })
            }
            ("copies", name) => {
                let (subject, rest) = name.split_once('-')?;
                let (end, number) = rest.split_once('-')?;
                Key::Copy(CopyKey {
                    space,
                    subject: match extension {
                        "defaults" => Subject::Defaults(BrokerId(subject.parse().ok()?)),
                        _ => Subject::Schemas(parse_hex(subject)?),
                    },
                    end: NextOffset(end.parse().ok()?),
                    number: number.parse().ok()?,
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
                    partition: TopicPartition::new(parse_hex(topic_id)?, index.parse().ok()?),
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
        (key.to_string() == text).then_some(key)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Object(it) => it.fmt(f),
            Key::Shared(id) => ObjectKey::shared(*id).fmt(f),
            Key::Snapshot(it) => it.fmt(f),
            Key::Offsets(it) => it.fmt(f),
            Key::Heartbeat(it) => it.fmt(f),
            Key::Copy(it) => it.fmt(f),
        }
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ObjectId {
            space,
            stamp,
            nonce,
        } = self.id;
        let folder = match self.kind {
            Kind::Shared => shared_of(space),
            _ => objects_of(space, self.partition),
        };
        let extension = self.kind.extension();
        write!(f, "{folder}{stamp:020}-{nonce:016x}.{extension}")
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

impl fmt::Display for HeartbeatKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (folder, via) = (heartbeats_of(self.space), hex(self.via));
        let (end, interval_ms, nonce) = (self.end.0, self.interval_ms, self.nonce);
        let extension = match self.is_marker {
            true => "adopted",
            false => "heartbeat",
        };
        write!(
            f,
            "{folder}{via}-{end:020}-{interval_ms}-{nonce:016x}.{extension}"
        )
    }
}

impl fmt::Display for CopyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (subject, extension) = match self.subject {
            Subject::Defaults(node) => (node.0.to_string(), "defaults"),
            Subject::Schemas(id) => (hex(id), "schemas"),
        };
        let (folder, end, number, nonce) =
            (copies_of(self.space), self.end.0, self.number, self.nonce);
        write!(
            f,
            "{folder}{subject}-{end:020}-{number}-{nonce:016x}.{extension}"
        )
    }
}
