//! Joins of a stream with a table or a global table. Only the records of the stream give results.

use super::stream::Stream;
use super::table::Table;
use super::topology::GlobalTable;
use crate::counters::Dropped;
use crate::data::{Data, OrNull};
use crate::graph::place::Place;

impl<K: Data, V: Data> Stream<K, V> {
    /// Joins each record with the row of its key. Other records are dropped and counted.
    ///
    /// If the keys have changed, the records go through the topic `APP-name-repartition`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.stream(text("in")).join("joined", &other, |value, row| value + &row).to(text("out"));
    /// assert_eq!(run(t, "other:a=x a=1 b=2"), "a=1x");
    /// ```
    pub fn join<TK: Data, T: Data, R: Data>(
        &self,
        name: &str,
        table: &Table<TK, T>,
        join: impl Fn(V, T) -> R + Send + Sync + 'static,
    ) -> Stream<TK, R>
    where
        K: OrNull<TK>,
    {
        self.join_with_key(name, table, move |_, value, row| join(value, row))
    }

    /// As [`Stream::join`], and `join` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.stream(text("in"))
    ///     .join_with_key("joined", &other, |key, value, row| value + key + &row)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "other:a=x a=1"), "a=1ax");
    /// ```
    pub fn join_with_key<TK: Data, T: Data, R: Data>(
        &self,
        name: &str,
        table: &Table<TK, T>,
        join: impl Fn(&TK, V, T) -> R + Send + Sync + 'static,
    ) -> Stream<TK, R>
    where
        K: OrNull<TK>,
    {
        let stream = self.beside(name, table);
        let place = stream
            .place
            .child("join", Some(name))
            .looking_up(&table.place)
            .in_order();
        let (node, get) = (place.node, table.get.clone());
        let joined = stream.then(place, move |cx, out, key: K, value| {
            let Some(key) = key.into_nullable() else {
                return cx.skip(node, Dropped::NullKey);
            };
            match get(cx, &key)? {
                Some((row, _)) => {
                    let value = join(&key, value, row);
                    out.send(cx, key, value)
                }
                None => cx.skip(node, Dropped::Unmatched),
            }
        });
        Stream {
            keys: Some(table.keys.wire()),
            ..joined
        }
    }

