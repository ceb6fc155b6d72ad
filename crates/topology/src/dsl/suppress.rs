//! Fewer updates of a table: a cache, and suppression by time (KIP-328).
//!
//! The store of a suppression has two kinds of entries. The timestamp of a row is that of its last
//! update.
//!
//! | Key | Value |
//! |---|---|
//! | 0, key | the time of the first update; then the new and the old value, each as 0 for null, or as 1, length, bytes |
//! | 1, the time of the first update, key | empty |

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::millis;
use super::table::{Getter, Table, Update};
use crate::data::Data;
use crate::error::{Fault, Flow};
use crate::formats::codec::{Codec, Origin};
use crate::formats::{concat, length, split_field, split_first_long};
use crate::graph::port::Port;
use crate::graph::{Cache, ClockId, Keeper, SlotId};
use crate::state::StoreId;
use crate::state::buffer::well_formed;
use crate::state::layout::Layout;
use crate::task::cache::Pending;
use crate::task::work::Cx;

impl<K: Data, V: Data> Table<K, V> {
    /// Passes on only the last update of each key before each commit, as Java's cache does. The
    /// test driver passes them on after each input record.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .flat_map_values(|value| [value.clone(), value])
    ///     .group_by_key("by-key", Utf8, Utf8)
    ///     .count("counts")
    ///     .cached()
    ///     .map_values(|count| count.to_string())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=2");
    /// ```
    #[must_use]
    pub fn cached(&self) -> Table<K, V> {
        let place = self.place.child("cached", None);
        let cache = place.graph.edit(|graph| {
            graph.caches.push(Cache {
                node: place.node,
                passes_all: false,
            });
            graph.caches.len() - 1
        });
        let keys = self.keys.clone();
        let port = self.port.then(&place, move |cx, out, key, mut update| {
            if cx.work.plan.graph().caches[cache].passes_all && !cx.work.has_javas_time() {
                return out.send(cx, key, update);
            }
            let bytes = keys.write(&key)?;
            if let Some(first) = cx.cached::<CachedUpdate<K, V>>(cache, &bytes) {
                update.old.clone_from(&first.update.old);
            }
            let out = out.clone();
            cx.cache(cache, bytes, CachedUpdate { key, update, out });
            Ok(())
        });
        Table {
            place,
            port,
            ..self.clone()
        }
    }

    /// Keeps the updates of each key in the store `name`, and passes on the last one when the
    /// operator's time is `limit` past the first one. This is Java's `Suppressed.untilTimeLimit`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).suppress("calm", SECOND).to(text("out"));
    /// assert_eq!(run(t, "a=1@0 a=2@500 b=1@1000"), "a=2");
    /// ```
    #[must_use]
    pub fn suppress(&self, name: &str, limit: Duration) -> Table<K, V> {
        let place = self.place.child("suppress", Some(name)).in_order();
        let Some(values) = self.values.clone() else {
            place.require(false, "it does not know the format of the table's values. Call `materialize` after `map_values` or a join");
            return self.clone();
        };
        self.demand_old_values();
        let id = place.add_store(name, Layout::KeyValue);
        let time = place.add_slot(format!("{name}:time"), -1);
        let (clock, oldest) = (
            place.add_clock(name, time, 0, &[id]),
            place.add_oldest_slot(format!("{name}:oldest"), 0),
        );
        let operator = Arc::new(Suppression {
            id,
            keys: self.keys.clone(),
            values,
            limit: millis(limit),
            clock,
            time,
            oldest,
            out: Port::new(),
        });
        let (adder, idler, port) = (operator.clone(), operator.clone(), operator.out.clone());
        self.port
            .attach(&place, move |cx, key, update| adder.add(cx, &key, &update));
        let (finder, limit) = (operator.clone(), operator.limit);
        let keeper = Keeper {
            results: vec![place.node],
            delay: limit + 1,
            is_inclusive: true,
            is_always_timer: true,
            due_of: Box::new(move |time| time.saturating_add(limit)),
            first_due: Box::new(move |cx| finder.first_due(cx)),
        };
        place.on_advance(clock, move |cx, time| idler.advance(cx, time), Some(keeper));
        let parent = self.get.clone();
        // A lookup sees what has been passed on.
        let get: Getter<K, V> =
            Arc::new(
                move |cx, key| match operator.row(cx, &operator.keys.write(key)?)? {
                    Some((row, _)) => Ok(operator.read(row.old.as_ref())?.map(|old| (old, 0))),
                    None => parent(cx, key),
                },
            );
        Table {
            place,
            port,
            get,
            store: None,
            ..self.clone()
        }
    }
}

struct CachedUpdate<K, V> {
    key: K,
    update: Update<V>,
    out: Port<K, Update<V>>,
}

impl<K: Data, V: Data> Pending for CachedUpdate<K, V> {
    fn emit(&self, cx: &mut Cx<'_>) -> Flow {
        self.out.send(cx, self.key.clone(), self.update.clone())
    }
}

