//! Stores of processors whose entries expire.
//!
//! A second store has the timestamp and the key of each entry as its key. Expired entries are hidden
//! at once, and each record deletes some of them, with tombstones in both changelogs.

use bytes::Bytes;

use crate::error::Flow;
use crate::formats::{concat, split_first_long};
use crate::graph::place::Place;
use crate::graph::{CLOSED_MAX, ClockId, SlotId};
use crate::state::StoreId;
use crate::state::buffer::well_formed;
use crate::task::work::Cx;

/// A store that expires, before or after a processor has got it.
#[derive(Clone, Copy)]
pub(crate) struct Declared {
    store: StoreId,
    index: StoreId,
    ttl: i64,
    connected: Option<Expiry>,
}

impl Declared {
    pub fn new(store: StoreId, index: StoreId, ttl: i64) -> Declared {
        Declared {
            store,
            index,
            ttl,
            connected: None,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Expiry {
    store: StoreId,
    index: StoreId,
    ttl: i64,
    clock: ClockId,
    time: SlotId,
    /// No entry is older.
    oldest: SlotId,
}

impl Expiry {
    /// Gives the processor at `place` the expiry of a store, if it has one.
    pub fn connect(place: &Place, name: &str, store: StoreId) -> Option<Expiry> {
        let (position, declared) = place.graph.edit(|graph| {
            let position = graph.expiries.iter().position(|it| it.store == store)?;
            let declared = graph.expiries[position];
            graph.nodes[place.node].stores.push(declared.index);
            Some((position, declared))
        })?;
        if let Some(expiry) = declared.connected {
            place
                .graph
                .edit(|graph| graph.clocks[expiry.clock.index].observers.push(place.node));
            return Some(expiry);
        }
        let time = place.add_slot(format!("{name}:time"), -1);
        let expiry = Expiry {
            store,
            index: declared.index,
            ttl: declared.ttl,
            clock: place.add_clock(name, time, 0, &[store]),
            time,
            oldest: place.add_oldest_slot(format!("{name}:oldest"), 0),
        };
        place.on_advance(expiry.clock, move |cx, time| expiry.advance(cx, time), None);
        place
            .graph
            .edit(|graph| graph.expiries[position].connected = Some(expiry));
        Some(expiry)
    }

    /// Follows the current record.
    pub fn observe(&self, cx: &mut Cx<'_>) -> Flow {
        let allowed = cx.observe(self.clock)?;
        self.advance(cx, allowed)
    }

    /// The timestamp of the oldest entry that has not expired for the current record.
    pub fn first_kept(&self, cx: &Cx<'_>, has_own_time: bool) -> i64 {
        let own = if has_own_time { cx.timestamp() } else { -1 };
        (cx.slot(self.time).max(own) - self.ttl + 1).max(0)
    }

    pub fn write(&self, cx: &mut Cx<'_>, key: Bytes, value: Option<Bytes>) -> Flow {
        let before = cx
            .view()
            .get_with(self.store, &key, |_| Ok(()))?
            .map(|((), time)| time);
        let time = cx.timestamp().max(before.unwrap_or(0));
        if let Some(before) = before {
            cx.put(self.index, index_key(before, &key), None);
        }
        if value.is_some() {
            cx.put_at(self.index, index_key(time, &key), Some(Bytes::new()), time);
            cx.set_slot(self.oldest, time.min(cx.slot(self.oldest)));
        }
        cx.put_at(self.store, key, value, time);
        Ok(())
    }

    fn advance(&self, cx: &mut Cx<'_>, time: i64) -> Flow {
        cx.raise_slot(self.time, time);
        let (from, kept) = (cx.slot(self.oldest), self.first_kept(cx, false));
        if from >= kept {
            return Ok(());
        }
        let (from, to) = (from.to_be_bytes(), kept.to_be_bytes());
        let expired = cx.view().first(self.index, &from, Some(&to), CLOSED_MAX)?;
        let (is_all, mut oldest) = (expired.len() < CLOSED_MAX, kept);
        for entry in expired {
            (oldest, _) = well_formed(split_first_long(&entry.key))?;
            cx.put(self.store, entry.key.slice(8..), None);
            cx.put(self.index, entry.key, None);
        }
        cx.set_slot(self.oldest, if is_all { kept } else { oldest });
        Ok(())
    }
}

fn index_key(time: i64, key: &[u8]) -> Bytes {
    concat(&[&time.to_be_bytes(), key])
}
