//! How the metadata log stores a [`Custody`].
//!
//! From [`LEVEL`] of `ottla.objects.version` on, it is one record. Below, it is the settings of a broker named `bucket`,
//! which no request can name. A cluster stays there until `ottla cluster upgrade`, because its other nodes may know no
//! other way. The rise of the level [moves](Image::custody_records) the custody.

use std::sync::Arc;

use protocol::ottla_custody_record::{CustodyDoubt, CustodyWriter};
use protocol::{MetadataRecord, OttlaCustodyRecord, Str};
use types::{NextOffset, Uuid};

use super::{Custody, Doubt};
use crate::configs::resolve::Configs;
use crate::features::OBJECTS_VERSION;
use crate::{ConfigResource, Image, ResourceType};

/// The level of `ottla.objects.version` with the custody's record and the requests about the bucket.
pub const LEVEL: i16 = 2;

const RESOURCE: &str = "bucket";

fn resource() -> ConfigResource {
    ConfigResource::new(ResourceType::Broker, Str::from_static(RESOURCE))
}

/// Whether the record is a part of a custody.
pub(crate) fn is_stored_in(record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::ConfigRecord(it) => resource().is_named_by(it),
        other => matches!(other, MetadataRecord::OttlaCustodyRecord(_)),
    }
}

impl Image {
    /// The records that give the cluster this custody, in the form of its level. A cluster without a space has none.
    #[must_use]
    pub fn custody_records(&self, custody: &Custody) -> Vec<MetadataRecord> {
        let Some(spaces) = self.spaces() else {
            return Vec::new();
        };
        let old = self.configs(&resource());
        let (record, new) = match self.has_custody_record() {
            true if old.is_empty() && custody == self.custody() => (None, Configs::new()),
            true => (Some(custody.to_record().into()), Configs::new()),
            false => (None, custody.to_settings(spaces.own)),
        };
        let removed = old.keys().filter(|key| !new.contains_key(*key));
        let set = new.iter().filter(|(key, it)| old.get(*key) != Some(it));
        let settings = (removed.map(|key| (key, None)))
            .chain(set.map(|(key, value)| (key, Some(value.clone()))))
            .map(|(key, value)| resource().record(key.clone(), value));
        record.into_iter().chain(settings).collect()
    }

    /// The custody's part of a snapshot. Below the level, the settings have it.
    pub(crate) fn custody_record(&self) -> Option<MetadataRecord> {
        let is_needed = self.has_custody_record() && *self.custody != Custody::default();
        is_needed.then(|| self.custody.to_record().into())
    }

    pub(crate) fn set_custody(&mut self, record: &OttlaCustodyRecord) {
        self.custody = Arc::new(Custody::from_record(record));
    }

    /// Follows a change of the settings or of the spaces. The settings count only for the space that they name, because
    /// a build that does not know them keeps them in a restore.
    pub(crate) fn read_custody_settings(&mut self) {
        if self.has_custody_record() {
            return;
        }
        let (settings, own) = (self.configs(&resource()), self.spaces().map(|it| it.own));
        let space = settings.get("space").and_then(|it| it.parse().ok());
        self.custody = Arc::new(match own.is_some() && space == own {
            true => Custody::from_settings(settings),
            false => Custody::default(),
        });
    }

    fn has_custody_record(&self) -> bool {
        self.feature_level(OBJECTS_VERSION) >= LEVEL
    }
}

impl Custody {
    fn to_record(&self) -> OttlaCustodyRecord {
        let writer = |(nonce, end): (&u64, &NextOffset)| CustodyWriter {
            nonce: nonce.cast_signed(),
            end: end.0,
        };
        let doubt = |(space, doubt): (&Uuid, &Doubt)| CustodyDoubt {
            space: *space,
            reason: *doubt as i8,
        };
        OttlaCustodyRecord {
            writers: self.writers.iter().map(writer).collect(),
            forgotten_end: self.forgotten_end.map_or(-1, |it| it.0),
            stored_end: self.stored_end.map_or(-1, |it| it.0),
            doubts: self.doubts.iter().map(doubt).collect(),
            flushes_asked: self.flushes_asked,
            flushes_done: self.flushes_done,
        }
    }

    fn from_record(record: &OttlaCustodyRecord) -> Custody {
        let end = |end: i64| (end >= 0).then_some(NextOffset(end));
        let writer = |it: &CustodyWriter| (it.nonce.cast_unsigned(), NextOffset(it.end));
        let doubt = |it: &CustodyDoubt| (it.space, Doubt::find(|doubt| doubt as i8 == it.reason));
        Custody {
            writers: record.writers.iter().map(writer).collect(),
            forgotten_end: end(record.forgotten_end),
            stored_end: end(record.stored_end),
            doubts: record.doubts.iter().map(doubt).collect(),
            flushes_asked: record.flushes_asked,
            flushes_done: record.flushes_done,
        }
    }

