//! What the metadata log knows about the bucket: a [`Head`] for each tiered partition, and the
//! [`Spaces`] in which the cluster has objects (docs/internals/object-storage.md).
//!
//! A leader uploads objects, and then asks the controller to change the head. Each object has a *stamp*:
//! the version of the head on which its writer built. The controller accepts a new manifest only on
//! that version. So an object can never be committed once the version has risen, and [`Spaces::is_garbage`]
//! needs no clock. `specs/metadata/src/sweeps.rs` checks this rule.

use std::sync::Arc;

use protocol::{MetadataRecord, OttlaBucketRecord, OttlaHeadRecord};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs, TopicPartition, Uuid};

use crate::floors::{Floor, Phase, Rise};
use crate::{Image, ImageError, custody};

/// The cluster-wide setting that lets sweeps delete objects in [`Spaces::earlier`].
pub const ADOPT: &str = "ottla.objects.adopt";
/// The version in a record that removes a head.
pub const NO_HEAD: i64 = -1;

/// Identifies an object among those of its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    pub space: Uuid,
    pub stamp: i64,
    /// Random, so that no key is used twice.
    pub nonce: u64,
}

/// Names a manifest, a page or the footer of a chunk, and proves its content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IndexRef {
    pub id: ObjectId,
    pub bytes: u32,
    pub crc: u32,
}

/// The part of a partition that is in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Head {
    /// Rises with each new manifest. No two heads of a cluster ever have the same version.
    pub version: i64,
    /// `None` before the first upload.
    pub manifest: Option<IndexRef>,
    /// The records before it are deleted, in both tiers. It can be after `end`.
    pub start: Offset,
    /// The end of the uploaded records.
    pub end: NextOffset,
    /// The records before it are compacted. The disks may still have removed ones, so only the bucket
    /// serves these offsets.
    pub compacted: Offset,
    /// The leader epoch of the last uploaded batch.
    pub last_epoch: LeaderEpoch,
    /// The leader's log end when the uploads began. A replica may have deleted records before it on
    /// purpose, because it did not know yet that they would be uploaded.
    pub unprotected_end: NextOffset,
    /// The size of the batches in the chunks after `start`. It can be too high after DeleteRecords.
    pub bytes: u64,
    /// No uploaded record is later.
    pub max_timestamp: TimestampMs,
    /// `None` unless the topic is or was diskless.
    pub floor: Option<Floor>,
    /// The number of offsets that the local retention keeps, but that some replica lacks, because they were
    /// compacted or it has started after them. Turning tiering off would lose them.
    pub at_stake: i64,
}

/// What a leader asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HeadChange {
    /// Replaces the head after an upload or a rewrite of chunks, if it still has the same version.
    Extend(Head),
    /// Deletes the records before `start`. The other numbers are what remains of the head with this `version`.
    Trim {
        start: Offset,
        version: i64,
        bytes: u64,
        at_stake: i64,
    },
    Floor(Rise),
}

impl Head {
    /// The head of a partition without uploads.
    #[must_use]
    pub fn empty(version: i64) -> Head {
        Head {
            version,
            manifest: None,
            start: Offset(0),
            end: NextOffset(0),
            compacted: Offset(0),
            last_epoch: LeaderEpoch::NONE,
            unprotected_end: NextOffset(0),
            bytes: 0,
            max_timestamp: TimestampMs::NONE,
            floor: None,
            at_stake: 0,
        }
    }

    #[must_use]
    pub fn has_records(&self) -> bool {
        self.start.is_before(self.end)
    }

    /// Whether the bucket has records of the partition, whose replica starts at `local_start`.
    #[must_use]
    pub fn precedes(&self, local_start: Offset) -> bool {
        let local_start = local_start.end_before();
        let is_deleted = self.end < local_start && local_start <= self.unprotected_end;
        self.has_records() && !is_deleted
    }

    /// The first offset that clients can read.
    #[must_use]
    pub fn log_start(&self, local_start: Offset) -> Offset {
        match self.precedes(local_start) {
            true => self.start,
            false => self.start.max(local_start),
        }
    }

    /// The first offset that a replica may serve from its disk.
    #[must_use]
    pub fn local_start_min(&self) -> Offset {
        self.start.max(self.compacted).max(self.merged_end())
    }

    /// The first offset that waits for its upload. `None` if neither tier has the records after `end`.
    #[must_use]
    pub fn next_upload(&self, local_start: Offset) -> Option<Offset> {
        let end = self.end.position();
        match self.precedes(local_start) {
            true => (local_start <= end).then_some(end),
            false => Some(self.start.max(local_start)),
        }
    }

