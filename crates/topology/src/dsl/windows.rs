//! Aggregates in tumbling and hopping windows, and their final results.
//!
//! The close time of an operator is its time minus the grace. A window is closed when
//! its end is not after the close time. The task commits the close time, so a window closes once.

use std::borrow::Cow;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use client::Str;
use client::typed::Long;

use super::grouped::{Fold, Grouped, aggregating, counting, reducing};
use super::millis;
use super::sliding;
use super::stream::Stream;
use super::table::{Table, Update};
use super::windowing::{Late, Windowing};
use crate::data::{Data, Format};
use crate::error::{Fault, Flow};
use crate::formats::codec::Codec;
use crate::formats::split_first_long;
use crate::formats::windowed::{TimeWindowed, Windowed};
use crate::graph::port::Port;
use crate::graph::{ClockId, Keeper};
use crate::state::buffer::{Entry, well_formed};
use crate::state::handles::{Store, WindowStore};
use crate::state::layout::{self, Layout};
use crate::task::work::Cx;

/// Windows that follow each other without overlap.
#[derive(Clone, Copy, Debug)]
pub struct Tumbling;

/// Windows that overlap.
#[derive(Clone, Copy, Debug)]
pub struct Hopping;

/// Windows that end at a record, or start right after one.
#[derive(Clone, Copy, Debug)]
pub struct Sliding;

/// Windows of one size. Start with [`Tumbling`], [`Hopping`] or [`Sliding`].
#[derive(Clone, Debug)]
#[must_use]
pub struct TimeWindows {
    pub(super) size: Duration,
    /// Sliding windows have none.
    advance: Option<Duration>,
    pub(super) grace: Duration,
    pub(super) retention: Option<Duration>,
    pub(super) late_to: Option<Str>,
}

impl Tumbling {
    /// Windows of this size, without grace.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Tumbling::of(SECOND))
    ///     .count("counts")
    ///     .updates()
    ///     .map(|it, value| (format!("{}[{}]", it.key, it.start), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 a=x@999 a=x@1000"), "a[0]=1 a[0]=2 a[1000]=1");
    /// ```
    pub fn of(size: Duration) -> TimeWindows {
        Hopping::of(size, size)
    }
}

impl Hopping {
    /// Windows of this size, of which one starts every `advance`, without grace.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Hopping::of(2 * SECOND, SECOND))
    ///     .count("counts")
    ///     .updates()
    ///     .map(|it, value| (format!("{}[{}]", it.key, it.start), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 a=x@1000"), "a[0]=1 a[0]=2 a[1000]=1");
    /// ```
    pub fn of(size: Duration, advance: Duration) -> TimeWindows {
        TimeWindows {
            advance: Some(advance),
            ..Sliding::of(size)
        }
    }
}

impl Sliding {
    /// A window for each distinct set of records that are at most `difference` apart, without
    /// grace. A window includes its end.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Sliding::of(SECOND))
    ///     .count("counts")
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}-{}]", it.key, it.start, it.end), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@5000 a=x@5400 b=x@9000"), "a[4000-5000]=1 a[4400-5400]=2 a[5001-6001]=1");
    /// ```
    pub fn of(difference: Duration) -> TimeWindows {
        TimeWindows {
            size: difference,
            advance: None,
            grace: Duration::ZERO,
            retention: None,
            late_to: None,
        }
    }
}

impl TimeWindows {
    /// How long after its end a window accepts records.
    pub fn grace(self, grace: Duration) -> TimeWindows {
        TimeWindows { grace, ..self }
    }

    /// How long after its start queries find a window. The default is the size plus the grace,
    /// and twice the size plus the grace for sliding windows.
    pub fn retention(self, retention: Duration) -> TimeWindows {
        TimeWindows {
            retention: Some(retention),
            ..self
        }
    }

    /// Writes each record that misses a window to this topic, in the formats of the group.
    pub fn late_to(self, topic: impl Into<Str>) -> TimeWindows {
        TimeWindows {
            late_to: Some(topic.into()),
            ..self
        }
    }
}

/// Grouped records in time windows.
#[derive(Clone)]
#[must_use = "nothing aggregates these records: call `count`, `reduce` or `aggregate`"]
pub struct TimeGrouped<K, V> {
    grouped: Grouped<K, V>,
    windows: TimeWindows,
}

/// An aggregate for each key and window. As a [`Table`], it gives every update.
#[derive(Clone)]
pub struct WindowedTable<K, V> {
    pub(super) table: Table<Windowed<K>, V>,
    pub(super) finals: Port<Windowed<K>, V>,
    pub(super) store: WindowStore<K, V>,
    pub(super) clock: ClockId,
}

impl<K, V> Deref for WindowedTable<K, V> {
    type Target = Table<Windowed<K>, V>;

    fn deref(&self) -> &Table<Windowed<K>, V> {
        &self.table
    }
}

