//! The parsed schemas that stay in memory. A parsed schema is up to a hundred times larger than its
//! text, so the least recently used ones go when the budget is spent.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use env::Mutex;
use schema::Schema;

use super::state::Stored;

/// The estimated memory of all parsed schemas that no request is using.
pub const PARSED_BYTES_MAX: usize = 128 << 20;

/// Each purpose has a share of the budget, so that registrations cannot slow producers down.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Requests,
    Records,
}

pub(super) struct Cache(Mutex<[Share; 2]>);

impl Cache {
    pub fn new(bytes_max: usize) -> Cache {
        let shares = [bytes_max / 4, bytes_max - bytes_max / 4].map(|bytes_max| Share {
            bytes_max,
            ..Share::default()
        });
        Cache(Mutex::new(shares))
    }

    pub fn find(&self, purpose: Purpose, stored: &Arc<Stored>) -> Option<Schema> {
        self.0.lock()[purpose as usize].find(stored)
    }

    pub fn keep(&self, purpose: Purpose, stored: &Arc<Stored>, schema: &Schema) {
        let evicted = self.0.lock()[purpose as usize].keep(stored, schema);
        // Freeing a schema takes long, so the lock is released first.
        drop(evicted);
    }

    pub fn bytes(&self) -> usize {
        self.0.lock().iter().map(|it| it.bytes).sum()
    }
}

#[derive(Default)]
struct Share {
    bytes_max: usize,
    bytes: usize,
    by_id: BTreeMap<i32, Entry>,
    /// The ids by the number of their last use.
    by_use: BTreeMap<u64, i32>,
    uses: u64,
    /// A schema keeps its references alive. Each counts once, while an entry or a schema holds it.
    holders: BTreeMap<usize, usize>,
}

struct Entry {
    /// An id means another schema after the topic was replaced.
    stored: Weak<Stored>,
    schema: Schema,
    last_use: u64,
}

impl Share {
    fn find(&mut self, stored: &Arc<Stored>) -> Option<Schema> {
        let entry = self.by_id.get_mut(&stored.id);
        let entry = entry.filter(|it| it.stored.as_ptr() == Arc::as_ptr(stored))?;
        self.uses += 1;
        self.by_use.remove(&entry.last_use);
        self.by_use.insert(self.uses, stored.id);
        entry.last_use = self.uses;
        Some(entry.schema.clone())
    }

    /// Returns the evicted schemas. The newest one stays even if it is larger than the share.
    fn keep(&mut self, stored: &Arc<Stored>, schema: &Schema) -> Vec<Schema> {
        let mut evicted = Vec::from_iter(self.evict(stored.id));
        self.hold(schema);
        while self.bytes > self.bytes_max
            && let Some((_, &oldest)) = self.by_use.first_key_value()
        {
            evicted.extend(self.evict(oldest));
        }
        self.uses += 1;
        self.by_use.insert(self.uses, stored.id);
        let entry = Entry {
            stored: Arc::downgrade(stored),
            schema: schema.clone(),
            last_use: self.uses,
        };
        self.by_id.insert(stored.id, entry);
        evicted
    }

    fn evict(&mut self, id: i32) -> Option<Schema> {
        let entry = self.by_id.remove(&id)?;
        self.by_use.remove(&entry.last_use);
        self.release(&entry.schema);
        Some(entry.schema)
    }

    fn hold(&mut self, schema: &Schema) {
        let holders = self.holders.entry(schema.address()).or_default();
        *holders += 1;
        if *holders == 1 {
            self.bytes += schema.memory_bytes();
            schema.imports().iter().for_each(|it| self.hold(&it.schema));
        }
    }

    fn release(&mut self, schema: &Schema) {
        let holders = self.holders.get_mut(&schema.address());
        let holders = holders.expect("a schema is released as often as it was held");
        *holders -= 1;
        if *holders == 0 {
            self.holders.remove(&schema.address());
            self.bytes -= schema.memory_bytes();
            (schema.imports().iter()).for_each(|it| self.release(&it.schema));
        }
    }
}
