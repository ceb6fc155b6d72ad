//! `ottla cluster info`

use std::collections::BTreeMap;

use admin::exit::{Exit, Failure};
use admin::output::{self, Output, lines, rows, table};
use anyhow::Result;
use clap::Args;
use client::Admin;
use env_tokio::TokioEnv;

/// Show the cluster's id, brokers, controller and features.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster info
  ottla cluster info --bootstrap broker-1:9092
  ottla cluster info --output json | jq -r .cluster_id

Replaces: kafka-cluster.sh cluster-id, kafka-features.sh describe")]
pub(super) struct Info {}

rows! {
    /// A cluster.
    struct ClusterInfo {
        /// Id of the cluster.
        cluster_id: Option<String>,
        /// Id of the broker that accepts requests for the controller.
        controller: Option<i32>,
        /// The brokers.
        brokers: Vec<BrokerInfo>,
        /// Finalized level of each feature.
        features: BTreeMap<String, i16>,
        /// Number of topics, including internal ones.
        topics: usize,
    }
    /// A broker.
    struct BrokerInfo {
        /// Id of the broker.
        id: i32 => "BROKER",
        /// Advertised host.
        host: String => "HOST",
        /// Advertised port.
        port: u16 => "PORT",
        /// Rack of the broker.
        rack: Option<String> => "RACK",
        /// Whether the broker is fenced: it leads no partitions and serves no clients.
        fenced: bool => "FENCED",
    }
}

pub(super) async fn run(admin: &mut Admin<TokioEnv>, output: Output) -> Result<Exit> {
    let failed = |error: client::Error| Failure::client("describing the cluster", &error);
    let described = admin.describe_cluster(true).await.map_err(failed)?;
    let versions = admin.api_versions().await.map_err(failed)?;
    let topics = admin.list_topics().await.map_err(failed)?;
    let broker = |(node, fenced): &(client::Node, bool)| BrokerInfo {
        id: node.id,
        host: node.host.clone(),
        port: node.port,
        rack: node.rack.clone(),
        fenced: *fenced,
    };
    let info = ClusterInfo {
        cluster_id: described.cluster_id.clone(),
        controller: (described.controller_id >= 0).then_some(described.controller_id),
        brokers: described.brokers.iter().map(broker).collect(),
        features: versions.features().clone(),
        topics: topics.len(),
    };
    output::value(output, &info, &text(&info, output))?;
    Ok(Exit::Ok)
}

fn text(info: &ClusterInfo, output: Output) -> String {
    let mut text = lines!(
        "cluster:     {}\n",
        info.cluster_id.as_deref().unwrap_or("unknown")
    );
    if let Some(controller) = info.controller {
        text.push_str(&format!("controller:  {controller}\n"));
    }
    text.push_str(&format!("topics:      {}\n", info.topics));
    for (i, (name, level)) in info.features.iter().enumerate() {
        let heading = if i == 0 { "features:" } else { "" };
        text.push_str(&lines!("{heading:<13}{name}={level}\n"));
    }
    text.push('\n');
    text.push_str(&table(output, &info.brokers));
    text
}
