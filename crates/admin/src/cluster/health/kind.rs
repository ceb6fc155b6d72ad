//! The kinds of findings, and the alerts that watch for the same in Prometheus.
//!
//! A test compares this table with the shipped rules, in both directions.

use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::output::Shape;

/// What a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Cluster,
    Bucket,
    Links,
    Connectors,
    Transactions,
    Groups,
    Queues,
}

macro_rules! kinds {
    ($($(#[doc = $doc:literal])* $kind:ident: $part:ident [$($alert:ident)*],)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind {
            $($(#[doc = $doc])* $kind,)+
        }

        impl Kind {
            #[cfg(test)]
            const ALL: &[Kind] = &[$(Kind::$kind),+];

            pub fn part(self) -> Part {
                match self {
                    $(Kind::$kind => Part::$part,)+
                }
            }

            pub fn alerts(self) -> &'static [&'static str] {
                match self {
                    $(Kind::$kind => &[$(stringify!($alert)),*],)+
                }
            }
        }
    };
}

kinds! {
    NoController: Cluster [AbnormalControllerState],
    NodeDown: Cluster [NodeDown BrokerFenced],
    NoLeader: Cluster [OfflinePartitions],
    TooFewInSync: Cluster [UnderMinIsrPartitionCount],
    NotInSync: Cluster [UnderReplicatedPartitions],
    /// Too few replicas or voters, or a drained node. An operator has chosen that.
    NothingToSpare: Cluster [],
    Damage: Cluster [UnusableReplicas],
    KeptRecords: Cluster [CommittedRecordsKept],
    DiskUnusable: Cluster [DiskUnusable OfflineLogDirectoryCount],
    DiskFull: Cluster [DiskFull],
    DiskSlow: Cluster [DiskSlow],
    Journal: Cluster [JournalFails JournalIsSlow JournalInDoubt JournalHoldsLogs],
    /// It is a part of each start.
    OpeningLogs: Cluster [],
    ClockJumped: Cluster [ClockJumped],
    ClientState: Cluster [ClientStateHigh ClientStateRefused],
    OpenListener: Cluster [ListenerOpenWithoutAuthentication],

    BucketFails: Bucket [BucketFails],
    BucketInDoubt: Bucket [BucketInDoubt],
    ObjectBroken: Bucket [ObjectMissingOrDamaged],
    UploadsLate: Bucket [UploadsFallBehind],
    /// It costs storage, and harms no record.
    ObjectsStay: Bucket [],

    LinkProblem: Links [LinkDoesNotCopy RecordsAfterPromotion],
    LinkLate: Links [LinkFallsBehind],
    LinkNotReady: Links [LinkIsNotReady],

    WorkersDown: Connectors [ConnectWorkersDown],
    TaskFailed: Connectors [ConnectTaskFailed],
    TaskStalled: Connectors [ConnectTaskStalled],
    TaskWarns: Connectors [ConnectTaskWarns],
    TaskNotRunning: Connectors [ConnectTaskDoesNotStart ConnectTasksWithoutWorker],

    TransactionHangs: Transactions [TransactionBlocksConsumers],
    GroupBlocked: Groups [TransactionBlocksConsumers],
    GroupBehind: Groups [GroupFallsBehind],
    /// The metrics do not have the partitions that are assigned to a group.
    GroupWithoutCommit: Groups [],
    TasksGivenUp: Queues [QueueGivesUpTasks],

    Unknown: Cluster [MetricsAreMissing NamesAreHidden],
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Part::Cluster => "cluster",
            Part::Bucket => "bucket",
            Part::Links => "links",
            Part::Connectors => "connectors",
            Part::Transactions => "transactions",
            Part::Groups => "groups",
            Part::Queues => "queues",
        }
    }
}

impl Serialize for Part {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl Shape for Part {
    fn shape() -> Value {
        String::shape()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const WITHOUT_A_FINDING: &[&str] = &[
        // There is nobody to ask.
        "ClusterDown",
        // They need a trend or a rate, and one look has neither.
        "ConnectBadRecords",
        "ConnectSinkFallsBehind",
        "ConnectSlotRetainsWal",
        "ConnectSourceFallsBehind",
        "ConnectTaskRestartsOften",
        "DiskFillsUp",
        "LoginsFail",
        "UncleanLeaderElection",
        // Brokers do not tell clients. `ottla doctor` connects to the listener or the registry itself.
        "CertificateExpires",
        "SchemaChangesFail",
        "SchemaRegistryNotLoaded",
    ];

    #[test]
    fn the_kinds_and_the_shipped_alerts_agree() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../server/dist/monitoring");
        let rules = ["alerts.yaml", "connect/alerts.yaml"]
            .map(|it| std::fs::read_to_string(format!("{folder}/{it}")).unwrap());
        let lines = rules.iter().flat_map(|it| it.lines());
        let shipped =
            BTreeSet::from_iter(lines.filter_map(|it| it.trim().strip_prefix("- alert: ")));
        let named = BTreeSet::from_iter(Kind::ALL.iter().flat_map(|it| it.alerts()).copied());
        assert_eq!(&named - &shipped, BTreeSet::new());
        assert_eq!(
            &shipped - &named,
            BTreeSet::from_iter(WITHOUT_A_FINDING.iter().copied())
        );
    }
}
