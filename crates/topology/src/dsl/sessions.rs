//! Aggregates in sessions: runs of records of one key with at most a gap between them.
//!
//! The close time is the operator's time minus the gap and the grace. A session is closed when
//! its end is not after the close time. It then merges with no other.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::Str;
use client::typed::Long;

use super::grouped::{Fold, Grouped, aggregating, counting, reducing};
use super::millis;
use super::table::Update;
use super::windowing::{Late, Windowing};
use super::windows::WindowedTable;
use crate::data::{Data, Format};
use crate::error::{Fault, Flow};
use crate::formats::codec::{Codec, Origin};
use crate::formats::windowed::{SessionWindowed, Windowed};
use crate::graph::Keeper;
use crate::state::buffer::well_formed;
use crate::state::handles::Store;
use crate::state::layout::{self, Layout};
use crate::task::work::Cx;

/// The settings of sessions.
#[derive(Clone, Debug)]
#[must_use]
pub struct Session {
    gap: Duration,
    grace: Duration,
    late_to: Option<Str>,
}

impl Session {
    /// Records of a key that are at most `gap` apart are in one session. There is no grace.
    pub fn with_gap(gap: Duration) -> Session {
        Session {
            gap,
            grace: Duration::ZERO,
            late_to: None,
        }
    }

    /// How long after its end and the gap a session accepts records.
    pub fn grace(self, grace: Duration) -> Session {
        Session { grace, ..self }
    }

    /// Writes each late record to this topic, in the formats of the group.
    pub fn late_to(self, topic: impl Into<Str>) -> Session {
        Session {
            late_to: Some(topic.into()),
            ..self
        }
    }
}

/// Grouped records in sessions.
#[derive(Clone)]
#[must_use = "nothing aggregates these records: call `count`, `reduce` or `aggregate`"]
pub struct SessionGrouped<K, V> {
    grouped: Grouped<K, V>,
    session: Session,
}

impl<K: Data, V: Data> Grouped<K, V> {
    /// Divides the records of each key at its pauses. A session that grows or merges is deleted,
    /// and a new one replaces it.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .sessions(Session::with_gap(SECOND))
    ///     .count("visits")
    ///     .updates()
    ///     .map(|it, value| (format!("{}[{}-{}]", it.key, it.start, it.end), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 a=x@900"), "a[0-0]=1 a[0-900]=2");
    /// ```
    pub fn sessions(&self, session: Session) -> SessionGrouped<K, V> {
        SessionGrouped {
            grouped: self.clone(),
            session,
        }
    }
}

