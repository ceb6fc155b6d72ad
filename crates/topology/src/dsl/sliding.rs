//! Aggregates in sliding windows (KIP-450). Source: Java's `KStreamSlidingWindowAggregate`.
//!
//! A record has a *left* window, which ends at it, and a *right* window, which starts a millisecond
//! after it. A window exists once it has a record. A new window starts as a copy of a neighbour with
//! the same records. The timestamp of a window is that of its newest record.
//!
//! The close time is the operator's time minus the grace. A window is closed when its end is before
//! the close time.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

use super::grouped::{Fold, Grouped};
use super::millis;
use super::table::Update;
use super::windowing::{Late, Windowing};
use super::windows::{TimeWindows, WindowedTable};
use crate::data::Data;
use crate::error::{Fault, Flow};
use crate::formats::codec::{Codec, Origin};
use crate::formats::windowed::{TimeWindowed, Windowed};
use crate::graph::Keeper;
use crate::graph::place::Place;
use crate::state::buffer::well_formed;
use crate::state::handles::Store;
use crate::state::layout::{self, Layout};
use crate::task::work::Cx;

pub(super) fn aggregate<K: Data, V: Data, A: Data>(
    place: Place,
    grouped: &Grouped<K, V>,
    windows: &TimeWindows,
    store: Store<K, A>,
    fold: impl Fold<K, V, A>,
) -> WindowedTable<K, A> {
    let (size, grace) = (millis(windows.size), millis(windows.grace));
    let retention = windows.retention.map_or(2 * size + grace, millis);
    place.require(size > 0, "the windows are shorter than a millisecond");
    place.require(
        retention >= 2 * size + grace,
        "the retention is shorter than twice the size plus the grace",
    );
    let layout = Layout::Sliding { size, retention };
    let common = Windowing::new(&place, store, layout, grace);
    let (clock, closed) = (common.clock, common.close_time);
    let late = Late::new(&place, windows.late_to.clone(), grouped);
    let operator = Arc::new(Operator {
        common,
        layout,
        size,
        grace,
    });
    let (adder, idler, getter) = (operator.clone(), operator.clone(), operator.clone());
    grouped.port.attach(&place, move |cx, key, value| {
        adder.add(cx, &key, &value, &fold, &late)
    });
    let (finder, due) = (operator.clone(), move |end: i64| {
        end.saturating_add(grace + 1)
    });
    let keeper = Keeper {
        results: Vec::new(),
        delay: size + grace + 1,
        is_inclusive: false,
        is_always_timer: false,
        due_of: Box::new(due),
        first_due: Box::new(move |cx| Ok(finder.common.first_end(cx, cx.slot(closed))?.map(due))),
    };
    place.on_advance(clock, move |cx, time| idler.advance(cx, time), Some(keeper));
    let keys = Codec::keys(TimeWindowed::new(grouped.keys.clone(), windows.size));
    (operator.common).table(
        place,
        keys,
        Arc::new(move |cx, window| getter.get(cx, window)),
    )
}

struct Operator<K, A> {
    common: Windowing<K, A>,
    layout: Layout,
    size: i64,
    grace: i64,
}

/// A window as the store had it before the current record.
struct Stored {
    start: i64,
    value: Bytes,
    newest: i64,
}