impl<K: Data, V: Data> WindowedTable<K, V> {
    /// The final result of each window, once, when the window closes.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Tumbling::of(SECOND))
    ///     .count("counts")
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}]", it.key, it.start), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 a=x@1 a=x@1000"), "a[0]=2");
    /// ```
    pub fn on_close(&self) -> Stream<Windowed<K>, V> {
        let place = self.table.place.child("on_close", None);
        place.graph.edit(|graph| {
            if let Some(keeper) = &mut graph.clocks[self.clock.index].keeper {
                keeper.results.push(place.node);
            }
        });
        let port = self
            .finals
            .then(&place, |cx, out, key, value| out.send(cx, key, value));
        Stream {
            place,
            port,
            keys: Some(self.table.keys.wire()),
            values: Some(self.store.0.values.wire()),
        }
    }

    /// The store, for queries.
    #[must_use]
    pub fn windows(&self) -> WindowStore<K, V> {
        WindowStore(self.store.0.of_graph(&self.table.place.graph))
    }
}

impl<K: Data, V: Data> Grouped<K, V> {
    /// Divides the records of each key by their timestamps.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Tumbling::of(SECOND).grace(SECOND))
    ///     .count("counts")
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}]", it.key, it.start), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 a=x@1500 a=x@1 a=x@2000"), "a[0]=2");
    /// ```
    pub fn window(&self, windows: TimeWindows) -> TimeGrouped<K, V> {
        TimeGrouped {
            grouped: self.clone(),
            windows,
        }
    }
}

impl<K: Data, V: Data> TimeGrouped<K, V> {
    /// As [`Grouped::count`], for each window.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Tumbling::of(SECOND))
    ///     .count("counts")
    ///     .updates()
    ///     .map(|it, value| (format!("{}[{}]", it.key, it.start), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 a=x@1"), "a[0]=1 a[0]=2");
    /// ```
    pub fn count(&self, name: &str) -> WindowedTable<K, i64> {
        self.fold("count", name, Codec::values(Long), counting())
    }

    /// As [`Grouped::reduce`], for each window.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Tumbling::of(SECOND))
    ///     .reduce("largest", String::max)
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}]", it.key, it.start), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=2@0 a=1@1 a=1@1000"), "a[0]=2");
    /// ```
    pub fn reduce(
        &self,
        name: &str,
        reduce: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> WindowedTable<K, V> {
        self.fold(
            "reduce",
            name,
            self.grouped.values.clone(),
            reducing(reduce),
        )
    }

    /// As [`Grouped::aggregate`], for each window.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .window(Tumbling::of(SECOND))
    ///     .aggregate("all", Utf8, String::new, |_, value, all| all + &value)
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}]", it.key, it.start), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1@0 a=2@1 a=3@1000"), "a[0]=12");
    /// ```
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        values: impl Format<Item = A>,
        initial: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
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
    ) -> WindowedTable<K, A> {
        let (windows, grouped) = (&self.windows, &self.grouped);
        let place = grouped.aggregate_place(kind, name);
        let store = Store::new(name, grouped.keys.clone(), values);
        let Some(advance) = windows.advance.map(millis) else {
            return sliding::aggregate(place, grouped, windows, store, fold);
        };
        let (size, grace) = (millis(windows.size), millis(windows.grace));
        let retention = windows.retention.map_or(size + grace, millis);
        place.require(size > 0, "the windows are shorter than a millisecond");
        place.require(
            (1..=size).contains(&advance),
            "the windows must advance by at least a millisecond, and by at most their size",
        );
        place.require(
            retention >= size + grace,
            "the retention is shorter than the size plus the grace",
        );
        let layout = Layout::Windows {
            size,
            advance,
            retention,
        };
        let common = Windowing::new(&place, store, layout, grace);
        let late = Late::new(&place, windows.late_to.clone(), grouped);
        let operator = Arc::new(Operator {
            common,
            layout,
            size,
            advance,
            grace,
        });
        let (adder, idler, getter) = (operator.clone(), operator.clone(), operator.clone());
        grouped.port.attach(&place, move |cx, key, value| {
            adder.add(cx, key, value, &fold, &late)
        });
        let (rounder, finder) = (operator.clone(), operator.clone());
        let keeper = Keeper {
            results: Vec::new(),
            delay: size + grace,
            is_inclusive: false,
            is_always_timer: false,
            due_of: Box::new(move |time| rounder.due(rounder.first_ending_after(time))),
            first_due: Box::new(move |cx| finder.first_due(cx)),
        };
        place.on_advance(
            operator.common.clock,
            move |cx, time| idler.advance(cx, time),
            Some(keeper),
        );
        let keys = Codec::keys(TimeWindowed::new(grouped.keys.clone(), windows.size));
        operator.common.table(
            place,
            keys,
            Arc::new(move |cx, window| getter.get(cx, window)),
        )
    }
}

struct Operator<K, A> {
    common: Windowing<K, A>,
    layout: Layout,
    size: i64,
    advance: i64,
    grace: i64,
}

