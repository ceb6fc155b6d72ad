//! The stores of a join of two streams. Source: Java's `KStreamKStreamJoin`.

use bytes::Bytes;

use super::millis;
use super::stream_join::{LEFT, RIGHT, Within};
use crate::error::{Fault, Flow};
use crate::formats::unmatched;
use crate::graph::place::Place;
use crate::graph::{ClockId, NodeId, SlotId};
use crate::state::StoreId;
use crate::state::buffer::{Entry, well_formed};
use crate::state::layout::{self, Layout};
use crate::task::work::Cx;

/// The half of the operator that sees only bytes.
pub(super) struct Stores {
    pub node: NodeId,
    pub sides: [Side; 2],
    pub grace: i64,
    retention: i64,
    /// The largest timestamp of both sides.
    pub time: SlotId,
    pub clock: ClockId,
    pub unmatched: Option<Unmatched>,
}

pub(super) struct Side {
    pub store: StoreId,
    pub is_outer: bool,
    /// How much later a partner can be.
    pub after: i64,
    /// The largest timestamp in the store.
    pub time: SlotId,
    /// The number of the last record in the store.
    sequence: SlotId,
}

pub(super) struct Unmatched {
    pub store: StoreId,
    /// No record in the store is older.
    pub oldest: SlotId,
    /// The store is read again when the window of this timestamp has closed. As in Java, this is
    /// the last one that a scan has seen, or that of an older record which came later.
    watched: SlotId,
}

impl Stores {
    pub fn new(place: &Place, within: Within, is_outer: [bool; 2]) -> Stores {
        let (name, grace) = (&place.name, millis(within.grace));
        let retention = millis(within.before) + millis(within.after) + grace;
        let slot = |suffix: &str, initial| place.add_slot(format!("{name}:{suffix}"), initial);
        let side = |side: usize, label: &str, after| {
            let outer = if is_outer[1 - side] { "-outer" } else { "" };
            let store = place.add_store(
                &format!("{name}{outer}-{label}-join-store"),
                Layout::Join { retention },
            );
            let time = slot(&format!("{label}-time"), -1);
            place.expire_by(store, time, 0);
            Side {
                store,
                is_outer: is_outer[side],
                after: millis(after),
                time,
                sequence: slot(&format!("{label}-sequence"), 0),
            }
        };
        let sides = [
            side(LEFT, "this", within.after),
            side(RIGHT, "other", within.before),
        ];
        let unmatched = is_outer[LEFT].then(|| {
            let kind = if is_outer[RIGHT] { "outer" } else { "left" };
            let store = place.add_store(
                &format!("{name}-{kind}-shared-join-store"),
                Layout::KeyValue,
            );
            let oldest = place.add_oldest_slot(format!("{name}:oldest"), 0);
            let watched = place.add_oldest_slot(format!("{name}:watched"), i64::MAX);
            Unmatched {
                store,
                oldest,
                watched,
            }
        });
        let time = slot("time", -1);
        Stores {
            node: place.node,
            clock: place.add_clock(name, time, 0, &[sides[LEFT].store, sides[RIGHT].store]),
            sides,
            grace,
            retention,
            time,
            unmatched,
        }
    }

    pub fn keep(&self, cx: &mut Cx<'_>, side: usize, key: &[u8], value: Option<Bytes>) {
        let (side, time) = (&self.sides[side], cx.timestamp());
        let sequence = (cx.slot(side.sequence) + 1) & i64::from(i32::MAX);
        cx.set_slot(side.sequence, sequence);
        cx.raise_slot(side.time, time.min(cx.slot(self.time)));
        cx.put(
            side.store,
            layout::joined(
                layout::segment(time, self.retention),
                key,
                time,
                sequence as i32,
            ),
            value,
        );
    }

    /// The records of the other side that join the current one, oldest first.
    pub fn partners(&self, cx: &Cx<'_>, side: usize, key: &[u8]) -> Result<Vec<Entry>, Fault> {
        let (other, retention) = (&self.sides[1 - side], self.retention);
        let newest = cx.slot(other.time);
        let first =
            (cx.timestamp() - other.after).max(Layout::Join { retention }.first_kept(newest));
        let last = cx.timestamp().saturating_add(self.sides[side].after);
        let mut partners = Vec::new();
        for segment in layout::segment(first, retention)..=layout::segment(last, retention) {
            // The sequence -1 sorts after all others.
            let (from, to) = (
                layout::joined(segment, key, first, 0),
                layout::joined(segment, key, last, -1),
            );
            cx.view()
                .scan(other.store, &from, Some(&to), &mut |entry| {
                    partners.push(entry);
                    Ok(true)
                })?;
        }
        Ok(partners)
    }

    pub fn add_unmatched(&self, cx: &mut Cx<'_>, side: usize, key: &[u8], value: &[u8]) -> Flow {
        let it = self.unmatched();
        let (time, is_left) = (cx.timestamp(), side == LEFT);
        for slot in [it.oldest, it.watched] {
            cx.set_slot(slot, cx.slot(slot).min(time));
        }
        let key = unmatched::key(time, is_left, key);
        let list = cx
            .view()
            .get_with(it.store, &key, |list| Ok(list.clone()))?;
        let list = unmatched::append(list.as_ref().map(|(list, _)| &list[..]), is_left, value);
        cx.put(it.store, key, Some(well_formed(list)?));
        Ok(())
    }

