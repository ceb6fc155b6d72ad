//! Packs the events of a page so that they compress well. `unpack.js` is the other half.
//!
//! Events of one kind and API with the same keys form a table, which is stored column by column.
//! So similar values stand together.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

/// An event, as the scripts see it.
pub(super) struct Event {
    /// The time in microseconds.
    pub t: u64,
    /// The API of a message, or the kind of another event.
    pub family: &'static str,
    pub values: BTreeMap<&'static str, Value>,
}

impl Event {
    /// Sets a value, unless it is `None`.
    pub(super) fn set(&mut self, key: &'static str, value: impl Into<Value>) {
        let value = value.into();
        if !value.is_null() {
            self.values.insert(key, value);
        }
    }
}

#[derive(Default, Serialize)]
pub(super) struct Packed {
    /// For each event, the time since the event before it.
    gaps: Vec<i64>,
    /// For each event, the table whose next row it is.
    order: Vec<usize>,
    tables: Vec<BTreeMap<&'static str, Vec<Value>>>,
}

impl Packed {
    pub(super) fn of(events: Vec<Event>) -> Packed {
        let (mut packed, mut places, mut before) = (Packed::default(), BTreeMap::new(), 0);
        for event in events {
            let keys: Vec<_> = event.values.keys().copied().collect();
            let place = *places.entry((event.family, keys)).or_insert_with(|| {
                packed.tables.push(BTreeMap::new());
                packed.tables.len() - 1
            });
            for (key, value) in event.values {
                packed.tables[place].entry(key).or_default().push(value);
            }
            packed.order.push(place);
            packed.gaps.push(event.t as i64 - before as i64);
            before = event.t;
        }
        packed
    }
}
