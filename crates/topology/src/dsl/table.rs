//! Tables: the last value of each key, and the updates that change it.

use std::sync::Arc;

use super::sink::Sink;
use super::stream::Stream;
use crate::counters::Dropped;
use crate::data::{Data, Format, OrNull};
use crate::error::Fault;
use crate::formats::codec::Codec;
use crate::graph::place::{Demand, Place};
use crate::graph::port::Port;
use crate::state::StoreId;
use crate::state::handles::Store;
use crate::state::layout::Layout;
use crate::task::work::Cx;

/// The last value of each key. Each update goes on at once, unless [`Table::cached`] or
/// [`Table::suppress`] follows.
///
/// A table from `filter`, `map_values` or a join by key has no store. It computes a value from the
/// tables before it when that value is needed.
#[derive(Clone)]
pub struct Table<K, V> {
    pub(super) place: Place,
    pub(super) port: Port<K, Update<V>>,
    pub(super) keys: Codec<K>,
    pub(super) values: Option<Codec<V>>,
    pub(super) get: Getter<K, V>,
    /// These make the updates carry the old value, which costs a read or a clone.
    pub(super) old_values: Vec<Demand>,
    pub(super) store: Option<Store<K, V>>,
}

#[derive(Clone)]
pub(super) struct Update<V> {
    pub new: Option<V>,
    pub old: Option<V>,
}

