//! Moves schemas from one registry's topic to another's, with their ids. Backups use it.
//!
//! A merge only adds, and keeps the invariants of [the service](super). It works on records and not through the REST
//! API, so no registry has to run.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::table::{Entry, Table};
use client::{Client, ConsumerRecord};
use env::Env;
use schema::wire::SchemaId;
use serde_json::Value;

use super::ServiceOptions;
use super::records::{ANY_SCHEMA, Change, Key};
use super::state::{Place, Slot, State, Stored};

/// What the records of a registry add up to.
#[derive(Default)]
pub struct Catalog {
    state: State,
    /// All records, in their order.
    log: Vec<Entry>,
    /// The place of each key's last record in the log.
    latest: BTreeMap<Bytes, usize>,
}

/// What a registry lacks of another.
#[derive(Debug, Default)]
pub struct Merge {
    /// The records to write.
    pub entries: Vec<Entry>,
    /// The subjects whose versions are added as soft deleted, because the registry has other versions there.
    pub hidden: BTreeSet<String>,
}

impl client::table::State for Catalog {
    fn apply(&mut self, record: &ConsumerRecord) {
        self.add(record.key.as_deref(), record.value.as_deref());
    }
}

impl Catalog {
    /// Follows the registry's topic, and writes to it as a registry does. Creates the topic if it is missing.
    #[must_use]
    pub fn open<E: Env>(client: &Client<E>, options: ServiceOptions) -> Table<E, Catalog> {
        let (client, mut table) = super::table_of(client, &options);
        // A whole registry is written in one transaction.
        table.transaction_timeout = table.transaction_timeout.max(super::MERGE_TIMEOUT);
        Table::open(&client, table)
    }

    /// The catalog of an [excerpt](Catalog::excerpt).
    #[must_use]
    pub fn of(records: &[(String, String)]) -> Catalog {
        let mut catalog = Catalog::default();
        for (key, value) in records {
            catalog.add(Some(key.as_bytes()), Some(value.as_bytes()));
        }
        catalog
    }

    /// The same records in a catalog of their own.
    #[must_use]
    pub fn copy(&self) -> Catalog {
        let mut catalog = Catalog::default();
        for it in &self.log {
            catalog.add(Some(&it.key), it.value.as_deref());
        }
        catalog
    }

    /// Applies the next record.
    pub fn add(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let Some(key) = key else { return };
        // A record that cannot be read is copied as it is. The registry reports it.
        let _ = self.state.replay(key, value);
        let key = Bytes::copy_from_slice(key);
        self.latest.insert(key.clone(), self.log.len());
        let value = value.map(Bytes::copy_from_slice);
        self.log.push(Entry { key, value });
    }

