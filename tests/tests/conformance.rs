//! Compares Ottla's answers with the recorded answers of Apache Kafka.
//! tests/conformance/differences.toml lists deliberate differences.
//!
//! This is one test for all sessions, because only all of them together show whether an entry in
//! differences.toml is still needed. `OTTLA_BIN` names an existing program to test.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "a test that starts the built binary"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use ottla_tests::conformance::compare::{Difference, compare, exchanges};
use ottla_tests::conformance::run::run;
use ottla_tests::conformance::servers::{Server, ottla_binary};
use ottla_tests::conformance::{differences, schemas, sessions};

/// A lower limit, so that sessions are not removed by accident.
const EXCHANGES_MIN: usize = 1500;

/// How long a server can take to reach an expected state.
const PATIENCE: Duration = Duration::from_secs(3);

#[test]
fn answers_are_kafkas() {
    let schemas = schemas().unwrap();
    let known = differences().unwrap();
    let binary = ottla_binary().unwrap();
    let mut used = BTreeSet::new();
    let mut report = String::new();
    let mut count = 0;
    for session in sessions(&[]).unwrap() {
        let found = Server::ottla(&binary, &session.settings)
            .and_then(|server| run(&schemas, &session, server.address(), PATIENCE))
            .and_then(|answers| compare(&session, &answers));
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                count += 1;
                writeln!(report, "{}.session: {error:#}", session.name).unwrap();
                continue;
            }
        };
        let new: Vec<Difference> = found
            .into_iter()
            .filter(|difference| match known.covering(difference) {
                Some(entry) => {
                    used.insert(entry);
                    false
                }
                None => true,
            })
            .collect();
        count += new.len();
        for difference in new.iter().take(20) {
            writeln!(report, "{difference}").unwrap();
        }
        if new.len() > 20 {
            writeln!(
                report,
                "{}.session: and {} more",
                session.name,
                new.len() - 20
            )
            .unwrap();
        }
    }
    for (i, entry) in known.difference.iter().enumerate() {
        if !used.contains(&i) {
            count += 1;
            let (api, path) = (&entry.api, &entry.path);
            writeln!(report, "differences.toml: {api} {path} no longer differs").unwrap();
        }
    }
    assert!(
        count == 0,
        "{count} differences are not listed in differences.toml:\n{report}"
    );
}

#[test]
fn every_api_is_asked_in_every_version() {
    let sessions = sessions(&[]).unwrap();
    let asked = exchanges(&sessions);
    let total: usize = asked.values().map(|(exchanges, _)| exchanges).sum();
    assert!(total >= EXCHANGES_MIN, "only {total} exchanges");
    // The versions that Apache Kafka 4.3.1 supports, for the APIs that Ottla has.
    let offered: BTreeMap<&str, (i64, i64)> = BTreeMap::from([
        ("AddOffsetsToTxn", (0, 4)),
        ("AddPartitionsToTxn", (0, 5)),
        ("AlterConfigs", (0, 2)),
        ("AlterPartitionReassignments", (0, 1)),
        ("AlterReplicaLogDirs", (1, 2)),
        ("ApiVersions", (0, 4)),
        ("CreatePartitions", (0, 3)),
        ("CreateTopics", (2, 7)),
        ("DeleteGroups", (0, 2)),
        ("DeleteRecords", (0, 2)),
        ("DeleteTopics", (1, 6)),
        ("DescribeCluster", (0, 2)),
        ("DescribeConfigs", (1, 4)),
        ("DescribeGroups", (0, 6)),
        ("DescribeLogDirs", (1, 5)),
        ("DescribeProducers", (0, 0)),
        ("DescribeTopicPartitions", (0, 0)),
        ("DescribeTransactions", (0, 0)),
        ("ElectLeaders", (0, 2)),
        ("EndTxn", (0, 5)),
        ("Fetch", (4, 18)),
        ("FindCoordinator", (0, 6)),
        ("Heartbeat", (0, 4)),
        ("IncrementalAlterConfigs", (0, 1)),
        ("InitProducerId", (0, 5)),
        ("JoinGroup", (0, 9)),
        ("LeaveGroup", (0, 5)),
        ("ListConfigResources", (0, 1)),
        ("ListGroups", (0, 5)),
        ("ListOffsets", (1, 11)),
        ("ListPartitionReassignments", (0, 0)),
        ("ListTransactions", (0, 2)),
        ("Metadata", (0, 13)),
        ("OffsetCommit", (2, 10)),
        ("OffsetDelete", (0, 0)),
        ("OffsetFetch", (1, 10)),
        ("OffsetForLeaderEpoch", (2, 4)),
        ("Produce", (3, 13)),
        ("ShareAcknowledge", (1, 2)),
        ("ShareFetch", (1, 2)),
        ("ShareGroupDescribe", (1, 1)),
        ("ShareGroupHeartbeat", (1, 1)),
        ("SyncGroup", (0, 5)),
        ("TxnOffsetCommit", (0, 5)),
        ("UnregisterBroker", (0, 0)),
        ("WriteTxnMarkers", (1, 2)),
    ]);
    for (api, (from, to)) in offered {
        let versions = &asked[api].1;
        let missing: Vec<_> = (from..=to).filter(|v| !versions.contains(v)).collect();
        assert!(missing.is_empty(), "{api} is never asked in {missing:?}");
    }
}
