//! The registry's memory: what the records of `_schemas` add up to, with its indexes.
//!
//! Loading parses no schema. A schema is parsed when a request first needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use client::{ConsumerRecord, Offset};
use schema::wire::SchemaId;
use schema::{Format, Guid, Identity, Level};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::TOPIC;
use super::contract::confluent_guid;
use super::problem::{Code, Problem};
use super::records::{Config, DeleteSubjectValue, Key, ModeValue, RetiredValue, SchemaValue};
use crate::{Definition, Mode, Version};

/// A subject and one of its versions.
pub(super) type Place = (String, i32);
pub(super) type Versions = BTreeMap<i32, Slot>;

/// A schema with its id. All versions with that id share it.
#[derive(Debug)]
pub(super) struct Stored {
    pub id: i32,
    /// It is the one that Confluent computes, unless the schema was stored with another.
    pub guid: Guid,
    pub fingerprint: Guid,
    confluent_guid: Guid,
    pub definition: Definition,
    /// Rules come from other registries. Clients that apply them must still get them.
    pub rule_set: Option<Value>,
    /// It outlasts the parsed schema, so that a look-up parses each version only once.
    pub identity: OnceLock<Box<Identity>>,
}

impl Stored {
    pub fn new(
        id: i32,
        guid: Option<Guid>,
        definition: Definition,
        rule_set: Option<Value>,
    ) -> Stored {
        let confluent_guid = confluent_guid(&definition, rule_set.as_ref());
        Stored {
            id,
            guid: guid.unwrap_or(confluent_guid),
            fingerprint: definition.fingerprint(),
            confluent_guid,
            definition,
            rule_set,
            identity: OnceLock::new(),
        }
    }

    /// The GUIDs that records can carry for this schema. If two schemas share one, it means the
    /// schema that lists it earlier.
    pub fn guids(&self) -> [Guid; 3] {
        [self.guid, self.fingerprint, self.confluent_guid]
    }

    fn guid_entries(&self) -> impl Iterator<Item = (Guid, u8, i32)> {
        (self.guids().into_iter().zip(0..)).map(|(guid, rank)| (guid, rank, self.id))
    }

    /// The form in responses and in records.
    pub fn describe(&self, place: Option<(&str, i32)>) -> Value {
        let mut value = json!(self.definition);
        if let Some((subject, version)) = place {
            value["subject"] = subject.into();
            value["version"] = version.into();
        }
        value["id"] = self.id.into();
        value["guid"] = json!(self.guid);
        if let Some(rule_set) = &self.rule_set {
            value["ruleSet"] = rule_set.clone();
        }
        value
    }
}

impl PartialEq for Stored {
    fn eq(&self, other: &Stored) -> bool {
        std::ptr::eq(self, other)
            || ((self.id, self.guid) == (other.id, other.guid)
                && (&self.definition, &self.rule_set) == (&other.definition, &other.rule_set))
    }
}

/// The content of a version.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Slot {
    pub schema: Arc<Stored>,
    /// After a soft deletion, only ids and requests with `deleted=true` find the version.
    pub is_deleted: bool,
}

#[derive(Default)]
pub(super) struct State {
    /// No subject is empty.
    subjects: BTreeMap<String, Versions>,
    /// Pairs of an id and a version that has it.
    places: BTreeSet<(i32, Place)>,
    /// Each of [`Stored::guids`], with its position there and the id.
    guids: BTreeSet<(Guid, u8, i32)>,
    /// Pairs of a version and a version that imports it.
    imports: BTreeSet<(Place, Place)>,
    /// The fingerprints of ids that were deleted permanently.
    retired: BTreeMap<i32, Guid>,
    highest_id: i32,
    schema_count: usize,
    configs: BTreeMap<Option<String>, Config>,
    modes: BTreeMap<Option<String>, Mode>,
    /// The bytes of stored keys that this registry would write differently.
    spellings: BTreeSet<(Key, Bytes)>,
    /// By key, so that a later record repairs it as compaction would.
    unreadable: BTreeMap<Bytes, (Offset, String)>,
}

impl client::table::State for State {
    fn apply(&mut self, record: &ConsumerRecord) {
        let key = record.key.clone().unwrap_or_default();
        self.unreadable.remove(&key);
        // An unreadable tombstone is what repairs an unreadable key.
        if let (Err(why), Some(_)) = (self.replay(&key, record.value.as_deref()), &record.value) {
            let offset = record.offset;
            tracing::warn!(event = "schema_record_unreadable", %offset, %why, "the schema registry makes no changes");
            (self.unreadable).insert(Bytes::copy_from_slice(&key), (offset, why));
        }
    }
}