    /// Whether no key has a value.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.compacted().all(|it| it.value.is_none())
    }

    /// Whether a schema has this id, or had it until its deletion.
    #[must_use]
    pub fn knows(&self, id: SchemaId) -> bool {
        let is_retired = matches!(id, SchemaId::Id(id) if self.state.retired().contains_key(&id));
        is_retired || self.state.schema(id).is_some()
    }

    /// The record that reserves the next `count` ids for imports. `None` if there are not so many.
    #[must_use]
    pub fn reserve(&self, count: i32) -> Option<Entry> {
        let last = self.state.highest_id().checked_add(count)?;
        Some(Change::retire(last, ANY_SCHEMA).entry())
    }

    /// The keys and values for these ids, for the subjects of these topics, and for all that they refer to.
    #[must_use]
    pub fn excerpt(&self, ids: &BTreeSet<SchemaId>, topics: &[&str]) -> Vec<(String, String)> {
        let subjects = topics
            .iter()
            .flat_map(|it| [format!("{it}-key"), format!("{it}-value")]);
        let subjects = BTreeSet::from_iter(subjects);
        let (mut pending, mut changes) = (Vec::<Place>::new(), Vec::new());
        for subject in &subjects {
            let versions = self.state.versions(subject, true);
            pending.extend(versions.map(|(number, _)| (subject.clone(), number)));
        }
        for &id in ids {
            let places = Vec::from_iter(self.state.uses(id).map(|it| it.0.clone()));
            if let (true, SchemaId::Id(id)) = (places.is_empty(), id) {
                let retired = self.state.retired().get(&id);
                changes.extend(retired.map(|it| Change::retire(id, *it)));
            }
            if !places.iter().any(|it| subjects.contains(&it.0)) {
                pending.extend(places);
            }
        }
        let mut found = BTreeMap::new();
        while let Some(place) = pending.pop() {
            if let Some(slot) = self.state.slot(&place.0, place.1)
                && found.insert(place, slot).is_none()
            {
                let references = slot.schema.definition.references.iter();
                pending.extend(references.map(|it| (it.subject.clone(), it.version)));
            }
        }
        for ((subject, number), slot) in &found {
            changes.push(Change::version(
                subject,
                *number,
                &slot.schema,
                slot.is_deleted,
            ));
        }
        for subject in BTreeSet::from_iter(found.keys().map(|it| it.0.as_str())) {
            let config = self.state.own_config(Some(subject));
            changes.extend(config.map(|it| Change::config(Some(subject), &it)));
        }
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let entries = changes.iter().map(Change::entry);
        entries
            .map(|it| (text(&it.key), text(&it.value.unwrap_or_default())))
            .collect()
    }

    /// What this registry lacks of `saved`. `named` are the ids in the records that come with it.
    ///
    /// With `follows`, a registry that has only values from the log of `saved` gets its later ones, and its deletions.
    ///
    /// # Errors
    /// The ids and the referenced versions that mean another schema here.
    pub fn merge(
        &self,
        saved: &Catalog,
        named: &BTreeSet<SchemaId>,
        follows: bool,
    ) -> Result<Merge, Vec<String>> {
        let history = BTreeSet::from_iter(saved.log.iter().map(|it| (&it.key, &it.value)));
        let mut own = self.compacted().filter(|it| it.value.is_some());
        let is_behind = own.all(|it| follows && history.contains(&(&it.key, &it.value)));
        let mut conflicts = self.conflicts_of_ids(saved, named);
        let mut merge = Merge::default();
        if !is_behind {
            self.add_versions(saved, &mut merge, &mut conflicts);
        }
        if !conflicts.is_empty() {
            return Err(conflicts);
        }
        let differing = saved
            .compacted()
            .filter(|it| self.value(&it.key) != it.value.as_ref());
        let added = differing.filter(|it| is_behind || self.has_room_for(it));
        merge.entries.extend(added.cloned());
        Ok(merge)
    }

    fn conflicts_of_ids(&self, saved: &Catalog, named: &BTreeSet<SchemaId>) -> Vec<String> {
        let mut ids = BTreeSet::new();
        for (_, _, Slot { schema, .. }) in saved.versions() {
            let is_other = match self.state.schema(SchemaId::Id(schema.id)) {
                Some(own) => !means_the_same(own, schema),
                None => (self.state.retired().get(&schema.id))
                    .is_some_and(|it| ![ANY_SCHEMA, schema.fingerprint].contains(it)),
            };
            ids.extend(is_other.then_some(schema.id));
        }
        for (&number, fingerprint) in saved.state.retired() {
            let id = SchemaId::Id(number);
            let is_other = |own: &Stored| ![ANY_SCHEMA, own.fingerprint].contains(fingerprint);
            if named.contains(&id)
                && saved.state.schema(id).is_none()
                && self.state.schema(id).is_some_and(|it| is_other(it))
            {
                ids.insert(number);
            }
        }
        ids.iter().map(|id| format!("the id {id}")).collect()
    }

    fn add_versions(&self, saved: &Catalog, merge: &mut Merge, conflicts: &mut Vec<String>) {
        let mut diverged = BTreeMap::new();
        for (subject, number, slot) in saved.versions() {
            let own = self.state.slot(subject, number);
            let Some(own) = own.filter(|it| it.schema.id != slot.schema.id) else {
                continue;
            };
            let is_imported = saved.state.importers(subject, number).next().is_some();
            if is_imported && !means_the_same(&own.schema, &slot.schema) {
                conflicts.push(format!("version {number} of the subject {subject}"));
            }
            let last = |it: &Catalog| it.state.versions(subject, true).next_back().map(|it| it.0);
            diverged.insert(subject, last(self).max(last(saved)).unwrap_or(0));
        }
        for (subject, mut number, slot) in saved.versions() {
            let last = diverged.get_mut(subject);
            let is_hidden = last.is_some();
            if self.state.slot(subject, number).is_some() {
                // Records need the id, and any version number will do for that.
                let lacks_id = self.state.schema(SchemaId::Id(slot.schema.id)).is_none();
                let Some(last) = last.filter(|_| lacks_id) else {
                    continue;
                };
                *last = last.saturating_add(1);
                number = *last;
            }
            merge.hidden.extend(is_hidden.then(|| subject.to_owned()));
            let is_deleted = slot.is_deleted || is_hidden;
            let change = Change::version(subject, number, &slot.schema, is_deleted);
            merge.entries.push(change.entry());
        }
    }

    /// Whether a record that is no version can be added without changing what this registry has.
    fn has_room_for(&self, entry: &Entry) -> bool {
        let is_unused = |subject: Option<&str>| match subject {
            Some(subject) => self.state.versions(subject, true).next().is_none(),
            None => self.versions().next().is_none(),
        };
        let is_free = entry.value.is_some() && self.value(&entry.key).is_none();
        is_free
            && match Key::decode(&entry.key) {
                Ok(Key::Config(it) | Key::Mode(it)) => is_unused(it.as_deref()),
                Ok(Key::Retired(id)) => !self.knows(SchemaId::Id(id)),
                Ok(Key::Ignored) => true,
                // The added versions already show the effect of these.
                Ok(Key::Schema(..) | Key::DeleteSubject(_) | Key::ClearSubject(_)) => false,
                // It would stop the changes of a registry that works.
                Err(_) => false,
            }
    }

    fn versions(&self) -> impl Iterator<Item = (&str, i32, &Slot)> {
        let subjects = self.state.subjects_from("");
        subjects.flat_map(|(name, all)| all.iter().map(move |(number, it)| (name, *number, it)))
    }

    /// The last record of each key, in the order of the log.
    fn compacted(&self) -> impl Iterator<Item = &Entry> {
        let records = self.log.iter().enumerate();
        records.filter_map(|(place, it)| (self.latest[&it.key] == place).then_some(it))
    }

    fn value(&self, key: &Bytes) -> Option<&Bytes> {
        self.log[*self.latest.get(key)?].value.as_ref()
    }
}

/// Registries differ in the white space and the order of attributes that they store.
fn means_the_same(a: &Stored, b: &Stored) -> bool {
    let (a, b) = (&a.definition, &b.definition);
    let json = |text: &str| serde_json::from_str::<Value>(text).ok();
    (a.format, &a.references) == (b.format, &b.references)
        && (a.text == b.text || json(&a.text).is_some_and(|it| Some(it) == json(&b.text)))
}