impl<K: Data, A: Data> Operator<K, A> {
    fn add<V: Data>(
        &self,
        cx: &mut Cx<'_>,
        key: K,
        value: V,
        fold: &impl Fold<K, V, A>,
        late: &Late<V>,
    ) -> Flow {
        let (time, bytes) = (cx.timestamp(), self.common.store.keys.write(&key)?);
        let allowed = cx.observe(self.common.clock)?;
        let close_time = cx.slot(self.common.close_time).max(allowed - self.grace);
        let last = time - time % self.advance;
        let first = self.first_ending_after(time);
        let mut start = first.max(self.first_ending_after(close_time));
        if start > first {
            late.report(cx, &bytes, &value)?;
        }
        while start < last {
            self.update(
                cx,
                start,
                &bytes,
                Cow::Borrowed(&key),
                Cow::Borrowed(&value),
                fold,
            )?;
            start += self.advance;
        }
        if start == last {
            self.update(cx, start, &bytes, Cow::Owned(key), Cow::Owned(value), fold)?;
        }
        self.close(cx, close_time)
    }

    fn update<V: Data>(
        &self,
        cx: &mut Cx<'_>,
        start: i64,
        bytes: &[u8],
        key: Cow<'_, K>,
        value: Cow<'_, V>,
        fold: &impl Fold<K, V, A>,
    ) -> Flow {
        let Windowing {
            id,
            store,
            updates,
            old_values,
            ..
        } = &self.common;
        let local = layout::window(start, bytes);
        let (sum, time) = cx.view().get(*id, &local, &store.values)?.unzip();
        let time = cx.timestamp().max(time.unwrap_or(0));
        let old = sum.as_ref().filter(|_| old_values.is_raised()).cloned();
        let new = fold(&key, value, sum);
        cx.put_at(*id, local, Some(store.values.write(&new)?), time);
        if !updates.is_used() {
            return Ok(());
        }
        updates.send_at(
            cx,
            self.window(key.into_owned(), start),
            Update {
                new: Some(new),
                old,
            },
            time,
        )
    }

    fn advance(&self, cx: &mut Cx<'_>, time: i64) -> Flow {
        let (closed, mut close_time) = (cx.slot(self.common.close_time), time - self.grace);
        let [from, to] = [closed, close_time].map(|it| self.first_ending_after(it).to_be_bytes());
        if self.common.finals.is_used()
            && let Some(key) = cx.view().pause_at(self.common.id, &from, &to)?
        {
            close_time = well_formed(split_first_long(&key))?.0 + self.size;
        }
        self.close(cx, close_time)
    }

    /// Raises the close time, and emits the windows that it passes.
    fn close(&self, cx: &mut Cx<'_>, close_time: i64) -> Flow {
        let Windowing { id, finals, .. } = &self.common;
        let from = self.first_ending_after(cx.slot(self.common.close_time));
        let to = self.first_ending_after(cx.raise_slot(self.common.close_time, close_time));
        if from == to || !finals.is_used() {
            return Ok(());
        }
        let mut closing = cx
            .view()
            .range(*id, &from.to_be_bytes(), Some(&to.to_be_bytes()))?;
        if !cx.work.has_javas_time() {
            closing.sort_by_key(|it| (split_first_long(&it.key).map(|it| it.0), it.timestamp));
        }
        for entry in closing {
            let (start, key) = well_formed(split_first_long(&entry.key))?;
            let window = self.window(entry.key.slice_ref(key), start);
            self.common
                .emit_final(cx, &window, &entry, entry.timestamp)?;
        }
        Ok(())
    }

    /// An expired window is not found, whether or not a commit has deleted it.
    fn get(&self, cx: &Cx<'_>, window: &Windowed<K>) -> Result<Option<(A, i64)>, Fault> {
        let Windowing { id, store, .. } = &self.common;
        let time = cx.slot(self.common.close_time).saturating_add(self.grace);
        if window.start < self.layout.first_kept(time) {
            return Ok(None);
        }
        let local = layout::window(window.start, &store.keys.write(&window.key)?);
        cx.view().get(*id, &local, &store.values)
    }

    /// The start of the first window whose end is after `time`.
    fn first_ending_after(&self, time: i64) -> i64 {
        let latest = time.saturating_sub(self.size - self.advance).max(0);
        latest - latest % self.advance
    }

    /// The time at which the window with this start closes.
    fn due(&self, start: i64) -> i64 {
        start.saturating_add(self.size + self.grace)
    }

    fn first_due(&self, cx: &Cx<'_>) -> Result<Option<i64>, Fault> {
        let from = self.first_ending_after(cx.slot(self.common.close_time));
        let first = cx
            .view()
            .first(self.common.id, &from.to_be_bytes(), None, 1)?
            .pop();
        let due = |it: Entry| Ok(self.due(well_formed(split_first_long(&it.key))?.0));
        first.map(due).transpose()
    }

    fn window<T>(&self, key: T, start: i64) -> Windowed<T> {
        Windowed {
            key,
            start,
            end: start.saturating_add(self.size),
        }
    }
}
