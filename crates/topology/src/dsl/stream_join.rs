//! Joins of two streams within a window of time. Source: Java's `KStreamKStreamJoin`.
//!
//! Each side keeps its records in a store, in which the other side looks for partners. A left or
//! outer join also keeps the records without a partner, and emits them when their window has closed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::join_stores::Stores;
use super::stream::Stream;
use crate::counters::Dropped;
use crate::data::{Data, Format, OrNull};
use crate::error::Flow;
use crate::formats::codec::{Codec, Origin};
use crate::formats::unmatched;
use crate::graph::Keeper;
use crate::graph::port::Port;
use crate::state::buffer::well_formed;
use crate::task::work::Cx;

/// How far apart the timestamps of two joined records can be.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Within {
    pub(super) before: Duration,
    pub(super) after: Duration,
    pub(super) grace: Duration,
}

impl Within {
    /// The right record is at most this much before or after the left one. There is no grace.
    pub fn of(difference: Duration) -> Within {
        Within {
            before: difference,
            after: difference,
            grace: Duration::ZERO,
        }
    }

    /// The right record is at most this much before the left one.
    pub fn before(self, before: Duration) -> Within {
        Within { before, ..self }
    }

    /// The right record is at most this much after the left one.
    pub fn after(self, after: Duration) -> Within {
        Within { after, ..self }
    }