    /// As [`Stream::join`], but a record without a row or without a key is joined with `None`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.stream(text("in"))
    ///     .left_join("joined", &other, |value, row| row.unwrap_or(value))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "other:a=x a=1 b=2"), "a=x b=2");
    /// ```
    pub fn left_join<TK: Data, T: Data, R: Data>(
        &self,
        name: &str,
        table: &Table<TK, T>,
        join: impl Fn(V, Option<T>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R>
    where
        K: OrNull<TK>,
    {
        self.left_join_with_key(name, table, move |_, value, row| join(value, row))
    }

    /// As [`Stream::left_join`], and `join` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.stream(text("in"))
    ///     .left_join_with_key("joined", &other, |key, _, row| row.or(key.clone()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "other:a=x a=1 b=2"), "a=x b=b");
    /// ```
    pub fn left_join_with_key<TK: Data, T: Data, R: Data>(
        &self,
        name: &str,
        table: &Table<TK, T>,
        join: impl Fn(&K, V, Option<T>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R>
    where
        K: OrNull<TK>,
    {
        let stream = self.beside(name, table);
        stream.place.keep_null_keys();
        let place = stream
            .place
            .child("left_join", Some(name))
            .looking_up(&table.place)
            .in_order();
        let get = table.get.clone();
        stream.then_values(place, move |cx, out, key: K, value| {
            let row = key
                .as_nullable()
                .map(|key| get(cx, key))
                .transpose()?
                .flatten();
            let value = join(&key, value, row.map(|(row, _)| row));
            out.send(cx, key, value)
        })
    }

    /// Joins each record with the row that `key` chooses. Other records are dropped and counted.
    ///
    /// `key` can return an `Option`. The records are never repartitioned.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let names = t.global_table("names", text("names"));
    /// t.stream(text("in"))
    ///     .join_global(&names, |_, id| id.clone(), |_, name| name)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "names:1=ada a=1 b=2"), "a=ada");
    /// ```
    pub fn join_global<TK: Data, T: Data, G: OrNull<TK>, R: Data>(
        &self,
        table: &GlobalTable<TK, T>,
        key: impl Fn(&K, &V) -> G + Send + Sync + 'static,
        join: impl Fn(V, T) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.join_global_with_key(table, key, move |_, value, row| join(value, row))
    }

    /// As [`Stream::join_global`], and `join` also sees the key of the record.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let names = t.global_table("names", text("names"));
    /// t.stream(text("in"))
    ///     .drop_null_keys()
    ///     .join_global_with_key(&names, |_, id| id.clone(), |key, _, name| name + key)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "names:1=ada x=1"), "x=adax");
    /// ```
    pub fn join_global_with_key<TK: Data, T: Data, G: OrNull<TK>, R: Data>(
        &self,
        table: &GlobalTable<TK, T>,
        key: impl Fn(&K, &V) -> G + Send + Sync + 'static,
        join: impl Fn(&K, V, T) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        let place = self.with_global("join_global", table);
        let (node, id, store) = (place.node, table.id, table.store());
        self.then_values(place, move |cx, out, own_key, value| {
            let Some(key) = key(&own_key, &value).into_nullable() else {
                return cx.skip(node, Dropped::NullKey);
            };
            match store.read(cx.view(), id, &key)? {
                Some(row) => {
                    let value = join(&own_key, value, row);
                    out.send(cx, own_key, value)
                }
                None => cx.skip(node, Dropped::Unmatched),
            }
        })
    }

    /// As [`Stream::join_global`], but a record without a row is joined with `None`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let names = t.global_table("names", text("names"));
    /// t.stream(text("in"))
    ///     .left_join_global(&names, |_, id| id.clone(), |id, name| name.unwrap_or(id))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "names:1=ada a=1 b=2"), "a=ada b=2");
    /// ```
    pub fn left_join_global<TK: Data, T: Data, G: OrNull<TK>, R: Data>(
        &self,
        table: &GlobalTable<TK, T>,
        key: impl Fn(&K, &V) -> G + Send + Sync + 'static,
        join: impl Fn(V, Option<T>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.left_join_global_with_key(table, key, move |_, value, row| join(value, row))
    }

    /// As [`Stream::left_join_global`], and `join` also sees the key of the record.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let names = t.global_table("names", text("names"));
    /// t.stream(text("in"))
    ///     .left_join_global_with_key(&names, |_, id| id.clone(), |key, _, name| name.or(key.clone()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "names:1=ada a=1 b=2"), "a=ada b=b");
    /// ```
    pub fn left_join_global_with_key<TK: Data, T: Data, G: OrNull<TK>, R: Data>(
        &self,
        table: &GlobalTable<TK, T>,
        key: impl Fn(&K, &V) -> G + Send + Sync + 'static,
        join: impl Fn(&K, V, Option<T>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.place.keep_null_keys();
        let (id, store) = (table.id, table.store());
        self.then_values(
            self.with_global("left_join_global", table),
            move |cx, out, own_key, value| {
                let key = key(&own_key, &value).into_nullable();
                let row = key
                    .map(|key| store.read(cx.view(), id, &key))
                    .transpose()?
                    .flatten();
                let value = join(&own_key, value, row);
                out.send(cx, own_key, value)
            },
        )
    }

    /// The stream in the partitions of a table.
    ///
    /// If its own records reach the table through a topic, it goes through one too. Otherwise its
    /// task could not wait for those rows, because they come only after it has taken the records.
    fn beside<TK: Data, T: Data>(&self, name: &str, table: &Table<TK, T>) -> Stream<K, V>
    where
        K: OrNull<TK>,
    {
        let mut stream = self.clone();
        if self.values.is_some()
            && !self.place.is_assumed
            && self.place.graph.is(&table.place.graph)
        {
            let (own, other) = (self.place.node, table.place.node);
            stream.place.is_rekeyed |= self.place.graph.edit(|it| it.returns_to(own, other));
        }
        stream.by_key_as_known(name, Some(table.keys.wire()))
    }

    fn with_global<TK, T>(&self, kind: &'static str, table: &GlobalTable<TK, T>) -> Place {
        let place = self.place.child(kind, None);
        if place.is_with(&table.graph) {
            place
                .graph
                .edit(|graph| graph.nodes[place.node].stores.push(table.id));
        }
        place
    }
}