/// Looks up the value of a key, with its timestamp.
pub(super) type Getter<K, V> =
    Arc<dyn Fn(&Cx<'_>, &K) -> Result<Option<(V, i64)>, Fault> + Send + Sync>;

impl<K: Data, V: Data> Table<K, V> {
    /// The updates. A null value is a deletion.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).to_stream().to(text("out"));
    /// assert_eq!(run(t, "a=1 a=null"), "a=1 a=null");
    /// ```
    pub fn to_stream(&self) -> Stream<K, Option<V>> {
        let place = self.place.child("to_stream", None);
        let port = self
            .port
            .then(&place, |cx, out, key, update| out.send(cx, key, update.new));
        let values = self.values.as_ref().map(Codec::wire);
        Stream {
            place,
            port,
            keys: Some(self.keys.wire()),
            values,
        }
    }

    /// The updates without the deletions.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).updates().to(text("out"));
    /// assert_eq!(run(t, "a=1 a=null"), "a=1");
    /// ```
    pub fn updates(&self) -> Stream<K, V> {
        let place = self.place.child("updates", None);
        let port = self
            .port
            .then(&place, |cx, out, key, update| match update.new {
                Some(value) => out.send(cx, key, value),
                None => Ok(()),
            });
        let values = self.values.as_ref().map(Codec::wire);
        Stream {
            place,
            port,
            keys: Some(self.keys.wire()),
            values,
        }
    }

    /// Writes the updates to a topic or a [`Sink`]. A deletion has a null value.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).to(text("out"));
    /// assert_eq!(run(t, "a=1 a=null"), "a=1 a=null");
    /// ```
    pub fn to<KF: Format<Item = K>, VF: Format<Item = V>>(&self, topic: impl Into<Sink<KF, VF>>) {
        self.to_stream().to(topic);
    }

    /// The rows for which `keep` is true. A row for which it turns false is deleted.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).filter(|_, value| value != "2").to(text("out"));
    /// assert_eq!(run(t, "a=1 a=2 b=2"), "a=1 a=null");
    /// ```
    #[must_use]
    pub fn filter(&self, keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Table<K, V> {
        self.demand_old_values();
        let (place, keep) = (self.place.child("filter", None), Arc::new(keep));
        let (parent, is_kept) = (self.get.clone(), keep.clone());
        let port = self.port.then(&place, move |cx, out, key, update| {
            let new = update.new.filter(|value| keep(&key, value));
            let old = update.old.filter(|value| keep(&key, value));
            match new.is_some() || old.is_some() {
                true => out.send(cx, key, Update { new, old }),
                false => Ok(()),
            }
        });
        let get: Getter<K, V> =
            Arc::new(move |cx, key| Ok(parent(cx, key)?.filter(|(value, _)| is_kept(key, value))));
        Table {
            place,
            port,
            get,
            store: None,
            ..self.clone()
        }
    }

    /// Changes the values. `map` can run several times for one value.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).map_values(|value| value.repeat(2)).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=11");
    /// ```
    #[must_use]
    pub fn map_values<V2: Data>(
        &self,
        map: impl Fn(V) -> V2 + Send + Sync + 'static,
    ) -> Table<K, V2> {
        self.map_values_with_key(move |_, value| map(value))
    }

    /// As [`Table::map_values`], and `map` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).map_values_with_key(|key, value| value + key).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1a");
    /// ```
    #[must_use]
    pub fn map_values_with_key<V2: Data>(
        &self,
        map: impl Fn(&K, V) -> V2 + Send + Sync + 'static,
    ) -> Table<K, V2> {
        let (place, map) = (self.place.child("map_values", None), Arc::new(map));
        let (parent, mapped) = (self.get.clone(), map.clone());
        let port = self.port.then(&place, move |cx, out, key, update| {
            let new = update.new.map(|value| map(&key, value));
            let old = update.old.map(|value| map(&key, value));
            out.send(cx, key, Update { new, old })
        });
        Table {
            place,
            port,
            keys: self.keys.clone(),
            values: None,
            get: Arc::new(move |cx, key| {
                Ok(parent(cx, key)?.map(|(value, time)| (mapped(key, value), time)))
            }),
            old_values: self.old_values.clone(),
            store: None,
        }
    }

    /// Keeps the rows in the store `name`, for queries and for joins by a foreign key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in"))
    ///     .map_values(|value| value.repeat(2))
    ///     .materialize("doubled", Utf8)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=11");
    /// ```
    pub fn materialize(&self, name: &str, values: impl Format<Item = V>) -> Table<K, V> {
        let stream = self.to_stream();
        let store = Store::new(name, self.keys.clone(), Codec::values(values));
        Table::stored(&stream.port, stream.place.child("table", Some(name)), store)
    }

    /// The store, if the table has one of keys and values.
    #[must_use]
    pub fn store(&self) -> Option<Store<K, V>> {
        Some(self.store.as_ref()?.of_graph(&self.place.graph))
    }

    pub(super) fn demand_old_values(&self) {
        self.old_values.iter().for_each(Demand::raise);
    }

    /// A table with a new store and without an operator. The caller adds that.
    pub(super) fn of_store(place: Place, store: Store<K, V>) -> (Table<K, V>, Writer<K, V>) {
        let id = place.add_store(&store.name, Layout::KeyValue);
        let writer = Writer {
            id,
            store: store.clone(),
            out: Port::new(),
            old_values: Demand::default(),
        };
        let formats = store.clone();
        let table = Table {
            place,
            port: writer.out.clone(),
            keys: store.keys.clone(),
            values: Some(store.values.clone()),
            get: Arc::new(move |cx, key| {
                cx.view()
                    .get(id, &formats.keys.write(key)?, &formats.values)
            }),
            old_values: vec![writer.old_values.clone()],
            store: Some(store),
        };
        (table, writer)
    }

    /// The table of the last value of each key from `input`.
    pub(super) fn stored<X: Data + OrNull<K>, Y: Data + OrNull<V>>(
        input: &Port<X, Y>,
        place: Place,
        store: Store<K, V>,
    ) -> Table<K, V> {
        let (
            table,
            Writer {
                id,
                store,
                out,
                old_values,
            },
        ) = Table::of_store(place, store);
        let node = table.place.node;
        input.attach(&table.place, move |cx, key, value| {
            let Some(key) = key.into_nullable() else {
                return cx.skip(node, Dropped::NullKey);
            };
            let (bytes, new) = (store.keys.write(&key)?, value.into_nullable());
            let old = match old_values.is_raised() {
                true => cx
                    .view()
                    .get(id, &bytes, &store.values)?
                    .map(|(old, _)| old),
                false => None,
            };
            cx.put(id, bytes, store.values.write_nullable(new.as_ref())?);
            out.send(cx, key, Update { new, old })
        });
        table
    }
}

/// What the operator of a table with a store needs.
pub(super) struct Writer<K, V> {
    pub id: StoreId,
    pub store: Store<K, V>,
    pub out: Port<K, Update<V>>,
    pub old_values: Demand,
}