    /// How much longer the join keeps records, for partners that come out of order.
    pub fn grace(self, grace: Duration) -> Within {
        Within { grace, ..self }
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Joins each pair of records with the same key whose timestamps are `within` each other.
    ///
    /// `formats` are those of the keys, the left values and the right values. The names of the
    /// stores and repartition topics start with `name`. Nulls are dropped and counted.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let (right, within) = (t.stream(text("right")), Within::of(SECOND));
    /// t.stream(text("in"))
    ///     .join_stream("pairs", &right, within, (Utf8, Utf8, Utf8), |a, b| format!("{a}{b}"))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1@0 right:a=x@1000 right:a=y@1001"), "a=1x");
    /// ```
    pub fn join_stream<K2, W, KF: Format, LF: Format, RF: Format, X: Data>(
        &self,
        name: &str,
        right: &Stream<K2, W>,
        within: Within,
        formats: (KF, LF, RF),
        join: impl Fn(&LF::Item, &RF::Item) -> X + Send + Sync + 'static,
    ) -> Stream<KF::Item, X>
    where
        K: OrNull<KF::Item>,
        V: OrNull<LF::Item>,
        K2: Data + OrNull<KF::Item>,
        W: Data + OrNull<RF::Item>,
    {
        self.join_stream_with_key(name, right, within, formats, move |_, left, right| {
            join(left, right)
        })
    }

    /// As [`Stream::join_stream`], and `join` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let (right, within) = (t.stream(text("right")), Within::of(SECOND));
    /// t.stream(text("in"))
    ///     .join_stream_with_key("pairs", &right, within, (Utf8, Utf8, Utf8), |key, a, b| {
    ///         format!("{a}{key}{b}")
    ///     })
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1 right:a=x"), "a=1ax");
    /// ```
    pub fn join_stream_with_key<K2, W, KF: Format, LF: Format, RF: Format, X: Data>(
        &self,
        name: &str,
        right: &Stream<K2, W>,
        within: Within,
        formats: (KF, LF, RF),
        join: impl Fn(&KF::Item, &LF::Item, &RF::Item) -> X + Send + Sync + 'static,
    ) -> Stream<KF::Item, X>
    where
        K: OrNull<KF::Item>,
        V: OrNull<LF::Item>,
        K2: Data + OrNull<KF::Item>,
        W: Data + OrNull<RF::Item>,
    {
        self.join_within(
            name,
            right,
            within,
            formats,
            [false, false],
            move |key, left, right| Some(join(key, left?, right?)),
        )
    }

    /// As [`Stream::join_stream`]. A left record without a partner is joined with `None` after its
    /// window has closed, or at once if its key is null.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let (right, within) = (t.stream(text("right")), Within::of(SECOND));
    /// t.stream(text("in"))
    ///     .left_join_stream("pairs", &right, within, (Utf8, Utf8, Utf8), |a, b| b.unwrap_or(a).clone())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1@0 b=2@0 right:a=x@1 c=3@2000"), "a=x b=2");
    /// ```
    pub fn left_join_stream<K2, W, KF: Format, LF: Format, RF: Format, X: Data>(
        &self,
        name: &str,
        right: &Stream<K2, W>,
        within: Within,
        formats: (KF, LF, RF),
        join: impl Fn(&LF::Item, Option<&RF::Item>) -> X + Send + Sync + 'static,
    ) -> Stream<K, X>
    where
        K: OrNull<KF::Item>,
        V: OrNull<LF::Item>,
        K2: Data + OrNull<KF::Item>,
        W: Data + OrNull<RF::Item>,
    {
        self.left_join_stream_with_key(name, right, within, formats, move |_, left, right| {
            join(left, right)
        })
    }

    /// As [`Stream::left_join_stream`], and `join` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let (right, within) = (t.stream(text("right")), Within::of(SECOND));
    /// t.stream(text("in"))
    ///     .left_join_stream_with_key("pairs", &right, within, (Utf8, Utf8, Utf8), |key, _, b| {
    ///         b.or(key.as_ref()).cloned()
    ///     })
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1@0 c=3@2000"), "a=a");
    /// ```
    pub fn left_join_stream_with_key<K2, W, KF: Format, LF: Format, RF: Format, X: Data>(
        &self,
        name: &str,
        right: &Stream<K2, W>,
        within: Within,
        formats: (KF, LF, RF),
        join: impl Fn(&K, &LF::Item, Option<&RF::Item>) -> X + Send + Sync + 'static,
    ) -> Stream<K, X>
    where
        K: OrNull<KF::Item>,
        V: OrNull<LF::Item>,
        K2: Data + OrNull<KF::Item>,
        W: Data + OrNull<RF::Item>,
    {
        self.join_within(
            name,
            right,
            within,
            formats,
            [true, false],
            move |key, left, right| Some(join(key, left?, right)),
        )
    }

    /// As [`Stream::left_join_stream`], for the records of both sides.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let (right, within) = (t.stream(text("right")), Within::of(SECOND));
    /// t.stream(text("in"))
    ///     .outer_join_stream("pairs", &right, within, (Utf8, Utf8, Utf8), |a, b| a.or(b).cloned())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1@0 right:b=x@1 c=3@2000"), "a=1 b=x");
    /// ```
    pub fn outer_join_stream<K2, W, KF: Format, LF: Format, RF: Format, X: Data>(
        &self,
        name: &str,
        right: &Stream<K2, W>,
        within: Within,
        formats: (KF, LF, RF),
        join: impl Fn(Option<&LF::Item>, Option<&RF::Item>) -> X + Send + Sync + 'static,
    ) -> Stream<K, X>
    where
        K: OrNull<KF::Item>,
        V: OrNull<LF::Item>,
        K2: Data + OrNull<KF::Item>,
        W: Data + OrNull<RF::Item>,
    {
        self.outer_join_stream_with_key(name, right, within, formats, move |_, left, right| {
            join(left, right)
        })
    }

    /// As [`Stream::outer_join_stream`], and `join` also sees the key.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// let (right, within) = (t.stream(text("right")), Within::of(SECOND));
    /// t.stream(text("in"))
    ///     .outer_join_stream_with_key("pairs", &right, within, (Utf8, Utf8, Utf8), |key, _, _| key.clone())
    ///     .to(text("out"));
    /// assert_eq!(run(t, "right:b=x@1 c=3@2000"), "b=b");
    /// ```
    pub fn outer_join_stream_with_key<K2, W, KF: Format, LF: Format, RF: Format, X: Data>(
        &self,
        name: &str,
        right: &Stream<K2, W>,
        within: Within,
        formats: (KF, LF, RF),
        join: impl Fn(&K, Option<&LF::Item>, Option<&RF::Item>) -> X + Send + Sync + 'static,
    ) -> Stream<K, X>
    where
        K: OrNull<KF::Item>,
        V: OrNull<LF::Item>,
        K2: Data + OrNull<KF::Item>,
        W: Data + OrNull<RF::Item>,
    {
        self.join_within(
            name,
            right,
            within,
            formats,
            [true, true],
            move |key, left, right| Some(join(key, left, right)),
        )
    }

    fn join_within<K2, W, KF: Format, LF: Format, RF: Format, O: Data + OrNull<KF::Item>, X: Data>(
        &self,
        name: &str,
        right: &Stream<K2, W>,
        within: Within,
        (keys, left_values, right_values): (KF, LF, RF),
        is_outer: [bool; 2],
        join: impl Fn(&O, Option<&LF::Item>, Option<&RF::Item>) -> Option<X> + Send + Sync + 'static,
    ) -> Stream<O, X>
    where
        K: OrNull<KF::Item>,
        V: OrNull<LF::Item>,
        K2: Data + OrNull<KF::Item>,
        W: Data + OrNull<RF::Item>,
    {
        let (keys, left_values, right_values) = (
            Codec::keys(keys),
            Codec::values(left_values),
            Codec::values(right_values),
        );
        let left = self.by_key(&format!("{name}-left"), keys.wire(), left_values.wire());
        let right = right.by_key(&format!("{name}-right"), keys.wire(), right_values.wire());
        let mut place = left
            .place
            .child("join_stream", Some(name))
            .and(&right.place)
            .copartitioned();
        place.null_keys.extend_from_slice(&right.place.null_keys);
        if is_outer[0] {
            place.keep_null_keys();
        }
        let (port, wire) = (Port::new(), keys.wire());
        let stores = Stores::new(&place, within, is_outer);
        let join = Arc::new(Join {
            stores,
            keys,
            left_values,
            right_values,
            join: Box::new(join),
            out: port.clone(),
        });
        let (on_left, on_right) = (join.clone(), join.clone());
        left.port.attach(&place, move |cx, key: K, value: V| {
            let value = value.into_nullable();
            let bytes = on_left.left_values.write_nullable(value.as_ref())?;
            on_left.add(cx, LEFT, key.into_nullable(), (value, None), bytes)
        });
        right.port.attach(&place, move |cx, key: K2, value: W| {
            let value = value.into_nullable();
            let bytes = on_right.right_values.write_nullable(value.as_ref())?;
            on_right.add(cx, RIGHT, key.into_nullable(), (None, value), bytes)
        });
        if let Some((shortest, longest)) = join.stores.waits() {
            let (clock, finder) = (join.stores.clock, join.clone());
            let keeper = Keeper {
                results: vec![place.node],
                delay: longest,
                is_inclusive: false,
                is_always_timer: false,
                due_of: Box::new(move |time| time.saturating_add(shortest)),
                first_due: Box::new(move |cx| finder.stores.first_due(cx)),
            };
            place.on_advance(clock, move |cx, time| join.advance(cx, time), Some(keeper));
        }
        Stream {
            place,
            port,
            keys: Some(wire),
            values: None,
        }
    }
}

pub(super) const LEFT: usize = 0;
pub(super) const RIGHT: usize = 1;

/// The typed half of the operator.
struct Join<K, L, R, O, X> {
    stores: Stores,
    keys: Codec<K>,
    left_values: Codec<L>,
    right_values: Codec<R>,
    join: Box<dyn Fn(&O, Option<&L>, Option<&R>) -> Option<X> + Send + Sync>,
    out: Port<O, X>,
}

type Pair<L, R> = (Option<L>, Option<R>);

impl<K: Data, L: Data, R: Data, O: Data + OrNull<K>, X: Data> Join<K, L, R, O, X> {
    /// `pair` has only the value of `side`, and `value` has its bytes.
    fn add(
        &self,
        cx: &mut Cx<'_>,
        side: usize,
        key: Option<K>,
        mut pair: Pair<L, R>,
        value: Option<Bytes>,
    ) -> Flow {
        let (stores, time) = (&self.stores, cx.timestamp());
        let this = &stores.sides[side];
        let allowed = cx.observe(stores.clock)?;
        let stream_time = cx.raise_slot(stores.time, allowed);
        if !cx.work.has_javas_time() && stores.has_closed(cx) {
            self.emit_unmatched(cx)?;
        }
        let Some(key) = key else {
            return match this.is_outer && value.is_some() {
                true => self.emit(cx, None, &pair, time),
                false => cx.skip(stores.node, Dropped::NullKey),
            };
        };
        let bytes = self.keys.write(&key)?;
        let Some(value) = value else {
            stores.keep(cx, side, &bytes, None);
            return cx.skip(stores.node, Dropped::NullValue);
        };
        if cx.work.has_javas_time() && time >= stream_time && stores.may_have_closed(cx, side) {
            self.emit_unmatched(cx)?;
        }
        let partners = stores.partners(cx, side, &bytes)?;
        // Java does not wait for the partner of a record that has come within the grace.
        let grace = if cx.work.has_javas_time() {
            0
        } else {
            stores.grace
        };
        let is_closed = time.saturating_add(this.after + grace) < stream_time;
        if partners.is_empty() && this.is_outer {
            match is_closed {
                true => self.emit(cx, Some(key.clone()), &pair, time)?,
                false => stores.add_unmatched(cx, side, &bytes, &value)?,
            }
        } else if partners.is_empty()
            && time.saturating_add(this.after + stores.grace) < stream_time
        {
            cx.skip(stores.node, Dropped::Late)?;
        }
        for partner in partners {
            stores.remove_unmatched(cx, 1 - side, &bytes, partner.timestamp)?;
            self.read(1 - side, &partner.value, &mut pair)?;
            self.emit(cx, Some(key.clone()), &pair, time.max(partner.timestamp))?;
        }
        stores.keep(cx, side, &bytes, Some(value));
        Ok(())
    }