    /// The head after a change, or `None` if the change is outdated. `next_version` was never used.
    #[must_use]
    pub fn after(&self, change: &HeadChange, next_version: i64) -> Option<Head> {
        let mut head = match *change {
            HeadChange::Extend(new) => {
                let is_current = new.version == self.version
                    && new.manifest.is_some_and(|it| it.id.stamp == self.version)
                    && new.end >= self.end;
                let start = new.start.max(self.start);
                // The disks drop compacted records at once. The leader counts exactly soon after.
                let compacted =
                    (new.compacted > self.compacted).then_some(new.compacted.0 - start.0);
                let head = Head {
                    version: next_version,
                    start,
                    floor: self.floor,
                    at_stake: self.at_stake.max(compacted.unwrap_or(0)),
                    ..new
                };
                is_current.then_some(head)?
            }
            HeadChange::Trim {
                start,
                version,
                bytes,
                at_stake,
            } => {
                let (bytes, at_stake) = match version == self.version {
                    true => (bytes, at_stake),
                    false => (self.bytes, self.at_stake),
                };
                // A failed upload of these records is never repeated, so only this frees its objects.
                let skips_records = start > self.start.max(self.end.position());
                Head {
                    version: if skips_records {
                        next_version
                    } else {
                        self.version
                    },
                    start: start.max(self.start),
                    bytes,
                    at_stake,
                    ..*self
                }
            }
            HeadChange::Floor(rise) => self.risen(rise, next_version)?,
        };
        if !head.has_records() {
            (head.bytes, head.at_stake) = (0, 0);
        }
        Some(head)
    }

    #[must_use]
    pub fn to_record(&self, partition: TopicPartition) -> OttlaHeadRecord {
        let manifest = self.manifest.unwrap_or_default();
        OttlaHeadRecord {
            topic_id: partition.topic_id,
            partition_id: partition.partition.0,
            version: self.version,
            log_start: self.start.0,
            tiered_end: self.end.0,
            compacted_end: self.compacted.0,
            last_epoch: self.last_epoch.0,
            unprotected_end: self.unprotected_end.0,
            record_bytes: self.bytes.cast_signed(),
            max_timestamp: self.max_timestamp.0,
            manifest_space: manifest.id.space,
            manifest_stamp: manifest.id.stamp,
            manifest_nonce: manifest.id.nonce.cast_signed(),
            manifest_bytes: manifest.bytes.cast_signed(),
            manifest_crc: manifest.crc.cast_signed(),
            at_stake: self.at_stake,
            ..Floor::to_record(self.floor)
        }
    }

    #[must_use]
    pub fn from_record(record: &OttlaHeadRecord) -> Head {
        let manifest = IndexRef {
            id: ObjectId {
                space: record.manifest_space,
                stamp: record.manifest_stamp,
                nonce: record.manifest_nonce.cast_unsigned(),
            },
            bytes: record.manifest_bytes.cast_unsigned(),
            crc: record.manifest_crc.cast_unsigned(),
        };
        Head {
            version: record.version,
            manifest: (manifest.bytes > 0).then_some(manifest),
            start: Offset(record.log_start),
            end: NextOffset(record.tiered_end),
            compacted: Offset(record.compacted_end),
            last_epoch: LeaderEpoch(record.last_epoch),
            unprotected_end: NextOffset(record.unprotected_end),
            bytes: record.record_bytes.cast_unsigned(),
            max_timestamp: TimestampMs(record.max_timestamp),
            floor: Floor::from_record(record),
            at_stake: record.at_stake,
        }
    }
}

impl HeadChange {
    /// Deletes the records before `start`, whatever the version of the head is.
    #[must_use]
    pub fn delete_before(start: Offset) -> HeadChange {
        HeadChange::Trim {
            start,
            version: NO_HEAD,
            bytes: 0,
            at_stake: 0,
        }
    }

    /// The field `ottla_head` of AlterPartition. It is a head record, which has no manifest for a trim or a floor.
    #[must_use]
    pub fn encode(&self, partition: TopicPartition) -> bytes::Bytes {
        let head = match *self {
            HeadChange::Extend(head) => head,
            HeadChange::Trim {
                start,
                version,
                bytes,
                at_stake,
            } => Head {
                start,
                bytes,
                at_stake,
                ..Head::empty(version)
            },
            HeadChange::Floor(rise) => Head {
                end: rise.log_end,
                floor: Some(Floor {
                    stamp: rise.stamp,
                    epoch: rise.epoch,
                    phase: Phase::Open,
                }),
                ..Head::empty(NO_HEAD)
            },
        };
        let record = MetadataRecord::from(head.to_record(partition));
        record.encode(0).expect("the record has only numbers")
    }

    #[must_use]
    pub fn decode(bytes: bytes::Bytes) -> Option<HeadChange> {
        let Ok(MetadataRecord::OttlaHeadRecord(record)) = MetadataRecord::decode(bytes) else {
            return None;
        };
        let head = Head::from_record(&record);
        Some(match (head.manifest, head.floor) {
            (Some(_), _) => HeadChange::Extend(head),
            (None, Some(floor)) => HeadChange::Floor(Rise {
                stamp: floor.stamp,
                epoch: floor.epoch,
                log_end: head.end,
            }),
            (None, None) => HeadChange::Trim {
                start: head.start,
                version: head.version,
                bytes: head.bytes,
                at_stake: head.at_stake,
            },
        })
    }
}

