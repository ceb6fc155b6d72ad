//! `ottla cluster quorum`

use anyhow::Result;
use clap::Args;
use client::Admin;
use client::admin::QuorumReplica;
use env_tokio::TokioEnv;

use crate::exit::{Exit, Failure};
use crate::output::{self, Output, Time, rows, table};

/// Show the controllers: who leads, and how far the others have copied the cluster's metadata.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster quorum
  ottla cluster quorum --output json | jq .leader

Replaces: kafka-metadata-quorum.sh describe --status, --replication")]
pub(super) struct ShowQuorum {}

rows! {
    /// The metadata quorum.
    struct QuorumInfo {
        /// Id of the active controller.
        leader: Option<i32>,
        /// Its epoch.
        epoch: i32,
        /// End of the committed metadata records.
        high_watermark: i64,
        /// The nodes with a copy of the metadata.
        replicas: Vec<QuorumRow>,
    }
    /// A copy of the metadata.
    struct QuorumRow {
        /// Id of the node.
        node: i32 => "NODE",
        /// `leader`, `voter` or `observer`. Observers have no vote.
        role: String => "ROLE",
        /// End of its log.
        end: i64 => "END",
        /// How many records it is behind the leader.
        lag: i64 => "LAG",
        /// When it last fetched records from the leader.
        last_fetch: Option<Time> => "LAST-FETCH",
    }
}

pub(super) async fn run(admin: &mut Admin<TokioEnv>, output: Output) -> Result<Exit> {
    let quorum = admin.describe_quorum().await;
    let quorum = quorum.map_err(|error| Failure::client("describing the quorum", &error))?;
    let all = || quorum.voters.iter().chain(&quorum.observers);
    let end = all()
        .map(|replica| replica.log_end_offset)
        .max()
        .unwrap_or(0);
    let row = |role: &str, replica: &QuorumReplica| QuorumRow {
        node: replica.replica_id,
        role: if replica.replica_id == quorum.leader {
            "leader"
        } else {
            role
        }
        .to_owned(),
        end: replica.log_end_offset,
        lag: end - replica.log_end_offset.max(0),
        last_fetch: (replica.last_fetch_timestamp >= 0)
            .then_some(Time(replica.last_fetch_timestamp)),
    };
    let voters = quorum.voters.iter().map(|replica| row("voter", replica));
    let observers = quorum
        .observers
        .iter()
        .map(|replica| row("observer", replica));
    let info = QuorumInfo {
        leader: (quorum.leader >= 0).then_some(quorum.leader),
        epoch: quorum.epoch,
        high_watermark: quorum.high_watermark,
        replicas: voters.chain(observers).collect(),
    };
    let leader = info
        .leader
        .map_or_else(|| "none".to_owned(), |id| id.to_string());
    let text = format!(
        "leader:          {leader}\nepoch:           {}\nhigh watermark:  {}\n\n{}",
        info.epoch,
        info.high_watermark,
        table(output, &info.replicas)
    );
    output::value(output, &info, &text)?;
    Ok(Exit::Ok)
}
