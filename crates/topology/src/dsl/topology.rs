//! The start of a topology: its sources and its stores.

use std::sync::Arc;
use std::time::Duration;

use client::ConsumerRecord;
use client::typed::TypedTopic;

use super::expiry::Declared;
use super::millis;
use super::source::Source;
use super::stream::Stream;
use super::table::Table;
use crate::data::{Data, Format};
use crate::error::BuildError;
use crate::formats::codec::Origin;
use crate::graph::Graph;
use crate::graph::place::Shared;
use crate::graph::plan::Plan;
use crate::state::StoreId;
use crate::state::handles::Store;
use crate::state::layout::Layout;

/// The operators of an application. [`Topology::build`] reports the first mistake among them.
pub struct Topology {
    graph: Shared,
}

/// A table of which each instance of the application has all partitions.
#[derive(Clone)]
pub struct GlobalTable<K, V> {
    pub(super) graph: Shared,
    pub(super) id: StoreId,
    pub(super) store: Store<K, V>,
}

impl<K: Data, V: Data> GlobalTable<K, V> {
    /// The store, for queries and processors.
    #[must_use]
    pub fn store(&self) -> Store<K, V> {
        self.store.clone()
    }
}

impl Topology {
    /// `application` is the id of the group, and the prefix of the internal topics.
    #[must_use]
    pub fn new(application: &str) -> Topology {
        Topology {
            graph: Shared::new(Graph::new(application)),
        }
    }

    /// Reads a topic or a [`Source`]. Keys can be null. A record with a null value is dropped and counted.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).to(text("out"));
    /// assert_eq!(run(t, "a=1 null=2 b=null"), "a=1 null=2");
    /// ```
    pub fn stream<K: Format, V: Format>(
        &self,
        topic: impl Into<Source<K, V>>,
    ) -> Stream<Option<K::Item>, V::Item> {
        topic.into().add_to(&self.graph).0
    }

    /// Reads a topic, including the records with a null value.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream_with_nulls(text("in")).to(text("out"));
    /// assert_eq!(run(t, "a=1 a=null"), "a=1 a=null");
    /// ```
    pub fn stream_with_nulls<K: Format, V: Format>(
        &self,
        topic: impl Into<Source<K, V>>,
    ) -> Stream<Option<K::Item>, Option<V::Item>> {
        topic.into().add_to(&self.graph).0
    }

    /// Reads a topic as the last value of each key, in the store `name`. A null value deletes.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.table("rows", text("in")).to(text("out"));
    /// assert_eq!(run(t, "a=1 null=2 a=null"), "a=1 a=null");
    /// ```
    pub fn table<K: Format, V: Format>(
        &self,
        name: &str,
        topic: impl Into<Source<K, V>>,
    ) -> Table<K::Item, V::Item> {
        let (stream, keys, values) = topic.into().add_to::<Option<V::Item>>(&self.graph);
        Table::stored(
            &stream.port,
            stream
                .place
                .child("table", Some(name))
                .copartitioned()
                .in_order(),
            Store::new(name, keys, values),
        )
    }

    /// Reads all partitions of a topic into the store `name` of each instance.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let names = t.global_table("names", text("names"));
    /// t.stream(text("in"))
    ///     .join_global(&names, |_, id| id.clone(), |_, name| name)
    ///     .to(text("out"));
    /// assert_eq!(run(t, "names:1=ada a=1"), "a=ada");
    /// ```
    pub fn global_table<K: Format, V: Format>(
        &self,
        name: &str,
        topic: TypedTopic<K, V>,
    ) -> GlobalTable<K::Item, V::Item> {
        let (topic, keys, values) = topic.into_parts();
        let store = Store::named(name, keys, values);
        let formats = store.clone();
        let check = move |record: &ConsumerRecord| {
            formats
                .keys
                .read_nullable(record.key.as_ref(), Origin::Repartition)?;
            formats
                .values
                .read_nullable(record.value.as_ref(), Origin::Repartition)
                .map(drop)
        };
        let id = self.graph.edit(|graph| {
            graph.claim_source(name, &topic);
            let id = graph.add_store(name, Layout::KeyValue);
            graph.stores[id.0].topic = topic;
            graph.stores[id.0].check = Some(Arc::new(check));
            id
        });
        GlobalTable {
            graph: self.graph.clone(),
            id,
            store,
        }
    }

