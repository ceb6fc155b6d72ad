//! Joins of two tables by a foreign key (KIP-213).
//!
//! A row of the left table subscribes to its foreign key through one topic. The task of the right
//! table stores the subscription, and responds through another topic, also whenever its row
//! changes. A response has the hash of the left value, so the left task can drop an outdated one.
//!
//! Each change of a left row gets a response, unless time is as in Java. Otherwise a row that loses
//! its partner and changes again could keep its old result: the first response is outdated when it
//! comes, and no second one follows.

use bytes::Bytes;
use client::Str;

use super::table::{Getter, Table, Update};
use crate::counters::Dropped;
use crate::data::{Data, Format, OrNull};
use crate::error::{Fault, Flow};
use crate::formats::codec::{Codec, Origin};
use crate::formats::subscription::{self, Instruction, Response, Subscription};
use crate::graph::Topic;
use crate::graph::place::Place;
use crate::graph::port::Port;
use crate::state::buffer::well_formed;
use crate::state::handles::Store;
use crate::state::history::LateHistory;
use crate::state::layout::Layout;
use crate::state::{StoreId, prefix_end};
use crate::task::work::Cx;

impl<K: Data, V: Data> Table<K, V> {
    /// Joins each row with the row of `other` that `foreign_key` chooses, in the store `name`.
    ///
    /// `foreign_key` can return an `Option`. A row without a partner is not in the result.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.table("rows", text("in"))
    ///     .join_foreign("joined", &other, String::clone, Utf8, |_, row| row.clone())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1 other:1=x other:1=y"), "a=x a=y");
    /// ```
    pub fn join_foreign<FK: Data, W: Data, G: OrNull<FK>, R: Data>(
        &self,
        name: &str,
        other: &Table<FK, W>,
        foreign_key: impl Fn(&V) -> G + Send + Sync + 'static,
        values: impl Format<Item = R>,
        join: impl Fn(&V, &W) -> R + Send + Sync + 'static,
    ) -> Table<K, R> {
        let join = move |left: &V, right: Option<&W>| Some(join(left, right?));
        self.join_by_foreign_key(name, other, false, foreign_key, Codec::values(values), join)
    }

