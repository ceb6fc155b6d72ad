//! Aggregates without windows, of streams and of regrouped tables.

use std::borrow::Cow;

use client::typed::Long;

use super::stream::Stream;
use super::table::{Table, Update, Writer};
use crate::counters::Dropped;
use crate::data::{Data, Format, OrNull};
use crate::error::{Fault, Flow};
use crate::formats::changed;
use crate::formats::codec::{Codec, Origin};
use crate::graph::place::Place;
use crate::graph::port::Port;
use crate::state::handles::Store;
use crate::task::work::Cx;

/// A stream in which all records of a key are in one task. It has no nulls.
#[derive(Clone)]
#[must_use = "nothing aggregates these records: call `count`, `reduce` or `aggregate`"]
pub struct Grouped<K, V> {
    pub(super) place: Place,
    pub(super) port: Port<K, V>,
    pub(super) keys: Codec<K>,
    pub(super) values: Codec<V>,
}

/// The updates of a table under new keys. An update takes the old value from its group, and adds
/// the new value to its group.
#[derive(Clone)]
#[must_use = "nothing aggregates these rows: call `count`, `reduce` or `aggregate`"]
pub struct GroupedTable<K, V> {
    place: Place,
    port: Port<K, Update<V>>,
    keys: Codec<K>,
    values: Codec<V>,
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Groups by the current key. Records with a null key or value are dropped and counted.
    ///
    /// If the keys have changed, the records go through the topic `APP-name-repartition`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .count("counts")
    ///     .map_values(|count| count.to_string())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x a=y"), "a=1 a=2");
    /// ```
    pub fn group_by_key<KF: Format, VF: Format>(
        &self,
        name: &str,
        keys: KF,
        values: VF,
    ) -> Grouped<KF::Item, VF::Item>
    where
        K: OrNull<KF::Item>,
        V: OrNull<VF::Item>,
    {
        let (keys, values) = (Codec::keys(keys), Codec::values(values));
        let stream = self.by_key(name, keys.wire(), values.wire());
        let place = stream.place.child("group", Some(name)).grouping();
        let node = place.node;
        let port = stream.port.then(&place, move |cx, out, key: K, value: V| {
            match (key.into_nullable(), value.into_nullable()) {
                (Some(key), Some(value)) => out.send(cx, key, value),
                (None, _) => cx.skip(node, Dropped::NullKey),
                (_, None) => cx.skip(node, Dropped::NullValue),
            }
        });
        Grouped {
            place,
            port,
            keys,
            values,
        }
    }

    /// Groups by a new key, through the topic `APP-name-repartition`. `key` can return an `Option`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .group_by("by-page", Utf8, Utf8, |_, page| page.clone())
    ///     .count("views")
    ///     .map_values(|count| count.to_string())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=home b=home"), "home=1 home=2");
    /// ```
    pub fn group_by<KF: Format, VF: Format, G: Data + OrNull<KF::Item>>(
        &self,
        name: &str,
        keys: KF,
        values: VF,
        key: impl Fn(&K, &V) -> G + Send + Sync + 'static,
    ) -> Grouped<KF::Item, VF::Item>
    where
        V: OrNull<VF::Item>,
    {
        self.select_key(key).group_by_key(name, keys, values)
    }
}

/// Adds a value to the aggregate of its key, which is `None` for the first value. A count does not clone
/// the value of a record that is in several windows.
pub(super) trait Fold<K, V: Data, A>:
    Fn(&K, Cow<'_, V>, Option<A>) -> A + Send + Sync + 'static
{
}

impl<K, V: Data, A, F: Fn(&K, Cow<'_, V>, Option<A>) -> A + Send + Sync + 'static> Fold<K, V, A>
    for F
{
}

pub(super) fn counting<K, V: Data>() -> impl Fold<K, V, i64> {
    |_: &K, _: Cow<'_, V>, count: Option<i64>| count.unwrap_or(0) + 1
}

pub(super) fn reducing<K, V: Data>(
    reduce: impl Fn(V, V) -> V + Send + Sync + 'static,
) -> impl Fold<K, V, V> {
    move |_: &K, value: Cow<'_, V>, sum: Option<V>| match sum {
        Some(sum) => reduce(sum, value.into_owned()),
        None => value.into_owned(),
    }
}

pub(super) fn aggregating<K, V: Data, A>(
    initial: impl Fn() -> A + Send + Sync + 'static,
    add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
) -> impl Fold<K, V, A> {
    move |key: &K, value: Cow<'_, V>, sum: Option<A>| {
        add(key, value.into_owned(), sum.unwrap_or_else(&initial))
    }
}

