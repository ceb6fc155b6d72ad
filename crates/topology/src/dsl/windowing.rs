//! What the operators of time windows, sliding windows and sessions share: their store, their time,
//! their final results and their late records.

use std::ops::Range;

use bytes::Bytes;
use client::Str;

use super::grouped::Grouped;
use super::table::{Table, Update};
use super::windows::WindowedTable;
use crate::counters::Dropped;
use crate::data::Data;
use crate::error::{Fault, Flow};
use crate::formats::codec::{Codec, Origin};
use crate::formats::windowed::Windowed;
use crate::graph::place::{Demand, Place};
use crate::graph::port::Port;
use crate::graph::{ClockId, NodeId, SlotId};
use crate::state::StoreId;
use crate::state::buffer::{Entry, well_formed};
use crate::state::handles::{Store, WindowStore};
use crate::state::layout::{self, Layout};
use crate::task::work::Cx;

pub(super) struct Windowing<K, A> {
    pub id: StoreId,
    pub store: Store<K, A>,
    pub close_time: SlotId,
    pub clock: ClockId,
    pub updates: Port<Windowed<K>, Update<A>>,
    pub finals: Port<Windowed<K>, A>,
    pub old_values: Demand,
}

/// The close time before the first record.
const NEVER: i64 = i64::MIN;

impl<K: Data, A: Data> Windowing<K, A> {
    /// `lag` is how far the close time is behind the largest timestamp.
    pub fn new(place: &Place, store: Store<K, A>, layout: Layout, lag: i64) -> Windowing<K, A> {
        let id = place.add_store(&store.name, layout);
        let close_time = place.add_slot(format!("{}:closed", store.name), NEVER);
        place.expire_by(id, close_time, lag);
        Windowing {
            id,
            clock: place.add_clock(&store.name, close_time, lag, &[id]),
            store,
            close_time,
            updates: Port::new(),
            finals: Port::new(),
            old_values: Demand::default(),
        }
    }

    /// Emits the final result of a window from its entry in the store.
    pub fn emit_final(
        &self,
        cx: &mut Cx<'_>,
        window: &Windowed<Bytes>,
        entry: &Entry,
        time: i64,
    ) -> Flow {
        let key = self.store.keys.read(&window.key, Origin::Store)?;
        let value = self.store.values.read(&entry.value, Origin::Store)?;
        cx.isolated_entry(self.id, (&entry.key, &entry.value), |cx| {
            self.finals.send_at(cx, window.with_key(key), value, time)
        })
    }

    /// For a store with an index by end: emits the windows that end in this range. `time` gives the
    /// timestamp of a result.
    pub fn emit_ending(
        &self,
        cx: &mut Cx<'_>,
        ends: Range<i64>,
        time: fn(&Windowed<Bytes>, &Entry) -> i64,
    ) -> Flow {
        if ends.is_empty() || !self.finals.is_used() {
            return Ok(());
        }
        let (from, to) = (
            layout::sessions_ending(ends.start),
            layout::sessions_ending(ends.end),
        );
        let mut ending = cx.view().range(self.id, &from, Some(&to))?;
        if !cx.work.has_javas_time() {
            let end = |it: &Entry| layout::split_session_index(&it.key).map(|it| it.end);
            ending.sort_by_key(|it| (end(it), it.timestamp));
        }
        for indexed in ending {
            let window = well_formed(layout::split_session_index(&indexed.key))?;
            let key = layout::session(&window);
            let (value, timestamp) =
                well_formed(cx.view().get_with(self.id, &key, |it| Ok(it.clone()))?)?;
            let (window, entry) = (
                window.with_key(indexed.key.slice_ref(window.key)),
                Entry {
                    key,
                    value,
                    timestamp,
                },
            );
            self.emit_final(cx, &window, &entry, time(&window, &entry))?;
        }
        Ok(())
    }

    /// The first end of a session or a sliding window, from `end` on.
    pub fn first_end(&self, cx: &Cx<'_>, end: i64) -> Result<Option<i64>, Fault> {
        let [from, to] = [end, i64::MAX].map(layout::sessions_ending);
        let first = cx.view().first(self.id, &from, Some(&to), 1)?.pop();
        let end = |it: Entry| Ok(well_formed(layout::split_session_index(&it.key))?.end);
        first.map(end).transpose()
    }

    /// For a store with an index by end: the end at which to pause, if many windows end in this range.
    pub fn pause_among(&self, cx: &Cx<'_>, ends: Range<i64>) -> Result<Option<i64>, Fault> {
        if !self.finals.is_used() {
            return Ok(None);
        }
        let (from, to) = (
            layout::sessions_ending(ends.start),
            layout::sessions_ending(ends.end),
        );
        let key = cx.view().pause_at(self.id, &from, &to)?;
        key.map(|key| Ok(well_formed(layout::split_session_index(&key))?.end))
            .transpose()
    }

    pub fn table(
        &self,
        place: Place,
        keys: Codec<Windowed<K>>,
        get: super::table::Getter<Windowed<K>, A>,
    ) -> WindowedTable<K, A> {
        let table = Table {
            place,
            port: self.updates.clone(),
            keys,
            values: Some(self.store.values.clone()),
            get,
            old_values: vec![self.old_values.clone()],
            store: None,
        };
        WindowedTable {
            table,
            finals: self.finals.clone(),
            clock: self.clock,
            store: WindowStore(self.store.clone()),
        }
    }
}

/// Counts late records, and writes them to their topic.
pub(super) struct Late<V> {
    node: NodeId,
    topic: Option<Str>,
    values: Codec<V>,
}

impl<V: Data> Late<V> {
    pub fn new<K>(place: &Place, topic: Option<Str>, grouped: &Grouped<K, V>) -> Late<V> {
        if let Some(topic) = &topic {
            place.write(topic);
        }
        Late {
            node: place.node,
            topic,
            values: grouped.values.clone(),
        }
    }

    pub fn report(&self, cx: &mut Cx<'_>, key: &Bytes, value: &V) -> Flow {
        if let Some(topic) = &self.topic {
            cx.emit(topic, Some(key.clone()), Some(self.values.write(value)?));
        }
        cx.skip(self.node, Dropped::Late)
    }
}