    pub fn remove_unmatched(&self, cx: &mut Cx<'_>, side: usize, key: &[u8], time: i64) -> Flow {
        if let Some(it) = self
            .unmatched
            .as_ref()
            .filter(|_| self.sides[side].is_outer)
        {
            let key = unmatched::key(time, side == LEFT, key);
            if cx.view().contains(it.store, &key)? {
                cx.put(it.store, key, None);
            }
        }
        Ok(())
    }

    pub fn unmatched(&self) -> &Unmatched {
        self.unmatched
            .as_ref()
            .expect("only an outer join keeps records without a partner")
    }

    /// The shortest and the longest time after which a record without a partner is emitted.
    pub fn waits(&self) -> Option<(i64, i64)> {
        let waits = self.sides.iter().filter(|it| it.is_outer);
        let waits = waits.map(|it| it.after + self.grace + 1);
        waits.clone().min().zip(waits.max())
    }

    /// Whether the wait of the oldest record without a partner may be over.
    pub fn has_closed(&self, cx: &Cx<'_>) -> bool {
        (self.unmatched.as_ref().zip(self.waits())).is_some_and(|(it, (wait, _))| {
            cx.slot(it.oldest).saturating_add(wait) <= cx.slot(self.time)
        })
    }

    pub fn first_due(&self, cx: &Cx<'_>) -> Result<Option<i64>, Fault> {
        let (it, mut first) = (self.unmatched(), None::<i64>);
        let shortest = self.waits().map_or(0, |(it, _)| it);
        let from = cx.slot(it.oldest).to_be_bytes();
        cx.view().scan(it.store, &from, None, &mut |entry| {
            let (time, is_left, _) = well_formed(unmatched::split_key(&entry.key))?;
            let due = time.saturating_add(self.sides[usize::from(!is_left)].after + self.grace + 1);
            let due = *first.insert(first.map_or(due, |it| it.min(due)));
            Ok(time.saturating_add(shortest) < due)
        })?;
        Ok(first)
    }

    /// `time`, or an earlier time if many records without a partner would close at once.
    pub fn pause_before(&self, cx: &Cx<'_>, time: i64) -> Result<i64, Fault> {
        let it = self.unmatched();
        let (from, to) = (cx.slot(it.oldest).to_be_bytes(), time.to_be_bytes());
        let Some(key) = cx.view().pause_at(it.store, &from, &to)? else {
            return Ok(time);
        };
        let (last, ..) = well_formed(unmatched::split_key(&key))?;
        Ok(last
            .saturating_add(self.retention)
            .max(cx.slot(self.time))
            .saturating_add(1)
            .min(time))
    }

    pub fn is_open(&self, cx: &Cx<'_>, side: usize, time: i64) -> bool {
        time.saturating_add(self.sides[side].after + self.grace) >= cx.slot(self.time)
    }

    pub fn may_have_closed(&self, cx: &Cx<'_>, side: usize) -> bool {
        let watched = self.unmatched.as_ref().map(|it| cx.slot(it.watched));
        watched.is_some_and(|time| time == i64::MAX || !self.is_open(cx, side, time))
    }

    /// Removes and returns the records without a partner whose window has closed.
    pub fn take_closed(&self, cx: &mut Cx<'_>) -> Result<Vec<Entry>, Fault> {
        let it = self.unmatched();
        let (mut oldest, mut watched) = (i64::MAX, i64::MAX);
        // A side that is not outer has no entry to wait for. Java looks for one nevertheless.
        let is_done = |it: &Side| !it.is_outer && !cx.work.has_javas_time();
        let (mut closed, mut has_open) = (Vec::new(), self.sides.each_ref().map(is_done));
        let from = cx.slot(it.oldest);
        if from != i64::MAX {
            cx.view()
                .scan(it.store, &from.to_be_bytes(), None, &mut |entry| {
                    let (time, is_left, _) = well_formed(unmatched::split_key(&entry.key))?;
                    let side = usize::from(!is_left);
                    watched = time;
                    if has_open != [true; 2] && !self.is_open(cx, side, time) {
                        closed.push(entry);
                        return Ok(true);
                    }
                    oldest = oldest.min(time);
                    let was_done = has_open == [true; 2];
                    has_open[side] = true;
                    // Java looks at one more record after it has found an open window of each side.
                    let is_next_here = has_open == [true; 2]
                        && well_formed(unmatched::values(&entry.value))?.len() > 1;
                    Ok(!was_done && !is_next_here)
                })?;
        }
        cx.set_slot(it.oldest, oldest);
        cx.set_slot(it.watched, watched);
        for entry in &closed {
            cx.put(it.store, entry.key.clone(), None);
        }
        Ok(closed)
    }
}
