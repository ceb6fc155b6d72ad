//! `kafka-log-dirs.sh`

use anyhow::{Result, ensure};
use clap::Parser;
use client::Error;
use client::admin::LogDir;
use serde_json::{Value, json};

use super::client::Brokers;
use super::java::{exception, joined};
use super::{Script, say};

/// Print the log directories of brokers and the sizes of their partitions, as JSON.
#[derive(Debug, Parser)]
pub(super) struct LogDirs {
    #[command(flatten)]
    brokers: Brokers,
    /// Describe the directories.
    #[arg(long, required = true)]
    describe: bool,
    /// Only these topics.
    #[arg(long, value_name = "TOPIC,...", value_delimiter = ',')]
    topic_list: Vec<String>,
    /// Only these brokers.
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    broker_list: Vec<i32>,
}

impl Script for LogDirs {
    fn run(mut self) -> Result<()> {
        self.topic_list.retain(|topic| !topic.is_empty());
        self.brokers.ask(async |admin| {
            let cluster = admin.describe_cluster(false).await?;
            let known = Vec::from_iter(cluster.brokers.iter().map(|(node, _)| node.id));
            let unknown = joined(self.broker_list.iter().filter(|id| !known.contains(id)), ",");
            ensure!(
                unknown.is_empty(),
                "ERROR: The given brokers do not exist from --broker-list: {unknown}. Current existent brokers: {}",
                joined(known, ",")
            );
            say!("Querying brokers for log directories information");
            let found = admin.describe_log_dirs(&self.broker_list, None).await?;
            let (ids, mut brokers) = (joined(found.keys(), ","), Vec::new());
            for (id, dirs) in found {
                let dirs = Vec::from_iter(dirs?.iter().map(|dir| self.directory(dir)));
                brokers.push(json!({ "broker": id, "logDirs": dirs }));
            }
            say!("Received log directory information from brokers {ids}");
            say!("{}", json!({ "brokers": brokers, "version": 1 }));
            Ok(())
        })
    }
}

impl LogDirs {
    fn directory(&self, dir: &LogDir) -> Value {
        let is_wanted =
            |name: &str| self.topic_list.is_empty() || self.topic_list.iter().any(|it| it == name);
        let topics = dir.topics.iter().filter(|topic| is_wanted(&topic.name));
        let partitions = topics.flat_map(|topic| {
            topic.partitions.iter().map(|it| {
                json!({
                    "partition": format!("{}-{}", topic.name, it.partition_index),
                    "size": it.partition_size,
                    "offsetLag": it.offset_lag,
                    "isFuture": it.is_future_key,
                })
            })
        });
        let error = Error::check(dir.error_code, None)
            .err()
            .map(|it| exception(&it).0);
        let class = error.as_ref().and_then(|it| it.split(':').next());
        json!({ "partitions": Vec::from_iter(partitions), "error": class, "logDir": dir.log_dir.as_str() })
    }
}
