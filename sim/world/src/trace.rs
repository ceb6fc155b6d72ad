//! Records the events of a run as a hash, and if requested as text.
//!
//! Two runs are equal if their hashes are equal. The hash is also stored after every so many
//! events. So [`crate::meta`] can find the range of events with the first difference, and then get
//! the text of these events from both runs.

use std::cell::Cell;
use std::hash::{Hash, Hasher};
use std::ops::Range;

use env::Seen;

use crate::seed::Mixer;

/// Where the run on a thread is.
struct Current {
    moment: Cell<(u64, u64)>,
    node: Cell<u32>,
    is_polling: Cell<bool>,
}

thread_local! {
    // Each poll sets all fields, and the profile `sim` does not inline an access to a thread-local.
    static CURRENT: Current = const {
        Current {
            moment: Cell::new((0, 0)),
            node: Cell::new(0),
            is_polling: Cell::new(false),
        }
    };
}

/// The simulated time in nanoseconds and the number of the next event, in the run on this thread.
/// For the logs of nodes.
#[must_use]
pub fn moment() -> (u64, u64) {
    CURRENT.with(|it| it.moment.get())
}

/// The index of the node that was polled last, in the run on this thread.
#[must_use]
pub fn polled_node() -> usize {
    CURRENT.with(|it| it.node.get()) as usize
}

/// The simulated time and the index of the node, while a task is polled or its events are observed.
#[must_use]
pub fn current_poll() -> Option<(u64, usize)> {
    CURRENT
        .with(|it| it.is_polling.get())
        .then(|| (moment().0, polled_node()))
}

/// Called when a poll and the observation of its events are over.
#[inline]
pub(crate) fn end_moment() {
    CURRENT.with(|it| it.is_polling.set(false));
}

/// Called before a task is polled.
#[inline]
pub(crate) fn begin_moment(now: u64, ordinal: u64, node: u32) {
    CURRENT.with(|it| {
        it.is_polling.set(true);
        it.node.set(node);
        it.moment.set((now, ordinal));
    });
}

/// An event of a run.
#[derive(Clone, Copy, Debug, Hash)]
#[non_exhaustive]
#[allow(
    missing_docs,
    reason = "the fields are what the names say, and are only printed"
)]
pub enum Event {
    /// A process started.
    Started { incarnation: u32 },
    /// A process ended.
    Stopped { how: crate::node::Stop },
    /// A process was paused or continues.
    Paused { paused: bool },
    /// The wall clock jumped.
    WallJumped { by_ms: i64 },
    /// A task was started.
    Spawned { task: u32, name: &'static str },
    /// A task was polled.
    Polled {
        task: u32,
        name: &'static str,
        done: bool,
    },
    /// A disk operation started.
    DiskCall {
        op: u32,
        call: &'static str,
        what: u64,
        offset: u64,
        len: u64,
    },
    /// A disk operation ended. `digest` is a hash of its data.
    DiskDone { op: u32, ok: bool, digest: u64 },
    /// A client opens a connection.
    Connect { connection: u32, to: u32, port: u16 },
    /// The result of opening a connection.
    Connected {
        connection: u32,
        outcome: &'static str,
    },
    /// Bytes were sent.
    Sent {
        connection: u32,
        end: u8,
        bytes: u32,
        digest: u64,
    },
    /// Bytes arrived.
    Delivered {
        connection: u32,
        end: u8,
        bytes: u32,
    },
    /// One end has closed its direction.
    Finished { connection: u32, end: u8 },
    /// One end learned that the connection is broken.
    Reset { connection: u32, end: u8 },
    /// A fault was requested, or started.
    Fault { kind: &'static str, a: u64, b: u64 },
    /// A fault had an effect.
    Struck { kind: &'static str },
    /// A node reported an event for the checks.
    Seen(Seen),
}

/// What to record besides the hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceOptions {
    /// The numbers of the events to keep as text.
    pub lines: Option<Range<u64>>,
    /// How many of the last events to keep as text, for reports of failures.
    pub tail: usize,
}

/// The record of a run.
#[derive(Debug)]
pub struct Trace {
    hash: Mixer,
    events: u64,
    every: u64,
    checkpoints: Vec<u64>,
    options: TraceOptions,
    lines: Vec<String>,
    tail: std::collections::VecDeque<String>,
}

/// The highest number of checkpoints. Above it, every second one is removed.
const CHECKPOINTS_MAX: usize = 4096;

impl Trace {
    pub(crate) fn new(options: TraceOptions) -> Trace {
        Trace {
            hash: Mixer::new(0),
            events: 0,
            every: 256,
            checkpoints: Vec::new(),
            options,
            lines: Vec::new(),
            tail: std::collections::VecDeque::new(),
        }
    }

    #[inline]
    pub(crate) fn event(&mut self, now: u64, node: &str, node_index: u32, event: Event) {
        self.hash.write_u64(now ^ (u64::from(node_index) << 48));
        event.hash(&mut self.hash);
        if self.options.tail > 0 || self.options.lines.is_some() {
            self.text(now, node, event);
        }
        self.events += 1;
        if self.events.is_multiple_of(self.every) {
            self.checkpoint();
        }
    }

    #[cold]
    fn text(&mut self, now: u64, node: &str, event: Event) {
        CURRENT.with(|it| it.moment.set((now, self.events + 1)));
        let wanted = self
            .options
            .lines
            .as_ref()
            .is_some_and(|lines| lines.contains(&self.events));
        if !wanted && self.options.tail == 0 {
            return;
        }
        let line = format!(
            "{:>4}.{:09} {:>8} {node} {event:?}",
            now / 1_000_000_000,
            now % 1_000_000_000,
            self.events,
        );
        if self.options.tail > 0 {
            if self.tail.len() == self.options.tail {
                self.tail.pop_front();
            }
            self.tail.push_back(line.clone());
        }
        if wanted {
            self.lines.push(line);
        }
    }

    #[cold]
    fn checkpoint(&mut self) {
        self.checkpoints.push(self.hash.finish());
        if self.checkpoints.len() > CHECKPOINTS_MAX {
            // Keep every second one.
            let mut index = 0;
            self.checkpoints.retain(|_| {
                index += 1;
                index % 2 == 0
            });
            self.every *= 2;
        }
    }

    /// The hash of all events so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash.finish()
    }

    /// The number of events.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The text of the requested events: time, number, node and event.
    #[must_use]
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// The text of the last events, if requested.
    pub fn tail(&self) -> impl Iterator<Item = &str> {
        self.tail.iter().map(String::as_str)
    }

    /// The data to compare this run with another.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint {
            events: self.events,
            hash: self.hash(),
            every: self.every,
            checkpoints: self.checkpoints.clone(),
        }
    }
}

