//! Processors: the user's own operators, with stores and punctuators.

use std::ops::{Deref, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use client::{Header, Offset};

use super::expiry::Expiry;
use super::millis;
use super::stream::Stream;
use crate::data::Data;
use crate::error::{Fault, guarded};
use crate::graph::Punctuator;
use crate::graph::flow::Timing;
use crate::graph::port::Port;
use crate::state::StoreId;
use crate::state::handles::{AnyStore, Store};
use crate::state::layout::Layout;
use crate::state::scan::Scan;
use crate::task::check_timestamp;
use crate::task::work::Cx;

/// What a processor or a punctuator can do. `K` and `V` are the types of its results.
pub struct Context<'a, K, V> {
    cx: Cx<'a>,
    out: &'a Port<K, V>,
    stores: &'a [Connected],
    occasion: Occasion,
}

struct Connected {
    name: String,
    id: StoreId,
    is_global: bool,
    expiry: Option<Expiry>,
}

/// What a [`Context`] is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Record,
    StreamTime,
    WallClock,
}

/// The results of a processor. It is a [`Stream`] whose keys count as changed.
#[derive(Clone)]
pub struct Processed<K, V> {
    stream: Stream<K, V>,
    stores: Arc<[Connected]>,
}

/// When a punctuator runs.
#[derive(Clone, Copy, Debug)]
pub struct Every {
    interval: Duration,
    is_stream_time: bool,
}

impl Every {
    /// Before the first record of a task, and then at each multiple of `interval`, before the records
    /// from that time on. After 10,000 intervals without a record, it pauses until the next one.
    #[must_use]
    pub fn stream_time(interval: Duration) -> Every {
        Every {
            interval,
            is_stream_time: true,
        }
    }