impl<K: Data, V: Data> Grouped<K, V> {
    /// Counts the records of each key in the store `name`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .count("counts")
    ///     .map_values(|count| count.to_string())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x b=x a=x"), "a=1 b=1 a=2");
    /// ```
    pub fn count(&self, name: &str) -> Table<K, i64> {
        self.fold("count", name, Codec::values(Long), counting())
    }

    /// Combines the values of each key in the store `name`. `reduce` gets the result so far first.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .reduce("largest", String::max)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=2 a=1"), "a=2 a=2");
    /// ```
    pub fn reduce(
        &self,
        name: &str,
        reduce: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Table<K, V> {
        self.fold("reduce", name, self.values.clone(), reducing(reduce))
    }

    /// Adds the values of each key to `initial()`, in the store `name` with the format `values`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .aggregate("all", Utf8, String::new, |_, value, all| all + &value)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1 a=2"), "a=1 a=12");
    /// ```
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        values: impl Format<Item = A>,
        initial: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.fold(
            "aggregate",
            name,
            Codec::values(values),
            aggregating(initial, add),
        )
    }

    fn fold<A: Data>(
        &self,
        kind: &'static str,
        name: &str,
        values: Codec<A>,
        fold: impl Fold<K, V, A>,
    ) -> Table<K, A> {
        let store = Store::new(name, self.keys.clone(), values);
        let (table, writer) = Table::of_store(self.aggregate_place(kind, name), store);
        self.port.attach(&table.place, move |cx, key, value| {
            writer.update(cx, key, |key, sum| Some(fold(key, Cow::Owned(value), sum)))
        });
        table
    }
}

impl<K, V> Grouped<K, V> {
    /// Only a count is known to be the same in any order.
    pub(super) fn aggregate_place(&self, kind: &'static str, name: &str) -> Place {
        let place = self.place.child(kind, Some(name));
        if kind == "count" {
            place
        } else {
            place.in_order()
        }
    }
}

impl<K: Data, A: Data> Writer<K, A> {
    /// Changes an aggregate. Its timestamp is the largest one of its records.
    fn update(
        &self,
        cx: &mut Cx<'_>,
        key: K,
        change: impl FnOnce(&K, Option<A>) -> Option<A>,
    ) -> Flow {
        let bytes = self.store.keys.write(&key)?;
        let (sum, time) = cx.view().get(self.id, &bytes, &self.store.values)?.unzip();
        let time = cx.timestamp().max(time.unwrap_or(0));
        let old = sum
            .as_ref()
            .filter(|_| self.old_values.is_raised())
            .cloned();
        let new = change(&key, sum);
        cx.put_at(
            self.id,
            bytes,
            self.store.values.write_nullable(new.as_ref())?,
            time,
        );
        self.out.send_at(cx, key, Update { new, old }, time)
    }
}