impl<K: Data, V: Data> SessionGrouped<K, V> {
    /// As [`Grouped::count`], for each session.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .sessions(Session::with_gap(SECOND))
    ///     .count("visits")
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}-{}]", it.key, it.start, it.end), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=x@0 a=x@900 a=x@5000"), "a[0-900]=2");
    /// ```
    pub fn count(&self, name: &str) -> WindowedTable<K, i64> {
        let merge = reducing(|sum: i64, count| sum + count);
        self.fold("count", name, Codec::values(Long), counting(), merge)
    }

    /// As [`Grouped::reduce`], for each session. `reduce` also merges sessions.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .sessions(Session::with_gap(SECOND))
    ///     .reduce("largest", String::max)
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}-{}]", it.key, it.start, it.end), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=2@0 a=1@900 a=1@5000"), "a[0-900]=2");
    /// ```
    pub fn reduce(
        &self,
        name: &str,
        reduce: impl Fn(V, V) -> V + Send + Sync + 'static,
    ) -> WindowedTable<K, V> {
        let add = Arc::new(reduce);
        let merge = add.clone();
        let (add, merge) = (
            reducing(move |a, b| add(a, b)),
            reducing(move |a, b| merge(a, b)),
        );
        self.fold("reduce", name, self.grouped.values.clone(), add, merge)
    }

    /// As [`Grouped::aggregate`], for each session. `merge` adds each session that a record
    /// touches to `initial()`, from the oldest to the newest. It gets the result so far first.
    ///
    /// ```
    /// # use ottla_topology::{example::*, *};
    /// # let t = Topology::new("app");
    /// t.stream(text("in")).group_by_key("by-key", Utf8, Utf8)
    ///     .sessions(Session::with_gap(SECOND))
    ///     .aggregate("all", Utf8, String::new, |_, value, all| all + &value, |_, a, b| a + &b)
    ///     .on_close()
    ///     .map(|it, value| (format!("{}[{}-{}]", it.key, it.start, it.end), value.to_string()))
    ///     .to(text("out"));
    /// assert_eq!(run(t, "a=1@0 a=2@900 a=3@5000"), "a[0-900]=12");
    /// ```
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        values: impl Format<Item = A>,
        initial: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
        merge: impl Fn(&K, A, A) -> A + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
        let initial = Arc::new(initial);
        let empty = initial.clone();
        let merge = aggregating(
            move || empty(),
            move |key, session, sum| merge(key, sum, session),
        );
        self.fold(
            "aggregate",
            name,
            Codec::values(values),
            aggregating(move || initial(), add),
            merge,
        )
    }

    fn fold<A: Data>(
        &self,
        kind: &'static str,
        name: &str,
        values: Codec<A>,
        add: impl Fold<K, V, A>,
        merge: impl Fold<K, A, A>,
    ) -> WindowedTable<K, A> {
        let grouped = &self.grouped;
        let place = grouped.aggregate_place(kind, name);
        let gap = millis(self.session.gap);
        place.require(gap > 0, "the gap is shorter than a millisecond");
        let retention = gap + millis(self.session.grace);
        let store = Store::new(name, grouped.keys.clone(), values);
        let common = Windowing::new(&place, store, Layout::Sessions { retention }, retention);
        let late = Late::new(&place, self.session.late_to.clone(), grouped);
        let operator = Arc::new(Operator {
            common,
            gap,
            retention,
        });
        let (adder, idler, getter) = (operator.clone(), operator.clone(), operator.clone());
        grouped.port.attach(&place, move |cx, key, value| {
            adder.add(cx, key, value, &add, &merge, &late)
        });
        let (clock, closed) = (operator.common.clock, operator.common.close_time);
        let (finder, due) = (operator.clone(), move |end: i64| {
            end.saturating_add(retention)
        });
        let keeper = Keeper {
            results: Vec::new(),
            delay: retention + 1,
            is_inclusive: true,
            is_always_timer: false,
            due_of: Box::new(due),
            first_due: Box::new(move |cx| {
                Ok(finder.common.first_end(cx, cx.slot(closed) + 1)?.map(due))
            }),
        };
        place.on_advance(clock, move |cx, time| idler.advance(cx, time), Some(keeper));
        let keys = Codec::keys(SessionWindowed(grouped.keys.clone()));
        operator.common.table(
            place,
            keys,
            Arc::new(move |cx, window| getter.get(cx, window)),
        )
    }
}

struct Operator<K, A> {
    common: Windowing<K, A>,
    gap: i64,
    retention: i64,
}