    /// Adds a store for [`Stream::process`].
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let last = t.store("last", Utf8, Utf8);
    /// t.stream(text("in"))
    ///     .drop_null_keys()
    ///     .process("previous", &[&last.clone()], move |cx, key, value| {
    ///         let previous = cx.get(&last, &key)?;
    ///         cx.put(&last, &key, &value)?;
    ///         cx.forward(key, previous)
    ///     })
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1 a=2"), "a=null a=1");
    /// ```
    pub fn store<K: Format, V: Format>(
        &self,
        name: &str,
        keys: K,
        values: V,
    ) -> Store<K::Item, V::Item> {
        self.graph
            .edit(|graph| graph.add_store(name, Layout::KeyValue));
        Store::named(name, keys, values).of_graph(&self.graph)
    }

    /// As [`Topology::store`], but an entry expires when the time of the store's processors is `ttl`
    /// past its newest write. The store `name-expiry` keeps the order in which entries expire.
    ///
    /// Processors never see an expired entry. Queries see it until a later record has deleted it.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let seen = t.expiring_store("seen", Utf8, Utf8, SECOND);
    /// t.stream(text("in"))
    ///     .process("deduplicate", &[&seen.clone()], move |cx, key, id| {
    ///         if cx.get(&seen, &id)?.is_some() {
    ///             return Ok(());
    ///         }
    ///         cx.put(&seen, &id, &String::new())?;
    ///         cx.forward(key, id)
    ///     })
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 b=x@999 c=x@1000"), "a=x c=x");
    /// ```
    pub fn expiring_store<K: Format, V: Format>(
        &self,
        name: &str,
        keys: K,
        values: V,
        ttl: Duration,
    ) -> Store<K::Item, V::Item> {
        self.graph.edit(|graph| {
            if millis(ttl) == 0 {
                graph.fail(name, "the entries expire in less than a millisecond");
            }
            let store = graph.add_store(name, Layout::KeyValue);
            let index = graph.add_store(&format!("{name}-expiry"), Layout::KeyValue);
            graph
                .expiries
                .push(Declared::new(store, index, millis(ttl)));
        });
        Store::named(name, keys, values).of_graph(&self.graph)
    }

    /// Gives the topic `APP-name-repartition` so many partitions, and so sets the number of the
    /// tasks behind it. Default: as many as the largest input before it has.
    ///
    /// A later change needs a reset of the application.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.partitions("wide", 32);
    /// t.stream(text("in")).repartition("wide", Utf8, Utf8).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1");
    /// ```
    pub fn partitions(&self, name: &str, count: i32) {
        self.graph
            .edit(|graph| graph.partitions.insert(name.to_owned(), count));
    }

    /// Sets settings of the changelog of the store `name`. Each start of a task applies them, also
    /// to a topic that exists.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.changelog_settings("rows", [("min.insync.replicas", "2")]);
    /// t.table("rows", text("in")).to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=1");
    /// ```
    pub fn changelog_settings(
        &self,
        name: &str,
        settings: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) {
        let settings: Vec<_> = settings
            .into_iter()
            .map(|(key, value)| (key.into(), value.into()))
            .collect();
        self.graph.edit(|graph| {
            graph
                .changelog_settings
                .entry(name.to_owned())
                .or_default()
                .extend(settings)
        });
    }

    /// Allows the application to go on without the state of a store. For a join of streams, `name`
    /// is that of the join.
    ///
    /// Without it, an application stops if the store's changelog was deleted. It also stops if the
    /// store is gone from the topology while another one is new, because that looks like a new name.
    pub fn discard_store(&self, name: &str) {
        self.graph
            .edit(|graph| graph.discarded.push(name.to_owned()));
    }

    /// Checks the topology. Adding an operator to one of its streams afterwards panics.
    ///
    /// # Errors
    /// The error names the first operator that is wrong.
    pub fn build(self) -> Result<Plan, BuildError> {
        let plan = Plan::new(self.graph.take())?;
        self.graph.partitioners.set(plan.stores());
        Ok(plan)
    }
}