    /// As [`Table::join_foreign`], but a row without a partner is joined with `None`.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let other = t.table("other", text("other"));
    /// t.table("rows", text("in"))
    ///     .left_join_foreign("joined", &other, String::clone, Utf8, |id, row| row.unwrap_or(id).clone())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1 other:1=x"), "a=1 a=x");
    /// ```
    pub fn left_join_foreign<FK: Data, W: Data, G: OrNull<FK>, R: Data>(
        &self,
        name: &str,
        other: &Table<FK, W>,
        foreign_key: impl Fn(&V) -> G + Send + Sync + 'static,
        values: impl Format<Item = R>,
        join: impl Fn(&V, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Table<K, R> {
        let join = move |left: &V, right: Option<&W>| Some(join(left, right));
        self.join_by_foreign_key(name, other, true, foreign_key, Codec::values(values), join)
    }

    fn join_by_foreign_key<FK: Data, W: Data, G: OrNull<FK>, R: Data>(
        &self,
        name: &str,
        other: &Table<FK, W>,
        is_left: bool,
        foreign_key: impl Fn(&V) -> G + Send + Sync + 'static,
        values: Codec<R>,
        join: impl Fn(&V, Option<&W>) -> Option<R> + Send + Sync + 'static,
    ) -> Table<K, R> {
        let store = Store::new(name, self.keys.clone(), values);
        let results = Port::<K, Option<R>>::new();
        let sender = self.place.child("subscribe", Some(name));
        let (Some(left_values), Some(right_values)) = (self.values.clone(), other.values.clone())
        else {
            sender.require(false, "it does not know the format of a table's values. Call `materialize` after `map_values` or a join");
            return Table::stored(&results, sender, store);
        };
        self.demand_old_values();
        let (topic, receiver) =
            sender.write_internal(&format!("{name}-subscription-registration-topic"));
        let (responses, resolver, responder) =
            other.serve(name, &receiver, topic.clone(), right_values.clone());
        let resolver = resolver.looking_up(&self.place);
        let history = resolver.with_history(&format!("{name}-history"));
        let joined = Table::stored(&results, resolver.child("table", Some(name)), store);
        let (keys, foreign_keys, hashed) =
            (self.keys.clone(), other.keys.clone(), left_values.clone());
        let (to, node) = (topic.name, sender.node);
        let (kept, responded) = (history.clone(), responses.name.clone());
        self.port
            .attach(&sender, move |cx, key, Update { new, old }| {
                let foreign = |value: &Option<V>| {
                    let key = value
                        .as_ref()
                        .and_then(|value| foreign_key(value).into_nullable());
                    foreign_keys.write_nullable(key.as_ref())
                };
                let (new_key, old_key) = (foreign(&new)?, foreign(&old)?);
                if new.is_none() && old.is_none() {
                    return Ok(());
                }
                if !is_left && new.is_some() && new_key.is_none() {
                    cx.skip(node, Dropped::NullKey)?;
                }
                let (key, hash) = (
                    keys.write(&key)?,
                    subscription::hash(hashed.write_nullable(new.as_ref())?),
                );
                let has_javas_time = cx.work.has_javas_time();
                if let Some(history) = kept.get().filter(|_| !has_javas_time)
                    && let time = cx.work.time_of_feed(&to)
                    && time > cx.work.time_of_input(&responded)
                {
                    let old = hashed.write_nullable(old.as_ref())?;
                    history.keep(cx, &key, time, old.as_deref())?;
                }
                let keys = (old_key, new_key);
                for (foreign_key, instruction) in instructions(is_left, has_javas_time, keys) {
                    let partition = Some(cx.work.partition);
                    let message = Subscription {
                        instruction,
                        hash,
                        key: key.clone(),
                        partition,
                    };
                    cx.emit(&to, foreign_key, Some(message.write()));
                }
                Ok(())
            });

        let (place, responder) = responder;
        other.port.attach(&place, move |cx, key, update| {
            responder.notify(cx, &key, update.new.as_ref())
        });

        let left = LeftRows {
            keys: self.keys.clone(),
            values: left_values,
            get: self.get.clone(),
            history,
        };
        let (result, node) = (joined.get.clone(), resolver.node);
        resolver.read(responses, move |cx, record| {
            let parts = (record.key.as_ref()).zip(record.value.as_ref().and_then(Response::read));
            let (bytes, response) =
                parts.ok_or_else(|| Fault::new("it is not a response of a foreign-key join"))?;
            let key = left.keys.read(bytes, Origin::Repartition)?;
            let (row, hash) = left.at_response(cx, &record.at.topic, &key, bytes)?;
            if response.is_quiet && result(cx, &key)?.is_none() {
                return Ok(());
            }
            if hash != response.hash {
                return cx.skip(node, Dropped::Outdated);
            }
            let right = right_values.read_nullable(response.row.as_ref(), Origin::Repartition)?;
            results.send(cx, key, row.and_then(|row| join(&row, right.as_ref())))
        });
        joined
    }

    /// Adds the side of the foreign table. Returns the topic of its responses, their reader, and the
    /// operator that the caller attaches to this table.
    fn serve(
        &self,
        name: &str,
        receiver: &Place,
        topic: Topic,
        values: Codec<V>,
    ) -> (Topic, Place, (Place, Responder<K, V>)) {
        let mut place = receiver
            .child("respond", Some(name))
            .and(&self.place)
            .copartitioned();
        place.null_keys.extend_from_slice(&self.place.null_keys);
        let store = place.add_store(&format!("{name}-subscription-store"), Layout::KeyValue);
        let (responses, resolver) =
            place.write_internal(&format!("{name}-subscription-response-topic"));
        let on_update = Responder {
            store,
            topic: responses.name.clone(),
            keys: self.keys.clone(),
            values,
            get: self.get.clone(),
        };
        let on_subscription = on_update.clone();
        receiver.read(topic, move |cx, record| {
            on_subscription.subscribe(cx, record.key.as_ref(), record.value.as_ref())
        });
        (responses, resolver, (place, on_update))
    }
}

struct LeftRows<K, V> {
    keys: Codec<K>,
    values: Codec<V>,
    get: Getter<K, V>,
    history: LateHistory,
}

impl<K: Data, V: Data> LeftRows<K, V> {
    /// The row that the current response must meet, and its hash.
    fn at_response(
        &self,
        cx: &mut Cx<'_>,
        responses: &str,
        key: &K,
        bytes: &[u8],
    ) -> Result<(Option<V>, subscription::Hash), Fault> {
        if let Some(history) = self.history.get().filter(|_| !cx.work.has_javas_time()) {
            let time = cx.work.time_of_input(responses);
            history.forget(cx, time)?;
            if let Some(earlier) = history.at(cx, bytes, time)? {
                let row = self.values.read_nullable(earlier.as_ref(), Origin::Store)?;
                return Ok((row, subscription::hash(earlier)));
            }
        }
        let row = (self.get)(cx, key)?.map(|(row, _)| row);
        let hash = subscription::hash(self.values.write_nullable(row.as_ref())?);
        Ok((row, hash))
    }
}

/// What a changed row sends, and to which foreign keys. Source: Java's
/// `SubscriptionSendProcessorSupplier`.
fn instructions(
    is_left: bool,
    has_javas_time: bool,
    (old, new): (Option<Bytes>, Option<Bytes>),
) -> impl Iterator<Item = (Option<Bytes>, Instruction)> {
    let has_moved = old.is_some() && old != new;
    let (for_old, for_new) = if is_left || (has_moved && new.is_some()) {
        (Instruction::Delete, Some(Instruction::Respond))
    } else {
        let asks = new.is_some() || !(has_moved || has_javas_time);
        (
            Instruction::DeleteAndRespond,
            asks.then_some(Instruction::RespondIfFound),
        )
    };
    let first = has_moved.then_some((old, for_old));
    first
        .into_iter()
        .chain(for_new.map(|instruction| (new, instruction)))
}

#[derive(Clone)]
struct Responder<K, V> {
    store: StoreId,
    topic: Str,
    keys: Codec<K>,
    values: Codec<V>,
    get: Getter<K, V>,
}

impl<K: Data, V: Data> Responder<K, V> {
    fn subscribe(
        &self,
        cx: &mut Cx<'_>,
        foreign_key: Option<&Bytes>,
        value: Option<&Bytes>,
    ) -> Flow {
        let message = value.and_then(Subscription::read);
        let message =
            message.ok_or_else(|| Fault::new("it is not a subscription of a foreign-key join"))?;
        let stays = matches!(
            message.instruction,
            Instruction::Respond | Instruction::RespondIfFound
        );
        let mut found = None;
        if let Some(foreign_key) = foreign_key {
            cx.put(
                self.store,
                subscription::store_key(foreign_key, &message.key),
                stays.then(|| message.write()),
            );
            found = (self.get)(cx, &self.keys.read(foreign_key, Origin::Repartition)?)?;
        }
        let (row, time) = found.unzip();
        let is_quiet = message.instruction == Instruction::RespondIfFound && row.is_none();
        if message.instruction != Instruction::Delete && !(is_quiet && cx.work.has_javas_time()) {
            let row = self.values.write_nullable(row.as_ref().filter(|_| stays))?;
            self.respond(cx, message, row, is_quiet, time.unwrap_or(0));
        }
        Ok(())
    }

    /// Sends a changed row to all its subscribers.
    fn notify(&self, cx: &mut Cx<'_>, key: &K, row: Option<&V>) -> Flow {
        let prefix = subscription::store_key(&self.keys.write(key)?, &[]);
        let subscribers = cx
            .view()
            .range(self.store, &prefix, prefix_end(&prefix).as_deref())?;
        let row = self
            .values
            .write_nullable(row.filter(|_| !subscribers.is_empty()))?;
        for entry in subscribers {
            let subscriber = well_formed(Subscription::read(&entry.value))?;
            self.respond(cx, subscriber, row.clone(), false, 0);
        }
        Ok(())
    }

    fn respond(
        &self,
        cx: &mut Cx<'_>,
        to: Subscription,
        row: Option<Bytes>,
        is_quiet: bool,
        time_min: i64,
    ) {
        let time = client::TimestampMs(cx.timestamp().max(time_min));
        let response = Response {
            hash: to.hash,
            row,
            is_quiet,
        };
        let output = cx.emit(&self.topic, Some(to.key), Some(response.write()));
        let record = &mut output.record;
        (record.partition, record.timestamp) = (to.partition, Some(time));
    }
}