impl<K: Data, A: Data> Operator<K, A> {
    fn add<V: Data>(
        &self,
        cx: &mut Cx<'_>,
        key: K,
        value: V,
        add: &impl Fold<K, V, A>,
        merge: &impl Fold<K, A, A>,
        late: &Late<V>,
    ) -> Flow {
        let Windowing {
            id,
            store,
            updates,
            finals,
            old_values,
            ..
        } = &self.common;
        let (time, bytes) = (cx.timestamp(), store.keys.write(&key)?);
        let (allowed, closed) = (
            cx.observe(self.common.clock)?,
            cx.slot(self.common.close_time),
        );
        let touched = self.touched(cx, &bytes, closed)?;
        let alone = Windowed {
            key: &bytes[..],
            start: time,
            end: time,
        };
        let mut window = alone.clone();
        for (session, _) in &touched {
            (window.start, window.end) =
                (window.start.min(session.start), window.end.max(session.end));
        }
        if window.end < closed {
            return late.report(cx, &bytes, &value);
        }
        // Java accepts a session that ends at the close time. It closes at once, unless it has had
        // its final result already.
        let mut closes_now = window.end == closed && finals.is_used();
        if closes_now && cx.view().contains(*id, &layout::session(&window))? {
            late.report(cx, &bytes, &value)?;
            closes_now = false;
        }
        let (mut sum, mut old) = (None, None);
        for (session, part) in touched {
            let previous = old_values.is_raised().then(|| part.clone());
            sum = Some(merge(&key, Cow::Owned(part), sum));
            if window == alone {
                old = previous;
            } else {
                self.put(cx, &session.with_key(&bytes[..]), None);
                let deletion = Update {
                    new: None,
                    old: previous,
                };
                updates.send_at(cx, session.with_key(key.clone()), deletion, session.end)?;
            }
        }
        let new = add(&key, Cow::Owned(value), sum);
        self.put(cx, &window, Some(store.values.write(&new)?));
        let last = closes_now.then(|| (window.with_key(key.clone()), new.clone()));
        updates.send_at(
            cx,
            window.with_key(key),
            Update {
                new: Some(new),
                old,
            },
            window.end,
        )?;
        match last {
            Some((window, result)) => finals.send(cx, window, result),
            None => self.close(cx, allowed - self.retention),
        }
    }

    /// The open sessions of a key that are within the gap of the current record, oldest first.
    fn touched(
        &self,
        cx: &Cx<'_>,
        key: &[u8],
        closed: i64,
    ) -> Result<Vec<(Windowed<()>, A)>, Fault> {
        let time = cx.timestamp();
        let (from, to) = layout::sessions_of(key, (time - self.gap).max(closed.saturating_add(1)));
        let mut sessions = Vec::new();
        for entry in cx.view().range(self.common.id, &from, Some(&to))? {
            let session = well_formed(layout::split_session(&entry.key))?.with_key(());
            if session.start <= time.saturating_add(self.gap) {
                sessions.push((
                    session,
                    self.common.store.values.read(&entry.value, Origin::Store)?,
                ));
            }
        }
        Ok(sessions)
    }

    fn put(&self, cx: &mut Cx<'_>, window: &Windowed<&[u8]>, value: Option<Bytes>) {
        cx.put(
            self.common.id,
            layout::session_index(window),
            value.as_ref().map(|_| Bytes::new()),
        );
        cx.put(self.common.id, layout::session(window), value);
    }

    fn advance(&self, cx: &mut Cx<'_>, time: i64) -> Flow {
        let close_time = time - self.retention;
        let ends = cx.slot(self.common.close_time) + 1..close_time;
        let pause = self.common.pause_among(cx, ends)?;
        self.close(cx, pause.unwrap_or(close_time))
    }

    /// Raises the close time, and emits the sessions that it passes.
    fn close(&self, cx: &mut Cx<'_>, close_time: i64) -> Flow {
        let from = cx.slot(self.common.close_time) + 1;
        let to = cx.raise_slot(self.common.close_time, close_time) + 1;
        self.common
            .emit_ending(cx, from..to, |window, _| window.end)
    }

    /// A closed session is not found, whether or not a commit has deleted it.
    fn get(&self, cx: &Cx<'_>, window: &Windowed<K>) -> Result<Option<(A, i64)>, Fault> {
        let Windowing { id, store, .. } = &self.common;
        if window.end <= cx.slot(self.common.close_time) {
            return Ok(None);
        }
        let key = store.keys.write(&window.key)?;
        let found = cx.view().get(
            *id,
            &layout::session(&window.with_key(&key[..])),
            &store.values,
        )?;
        Ok(found.map(|(value, _)| (value, window.end)))
    }
}