impl<K: Data, V: Data> Table<K, V> {
    /// Gives each row a new key and value, through the topic `APP-name-repartition`.
    ///
    /// The key can be an `Option`. A row with a null key is in no group, and is counted.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).group_by("by-city", Utf8, Utf8, |name, city| (city.clone(), name.clone()))
    ///     .count("people")
    ///     .map_values(|count| count.to_string())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "ada=rome bob=rome"), "rome=1 rome=2");
    /// ```
    pub fn group_by<KF: Format, VF: Format, G: OrNull<KF::Item>>(
        &self,
        name: &str,
        keys: KF,
        values: VF,
        select: impl Fn(&K, &V) -> (G, VF::Item) + Send + Sync + 'static,
    ) -> GroupedTable<KF::Item, VF::Item> {
        self.demand_old_values();
        let (keys, values) = (Codec::keys(keys), Codec::values(values));
        let sink = self.place.child("repartition", Some(name));
        let (topic, place) = sink.write_internal(&format!("{name}-repartition"));
        let (formats, to, node) = (
            (keys.clone(), values.clone()),
            topic.name.clone(),
            sink.node,
        );
        self.port.attach(&sink, move |cx, key, update| {
            let pair = |value: &Option<V>| -> Result<_, Fault> {
                let Some((group, value)) = value.as_ref().map(|value| select(&key, value)) else {
                    return Ok(None);
                };
                let group = formats.0.write_nullable(group.as_nullable())?;
                Ok(group.zip(Some(formats.1.write(&value)?)))
            };
            let (new, old) = (pair(&update.new)?, pair(&update.old)?);
            if new.is_none() && update.new.is_some() {
                cx.skip(node, Dropped::NullKey)?;
            }
            if let (Some((group, new)), Some((old_group, old))) = (&new, &old)
                && group == old_group
            {
                cx.emit(&to, Some(group.clone()), Some(changed::both(new, old)));
                return Ok(());
            }
            if let Some((group, old)) = old {
                cx.emit(&to, Some(group), Some(changed::old(&old)));
            }
            if let Some((group, new)) = new {
                cx.emit(&to, Some(group), Some(changed::new(&new)));
            }
            Ok(())
        });
        let port = Port::new();
        let (formats, out) = ((keys.clone(), values.clone()), port.clone());
        place.read(topic, move |cx, record| {
            let parts = record
                .key
                .as_ref()
                .zip(record.value.as_ref().and_then(changed::read));
            let (key, (new, old)) =
                parts.ok_or_else(|| Fault::new("it is not an update of a table"))?;
            let new = formats.1.read_nullable(new.as_ref(), Origin::Repartition)?;
            let old = formats.1.read_nullable(old.as_ref(), Origin::Repartition)?;
            out.send(
                cx,
                formats.0.read(key, Origin::Repartition)?,
                Update { new, old },
            )
        });
        GroupedTable {
            place,
            port,
            keys,
            values,
        }
    }
}

impl<K: Data, V: Data> GroupedTable<K, V> {
    /// Counts the rows of each group in the store `name`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).group_by("by-city", Utf8, Utf8, |name, city| (city.clone(), name.clone()))
    ///     .count("people")
    ///     .map_values(|count| count.to_string())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "ada=rome ada=oslo"), "rome=1 rome=0 oslo=1");
    /// ```
    pub fn count(&self, name: &str) -> Table<K, i64> {
        self.fold(
            "count",
            name,
            Codec::values(Long),
            counting(),
            |_, _, count| count - 1,
        )
    }

    /// Combines the values of each group. Both functions get the result so far first.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).group_by("by-city", Utf8, Utf8, |name, city| (city.clone(), name.clone()))
    ///     .reduce("names", |all, name| all + &name, |all, name| all.replace(&name, ""))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=rome b=rome a=null"), "rome=a rome=ab rome=b");
    /// ```
    pub fn reduce(
        &self,
        name: &str,
        add: impl Fn(V, V) -> V + Send + Sync + 'static,
        subtract: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> Table<K, V> {
        self.fold(
            "reduce",
            name,
            self.values.clone(),
            reducing(add),
            move |_, value, sum| subtract(sum, value),
        )
    }

    /// Aggregates the values of each group in the store `name` with the format `values`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).group_by("by-city", Utf8, Utf8, |name, city| (city.clone(), name.clone()))
    ///     .aggregate("stars", Utf8, String::new, |_, _, all| all + "*", |_, _, all| all[1..].into())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=rome b=rome a=null"), "rome=* rome=** rome=*");
    /// ```
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        values: impl Format<Item = A>,
        initial: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        subtract: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.fold(
            "aggregate",
            name,
            Codec::values(values),
            aggregating(initial, add),
            subtract,
        )
    }

    fn fold<A: Data>(
        &self,
        kind: &'static str,
        name: &str,
        values: Codec<A>,
        add: impl Fold<K, V, A>,
        subtract: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<K, A> {
        let store = Store::new(name, self.keys.clone(), values);
        let (table, writer) = Table::of_store(self.place.child(kind, Some(name)), store);
        self.port.attach(&table.place, move |cx, key, update| {
            writer.update(cx, key, |key, mut sum| {
                if let Some(old) = update.old {
                    sum = sum.map(|sum| subtract(key, old, sum));
                }
                match update.new {
                    Some(new) => Some(add(key, Cow::Owned(new), sum)),
                    None => sum,
                }
            })
        });
        table
    }
}