    fn to_settings(&self, own: Uuid) -> Configs {
        let numbers = [
            ("forgotten.end", self.forgotten_end.map(|it| it.0)),
            ("stored.end", self.stored_end.map(|it| it.0)),
            ("flushes.asked", Some(self.flushes_asked)),
            ("flushes.done", Some(self.flushes_done)),
        ];
        let numbers = (numbers.into_iter())
            .filter_map(|(key, number)| Some((key.to_owned(), number?.to_string())));
        let writers = (self.writers.iter())
            .map(|(nonce, end)| (format!("writer.{nonce}"), end.0.to_string()));
        let doubts = (self.doubts.iter())
            .map(|(space, doubt)| (format!("doubt.{space}"), doubt.name().to_owned()));
        (numbers.chain(writers).chain(doubts))
            .chain([("space".to_owned(), own.to_string())])
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }

    fn from_settings(settings: &Configs) -> Custody {
        let number = |key: &str| settings.get(key)?.parse::<i64>().ok();
        let writer = |(key, end): (&Str, &Str)| {
            let nonce = key.strip_prefix("writer.")?.parse().ok()?;
            Some((nonce, NextOffset(end.parse().ok()?)))
        };
        let doubt = |(key, name): (&Str, &Str)| {
            Some((key.strip_prefix("doubt.")?.parse().ok()?, Doubt::of(name)))
        };
        Custody {
            writers: settings.iter().filter_map(writer).collect(),
            forgotten_end: number("forgotten.end").map(NextOffset),
            stored_end: number("stored.end").map(NextOffset),
            doubts: settings.iter().filter_map(doubt).collect(),
            flushes_asked: number("flushes.asked").unwrap_or(0),
            flushes_done: number("flushes.done").unwrap_or(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::FeatureLevelRecord;

    use super::*;
    use crate::bucket::Spaces;

    const OWN: Uuid = Uuid([1; 16]);

    fn replay(mut image: Image, records: impl IntoIterator<Item = MetadataRecord>) -> Image {
        for record in records {
            let stored = MetadataRecord::decode(record.encode(0).unwrap()).unwrap();
            image.apply(&stored).unwrap();
        }
        image
    }

    fn level(feature_level: i16) -> MetadataRecord {
        MetadataRecord::from(FeatureLevelRecord {
            name: Str::from_static(OBJECTS_VERSION),
            feature_level,
        })
    }

    fn sample() -> Custody {
        let doubts = Doubt::ALL.into_iter().zip(1..);
        Custody {
            writers: [(u64::MAX, NextOffset(7)), (2, NextOffset(9))].into(),
            forgotten_end: Some(NextOffset(0)),
            stored_end: Some(NextOffset(7)),
            doubts: doubts.map(|(it, n)| (Uuid([n; 16]), it)).collect(),
            flushes_asked: 3,
            flushes_done: 2,
        }
    }

    fn cluster(feature_level: i16) -> Image {
        let spaces = Spaces {
            own: OWN,
            ..Spaces::default()
        };
        let records = [level(feature_level), spaces.to_record().into()];
        let image = replay(Image::new(OWN), records);
        replay(image.clone(), image.custody_records(&sample()))
    }

    #[test]
    fn each_level_keeps_the_custody_in_its_log_and_its_snapshots() {
        for level in 1..=LEVEL {
            let image = cluster(level);
            assert_eq!(*image.custody(), sample());
            assert_eq!(image.configs(&resource()).is_empty(), level == LEVEL);
            assert_eq!(replay(Image::new(OWN), image.records()), image);
            assert_eq!(image.custody_records(&sample()), []);
        }
    }

    #[test]
    fn the_custody_is_whole_after_each_record_of_its_move() {
        let mut image = replay(cluster(1), [level(LEVEL)]);
        for record in image.custody_records(image.custody()) {
            assert_eq!(*image.custody(), sample());
            assert_eq!(replay(Image::new(OWN), image.records()), image);
            image = replay(image, [record]);
        }
        assert_eq!(image, cluster(LEVEL));
    }

    #[test]
    fn a_new_history_has_no_custody() {
        for level in 1..=LEVEL {
            let origin = cluster(level);
            let records =
                (origin.records()).filter_map(|it| Image::branch_record(it, Uuid([9; 16])));
            assert_eq!(
                *replay(Image::new(OWN), records).custody(),
                Custody::default()
            );
        }
    }
}