    fn advance(&self, cx: &mut Cx<'_>, time: i64) -> Flow {
        let time = self.stores.pause_before(cx, time)?;
        cx.raise_slot(self.stores.time, time);
        self.emit_unmatched(cx)
    }

    fn emit_unmatched(&self, cx: &mut Cx<'_>) -> Flow {
        let store = self.stores.unmatched().store;
        for entry in self.stores.take_closed(cx)? {
            let (time, is_left, key) = well_formed(unmatched::split_key(&entry.key))?;
            let key = self.keys.read(&entry.key.slice_ref(key), Origin::Store)?;
            for value in well_formed(unmatched::values(&entry.value))? {
                let (value, mut pair) = (entry.value.slice_ref(value), (None, None));
                self.read(usize::from(!is_left), &value, &mut pair)?;
                cx.isolated_entry(store, (&entry.key, &value), |cx| {
                    self.emit(cx, Some(key.clone()), &pair, time)
                })?;
            }
        }
        Ok(())
    }

    fn read(&self, side: usize, value: &Bytes, pair: &mut Pair<L, R>) -> Flow {
        match side {
            LEFT => pair.0 = Some(self.left_values.read(value, Origin::Store)?),
            _ => pair.1 = Some(self.right_values.read(value, Origin::Store)?),
        }
        Ok(())
    }

    fn emit(&self, cx: &mut Cx<'_>, key: Option<K>, pair: &Pair<L, R>, time: i64) -> Flow {
        let Some(key) = O::from_nullable(key) else {
            return cx.skip(self.stores.node, Dropped::NullKey);
        };
        let value = (self.join)(&key, pair.0.as_ref(), pair.1.as_ref());
        self.out.send_at(
            cx,
            key,
            value.expect("only an outer side is emitted alone"),
            time,
        )
    }
}
