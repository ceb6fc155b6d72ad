//! The state of each offset from the start offset on, as runs of offsets that are alike.
//!
//! The runs have no holes. Equal neighbours are one run, and so are finished neighbours once they are
//! stored. So the number of runs depends on the unfinished records, not on the distance between them.

use std::ops::Range;

use protocol::Str;
use types::{Mono, Now, Wall};

use super::Settings;
use crate::{Cause, DeliveryState};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Window {
    start: i64,
    runs: Vec<Run>,
    unfinished: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Run {
    pub first: i64,
    pub end: i64,
    pub state: State,
    /// How often the records were delivered.
    pub count: i16,
    pub stored: Stored,
    /// Whether the rules were applied to the records.
    pub is_inspected: bool,
    /// The hash of the record's key, as long as later records with that key must wait.
    pub key: Option<u64>,
    /// Set if this step has given the records up. The end of the step counts them.
    pub loss: Option<Cause>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum State {
    Available(Option<Wait>),
    Acquired(Lock),
    Archiving {
        cause: Cause,
        /// Whether the write of dead letters that is under way has these records.
        is_sent: bool,
    },
    /// Acknowledged or archived.
    Finished(DeliveryState),
}

/// When a lock, a back-off or a delay ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Wait {
    Timer(Mono),
    /// A delay. It follows the wall clock, which jumps when a machine wakes from sleep.
    Date(Wall),
}

impl Wait {
    /// The end, unless the wall clock jumps before.
    pub fn end(self, now: Now) -> Mono {
        match self {
            Wait::Timer(at) => at,
            Wait::Date(at) => now.mono.after_ms(at.0.saturating_sub(now.wall.0).max(0)),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Lock {
    pub member: Str,
    pub since: Mono,
    pub until: Mono,
}

/// Whether the coordinator has a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stored {
    No,
    /// The write that is under way has it.
    Writing,
    Yes,
}

impl Window {
    pub fn new(start: i64) -> Window {
        Window {
            start,
            runs: Vec::new(),
            unfinished: 0,
        }
    }

    pub fn start(&self) -> i64 {
        self.start
    }

    pub fn end(&self) -> i64 {
        self.runs.last().map_or(self.start, |run| run.end)
    }

    /// The number of offsets that are not finished.
    pub fn unfinished(&self) -> i64 {
        self.unfinished
    }

    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// The runs that have some of `offsets`.
    pub fn overlapping(&self, offsets: Range<i64>) -> &[Run] {
        if offsets.is_empty() {
            return &[];
        }
        let from = self.runs.partition_point(|run| run.end <= offsets.start);
        let to = self.runs.partition_point(|run| run.first < offsets.end);
        &self.runs[from..to]
    }

    /// The wait that ends first, for each of the two clocks.
    pub fn first_waits(&self) -> [Option<Wait>; 2] {
        let (mut timer, mut date) = (None, None);
        for wait in self.runs.iter().filter_map(Run::wait) {
            match wait {
                Wait::Timer(at) => timer = Some(at.min(timer.unwrap_or(at))),
                Wait::Date(at) => date = Some(at.min(date.unwrap_or(at))),
            }
        }
        [timer.map(Wait::Timer), date.map(Wait::Date)]
    }

    /// Adds the offsets before `end` as available and never delivered.
    pub fn extend(&mut self, end: i64) {
        let first = self.end();
        if end > first {
            self.unfinished += end - first;
            self.runs.push(Run {
                first,
                end,
                state: State::Available(None),
                count: 0,
                stored: Stored::Yes,
                is_inspected: false,
                key: None,
                loss: None,
            });
            self.join(self.runs.len() - 1..self.runs.len());
        }
    }

    /// Changes those of `offsets` that are in the window.
    pub fn update(&mut self, offsets: Range<i64>, mut change: impl FnMut(&mut Run)) {
        if offsets.is_empty() {
            return;
        }
        let places = self.split(offsets.start)..self.split(offsets.end);
        for run in &mut self.runs[places.clone()] {
            self.unfinished -= run.unfinished();
            change(run);
            self.unfinished += run.unfinished();
        }
        self.join(places);
    }

    pub fn update_all(&mut self, change: impl FnMut(&mut Run)) {
        self.update(self.start..self.end(), change);
    }

    /// Advances the start past the records that are finished and stored.
    pub fn drop_finished(&mut self) {
        let open = self.runs.iter().find(|run| !run.is_settled());
        self.cut_before(open.map_or(self.end(), |run| run.first));
    }

    fn cut_before(&mut self, start: i64) {
        assert!(start >= self.start, "the start offset never goes back");
        let place = self.split(start);
        let cut = self.runs.drain(..place);
        self.unfinished -= cut.map(|run| run.unfinished()).sum::<i64>();
        self.start = start;
    }

    pub fn check(&self) {
        let (mut end, mut unfinished) = (self.start, 0);
        for run in &self.runs {
            assert_eq!(run.first, end, "runs have no holes and do not overlap");
            assert!(run.first < run.end, "no run is empty");
            assert!(run.key.is_none() || run.len() == 1, "a key has one record");
            if let State::Acquired(_) = run.state {
                assert_eq!(run.stored, Stored::Yes, "a delivery follows the write");
            }
            end = run.end;
            unfinished += run.unfinished();
        }
        assert_eq!(unfinished, self.unfinished);
    }

    /// Lets a run begin at `offset`, if that is in the window. Returns the number of runs before it.
    fn split(&mut self, offset: i64) -> usize {
        let place = self.runs.partition_point(|run| run.end <= offset);
        let Some(run) = self.runs.get_mut(place).filter(|run| run.first < offset) else {
            return place;
        };
        let mut rest = run.clone();
        (run.end, rest.first) = (offset, offset);
        self.runs.insert(place + 1, rest);
        place + 1
    }

    /// Joins the runs at `places` with their neighbours, where possible.
    fn join(&mut self, places: Range<usize>) {
        let mut last = places.start.saturating_sub(1);
        let end = (places.end + 1).min(self.runs.len());
        for place in last + 1..end {
            let (before, rest) = self.runs.split_at_mut(place);
            if !before[last].absorb(&rest[0]) {
                last += 1;
                self.runs.swap(last, place);
            }
        }
        self.runs.drain((last + 1).min(end)..end);
    }
}

impl Run {
    pub fn len(&self) -> i64 {
        self.end - self.first
    }

    pub fn wait(&self) -> Option<Wait> {
        match &self.state {
            State::Available(wait) => *wait,
            State::Acquired(lock) => Some(Wait::Timer(lock.until)),
            _ => None,
        }
    }

    pub fn delivery_state(&self) -> DeliveryState {
        match self.state {
            State::Available(_) => DeliveryState::Available,
            State::Acquired(_) => DeliveryState::Acquired,
            State::Archiving { .. } => DeliveryState::Archiving,
            State::Finished(state) => state,
        }
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.state, State::Finished(_))
    }

    pub fn finish(&mut self, state: DeliveryState) {
        (self.state, self.stored) = (State::Finished(state), Stored::No);
    }

    /// Ends a delivery that has failed.
    pub fn give_back(&mut self, settings: &Settings, not_before: Option<Mono>) {
        let wait = not_before.map(Wait::Timer);
        match self.count >= settings.delivery_limit {
            true => self.give_up(settings, Cause::DeliveryLimit),
            false => (self.state, self.stored) = (State::Available(wait), Stored::No),
        }
    }

    /// Finishes the records without dead letters. `loss` is `None` if they were never meant for a member.
    pub fn archive(&mut self, loss: Option<Cause>) {
        self.finish(DeliveryState::Archived);
        self.loss = loss;
    }

    pub fn give_up(&mut self, settings: &Settings, cause: Cause) {
        self.archive(Some(cause));
        if settings.has_dead_letters {
            let is_sent = false;
            self.state = State::Archiving { cause, is_sent };
        }
    }

    fn is_settled(&self) -> bool {
        self.is_finished() && self.stored == Stored::Yes
    }

    fn unfinished(&self) -> i64 {
        if self.is_finished() { 0 } else { self.len() }
    }

    /// Adds the run that follows, if nothing that matters is lost. Returns whether it has.
    fn absorb(&mut self, next: &Run) -> bool {
        let is_alike = (&self.state, self.count, self.stored, self.is_inspected)
            == (&next.state, next.count, next.stored, next.is_inspected);
        let are_settled = self.is_settled() && next.is_settled();
        if self.key.or(next.key).is_some() || self.loss != next.loss || !(is_alike || are_settled) {
            return false;
        }
        if are_settled {
            self.state = State::Finished(self.delivery_state().max(next.delivery_state()));
            self.count = self.count.max(next.count);
        }
        self.end = next.end;
        true
    }
}