/// The folders of the bucket in which a cluster has objects.
///
/// The versions of heads mean something only within one history of the metadata log. So a restore and a
/// forced recovery of the quorum each begin a new space.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Spaces {
    /// New objects go here. It is random.
    pub own: Uuid,
    /// Manifests can also name objects in these.
    pub earlier: Vec<Uuid>,
    /// The highest version that any head has had.
    pub last_version: i64,
}

impl Spaces {
    /// The id of a new object that belongs to no single partition.
    #[must_use]
    pub fn new_id(&self, nonce: u64) -> ObjectId {
        ObjectId {
            space: self.own,
            stamp: self.last_version,
            nonce,
        }
    }

    /// Whether no later state of the metadata can need an object. `head` is that of its partition in the
    /// same state as `self`, and `is_named` says whether that head needs the object.
    #[must_use]
    pub fn is_garbage(
        &self,
        id: ObjectId,
        head: Option<&Head>,
        is_named: bool,
        adopts: bool,
    ) -> bool {
        if id.space != self.own {
            return adopts && self.earlier.contains(&id.space) && !is_named;
        }
        match head {
            Some(head) => id.stamp < head.version && !is_named,
            // A higher stamp belongs to a head that this state does not know yet.
            None => id.stamp <= self.last_version,
        }
    }

    /// The spaces of a history that branches off here.
    #[must_use]
    pub fn branch(&self, own: Uuid) -> Spaces {
        Spaces {
            own,
            earlier: [&self.earlier[..], &[self.own]].concat(),
            last_version: self.last_version,
        }
    }

    /// All spaces, the oldest first.
    pub fn all(&self) -> impl Iterator<Item = Uuid> {
        self.earlier.iter().copied().chain([self.own])
    }

    #[must_use]
    pub fn to_record(&self) -> OttlaBucketRecord {
        OttlaBucketRecord {
            space: self.own,
            earlier_spaces: self.earlier.clone(),
            last_version: self.last_version,
        }
    }

    fn from_record(record: &OttlaBucketRecord) -> Spaces {
        Spaces {
            own: record.space,
            earlier: record.earlier_spaces.clone(),
            last_version: record.last_version,
        }
    }
}

impl Image {
    /// `None` until the first topic is tiered.
    #[must_use]
    pub fn spaces(&self) -> Option<&Spaces> {
        self.spaces.as_ref()
    }

    /// `None` unless the partition is tiered.
    #[must_use]
    pub fn head(&self, partition: TopicPartition) -> Option<&Head> {
        self.registration(partition)?.head.as_deref()
    }

    /// The heads of all tiered partitions.
    pub fn heads(&self) -> impl Iterator<Item = (TopicPartition, &Head)> {
        self.topics().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.filter_map(|(index, it)| Some((topic.id_of(*index), it.head.as_deref()?)))
        })
    }

    /// Whether [`ADOPT`] is set. A node's file does not count, because it outlives a recovery.
    #[must_use]
    pub fn adopts_objects(&self) -> bool {
        let value = self.layers().of_all_brokers().get(ADOPT);
        value.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }

    /// Changes a record of [`Image::records`] for a history that branches off into the space `own`.
    /// Returns `None` if that history must not have the record.
    #[must_use]
    pub fn branch_record(mut record: MetadataRecord, own: Uuid) -> Option<MetadataRecord> {
        match &mut record {
            MetadataRecord::OttlaBucketRecord(it) => {
                *it = Spaces::from_record(it).branch(own).to_record();
            }
            MetadataRecord::OttlaHeadRecord(it) => {
                // The lost history may have uploaded more, so a gap after this head is no deletion.
                it.unprotected_end = 0;
                // Its pointers can have any stamp.
                it.floor = it.floor.min(0);
            }
            MetadataRecord::ConfigRecord(it) if *it.name == *ADOPT => return None,
            other if custody::is_stored_in(other) => return None,
            _ => {}
        }
        Some(record)
    }

    pub(crate) fn set_spaces(&mut self, record: &OttlaBucketRecord) {
        self.spaces = Some(Spaces::from_record(record));
        self.read_custody_settings();
    }

    pub(crate) fn set_head(&mut self, record: &OttlaHeadRecord) -> Result<(), ImageError> {
        let (topic_id, index) = (record.topic_id, record.partition_id);
        let missing = |what| ImageError::Missing { what };
        let old = (self.topic_by_id(topic_id)).and_then(|topic| topic.partition(index));
        let old = old.ok_or_else(|| missing(format!("partition {topic_id}:{index}")))?;
        let mut new = crate::PartitionRegistration::clone(old);
        let spaces = self.spaces.as_mut();
        let spaces = spaces.ok_or_else(|| missing("a space in the bucket".into()))?;
        spaces.last_version = spaces.last_version.max(record.version);
        new.head = (record.version != NO_HEAD).then(|| Arc::new(Head::from_record(record)));
        self.insert_partition(topic_id, index, new);
        Ok(())
    }
}
