//! Sources: how a topology reads a topic of the user.

use client::typed::TypedTopic;

use super::stream::Stream;
use crate::counters::Dropped;
use crate::data::{Data, Format, OrNull};
use crate::formats::codec::{Codec, Origin};
use crate::graph::place::{Place, Shared};
use crate::graph::port::Port;
use crate::graph::{Reading, Topic};
use crate::partitioner::Partitioner;
use crate::task::check_timestamp;

/// A topic with the options for reading it. [`Topology::stream`](crate::Topology::stream) and
/// [`Topology::table`](crate::Topology::table) take it in place of the topic.
#[must_use]
pub struct Source<K: Format, V: Format> {
    topic: TypedTopic<K, V>,
    partitioner: Option<Partitioner>,
    starts_at_end: bool,
    time: Option<Box<dyn Fn(Option<&K::Item>, &V::Item) -> i64 + Send + Sync>>,
}

impl<K: Format, V: Format> From<TypedTopic<K, V>> for Source<K, V> {
    fn from(topic: TypedTopic<K, V>) -> Source<K, V> {
        Source::new(topic)
    }
}

impl<K: Format, V: Format> Source<K, V> {
    /// Reads the topic from its start, with the timestamps of its records.
    pub fn new(topic: TypedTopic<K, V>) -> Source<K, V> {
        Source {
            topic,
            partitioner: None,
            starts_at_end: false,
            time: None,
        }
    }

    /// States how the producers of the topic choose partitions. Queries, and repartitions that are
    /// joined with the topic, then do the same. Default: [`Partitioner::Murmur2`].
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", Source::new(text("in")).partitioner(Partitioner::Crc32)).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1");
    /// ```
    pub fn partitioner(mut self, partitioner: Partitioner) -> Self {
        self.partitioner = Some(partitioner);
        self
    }

    /// Skips the records that the topic has when the application first reads it. Later runs go on
    /// from the committed offsets, and a partition that is added later is read from its start.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(Source::new(text("in")).start_at_end()).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1");
    /// ```
    pub fn start_at_end(mut self) -> Self {
        self.starts_at_end = true;
        self
    }

    /// Takes the time of each record from its key and value, before the inputs of a task are put in
    /// order. A record with a null value gets the time of its partition.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let source = Source::new(text("in")).with_timestamp(|_, at| at.parse().unwrap_or(-1));
    /// t.stream(source)
    ///     .process("time", &[], |cx, key, _| cx.forward(key, cx.timestamp().to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=500@-1"), "a=500");
    /// ```
    pub fn with_timestamp(
        mut self,
        time: impl Fn(Option<&K::Item>, &V::Item) -> i64 + Send + Sync + 'static,
    ) -> Self {
        self.time = Some(Box::new(time));
        self
    }

    pub(super) fn add_to<X: Data + OrNull<V::Item>>(
        self,
        graph: &Shared,
    ) -> (Stream<Option<K::Item>, X>, Codec<K::Item>, Codec<V::Item>) {
        let (name, keys, values) = self.topic.into_parts();
        let (keys, values) = (Codec::keys(keys), Codec::values(values));
        let stream = Stream {
            place: Place::root(graph, "source", &name),
            port: Port::new(),
            keys: Some(keys.wire()),
            values: Some(values.wire()),
        };
        let (out, node, time) = (stream.port.clone(), stream.place.node, self.time);
        let (formats, hashed) = ((keys.clone(), values.clone()), keys.clone());
        graph.edit(|graph| {
            graph.nodes[node].reading = Some(Reading {
                starts_at_end: self.starts_at_end,
                has_own_time: time.is_some(),
                is_keyed: false,
                is_grouped: false,
                partial_key: Box::new(move |key| hashed.partial_key(key)),
            });
            if let Some(partitioner) = self.partitioner {
                graph.set_partitioner(&name, &name, partitioner);
            }
        });
        let topic = Topic {
            name,
            is_internal: false,
        };
        stream.place.read(topic, move |cx, record| {
            let origin = Origin::Source(&record.headers);
            let key = formats.0.read_nullable(record.key.as_ref(), origin)?;
            let value = formats.1.read_nullable(record.value.as_ref(), origin)?;
            if let Some(time) = &time {
                if let Some(value) = &value {
                    cx.work.timestamp = time(key.as_ref(), value);
                    check_timestamp(cx.timestamp(), cx.work.time_max)?;
                }
                if !cx.set_source_time(cx.timestamp()) {
                    return Ok(());
                }
            }
            match X::from_nullable(value) {
                Some(value) => out.send(cx, key, value),
                None => cx.skip(node, Dropped::NullValue),
            }
        });
        (stream, keys, values)
    }
}
