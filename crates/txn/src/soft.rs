//! State that a new leader derives from the log, or can do without.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;
use types::{Mono, TimestampMs};

use crate::requests::Change;
use crate::transaction::Partitions;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Soft {
    /// Exactly the prepared transactions.
    pub(crate) ending: BTreeMap<Str, Ending>,
    pub(crate) timers: Timers,
    pub(crate) expire_at: Mono,
    /// The next id, while a search for expired ones is under way.
    pub(crate) expire_from: Option<Str>,
    /// The time for trimming with which the last such search began.
    pub(crate) trim_before: Option<TimestampMs>,
}

/// A prepared transaction. Either one order of markers is under way, or [`Timer::Markers`] is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Ending {
    pub missing: Partitions,
    pub failures: u32,
    /// Decided in this order when the transaction is complete.
    pub waiting: Vec<Change>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Timer {
    /// The ongoing transaction is aborted.
    Timeout,
    /// The missing markers are ordered again.
    Markers,
    /// The waiting requests of brokers are refused. Other transactions queue behind them.
    Brokers,
    /// The waiting requests of producers are refused.
    Producers,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Timers {
    by_time: BTreeSet<(Mono, (Timer, Str))>,
    by_name: BTreeMap<(Timer, Str), Mono>,
}

impl Timers {
    /// A timer that is already set keeps its time.
    pub fn set(&mut self, timer: Timer, id: &Str, at: Mono) {
        let at = *self.by_name.entry((timer, id.clone())).or_insert(at);
        self.by_time.insert((at, (timer, id.clone())));
    }

    pub fn cancel(&mut self, timer: Timer, id: &Str) {
        if let Some((name, at)) = self.by_name.remove_entry(&(timer, id.clone())) {
            self.by_time.remove(&(at, name));
        }
    }

    pub fn next(&self) -> Option<Mono> {
        self.by_time.first().map(|(at, _)| *at)
    }

    pub fn pop_due(&mut self, now: Mono) -> Option<(Timer, Str)> {
        self.next().filter(|at| *at <= now)?;
        let (_, name) = self.by_time.pop_first()?;
        self.by_name.remove(&name);
        Some(name)
    }
}