/// A write that a record causes.
enum Step<'a> {
    /// Adds the record to the value of the second window, and stores that under this start.
    Add(i64, Option<&'a Stored>),
    /// Stores this window as the right window of the record.
    Right(&'a Stored),
}

impl<K: Data, A: Data> Operator<K, A> {
    fn add<V: Data>(
        &self,
        cx: &mut Cx<'_>,
        key: &K,
        value: &V,
        fold: &impl Fold<K, V, A>,
        late: &Late<V>,
    ) -> Flow {
        let (time, bytes) = (cx.timestamp(), self.common.store.keys.write(key)?);
        if time > i64::MAX / 2 {
            return Err(Fault::new(format_args!(
                "the timestamp {time} is too large for a sliding window"
            )));
        }
        let allowed = cx.observe(self.common.clock)?;
        let close_time = cx.slot(self.common.close_time).max(allowed - self.grace);
        if time.max(self.size) < close_time {
            late.report(cx, &bytes, value)?;
        }
        if time + self.size < close_time {
            return Ok(());
        }
        let stored = self.around(cx, &bytes, close_time)?;
        let steps = match time < self.size {
            true => early_steps(time, &stored),
            false => steps(time, self.size, &stored),
        };
        let read = |it: &Stored| self.common.store.values.read(&it.value, Origin::Store);
        for step in steps {
            match step {
                Step::Add(start, _) if start + self.size < close_time => {}
                Step::Add(start, base) => {
                    let sum = base.map(read).transpose()?;
                    let is_own = base.is_some_and(|it| it.start == start);
                    let old = sum
                        .as_ref()
                        .filter(|_| is_own && self.common.old_values.is_raised())
                        .cloned();
                    let newest = base
                        .filter(|_| is_own)
                        .map_or(time, |it| it.newest.max(time));
                    self.put(
                        cx,
                        (key, &bytes),
                        start,
                        (fold(key, Cow::Borrowed(value), sum), old),
                        newest,
                    )?;
                }
                Step::Right(base) => self.put(
                    cx,
                    (key, &bytes),
                    time + 1,
                    (read(base)?, None),
                    base.newest,
                )?,
            }
        }
        self.close(cx, close_time)
    }

    /// The windows of a key that can matter to the current record, oldest first.
    fn around(&self, cx: &Cx<'_>, key: &[u8], close_time: i64) -> Result<Vec<Stored>, Fault> {
        let (time, mut found) = (cx.timestamp(), Vec::new());
        let kept = self.layout.first_kept(close_time + self.grace);
        let (from, _) = layout::sessions_of(key, (time - self.size).max(kept));
        let (to, _) = layout::sessions_of(key, time + self.size + 2);
        for entry in cx.view().range(self.common.id, &from, Some(&to))? {
            found.push(Stored {
                start: well_formed(layout::split_session(&entry.key))?.start,
                value: entry.value,
                newest: entry.timestamp,
            });
        }
        Ok(found)
    }

    fn put(
        &self,
        cx: &mut Cx<'_>,
        (key, bytes): (&K, &[u8]),
        start: i64,
        (new, old): (A, Option<A>),
        newest: i64,
    ) -> Flow {
        let window = Windowed {
            key: bytes,
            start,
            end: start + self.size,
        };
        let (id, value) = (self.common.id, self.common.store.values.write(&new)?);
        cx.put_at(
            id,
            layout::session_index(&window),
            Some(Bytes::new()),
            newest,
        );
        cx.put_at(id, layout::session(&window), Some(value), newest);
        let update = Update {
            new: Some(new),
            old,
        };
        self.common
            .updates
            .send_at(cx, window.with_key(key.clone()), update, newest)
    }

    fn advance(&self, cx: &mut Cx<'_>, time: i64) -> Flow {
        let close_time = time - self.grace;
        let pause = self
            .common
            .pause_among(cx, cx.slot(self.common.close_time)..close_time)?;
        self.close(cx, pause.map_or(close_time, |end| end + 1))
    }

    /// Raises the close time, and emits the windows that it passes.
    fn close(&self, cx: &mut Cx<'_>, close_time: i64) -> Flow {
        let from = cx.slot(self.common.close_time);
        let to = cx.raise_slot(self.common.close_time, close_time);
        self.common
            .emit_ending(cx, from..to, |_, entry| entry.timestamp)
    }

    /// An expired window is not found, whether or not a commit has deleted it.
    fn get(&self, cx: &Cx<'_>, window: &Windowed<K>) -> Result<Option<(A, i64)>, Fault> {
        let Windowing { id, store, .. } = &self.common;
        let time = cx.slot(self.common.close_time).saturating_add(self.grace);
        if window.end < self.layout.first_kept(time) {
            return Ok(None);
        }
        let key = store.keys.write(&window.key)?;
        cx.view().get(
            *id,
            &layout::session(&window.with_key(&key[..])),
            &store.values,
        )
    }
}

/// The writes for a record at `time`, in Java's order.
fn steps(time: i64, size: i64, stored: &[Stored]) -> Vec<Step<'_>> {
    let has = |start: i64| stored.iter().any(|it| it.start == start);
    let covering = || {
        stored
            .iter()
            .rev()
            .filter(|it| (time - size..=time).contains(&it.start))
    };
    let mut steps: Vec<_> = covering().map(|it| Step::Add(it.start, Some(it))).collect();
    let left = covering().find(|it| it.start == time - size);
    if left.is_some_and(|it| it.newest == time) {
        // An earlier record with this timestamp has made all windows.
        return steps;
    }
    let before = stored.iter().rfind(|it| it.start < time - size);
    if let Some(previous) = before.or(left).map(|it| it.newest)
        && !has(previous + 1)
        && previous + 1 + size >= time
    {
        steps.push(Step::Add(previous + 1, None));
    }
    if left.is_none() {
        steps.push(Step::Add(
            time - size,
            before.filter(|it| it.newest >= time - size),
        ));
    }
    let last = covering().find(|it| it.start > time - size);
    steps.extend(
        last.filter(|it| it.newest > time && !has(time + 1))
            .map(Step::Right),
    );
    steps
}

/// As [`steps`], for a record whose left window would start before 0. The window from 0 stands for it.
fn early_steps(time: i64, stored: &[Stored]) -> Vec<Step<'_>> {
    let has = |start: i64| stored.iter().any(|it| it.start == start);
    let first = stored.first().filter(|it| it.start == 0);
    let covering = || stored.iter().filter(|it| (1..=time).contains(&it.start));
    let mut steps: Vec<_> = covering().map(|it| Step::Add(it.start, Some(it))).collect();
    let last = covering().next_back().or(first);
    steps.extend(
        last.filter(|it| it.newest > time && !has(time + 1))
            .map(Step::Right),
    );
    if let Some(previous) = first
        .map(|it| it.newest)
        .filter(|it| *it < time && !has(it + 1))
    {
        steps.push(Step::Add(previous + 1, None));
    }
    steps.push(Step::Add(0, first));
    steps
}
