//! Planted bugs that a run of whole nodes cannot show, each with the argument.
//!
//! Every other bug counts as visible, whatever its family. A bug gets on this list only by an argument
//! about the code, never because the swarm misses it. If in doubt, leave it out.
//!
//! If another check hides a bug, its name also switches that check off. Then it counts as visible.

use std::fmt;

use self::Why::{Harmless, NoInput, TwoVersions, Unmasked};

#[derive(Clone, Copy, Debug)]
pub(super) enum Why {
    /// This other check hides it, and is switched off together with it. The bug counts as visible.
    Unmasked(&'static str),
    /// By its structure, a node never makes the input that the bug needs. No check can be switched off.
    NoInput(&'static str),
    /// It breaks no promise.
    Harmless(&'static str),
    /// Nodes of one version cannot trigger it.
    TwoVersions(&'static str),
}

#[rustfmt::skip]
const INVISIBLE: &[(&str, Why)] = &[
    ("CMP-restless", Harmless("it costs time only")),
    ("CON-02", Unmasked("an assertion repeats the rule")),
    ("CON-07", Unmasked("an assertion repeats the rule")),
    ("CON-08", NoInput("the quorum task decides and proposes in one step, with the epoch of that moment")),
    ("CON-12", Unmasked("a follower fetches, and so truncates, only when its whole log is durable. K23 already refuses the early fetch, as for CON-39")),
    ("CON-32", Unmasked("the quorum task drops a copied snapshot that the log has passed")),
    ("CON-51", Unmasked("an assertion repeats the rule")),
    ("CTL-05", Harmless("the broker is fenced until its next heartbeat; it costs time only")),
    ("CTL-06", Unmasked("a replica gets a new setting without the unchanged state of its partition")),
    ("CTL-08", Harmless("the client asks again; it costs time only")),
    ("CTL-12", TwoVersions("no node writes a record that its own version does not know")),
    ("DEF-cancel", NoInput("a simulated process ends at once, with all its writes")),
    ("DEF-silent", Harmless("the journal keeps the records, and the log learns of the error when it settles")),
    ("FET-orphan", Harmless("it costs time only")),
    ("GRP-03", Unmasked("the runtime gives a loading coordinator no ticks")),
    ("GRP-04", Unmasked("a log gets records of another leader only as a follower, and a follower drops its state. Without that check, the find can be that of GRP-18")),
    ("GRP-18", Unmasked("the next leader epoch drops the state")),
    ("GRP-19", NoInput("a shard decides and appends in one step, at the position of that moment")),
    ("GRP-24/b", Unmasked("a member that has missed a generation gives up its partitions. Without that check, the find can be that it goes on reading them")),
    ("OTT-f", NoInput("a truncation makes a new replica and a new driver of its log. Both keep one fence for life, and a driver reports only its own writes")),
    ("OWN-854", Unmasked("the quorum task does not store a vote while it truncates its log")),
    ("OWN-moving-start", Harmless("it costs time only")),
    ("OWN-producers", Harmless("it costs memory only")),
    ("OWN-hung-disk/d", Harmless("it costs time only")),
    ("MOV-hung/b", Harmless("it costs time only")),
    ("REP-07", Unmasked("an assertion repeats the rule")),
    ("REP-17", Harmless("the next fetch or append advances it; it costs time only")),
    ("REP-28", NoInput("a leader says \"out of range\" only to a follower whose log is empty, or ends before its own starts. A longer log gets the diverging epoch, and a log and its replica move their start in one step")),
    ("REP-30/b", Unmasked("a replica drops the epochs after its log end when it opens, and when it begins to follow")),
    ("REP-32", NoInput("a leader answers only a fetch of its own epoch, after it has compared the logs, and a follower drops an answer of another epoch")),
    ("REP-34", Unmasked("a removal begins a leader epoch, and the next check of the followers ends the wait. Both are switched off for removed replicas only")),
    ("REP-35", NoInput("a broker reads metadata from a log, and publishes one image at a time, in order")),
    ("REP-36", Harmless("acks=0 promises nothing")),
    ("REP-40", Harmless("the follower has all committed records, and leaves the ISR again; it costs time only")),
    ("REP-cut-off/c", Harmless("it costs time only")),
    ("REP-cut-off/d", Harmless("it costs time only")),
    ("OWN-starting/churn", Harmless("it costs time only")),
    ("SEC-muted", Harmless("it costs time only")),
    ("SEC-muted/b", Harmless("it costs time only")),
    ("SEC-muted/c", Harmless("it costs time only")),
    ("OWN-listings", Harmless("it costs time only")),
    ("OWN-frames", Harmless("it costs time only")),
    ("OWN-frames/b", Harmless("it costs time only")),
    ("SHR-summaries", Harmless("it costs connections only")),
    ("SHR-rest", Harmless("a change waits for its write only between the load and the first step. No client has seen that start offset, so the effect is that of a slower load")),
    ("STO-11", Unmasked("a log that takes appends back is opened again from its files")),
    ("STO-15", Unmasked("a log that takes appends back is opened again from its files")),
    ("STO-20", NoInput("a replica chooses the offset and appends in one step, from the end that its log had when it was opened")),
    ("STO-25", NoInput("a replica and the driver of its log have one fence for life. A cut waits for the running write and sync, and then makes both anew")),
    ("STO-25/c", Unmasked("a truncation marks all segments as replaced before it changes a file, and a read that finds damage looks at that mark")),
    ("STO-26", NoInput("a log runs one sync at a time, and each result has its present durable end")),
    ("STO-30", NoInput("a cut drops the partition that owns the pass. That stops the pass, and the new partition has no pass whose result it could take")),
    ("STO-40", NoInput("a log that takes appends back is opened again from its files. So the cut runs only if the file has no batch after the end")),
    ("STO-checkpoint/b", Harmless("a read reports the damage instead of the start, as for all damage before a checkpoint")),
    ("STO-indexes/c", Harmless("reads build the index again; it costs time only")),
    ("TXN-16", Unmasked("the runtime checks the records of a coordinator before it writes them")),
    ("TXN-21/b", NoInput("only the tool that dumps a log calls this function. A partition computes the last sequence itself")),
];

/// Why this bug cannot be seen from outside. `None` if it can.
pub(super) fn why(bug: &str) -> Option<Why> {
    listed(bug).filter(|why| !matches!(why, Unmasked(_)))
}

/// The check that would hide this bug, if it is switched off together with it.
pub(super) fn unmasked(bug: &str) -> Option<Why> {
    listed(bug).filter(|why| matches!(why, Unmasked(_)))
}

fn listed(bug: &str) -> Option<Why> {
    let entry = INVISIBLE.iter().find(|(name, _)| *name == bug);
    entry.map(|(_, why)| *why)
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unmasked(check) => write!(
                f,
                "is planted together with the check that hides it: {check}"
            ),
            NoInput(argument) => write!(f, "never gets the input that it needs: {argument}"),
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