/// The hashes of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// The number of events.
    pub events: u64,
    /// The hash of all events.
    pub hash: u64,
    /// The number of events between two checkpoints.
    pub every: u64,
    /// The hashes at the checkpoints.
    pub checkpoints: Vec<u64>,
}

impl Fingerprint {
    /// The range of events with the first difference. `None` if the runs are equal.
    #[must_use]
    pub fn first_difference(&self, other: &Fingerprint) -> Option<Range<u64>> {
        if (self.events, self.hash) == (other.events, other.hash) {
            return None;
        }
        // The distance doubles in long runs, so the longer one is a multiple of the shorter one.
        let step = self.every.max(other.every).max(1);
        let at = |print: &Fingerprint, event: u64| {
            let index = (event / print.every.max(1)).checked_sub(1)?;
            print.checkpoints.get(usize::try_from(index).ok()?).copied()
        };
        let agreed = (1..)
            .map(|n| n * step)
            .take_while(|&event| {
                let (mine, theirs) = (at(self, event), at(other, event));
                mine.is_some() && mine == theirs
            })
            .last()
            .unwrap_or(0);
        Some(agreed..agreed + step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(events: u64, odd_at: Option<u64>) -> Trace {
        let mut trace = Trace::new(TraceOptions {
            lines: Some(0..2),
            tail: 3,
        });
        for n in 0..events {
            let incarnation = u32::from(odd_at == Some(n));
            trace.event(n, "node", 0, Event::Started { incarnation });
        }
        trace
    }

    #[test]
    fn the_first_differing_window_is_found() {
        let events = 1_100_000;
        let same = run(events, None).fingerprint();
        assert_eq!(
            same.first_difference(&run(events, None).fingerprint()),
            None
        );
        for odd in [255, 256, 1_034_567, events - 1] {
            let window = same
                .first_difference(&run(events, Some(odd)).fingerprint())
                .expect("one event differs");
            assert!(window.contains(&odd), "{odd} in {window:?}");
        }
        let shorter = run(1000, None).fingerprint();
        assert!(same.first_difference(&shorter).is_some());
    }

    #[test]
    fn text_is_kept_where_asked_for() {
        let trace = run(10, None);
        assert_eq!(trace.lines().len(), 2);
        assert_eq!(
            trace.lines()[1],
            "   0.000000001        1 node Started { incarnation: 0 }"
        );
        assert_eq!(trace.tail().count(), 3);
    }
}