impl State {
    pub fn subjects_from<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Versions)> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let subjects = self.subjects.range::<str, _>(from);
        let subjects = subjects.map(|(name, versions)| (name.as_str(), versions));
        subjects.take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// The versions in rising order. `deleted` includes those that are soft deleted.
    pub fn versions<'a>(
        &'a self,
        subject: &str,
        deleted: bool,
    ) -> impl DoubleEndedIterator<Item = (i32, &'a Slot)> + use<'a> {
        let versions = self.subjects.get(subject).into_iter().flatten();
        let versions = versions.map(|(number, slot)| (*number, slot));
        versions.filter(move |(_, slot)| deleted || !slot.is_deleted)
    }

    pub fn slot(&self, subject: &str, version: i32) -> Option<&Slot> {
        self.subjects.get(subject)?.get(&version)
    }

    pub fn version(
        &self,
        subject: &str,
        version: Version,
        deleted: bool,
    ) -> Result<(i32, &Slot), Problem> {
        let latest = self.versions(subject, deleted).next_back();
        let latest = latest.ok_or_else(|| Problem::no_subject(subject))?;
        let Version::Number(number) = version else {
            return Ok(latest);
        };
        match self.slot(subject, number) {
            Some(slot) if deleted || !slot.is_deleted => Ok((number, slot)),
            _ => Err(Code::NoVersion.because(format!("Version {number} not found."))),
        }
    }

    /// The versions that have this id, or an id with this GUID.
    pub fn uses(&self, id: SchemaId) -> impl Iterator<Item = (&Place, &Slot)> {
        let (number, guid) = match id {
            SchemaId::Id(number) => (Some(number), None),
            SchemaId::Guid(guid) => (None, Some(guid)),
        };
        let by_guid = guid.into_iter().flat_map(|guid| {
            let found = self.with_guid(guid);
            let best = found.clone().next().map(|it| it.1);
            found
                .take_while(move |it| Some(it.1) == best)
                .map(|it| it.2)
        });
        let places = number.into_iter().chain(by_guid).flat_map(|id| {
            let from = self.places.range((id, (String::new(), i32::MIN))..);
            from.take_while(move |it| it.0 == id).map(|it| &it.1)
        });
        places.filter_map(|place| Some((place, self.slot(&place.0, place.1)?)))
    }

    /// The schemas that have this among their GUIDs.
    pub fn alike(&self, guid: Guid) -> impl Iterator<Item = &Arc<Stored>> {
        self.with_guid(guid)
            .filter_map(|it| self.schema(SchemaId::Id(it.2)))
    }

    fn with_guid(&self, guid: Guid) -> impl Iterator<Item = &(Guid, u8, i32)> + Clone {
        self.guids
            .range((guid, 0, i32::MIN)..=(guid, u8::MAX, i32::MAX))
    }

    pub fn next_version(&self, subject: &str) -> Result<i32, Problem> {
        let last = self.versions(subject, true).next_back();
        let next = last.map_or(Some(1), |(number, _)| number.checked_add(1));
        next.ok_or_else(|| Code::NotPermitted.because("The subject has used its last version"))
    }

    pub fn schema(&self, id: SchemaId) -> Option<&Arc<Stored>> {
        self.uses(id).next().map(|(_, slot)| &slot.schema)
    }

    /// The versions that import this one.
    pub fn importers(&self, subject: &str, version: i32) -> impl Iterator<Item = (&Place, &Slot)> {
        let imported = (subject.to_owned(), version);
        let from = (imported.clone(), (String::new(), i32::MIN));
        let pairs = self.imports.range(from..);
        let places = pairs.take_while(move |it| it.0 == imported).map(|it| &it.1);
        places.filter_map(|place| Some((place, self.slot(&place.0, place.1)?)))
    }

    pub fn retired(&self) -> &BTreeMap<i32, Guid> {
        &self.retired
    }

    pub fn highest_id(&self) -> i32 {
        self.highest_id
    }

    pub fn own_config(&self, subject: Option<&str>) -> Option<Config> {
        self.configs.get(&subject.map(str::to_owned)).cloned()
    }

    /// The settings in effect. They always have a level.
    pub fn config(&self, subject: Option<&str>) -> Config {
        let default = Config {
            level: Some(Level::default()),
            ..Config::default()
        };
        let [own, global] = [subject, None].map(|it| self.own_config(it).unwrap_or_default());
        own.or(global).or(default)
    }

    pub fn own_mode(&self, subject: Option<&str>) -> Option<Mode> {
        self.modes.get(&subject.map(str::to_owned)).copied()
    }

    /// The mode in effect.
    pub fn mode(&self, subject: Option<&str>) -> Mode {
        match self.own_mode(None).unwrap_or_default() {
            Mode::ReadOnlyOverride => Mode::ReadOnlyOverride,
            global => self.own_mode(subject).unwrap_or(global),
        }
    }

    pub fn check_writable(&self, subject: Option<&str>) -> Result<(), Problem> {
        if let Mode::ReadWrite | Mode::Import = self.mode(subject) {
            return Ok(());
        }
        let scope = subject.map_or("The registry".to_owned(), |it| format!("Subject '{it}'"));
        Err(Code::NotPermitted.because(format!(
            "{scope} is in read-only mode. Set the mode READWRITE first"
        )))
    }

    /// The numbers of subjects and of ids, with those that are soft deleted.
    pub fn counts(&self) -> (usize, usize) {
        (self.subjects.len(), self.schema_count)
    }

    pub fn other_spellings(&self, key: &Key) -> impl Iterator<Item = &Bytes> {
        let from = self.spellings.range((key.clone(), Bytes::new())..);
        from.take_while(move |it| it.0 == *key).map(|it| &it.1)
    }

    /// Describes each record that could not be applied.
    pub fn unreadable(&self) -> impl Iterator<Item = String> {
        self.unreadable.values().map(|(offset, why)| {
            format!("the record at offset {offset} of {TOPIC} is unreadable: {why}")
        })
    }

    pub fn replay(&mut self, key_bytes: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let key = Key::decode(key_bytes)?;
        if key.encode().is_some_and(|ours| ours != key_bytes) {
            let spelling = (key.clone(), Bytes::copy_from_slice(key_bytes));
            match value {
                Some(_) => self.spellings.insert(spelling),
                None => self.spellings.remove(&spelling),
            };
        }
        match (key, value) {
            (Key::Schema(subject, version), Some(value)) => {
                self.insert((subject, version), decode(value)?);
            }
            (Key::Schema(subject, version), None) => self.remove(&(subject, version)),
            (Key::Config(subject), Some(value)) => _ = self.configs.insert(subject, decode(value)?),
            (Key::Config(subject), None) => _ = self.configs.remove(&subject),
            (Key::Mode(subject), Some(value)) => {
                self.modes.insert(subject, decode::<ModeValue>(value)?.mode);
            }
            (Key::Mode(subject), None) => _ = self.modes.remove(&subject),
            (Key::DeleteSubject(subject), Some(value)) => {
                let last = decode::<DeleteSubjectValue>(value)?.version;
                let versions = self.subjects.get_mut(&subject).into_iter();
                for (_, slot) in versions.flat_map(|it| it.range_mut(..=last)) {
                    slot.is_deleted = true;
                }
            }
            (Key::ClearSubject(subject), Some(_)) => self.clear(subject.as_deref()),
            (Key::Retired(id), Some(value)) => {
                let RetiredValue { fingerprint } = decode(value)?;
                self.retired.insert(id, fingerprint);
                self.highest_id = self.highest_id.max(id);
            }
            (Key::Retired(id), None) => _ = self.retired.remove(&id),
            (Key::DeleteSubject(_) | Key::ClearSubject(_), None) | (Key::Ignored, _) => {}
        }
        Ok(())
    }

    fn insert(&mut self, place: Place, value: SchemaValue) {
        let mut definition = Definition {
            format: value.schema_type,
            references: value.references,
            metadata: value.metadata,
            text: value.schema,
        };
        if definition.format == Format::Protobuf && value.guid.is_some() && value.indexes.is_none()
        {
            definition.upgrade_text();
        }
        let md5 = value
            .md5
            .and_then(|it| BASE64_STANDARD.decode(it).ok()?.try_into().ok());
        let new = Stored::new(
            value.id,
            value.guid.or(md5.map(Guid)),
            definition,
            value.rule_set,
        );
        let known = self.schema(SchemaId::Id(new.id));
        let schema = known.filter(|it| ***it == new).cloned();
        let schema = schema.unwrap_or_else(|| Arc::new(new));
        self.remove(&place);
        let id = schema.id;
        self.schema_count += usize::from(self.schema(SchemaId::Id(id)).is_none());
        self.highest_id = self.highest_id.max(id);
        self.guids.extend(schema.guid_entries());
        for reference in &schema.definition.references {
            let imported = (reference.subject.clone(), reference.version);
            self.imports.insert((imported, place.clone()));
        }
        self.places.insert((id, place.clone()));
        let is_deleted = value.deleted;
        let versions = self.subjects.entry(place.0).or_default();
        versions.insert(place.1, Slot { schema, is_deleted });
    }

    fn remove(&mut self, place: &Place) {
        let Some(versions) = self.subjects.get_mut(&place.0) else {
            return;
        };
        let Some(Slot { schema, .. }) = versions.remove(&place.1) else {
            return;
        };
        if versions.is_empty() {
            self.subjects.remove(&place.0);
        }
        self.places.remove(&(schema.id, place.clone()));
        for reference in &schema.definition.references {
            let imported = (reference.subject.clone(), reference.version);
            self.imports.remove(&(imported, place.clone()));
        }
        if self.schema(SchemaId::Id(schema.id)).is_none() {
            self.schema_count -= 1;
            schema
                .guid_entries()
                .for_each(|it| _ = self.guids.remove(&it));
        }
    }

    fn clear(&mut self, subject: Option<&str>) {
        let places = self.places.iter().map(|(_, place)| place);
        let is_cleared = |(name, version): &&Place| {
            subject.is_none_or(|it| it == name)
                && self.slot(name, *version).is_some_and(|it| it.is_deleted)
        };
        let cleared: Vec<Place> = places.filter(is_cleared).cloned().collect();
        cleared.iter().for_each(|place| self.remove(place));
    }
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    serde_json::from_slice(value).map_err(|error| format!("its value is invalid: {error}"))
}
