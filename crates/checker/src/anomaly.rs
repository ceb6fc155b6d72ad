//! What the checks can find.

use std::collections::BTreeMap;

const EXAMPLES_MAX: usize = 5;

/// All findings of one kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// The kind.
    pub kind: Kind,
    /// How often it occurs. Cycles that are connected count once.
    pub count: u64,
    /// The first few cases, with their lines.
    pub examples: Vec<String>,
}

/// What the first example of an anomaly is about.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subject {
    /// The key, which names a partition.
    pub key: String,
    /// The offset of the record, if the anomaly has one and it is known.
    pub offset: Option<i64>,
    /// The group, if the anomaly has one.
    pub group: Option<String>,
}

macro_rules! kinds {
    ($($is_error:literal => { $($kind:ident $name:literal $about:literal,)* })*) => {
        /// A kind of anomaly. Causes come before their effects.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind { $($(#[doc = $about] $kind,)*)* }

        impl Kind {
            /// All kinds.
            pub const ALL: &[Kind] = &[$($(Kind::$kind,)*)*];

            /// The name in reports. It is Jepsen's, if Jepsen has one.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $($(Kind::$kind => $name,)*)* }
            }

            /// The meaning, in one sentence.
            #[must_use]
            pub fn about(self) -> &'static str {
                match self { $($(Kind::$kind => $about,)*)* }
            }

            /// Whether it breaks a promise of Kafka. The other kinds show the limits of its isolation.
            #[must_use]
            pub fn is_error(self) -> bool {
                match self { $($(Kind::$kind)|* => $is_error,)* }
            }
        }
    };
}

kinds! {
    true => {
        PhantomRead "phantom-read" "A client read a value that nobody sent to that key.",
        InconsistentOffsets "inconsistent-offsets" "An offset has several values.",
        Duplicate "duplicate" "A value has several offsets.",
        WrongOutcome "wrong-outcome" "A marker contradicts the result of its transaction, or another marker.",
        AbortedRead "G1a" "A client read a value of a failed operation.",
        PrecommittedRead "precommitted-read" "A transaction read its own value before it committed.",
        TornTransaction "torn-transaction" "Only a part of a transaction became visible.",
        LostWrite "lost-write" "Nobody read a committed value, but somebody read a later one.",
        Unseen "unseen" "Nobody read an acknowledged value.",
        InternalPollSkip "int-poll-skip" "A consumer skipped values within one operation.",
        InternalNonmonotonicPoll "int-nonmonotonic-poll" "A consumer went back within one operation.",
        PollSkip "poll-skip" "A consumer without a group skipped values between operations.",
        NonmonotonicPoll "nonmonotonic-poll" "A consumer without a group went back between operations.",
        InternalNonmonotonicSend "int-nonmonotonic-send" "The sends of one operation are out of order in the log.",
        NonmonotonicSend "nonmonotonic-send" "The operations of one producer are out of order in the log.",
        G1c "G1c" "Transactions read from each other in a cycle.",
        G1cProcess "G1c-process" "Reads and the order of each process form a cycle.",
        G1cRealtime "G1c-realtime" "Reads and the order in time form a cycle.",
        DoubleOwner "double-owner" "A group accepted commits from two members that held one key at the same time.",
        PhantomOffset "phantom-offset" "A group has an offset that nobody committed, or whose commit failed.",
        StaleOffset "stale-offset" "A group returned an offset that a later commit had replaced.",
        CommittedTooFar "committed-too-far" "A member committed an offset after a value that no member had read.",
        NonmonotonicBound "nonmonotonic-bound" "The start or the end of a key went back.",
        CopiedTwice "copied-twice" "A value has several visible copies.",
        NotCopied "not-copied" "A visible value has no visible copy.",
        CopiedOutOfOrder "copied-out-of-order" "Copies are in another order than their sources.",
    }
    false => {
        InternalSendSkip "int-send-skip" "Values of others lie between those of one transaction.",
        GroupPollSkip "group-poll-skip" "A member of a group skipped values between operations.",
        GroupNonmonotonicPoll "group-nonmonotonic-poll" "A member of a group went back between operations.",
        G0 "G0" "The order of writes forms a cycle.",
        G0Process "G0-process" "The order of writes and that of each process form a cycle.",
        G0Realtime "G0-realtime" "The order of writes and the order in time form a cycle.",
        G1cWrites "G1c-ww" "Reads and the order of writes form a cycle.",
        GSingle "G-single" "A transaction missed a write on which it depends.",
        G2 "G2" "Transactions missed each other's writes.",
    }
}

#[derive(Default)]
pub(crate) struct Found {
    anomalies: BTreeMap<Kind, Anomaly>,
    pub subjects: BTreeMap<Kind, Subject>,
}

impl Found {
    pub fn add_about(
        &mut self,
        kind: Kind,
        (key, offset, group): (&str, Option<i64>, Option<&str>),
        example: impl FnOnce() -> String,
    ) {
        self.subjects.entry(kind).or_insert_with(|| Subject {
            key: key.to_owned(),
            offset,
            group: group.map(str::to_owned),
        });
        self.add(kind, example);
    }

    pub fn add(&mut self, kind: Kind, example: impl FnOnce() -> String) {
        let anomaly = self.anomalies.entry(kind).or_insert(Anomaly {
            kind,
            count: 0,
            examples: Vec::new(),
        });
        anomaly.count += 1;
        if anomaly.examples.len() < EXAMPLES_MAX {
            anomaly.examples.push(example());
        }
    }

    pub fn into_anomalies(self) -> Vec<Anomaly> {
        self.anomalies.into_values().collect()
    }
}
