//! What the searches of both specifications share: trying steps, and the records behind the logs.

use std::fmt::{self, Debug};
use std::sync::Arc;

use kit::parts::Broken;

use crate::log::Log;

pub(crate) const COMMITTED_STAYS: &str =
    "all that a replica knows to be committed is the same records";

pub(crate) type Guarded = Result<(), String>;

/// A step that the guards allow. Trying it has already made the next state.
#[derive(Clone)]
pub(crate) struct Allowed<Step, State> {
    pub step: Step,
    pub next: Arc<State>,
}

impl<Step: PartialEq, State> PartialEq for Allowed<Step, State> {
    fn eq(&self, other: &Self) -> bool {
        self.step == other.step
    }
}

impl<Step: Debug, State> Debug for Allowed<Step, State> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.step.fmt(f)
    }
}

pub(crate) trait World: Clone + PartialEq {
    type Step: Copy;

    /// Applies the actions of a step. Returns whether the search goes on from there. If not, it is only judged.
    fn take(&mut self, step: Self::Step) -> Result<bool, String>;

    /// Checks the invariants, and returns whether they hold.
    fn judge(&mut self) -> bool;

    /// Drops what no later step can depend on, so that more states are equal.
    fn settle(&mut self);
}

/// Keeps the steps that the guards allow, and that change something.
pub(crate) fn try_all<W: World>(
    from: &W,
    steps: Vec<W::Step>,
    allowed: &mut Vec<Allowed<W::Step, W>>,
) {
    let mut next = from.clone();
    for step in steps {
        let result = next.take(step);
        if next == *from {
            continue;
        }
        let mut changed = std::mem::replace(&mut next, from.clone());
        let Ok(goes_on) = result else { continue };
        if !changed.judge() || goes_on {
            changed.settle();
            allowed.extend((changed != *from).then(|| Allowed {
                step,
                next: Arc::new(changed),
            }));
        }
    }
}

/// The records of a log, each as its number in the order of all appends. A specification has only their epochs, and
/// that these identify a record is one of the things to check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(crate) struct Records([u8; 8]);

impl Records {
    pub fn end(self) -> i64 {
        self.0.iter().take_while(|it| **it != 0).count() as i64
    }

    pub fn at(self, offset: i64) -> u8 {
        self.0[offset as usize]
    }

    /// Beyond the end, it is a record that no leader has appended.
    pub fn at_or_invented(self, offset: i64) -> u8 {
        Some(self.at(offset)).filter(|it| *it != 0).unwrap_or(26)
    }

    pub fn before(mut self, end: i64) -> Records {
        self.0[end as usize..].fill(0);
        self
    }

    /// With `record` as the last one, at `offset`.
    pub fn with(self, offset: i64, record: u8) -> Records {
        let mut all = self.before(offset);
        all.0[offset as usize] = record;
        all
    }

    pub fn starts_with(self, other: Records) -> bool {
        self.before(other.end()) == other
    }

    /// These are the committed records. A replica with `log` takes those before `end` for committed.
    pub fn commit(&mut self, log: Records, end: i64, broken: &mut Broken) {
        let known = log.before(end);
        if known.starts_with(*self) {
            *self = known;
        }
        broken.unless(
            known.end() == end && self.starts_with(known),
            COMMITTED_STAYS,
        );
    }

    /// The same for a replica that only learns of a commit.
    pub fn confirm(self, log: Records, end: i64, broken: &mut Broken) {
        let known = log.before(end);
        broken.unless(
            known.end() == end && self.starts_with(known),
            COMMITTED_STAYS,
        );
    }
}

impl fmt::Display for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let letters = self
            .0
            .iter()
            .take_while(|it| **it != 0)
            .map(|it| char::from(b'a' + it - 1));
        write!(f, "[{}]", String::from_iter(letters))
    }
}

/// What is left of a log that is cut at `end`.
pub(crate) fn prefix(log: &Log, end: i64) -> Log {
    let mut log = log.clone();
    log.truncate(end);
    log
}

/// A set of nodes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Nodes(pub u8);

impl Nodes {
    pub fn iter(self) -> impl Iterator<Item = i32> {
        (0..8).filter(move |it| self.0 & (1 << it) != 0)
    }
}

impl Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
