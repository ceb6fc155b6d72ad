//! Shows operators the unfinished records.

use std::ops::Range;
use std::time::Duration;

use protocol::Str;
use types::Now;

use super::window::{Run, State, Wait};
use super::{NEVER, Selection, SharePartition};
use crate::DeliveryState;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InFlight {
    pub offsets: Range<i64>,
    pub state: DeliveryState,
    pub delivery_count: i16,
    /// Empty unless the records are acquired.
    pub member: Str,
    pub held: Duration,
    /// Until the lock, the back-off or the delay ends.
    pub remaining: Duration,
}

impl SharePartition {
    #[must_use]
    pub fn in_flight(&self, now: Now) -> Vec<InFlight> {
        let unfinished = self.window.runs().iter().filter(|run| !run.is_finished());
        rows(now, unfinished.map(|run| (run, run.first..run.end)))
    }

    /// The offsets that wait for an operator, because their delay cannot be read.
    pub fn held(&self) -> impl Iterator<Item = Range<i64>> {
        let runs = self.window.runs().iter();
        let held = runs.filter(|run| run.wait() == Some(Wait::Date(NEVER)));
        held.map(|run| run.first..run.end)
    }

    /// The records that a release of `selection` would make available.
    #[must_use]
    pub fn selected(&self, now: Now, selection: &Selection) -> Vec<InFlight> {
        let parts = selection.offsets.iter().flat_map(|offsets| {
            let runs = self.window.overlapping(offsets.clone()).iter();
            runs.filter(|run| selection.has(run))
                .map(|run| (run, run.first.max(offsets.start)..run.end.min(offsets.end)))
        });
        rows(now, parts)
    }
}

fn rows<'a>(now: Now, parts: impl Iterator<Item = (&'a Run, Range<i64>)>) -> Vec<InFlight> {
    let mut rows: Vec<(&Run, Range<i64>)> = Vec::new();
    for (run, offsets) in parts {
        match rows.last_mut() {
            Some((last, joined))
                if (&last.state, last.count, joined.end)
                    == (&run.state, run.count, offsets.start) =>
            {
                joined.end = offsets.end;
            }
            _ => rows.push((run, offsets)),
        }
    }
    let row = |(run, offsets): (&Run, _)| {
        let (member, since) = match &run.state {
            State::Acquired(lock) => (lock.member.clone(), lock.since),
            _ => (Str::new(), now.mono),
        };
        let end = run.wait().map_or(now.mono, |wait| wait.end(now));
        InFlight {
            offsets,
            state: run.delivery_state(),
            delivery_count: run.count,
            member,
            held: now.mono.since(since),
            remaining: end.since(now.mono),
        }
    };
    rows.into_iter().map(row).collect()
}