struct Suppression<K, V> {
    id: StoreId,
    keys: Codec<K>,
    values: Codec<V>,
    limit: i64,
    clock: ClockId,
    time: SlotId,
    /// No first update in the store is older.
    oldest: SlotId,
    out: Port<K, Update<V>>,
}

impl<K: Data, V: Data> Suppression<K, V> {
    fn add(&self, cx: &mut Cx<'_>, key: &K, update: &Update<V>) -> Flow {
        let (key, new) = (
            self.keys.write(key)?,
            self.values.write_nullable(update.new.as_ref())?,
        );
        let row = match self.row(cx, &key)? {
            Some((row, _)) => Row { new, ..row },
            None => {
                let (since, old) = (
                    cx.timestamp(),
                    self.values.write_nullable(update.old.as_ref())?,
                );
                cx.put(self.id, index_key(since, &key), Some(Bytes::new()));
                cx.set_slot(self.oldest, since.min(cx.slot(self.oldest)));
                Row { since, new, old }
            }
        };
        cx.put(self.id, row_key(&key), Some(row.write()));
        let allowed = cx.observe(self.clock)?;
        self.emit_due(cx, allowed)
    }

    fn advance(&self, cx: &mut Cx<'_>, time: i64) -> Flow {
        let [from, to] =
            [cx.slot(self.oldest), (time - self.limit).max(0)].map(|it| index_key(it, &[]));
        let Some(key) = cx.view().pause_at(self.id, &from, &to)? else {
            return self.emit_due(cx, time);
        };
        let (since, _) = well_formed(split_first_long(&key[1..]))?;
        self.emit_due(cx, (since + self.limit).max(cx.slot(self.time) + 1))
    }

    /// Raises the time, and passes on the rows that have waited long enough.
    fn emit_due(&self, cx: &mut Cx<'_>, time: i64) -> Flow {
        let end = cx.raise_slot(self.time, time) - self.limit + 1;
        if cx.slot(self.oldest) >= end {
            return Ok(());
        }
        let (from, to) = (index_key(cx.slot(self.oldest), &[]), index_key(end, &[]));
        cx.set_slot(self.oldest, end);
        for indexed in cx.view().range(self.id, &from, Some(&to))? {
            let bytes = indexed.key.slice(9..);
            let (row, timestamp) = well_formed(self.row(cx, &bytes)?)?;
            cx.put(self.id, indexed.key, None);
            cx.put(self.id, row_key(&bytes), None);
            let key = self.keys.read(&bytes, Origin::Store)?;
            let (new, old) = (self.read(row.new.as_ref())?, self.read(row.old.as_ref())?);
            cx.isolated_entry(self.id, (&bytes, &row.new.unwrap_or_default()), |cx| {
                self.out.send_at(cx, key, Update { new, old }, timestamp)
            })?;
        }
        Ok(())
    }

    fn first_due(&self, cx: &Cx<'_>) -> Result<Option<i64>, Fault> {
        let from = index_key(cx.slot(self.oldest), &[]);
        let first = cx.view().first(self.id, &from, None, 1)?.pop();
        let since = first.map(|it| well_formed(split_first_long(&it.key[1..]).map(|it| it.0)));
        Ok(since.transpose()?.map(|it| it.saturating_add(self.limit)))
    }

    fn row(&self, cx: &Cx<'_>, key: &[u8]) -> Result<Option<(Row, i64)>, Fault> {
        cx.view().get_with(self.id, &row_key(key), |bytes| {
            well_formed(Row::read(bytes))
        })
    }

    fn read(&self, value: Option<&Bytes>) -> Result<Option<V>, Fault> {
        self.values.read_nullable(value, Origin::Store)
    }
}

/// The updates of a key that have not been passed on.
struct Row {
    since: i64,
    new: Option<Bytes>,
    old: Option<Bytes>,
}

impl Row {
    fn write(&self) -> Bytes {
        let mut bytes = self.since.to_be_bytes().to_vec();
        for value in [&self.new, &self.old] {
            bytes.push(u8::from(value.is_some()));
            if let Some(value) = value {
                bytes.extend(length(value.len()));
                bytes.extend_from_slice(value);
            }
        }
        bytes.into()
    }

    fn read(bytes: &Bytes) -> Option<Row> {
        let (since, mut rest) = split_first_long(bytes)?;
        let mut value = || {
            let (flag, after) = rest.split_first()?;
            rest = after;
            if *flag == 0 {
                return Some(None);
            }
            let (value, after) = split_field(rest)?;
            rest = after;
            Some(Some(bytes.slice_ref(value)))
        };
        Some(Row {
            since,
            new: value()?,
            old: value()?,
        })
    }
}

fn row_key(key: &[u8]) -> Bytes {
    concat(&[&[0], key])
}

fn index_key(since: i64, key: &[u8]) -> Bytes {
    concat(&[&[1], &since.to_be_bytes(), key])
}
