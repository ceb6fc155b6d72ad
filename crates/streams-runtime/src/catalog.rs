//! Which stores a backend has, and how far each has got in its changelog.
//!
//! The catalog is a space of the backend, so a position changes in the same batch as the data. A
//! store that is cleared gets a new space. Its old one is garbage until the backend has emptied it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::backend::{Backend, Space, Write};
use crate::error::{Result, StreamsError};

const CATALOG: Space = Space(0);
const HEAD: &[u8] = b"head";

/// The name of a store and its partition. A global store has all partitions in one space.
pub(crate) type StoreKey = (String, Option<i32>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub space: u32,
    pub topic_id: [u8; 16],
    pub layout: String,
    /// The offset of the next record of each partition.
    pub positions: BTreeMap<i32, i64>,
    /// A wall time at which the store lacked no record. Later tombstones stay in the changelog for
    /// `delete.retention.ms` at least.
    pub current_at_ms: i64,
}

#[derive(Debug, Serialize, Deserialize)]
struct Head {
    application: String,
    process_id: String,
    /// The [`Backend::place`] that the process id belongs to.
    place: Option<String>,
    next_space: u32,
    garbage: BTreeSet<u32>,
}

#[derive(Debug)]
pub(crate) struct Catalog {
    head: Head,
    entries: BTreeMap<StoreKey, Entry>,
    is_head_changed: bool,
    changed: BTreeSet<StoreKey>,
}

impl Catalog {
    /// An empty or a copied backend gets `new_process_id`.
    pub fn load(
        backend: &dyn Backend,
        application: &str,
        new_process_id: String,
    ) -> Result<Catalog> {
        let mut catalog = Catalog {
            head: Head {
                application: application.to_owned(),
                process_id: new_process_id.clone(),
                place: None,
                next_space: CATALOG.0 + 1,
                garbage: BTreeSet::new(),
            },
            entries: BTreeMap::new(),
            is_head_changed: true,
            changed: BTreeSet::new(),
        };
        for (key, value) in backend.range(CATALOG, &[], None, usize::MAX)? {
            if key == HEAD {
                (catalog.head, catalog.is_head_changed) = (decode(&value)?, false);
            } else {
                catalog.entries.insert(decode(&key)?, decode(&value)?);
            }
        }
        if catalog.head.application != application {
            return Err(StreamsError::Invalid(format!(
                "the local state belongs to the application {}; give {application} a directory of its own",
                catalog.head.application
            )));
        }
        let place = backend.place()?;
        if place != catalog.head.place {
            if std::mem::replace(&mut catalog.head.place, place).is_some() {
                tracing::info!(
                    "the local state was copied or moved, so the instance joins as a new member"
                );
                catalog.head.process_id = new_process_id;
            }
            catalog.is_head_changed = true;
        }
        Ok(catalog)
    }

    /// Names the instance in its group and in its transactions, across restarts.
    pub fn process_id(&self) -> &str {
        &self.head.process_id
    }

    pub fn keys(&self) -> impl Iterator<Item = &StoreKey> {
        self.entries.keys()
    }

    pub fn get(&self, key: &StoreKey) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub fn edit(&mut self, key: &StoreKey) -> &mut Entry {
        self.changed.insert(key.clone());
        (self.entries.get_mut(key)).expect("a store has an entry while a task has it")
    }

    /// Gives the store an empty space.
    pub fn create(&mut self, key: &StoreKey, topic_id: [u8; 16], layout: String, now_ms: i64) {
        self.remove(key);
        let entry = Entry {
            space: self.head.next_space,
            topic_id,
            layout,
            positions: BTreeMap::new(),
            current_at_ms: now_ms,
        };
        self.head.next_space += 1;
        self.entries.insert(key.clone(), entry);
    }

    pub fn remove(&mut self, key: &StoreKey) {
        let removed = self.entries.remove(key);
        self.head.garbage.extend(removed.map(|entry| entry.space));
        self.is_head_changed = true;
        self.changed.insert(key.clone());
    }

    pub fn next_garbage(&self) -> Option<Space> {
        self.head.garbage.first().copied().map(Space)
    }

    pub fn note_emptied(&mut self, space: Space) {
        self.is_head_changed |= self.head.garbage.remove(&space.0);
    }

    /// Adds the changes since the last call to `batch`, and returns the stores that have changed.
    pub fn write_changes(&mut self, batch: &mut Vec<Write>) -> BTreeSet<StoreKey> {
        let space = CATALOG;
        if std::mem::take(&mut self.is_head_changed) {
            let (key, value) = (Bytes::from_static(HEAD), Some(encode(&self.head)));
            batch.push(Write { space, key, value });
        }
        for key in &self.changed {
            let (key, value) = (encode(key), self.entries.get(key).map(encode));
            batch.push(Write { space, key, value });
        }
        std::mem::take(&mut self.changed)
    }
}

fn encode(value: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(value);
    json.expect("the catalog has only text and numbers").into()
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
