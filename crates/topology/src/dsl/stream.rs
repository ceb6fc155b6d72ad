//! Streams: the operators without state, repartitions, and slow calls.

use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;

use super::table::Table;
use crate::counters::Dropped;
use crate::data::{Data, Format, OrNull};
use crate::error::{Cause, Fault, Flow, panic_message};
use crate::formats::codec::{Codec, Wire, not_null};
use crate::graph::place::{Demand, Place};
use crate::graph::port::Port;
use crate::state::handles::Store;
use crate::task::calls::{Call, Resume};
use crate::task::check_timestamp;
use crate::task::work::Cx;

/// A sequence of records. Where `K` or `V` is an `Option`, `None` is Kafka's null.
///
/// A stream can be used several times. Each operator then gets every record.
#[derive(Clone)]
#[must_use = "nothing reads this stream: end it with `to`, or with another operator"]
pub struct Stream<K, V> {
    pub(super) place: Place,
    pub(super) port: Port<K, V>,
    /// The formats are known until an operator changes the types.
    pub(super) keys: Option<Wire<K>>,
    pub(super) values: Option<Wire<V>>,
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Keeps the records for which `keep` is true.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).filter(|_, value| value != "2").to(text("out"));
    /// assert_eq!(run(t, "a=1 b=2"), "a=1");
    /// ```
    pub fn filter(&self, keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Stream<K, V> {
        self.then_same("filter", move |cx, out, key, value| {
            match keep(&key, &value) {
                true => out.send(cx, key, value),
                false => Ok(()),
            }
        })
    }

    /// Changes keys and values. A later operator that needs the key repartitions first.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).map(|key, value| (value, key)).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "1=a");
    /// ```
    pub fn map<K2: Data, V2: Data>(
        &self,
        map: impl Fn(K, V) -> (K2, V2) + Send + Sync + 'static,
    ) -> Stream<K2, V2> {
        self.then(
            self.place.child("map", None).rekeyed(),
            move |cx, out, key, value| {
                let (key, value) = map(key, value);
                out.send(cx, key, value)
            },
        )
    }

    /// As [`Stream::map`]. An error makes the input record a bad one.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .try_map(|key, value| value.parse::<u8>().map(|it| (it.to_string(), key)))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=007"), "7=a");
    /// ```
    pub fn try_map<K2: Data, V2: Data, E: Display>(
        &self,
        map: impl Fn(K, V) -> Result<(K2, V2), E> + Send + Sync + 'static,
    ) -> Stream<K2, V2> {
        self.then(
            self.place.child("try_map", None).rekeyed(),
            move |cx, out, key, value| {
                let (key, value) = map(key, value).map_err(Fault::new)?;
                out.send(cx, key, value)
            },
        )
    }

    /// Changes values.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).map_values(|value| value.repeat(2)).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=11");
    /// ```
    pub fn map_values<V2: Data>(
        &self,
        map: impl Fn(V) -> V2 + Send + Sync + 'static,
    ) -> Stream<K, V2> {
        self.map_values_with_key(move |_, value| map(value))
    }

    /// As [`Stream::map_values`], and `map` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .drop_null_keys()
    ///     .map_values_with_key(|key, value| value + key)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1a");
    /// ```
    pub fn map_values_with_key<V2: Data>(
        &self,
        map: impl Fn(&K, V) -> V2 + Send + Sync + 'static,
    ) -> Stream<K, V2> {
        self.then_values(
            self.place.child("map_values", None),
            move |cx, out, key, value| {
                let value = map(&key, value);
                out.send(cx, key, value)
            },
        )
    }

    /// As [`Stream::map_values`]. An error makes the input record a bad one.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .try_map_values(|value| value.parse::<u8>().map(|it| it.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=007"), "a=7");
    /// ```
    pub fn try_map_values<V2: Data, E: Display>(
        &self,
        map: impl Fn(V) -> Result<V2, E> + Send + Sync + 'static,
    ) -> Stream<K, V2> {
        self.try_map_values_with_key(move |_, value| map(value))
    }

    /// As [`Stream::try_map_values`], and `map` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .try_map_values_with_key(|key, _| key.clone().ok_or("it has no key"))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=a");
    /// ```
    pub fn try_map_values_with_key<V2: Data, E: Display>(
        &self,
        map: impl Fn(&K, V) -> Result<V2, E> + Send + Sync + 'static,
    ) -> Stream<K, V2> {
        self.then_values(
            self.place.child("try_map_values", None),
            move |cx, out, key, value| {
                let value = map(&key, value).map_err(Fault::new)?;
                out.send(cx, key, value)
            },
        )
    }

    /// Turns each record into any number of records.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .flat_map(|key, value| [(key.clone(), value.clone()), (None, value)])
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1 null=1");
    /// ```
    pub fn flat_map<K2: Data, V2: Data, I: IntoIterator<Item = (K2, V2)>>(
        &self,
        map: impl Fn(K, V) -> I + Send + Sync + 'static,
    ) -> Stream<K2, V2> {
        self.then(
            self.place.child("flat_map", None).rekeyed(),
            move |cx, out, key, value| {
                map(key, value)
                    .into_iter()
                    .try_for_each(|(key, value)| out.send(cx, key, value))
            },
        )
    }

    /// Turns each value into any number of values. `map` can also return an `Option`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .flat_map_values(|value| value.chars().map(String::from).collect::<Vec<_>>())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=12"), "a=1 a=2");
    /// ```
    pub fn flat_map_values<I: IntoIterator<Item: Data>>(
        &self,
        map: impl Fn(V) -> I + Send + Sync + 'static,
    ) -> Stream<K, I::Item> {
        self.flat_map_values_with_key(move |_, value| map(value))
    }

    /// As [`Stream::flat_map_values`], and `map` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).flat_map_values_with_key(|key, _| key.clone()).to(text("out"));
    /// assert_eq!(run(t, "a=1 null=2"), "a=a");
    /// ```
    pub fn flat_map_values_with_key<I: IntoIterator<Item: Data>>(
        &self,
        map: impl Fn(&K, V) -> I + Send + Sync + 'static,
    ) -> Stream<K, I::Item> {
        self.then_values(
            self.place.child("flat_map_values", None),
            move |cx, out, key, value| {
                let mut values = map(&key, value).into_iter().peekable();
                while let Some(value) = values.next() {
                    if values.peek().is_none() {
                        return out.send(cx, key, value);
                    }
                    out.send(cx, key.clone(), value)?;
                }
                Ok(())
            },
        )
    }

    /// Changes keys. A later operator that needs the key repartitions first.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).select_key(|_, value| value.clone()).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "1=1");
    /// ```
    pub fn select_key<K2: Data>(
        &self,
        select: impl Fn(&K, &V) -> K2 + Send + Sync + 'static,
    ) -> Stream<K2, V> {
        let place = self.place.child("select_key", None).rekeyed();
        let stream = self.then(place, move |cx, out, key, value| {
            out.send(cx, select(&key, &value), value)
        });
        Stream {
            values: self.values.clone(),
            ..stream
        }
    }

    /// Shows each record to `look`. After a failure, `look` can see a record again.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).inspect(|key, value| println!("{key:?} {value}")).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1");
    /// ```
    pub fn inspect(&self, look: impl Fn(&K, &V) + Send + Sync + 'static) -> Stream<K, V> {
        self.then_same("inspect", move |cx, out, key, value| {
            if !cx.work.is_probing {
                look(&key, &value);
            }
            out.send(cx, key, value)
        })
    }

    /// Sets the timestamp that windows, joins and outputs use, in milliseconds since the Unix epoch.
    /// A negative one makes the input record a bad one.
    ///
    /// As the only operator on a source, it acts as [`Source::with_timestamp`](crate::Source::with_timestamp).
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .with_timestamp(|_, at| at.parse().unwrap_or(-1))
    ///     .process("time", &[], |cx, key, _| cx.forward(key, cx.timestamp().to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=500@7"), "a=500");
    /// ```
    pub fn with_timestamp(
        &self,
        time: impl Fn(&K, &V) -> i64 + Send + Sync + 'static,
    ) -> Stream<K, V> {
        let place = self.place.child("with_timestamp", None);
        let is_for_source = place.retiming();
        let stream = self.then_values(place, move |cx, out, key, value| {
            let time = time(&key, &value);
            check_timestamp(time, cx.work.time_max)?;
            if !is_for_source.is_raised() {
                return out.send_shifted(cx, key, value, time);
            }
            match cx.set_source_time(time) {
                true => out.send_at(cx, key, value, time),
                false => Ok(()),
            }
        });
        Stream {
            values: self.values.clone(),
            ..stream
        }
    }

    /// Returns the records for which `is_first` is true, and the others.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let (short, long) = t.stream(text("in")).branch(|_, value| value.len() < 3);
    /// short.to(text("out"));
    /// long.to(text("long"));
    /// assert_eq!(run(t, "a=1 b=1000"), "a=1");
    /// ```
    pub fn branch(
        &self,
        is_first: impl Fn(&K, &V) -> bool + Send + Sync + 'static,
    ) -> (Stream<K, V>, Stream<K, V>) {
        let port = Port::new();
        let others = port.clone();
        let first = self.then_same("branch", move |cx, out, key, value| {
            let out = if is_first(&key, &value) { out } else { &others };
            out.send(cx, key, value)
        });
        (first.clone(), Stream { port, ..first })
    }

    /// The records of both streams.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).merge(&t.stream(text("more"))).to(text("out"));
    /// assert_eq!(run(t, "a=1 more:b=2"), "a=1 b=2");
    /// ```
    pub fn merge(&self, other: &Stream<K, V>) -> Stream<K, V> {
        let mut place = self.place.child("merge", None).and(&other.place);
        place.null_keys.extend_from_slice(&other.place.null_keys);
        let port = self
            .port
            .then(&place, |cx, out, key, value| out.send(cx, key, value));
        let out = port.clone();
        other
            .port
            .attach(&place, move |cx, key, value| out.send(cx, key, value));
        let keys = self.keys.clone().or_else(|| other.keys.clone());
        let values = self.values.clone().or_else(|| other.values.clone());
        Stream {
            place,
            port,
            keys,
            values,
        }
    }

    /// Calls `call` for each value, with up to `limit` calls of each task running at once.
    ///
    /// The results keep their order, and a commit waits for them. After a failure a call can be
    /// repeated. An error makes the input record a bad one, but the changes that the record made
    /// before the call remain.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .map_async(8, |id| async move { Ok::<_, String>(format!("user-{id}")) })
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=user-1");
    /// ```
    pub fn map_async<V2: Data, E: Display, F>(
        &self,
        limit: usize,
        call: impl Fn(V) -> F + Send + Sync + 'static,
    ) -> Stream<K, V2>
    where
        F: Future<Output = Result<V2, E>> + Send + 'static,
    {
        let place = self.place.child("map_async", None);
        place.require(limit > 0, "the limit is 0. Allow at least one call");
        let queue = place.graph.edit(|graph| {
            graph.call_limits.push(limit.max(1));
            graph.call_limits.len() - 1
        });
        let (call, name) = (Arc::new(call), place.name.clone());
        self.then_values(place, move |cx, out: &Port<K, V2>, key, value| {
            let (call, name, out) = (call.clone(), name.clone(), out.clone());
            let future = Box::pin(async move {
                let called = async { call(value).await.map_err(|why| why.to_string()) };
                let result = AssertUnwindSafe(called).catch_unwind().await;
                let result = result.map_err(panic_message);
                let resume: Resume = Box::new(move |cx| match &result {
                    Ok(Ok(value)) => out.send(cx, key.clone(), value.clone()),
                    Ok(Err(why)) => Err(Fault::new(why).at(&name)),
                    Err(message) => Err(Fault::of(Cause::Panic(message.clone())).at(&name)),
                });
                resume
            });
            let cause = cx.work.cause();
            cx.work.calls.push((queue, Call { future, cause }));
            Ok(())
        })
    }

    /// States the formats in which a later join or processor repartitions this stream.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.stream(text("in"))
    ///     .map(|key, value| (value, key))
    ///     .with_formats(Utf8, Utf8)
    ///     .join("joined", &other, |_, row| row)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "other:1=x a=1"), "1=x");
    /// ```
    pub fn with_formats<KF: Format, VF: Format>(&self, keys: KF, values: VF) -> Stream<K, V>
    where
        K: OrNull<KF::Item>,
        V: OrNull<VF::Item>,
    {
        Stream {
            keys: Some(Codec::keys(keys).wire()),
            values: Some(Codec::values(values).wire()),
            ..self.clone()
        }
    }

    /// States that each key is still in its partition, so that no later operator repartitions.
    /// If that is not true, aggregates and joins miss records.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.stream(text("in"))
    ///     .map(|key, value| (key, value.len()))
    ///     .assume_partitioned()
    ///     .join("joined", &other, |length, row| row.repeat(length))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "other:a=x a=12"), "a=xx");
    /// ```
    pub fn assume_partitioned(&self) -> Stream<K, V> {
        let mut stream = self.clone();
        (stream.place.is_rekeyed, stream.place.is_assumed) = (false, true);
        stream
    }

    /// Sends each record through the topic `APP-name-repartition` to the partition of its key.
    ///
    /// Records with a null key are dropped and counted, unless a left or outer join follows.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).repartition("by-key", Utf8, Utf8).to(text("out"));
    /// assert_eq!(run(t, "a=1 null=2"), "a=1");
    /// ```
    pub fn repartition<KF: Format, VF: Format>(
        &self,
        name: &str,
        keys: KF,
        values: VF,
    ) -> Stream<K, V>
    where
        K: OrNull<KF::Item>,
        V: OrNull<VF::Item>,
    {
        self.through(name, Codec::keys(keys).wire(), Codec::values(values).wire())
    }

    /// Keeps the last value of each key in the store `name`. A null value deletes.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).to_table("rows", Utf8, Utf8).to(text("out"));
    /// assert_eq!(run(t, "a=1 a=2"), "a=1 a=2");
    /// ```
    pub fn to_table<KF: Format, VF: Format>(
        &self,
        name: &str,
        keys: KF,
        values: VF,
    ) -> Table<KF::Item, VF::Item>
    where
        K: OrNull<KF::Item>,
        V: OrNull<VF::Item>,
    {
        let store = Store::named(name, keys, values);
        let stream = self.by_key(name, store.keys.wire(), store.values.wire());
        Table::stored(
            &stream.port,
            stream
                .place
                .child("table", Some(name))
                .grouping()
                .in_order(),
            store,
        )
    }

    pub(super) fn new(place: Place, port: Port<K, V>) -> Stream<K, V> {
        Stream {
            place,
            port,
            keys: None,
            values: None,
        }
    }

    pub(super) fn then<K2: Data, V2: Data>(
        &self,
        place: Place,
        run: impl Fn(&mut Cx<'_>, &Port<K2, V2>, K, V) -> Flow + Send + Sync + 'static,
    ) -> Stream<K2, V2> {
        let port = self.port.then(&place, run);
        Stream::new(place, port)
    }

    pub(super) fn then_values<V2: Data>(
        &self,
        place: Place,
        run: impl Fn(&mut Cx<'_>, &Port<K, V2>, K, V) -> Flow + Send + Sync + 'static,
    ) -> Stream<K, V2> {
        Stream {
            keys: self.keys.clone(),
            ..self.then(place, run)
        }
    }

    fn then_same(
        &self,
        kind: &'static str,
        run: impl Fn(&mut Cx<'_>, &Port<K, V>, K, V) -> Flow + Send + Sync + 'static,
    ) -> Stream<K, V> {
        Stream {
            values: self.values.clone(),
            ..self.then_values(self.place.child(kind, None), run)
        }
    }

    /// Repartitions if the keys have changed.
    pub(super) fn by_key(&self, name: &str, keys: Wire<K>, values: Wire<V>) -> Stream<K, V> {
        match self.place.is_rekeyed {
            true => self.through(name, keys, values),
            false => self.clone(),
        }
    }

    /// As [`Stream::by_key`], with the format of the values that the stream knows.
    pub(super) fn by_key_as_known(&self, name: &str, keys: Option<Wire<K>>) -> Stream<K, V> {
        if let (Some(keys), Some(values)) = (keys, self.values.clone()) {
            return self.by_key(name, keys, values);
        }
        if self.place.is_rekeyed {
            let why = "the keys have changed, so it must repartition, but it does not know the formats. Call `with_formats` before it";
            self.place.graph.edit(|graph| graph.fail(name, why));
        }
        self.clone()
    }

    fn through(&self, name: &str, keys: Wire<K>, values: Wire<V>) -> Stream<K, V> {
        let mut sink = self.place.child("repartition", Some(name));
        let (node, null_keys) = (sink.node, Demand::default());
        sink.null_keys.push(null_keys.clone());
        let (topic, place) = sink.write_internal(&format!("{name}-repartition"));
        let (formats, to) = ((keys.clone(), values.clone()), topic.name.clone());
        self.port.attach(&sink, move |cx, key, value| {
            let key = formats.0.pack(&key)?;
            if key.is_none() && !null_keys.is_raised() {
                return cx.skip(node, Dropped::NullKey);
            }
            cx.emit(&to, key, formats.1.pack(&value)?);
            Ok(())
        });
        let port = Port::new();
        let (formats, out) = ((keys.clone(), values.clone()), port.clone());
        place.read(topic, move |cx, record| {
            let key = formats.0.unpack(record.key.as_ref())?;
            out.send(cx, key, formats.1.unpack(record.value.as_ref())?)
        });
        Stream {
            place,
            port,
            keys: Some(keys),
            values: Some(values),
        }
    }
}

impl<K: Data, V: Data> Stream<Option<K>, V> {
    /// Drops and counts the records with a null key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).drop_null_keys().to(text("out"));
    /// assert_eq!(run(t, "a=1 null=2"), "a=1");
    /// ```
    pub fn drop_null_keys(&self) -> Stream<K, V> {
        let place = self.place.child("drop_null_keys", None);
        let node = place.node;
        let stream = self.then(place, move |cx, out, key, value| match key {
            Some(key) => out.send(cx, key, value),
            None => cx.skip(node, Dropped::NullKey),
        });
        Stream {
            keys: self.keys.clone().map(not_null),
            values: self.values.clone(),
            ..stream
        }
    }
}

impl<K: Data, V: Data> Stream<K, Option<V>> {
    /// Drops and counts the records with a null value.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream_with_nulls(text("in")).drop_null_values().to(text("out"));
    /// assert_eq!(run(t, "a=1 b=null"), "a=1");
    /// ```
    pub fn drop_null_values(&self) -> Stream<K, V> {
        let place = self.place.child("drop_null_values", None);
        let node = place.node;
        let stream = self.then_values(place, move |cx, out, key, value| match value {
            Some(value) => out.send(cx, key, value),
            None => cx.skip(node, Dropped::NullValue),
        });
        Stream {
            values: self.values.clone().map(not_null),
            ..stream
        }
    }
}