    /// Every `interval` after the start of a task. It runs once for intervals that pass together.
    #[must_use]
    pub fn wall_clock(interval: Duration) -> Every {
        Every {
            interval,
            is_stream_time: false,
        }
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Calls `process` for each record. It keeps its state in `stores`, and nowhere else.
    /// To list a store and also move it into `process`, list a clone.
    ///
    /// If it has a store that is not global and the keys have changed, the records go through the
    /// topic `APP-name-repartition`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// fn look_up(id: &str) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    ///     Ok(format!("user-{}", id.parse::<u8>()?))
    /// }
    /// t.stream(text("in"))
    ///     .process("name", &[], |cx, key, id| cx.forward(key, look_up(&id).map_err(Fault::new)?))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1"), "a=user-1");
    /// ```
    pub fn process<K2: Data, V2: Data>(
        &self,
        name: &str,
        stores: &[&dyn AnyStore],
        process: impl Fn(&mut Context<'_, K2, V2>, K, V) -> Result<(), Fault> + Send + Sync + 'static,
    ) -> Processed<K2, V2> {
        let mut stores: Vec<Connected> = self.place.graph.edit(|graph| {
            graph.claim(name, "processor", name);
            let connect = |store: &&dyn AnyStore| {
                let store = store.store_name();
                let mut known = graph.stores.iter().filter(|spec| spec.layout == Layout::KeyValue);
                let Some(spec) = known.find(|spec| spec.name == store) else {
                    graph.fail(name, format_args!("there is no store `{store}` of keys and values. Add it with `Topology::store`"));
                    return None;
                };
                let (name, is_global) = (spec.name.clone(), spec.check.is_some());
                Some(Connected { name, id: spec.id, is_global, expiry: None })
            };
            stores.iter().filter_map(connect).collect()
        });
        let input = match stores.iter().all(|store| store.is_global) {
            true => self.clone(),
            false => self.by_key_as_known(name, self.keys.clone()),
        };
        let place = input.place.child("process", Some(name)).rekeyed();
        place.graph.edit(|graph| {
            graph.nodes[place.node].needs_order = stores.iter().any(|it| !it.is_global);
            graph.nodes[place.node]
                .stores
                .extend(stores.iter().map(|store| store.id))
        });
        place.retiming();
        for store in &mut stores {
            store.expiry = Expiry::connect(&place, &store.name, store.id);
        }
        let stores = Arc::<[Connected]>::from(stores);
        let connected = stores.clone();
        let stream = input.then(place, move |cx, out, key, value| {
            (connected.iter().flat_map(|it| &it.expiry)).try_for_each(|it| it.observe(cx))?;
            Context::run(cx, out, &connected, Occasion::Record, |context| {
                process(context, key, value)
            })
        });
        Processed { stream, stores }
    }
}

impl<K, V> Deref for Processed<K, V> {
    type Target = Stream<K, V>;

    fn deref(&self) -> &Stream<K, V> {
        &self.stream
    }
}

impl<K: Data, V: Data> Processed<K, V> {
    /// Calls `punctuate` in each task with the current time. An error of it stops the application.
    /// With dead letters, a result that a later operator fails on becomes one.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in"))
    ///     .process("silent", &[], |_, _, _| Ok(()))
    ///     .punctuate(Every::stream_time(SECOND), |cx, time| cx.forward("tick".to_owned(), time.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1@0 a=1@999 a=1@1200"), "tick=0 tick=1000");
    /// ```
    pub fn punctuate(
        self,
        every: Every,
        punctuate: impl Fn(&mut Context<'_, K, V>, i64) -> Result<(), Fault> + Send + Sync + 'static,
    ) -> Processed<K, V> {
        let (place, interval) = (&self.stream.place, millis(every.interval));
        place.require(
            interval > 0,
            "the interval of a punctuator is shorter than a millisecond",
        );
        let (node, out, stores) = (place.node, self.stream.port.clone(), self.stores.clone());
        let occasion = match every.is_stream_time {
            true => Occasion::StreamTime,
            false => Occasion::WallClock,
        };
        place.graph.edit(|graph| {
            graph.nodes[node].needs_order |= every.is_stream_time;
            let number = graph
                .punctuators
                .iter()
                .filter(|other| other.node == node)
                .count();
            let due = every
                .is_stream_time
                .then(|| graph.add_slot(node, format!("{}:due-{number}", place.name), 0));
            if let Some(due) = due {
                graph.mark_time(due, -interval, &[]);
            }
            graph.punctuators.push(Punctuator {
                node,
                interval,
                due,
                timing: Timing::default(),
                run: Box::new(move |cx, now| {
                    Context::run(cx, &out, &stores, occasion, |context| {
                        punctuate(context, now)
                    })
                }),
            });
        });
        self
    }
}

impl<K: Data, V: Data> Context<'_, K, V> {
    /// Keeps changed headers from the other operators that get the same record.
    fn run(
        cx: &mut Cx<'_>,
        out: &Port<K, V>,
        stores: &[Connected],
        occasion: Occasion,
        run: impl FnOnce(&mut Context<'_, K, V>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let headers = cx.work.headers.clone();
        let result = guarded(|| {
            run(&mut Context {
                cx: Cx {
                    state: cx.state,
                    work: cx.work,
                },
                out,
                stores,
                occasion,
            })
        });
        cx.work.headers = headers;
        result
    }

    /// Sends a result to the next operators, with the current timestamp and headers.
    ///
    /// # Errors
    /// A later operator has failed.
    pub fn forward(&mut self, key: K, value: V) -> Result<(), Fault> {
        self.send(key, value, self.timestamp())
    }

    fn send(&mut self, key: K, value: V, timestamp: i64) -> Result<(), Fault> {
        let send = |cx: &mut Cx<'_>| self.out.send_shifted(cx, key, value, timestamp);
        match self.occasion {
            Occasion::Record => send(&mut self.cx),
            _ => self.cx.isolated_result(None, send),
        }
    }

    /// As [`Context::forward`], with another timestamp.
    ///
    /// # Errors
    /// The timestamp is negative or beyond `future_max`, or a later operator has failed.
    pub fn forward_at(&mut self, key: K, value: V, timestamp: i64) -> Result<(), Fault> {
        check_timestamp(timestamp, self.cx.work.time_max)?;
        self.send(key, value, timestamp)
    }

    /// The timestamp of the record, or the time of the punctuation.
    #[must_use]
    pub fn timestamp(&self) -> i64 {
        self.cx.timestamp()
    }

    /// The partition of the task.
    #[must_use]
    pub fn partition(&self) -> i32 {
        self.cx.work.partition
    }

    /// The topic from which the task has read the record. A punctuation has none.
    #[must_use]
    pub fn topic(&self) -> Option<&str> {
        let (work, (input, _)) = (&*self.cx.work, self.cx.work.origin?);
        work.plan.subtopologies()[work.subtopology]
            .inputs()
            .nth(input)
    }

    /// The offset of the record in [`Context::topic`].
    #[must_use]
    pub fn offset(&self) -> Option<Offset> {
        self.cx.work.origin.map(|(_, offset)| offset)
    }

    /// The headers of the record.
    #[must_use]
    pub fn headers(&self) -> &[Header] {
        &self.cx.work.headers
    }

    /// The headers that the next results get.
    pub fn headers_mut(&mut self) -> &mut Vec<Header> {
        &mut self.cx.work.headers
    }

    /// The value of a key.
    ///
    /// # Errors
    /// The processor lacks the store, or a format or the state has failed.
    pub fn get<SK: Data, SV: Data>(
        &self,
        store: &Store<SK, SV>,
        key: &SK,
    ) -> Result<Option<SV>, Fault> {
        let connected = self.connected(store)?;
        let found = self
            .cx
            .view()
            .get(connected.id, &store.keys.write(key)?, &store.values)?;
        Ok(found
            .filter(|(_, time)| *time >= self.first_kept(connected))
            .map(|(value, _)| value))
    }

    /// The entries in a range. Both the range and the order go by the bytes of the keys. It loads
    /// them all: see [`Context::scan`].
    ///
    /// # Errors
    /// As [`Context::get`].
    pub fn range<SK: Data, SV: Data>(
        &self,
        store: &Store<SK, SV>,
        keys: impl RangeBounds<SK>,
    ) -> Result<Vec<(SK, SV)>, Fault> {
        self.scan(store, keys)?.collect()
    }

    /// As [`Context::range`], but it reads the entries as they are needed. To change the store,
    /// first collect a limited number of them.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let last = t.store("last", Utf8, Utf8);
    /// t.stream(text("in"))
    ///     .drop_null_keys()
    ///     .process("first", &[&last.clone()], move |cx, key, value| {
    ///         cx.put(&last, &key, &value)?;
    ///         let first: Vec<_> = cx.scan(&last, ..)?.take(1).collect::<Result<_, _>>()?;
    ///         first.into_iter().try_for_each(|(key, value)| cx.forward(key, value))
    ///     })
    ///     .to(text("out"));
    /// assert_eq!(run(t, "b=1 c=2 a=3"), "b=1 b=1 a=3");
    /// ```
    ///
    /// # Errors
    /// As [`Context::get`].
    pub fn scan<'s, SK: Data, SV: Data>(
        &'s self,
        store: &'s Store<SK, SV>,
        keys: impl RangeBounds<SK>,
    ) -> Result<Scan<'s, SK, SV>, Fault> {
        let connected = self.connected(store)?;
        Scan::new(
            self.cx.view(),
            connected.id,
            store,
            &keys,
            self.first_kept(connected),
        )
    }

    /// Sets the value of a key.
    ///
    /// # Errors
    /// As [`Context::get`], or the store is global.
    pub fn put<SK: Data, SV: Data>(
        &mut self,
        store: &Store<SK, SV>,
        key: &SK,
        value: &SV,
    ) -> Result<(), Fault> {
        self.write(store, key, Some(value))
    }

    /// Deletes a key.
    ///
    /// # Errors
    /// As [`Context::put`].
    pub fn delete<SK: Data, SV: Data>(
        &mut self,
        store: &Store<SK, SV>,
        key: &SK,
    ) -> Result<(), Fault> {
        self.write(store, key, None)
    }

    fn write<SK: Data, SV: Data>(
        &mut self,
        store: &Store<SK, SV>,
        key: &SK,
        value: Option<&SV>,
    ) -> Result<(), Fault> {
        let &Connected {
            id,
            is_global,
            expiry,
            ..
        } = self.connected(store)?;
        if is_global {
            return Err(Fault::broken(format_args!(
                "the store `{}` is global, so only its topic can change it",
                store.name()
            )));
        }
        let (key, value) = (store.keys.write(key)?, store.values.write_nullable(value)?);
        match expiry {
            Some(expiry) => expiry.write(&mut self.cx, key, value)?,
            None => self.cx.put(id, key, value),
        }
        Ok(())
    }

    fn first_kept(&self, store: &Connected) -> i64 {
        let has_own_time = self.occasion != Occasion::WallClock;
        (store.expiry).map_or(i64::MIN, |it| it.first_kept(&self.cx, has_own_time))
    }

    fn connected(&self, store: &dyn AnyStore) -> Result<&Connected, Fault> {
        let name = store.store_name();
        let found = self.stores.iter().find(|store| store.name == name);
        found.ok_or_else(|| {
            Fault::broken(format_args!(
                "it uses the store `{name}`, which is not in the list that `process` got"
            ))
        })
    }
}
