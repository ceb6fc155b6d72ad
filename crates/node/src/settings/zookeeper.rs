//! Brokers that expect to find each other through ZooKeeper. Without voters, each would found a cluster of its own.

use admin::output::{Lines, lines};
use anyhow::{Result, bail};
use broker::BrokerConfig;

use super::Settings;
use super::cluster::VOTERS;

const KEY: &str = "zookeeper.connect";
/// A value above 1 shows that there are other brokers.
const COUNTS: [&str; 6] = [
    "node.id",
    "broker.id",
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
];

/// A single broker works. So does one that has already founded its cluster.
pub(crate) fn check(settings: &Settings, config: &BrokerConfig) -> Result<()> {
    let Some(origin) = settings.origin(KEY) else {
        return Ok(());
    };
    if !config.founds_alone() || !config.cluster.voters.is_empty() {
        return Ok(());
    }
    let what = format!(
        "Ottla has no ZooKeeper, so {KEY} (from {origin}) finds no other broker: without {VOTERS}, this node is a cluster by itself"
    );
    let next = format!(
        "for one cluster, give all nodes the same cluster.id and {VOTERS}=ID@HOST:PORT,... with the addresses of their \
         inter-broker listeners; for a single node, remove {KEY}"
    );
    let count = |key: &'static str| Some((key, settings.get(key)?.parse::<i64>().ok()?));
    let sign = COUNTS.into_iter().filter_map(count).find(|it| it.1 > 1);
    if let Some((key, count)) = sign
        && !config.log_dir.join("meta.properties").exists()
    {
        bail!(Lines(lines!(
            "{what}, although {key}={count} points to several nodes\nnext: {next}"
        )));
    }
    tracing::warn!(target: "ottla::settings::zookeeper", event = "config_warning", "{what}; {next}");
    Ok(())
}
