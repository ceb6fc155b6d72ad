//! Planted bugs that a run of whole nodes cannot show, each with the argument.
//!
//! Every other bug counts as visible, whatever its family. A bug gets on this list only by an argument
//! about the code, never because the swarm misses it. If in doubt, leave it out.

use std::fmt;

use self::Why::{Harmless, Hidden, TwoVersions};

#[derive(Clone, Copy, Debug)]
pub(super) enum Why {
    /// Another check or rule of the code always hides it. That one stays on when the bug is planted.
    Hidden(&'static str),
    /// It breaks no promise.
    Harmless(&'static str),
    /// Nodes of one version cannot trigger it.
    TwoVersions(&'static str),
}

#[rustfmt::skip]
const INVISIBLE: &[(&str, Why)] = &[
    ("CON-08", Hidden("the controller is unloaded before the quorum can lead again")),
    ("CON-12", Hidden("the broker truncates only while no sync runs")),
    ("CON-40", Hidden("a connection has one fetch at a time, and is closed after a timeout")),
    ("CTL-01", Harmless("the broker registers again; it costs time only")),
    ("CTL-05", Harmless("the broker is fenced until its next heartbeat; it costs time only")),
    ("CTL-08", Harmless("the client asks again; it costs time only")),
    ("CTL-08/b", Harmless("the client asks again; it costs time only")),
    ("CTL-12", TwoVersions("no node writes a record that its own version does not know")),
    ("GRP-03", Hidden("the runtime gives a loading coordinator no ticks")),
    ("GRP-04", Hidden("a log gets records of another leader only as a follower, and a follower drops its state")),
    ("GRP-18", Hidden("the next leader epoch drops the state")),
    ("GRP-19", Hidden("a shard decides and appends in one step")),
    ("OTT-l", Harmless("the write is refused either way, and a load gives the same state; it costs time only")),
    ("REP-17", Harmless("the next fetch or append advances it; it costs time only")),
    ("REP-25", Hidden("the controller refuses the ISR change")),
    ("REP-35", Hidden("a broker reads metadata from a log, in order")),
    ("REP-36", Harmless("acks=0 promises nothing")),
    ("REP-40", Harmless("the follower has all committed records, and leaves the ISR again; it costs time only")),
    ("SHR-pause", Harmless("the other keys go on when the dead letter is written; it costs time only")),
    ("STO-26", Hidden("the driver of a log runs one sync at a time, and reports only a durable end that has grown")),
    ("TXN-16", Hidden("the coordinator checks its records before it writes them, and loads again")),
];

/// Why this bug cannot be seen from outside. `None` if it can.
pub(super) fn why(bug: &str) -> Option<Why> {
    let entry = INVISIBLE.iter().find(|(name, _)| *name == bug);
    entry.map(|(_, why)| *why)
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hidden(argument) => write!(f, "is hidden by other code: {argument}"),
            Harmless(argument) => write!(f, "breaks no promise: {argument}"),
            TwoVersions(argument) => write!(f, "needs nodes of two versions: {argument}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutants::MUTANTS;

    #[test]
    fn each_invisible_bug_is_planted() {
        for (name, _) in INVISIBLE {
            assert!(MUTANTS.iter().any(|bug| bug.name == *name), "{name}");
        }
    }
}
