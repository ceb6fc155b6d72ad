//! `kafka-broker-api-versions.sh`

use std::collections::BTreeSet;

use anyhow::Result;
use clap::Parser;
use client::{Lane, Versions};
use protocol::{API_TABLE, ApiKey};

use super::client::Brokers;
use super::java::{joined, message};
use super::{Script, say};

/// Print the versions of each API that the brokers support.
#[derive(Debug, Parser)]
pub(super) struct BrokerApiVersions {
    #[command(flatten)]
    brokers: Brokers,
}

impl Script for BrokerApiVersions {
    fn run(self) -> Result<()> {
        self.brokers.ask(async |admin| {
            let cluster = admin.cluster();
            cluster
                .refresh_until(client::Topics::None, cluster.deadline())
                .await?;
            for node in Vec::from_iter(cluster.metadata().nodes().cloned()) {
                let apis = match cluster.node(Lane::Main, node.id, cluster.deadline()).await {
                    Ok(connection) => apis(connection.versions()),
                    Err(error) => format!("ERROR: {}", message(&error)),
                };
                let apis = admin::output::Lines(apis);
                let rack = node.rack.as_deref().unwrap_or("null");
                say!(
                    "{}:{} (id: {} rack: {rack} isFenced: false) -> {apis}",
                    node.host,
                    node.port,
                    node.id
                );
            }
            Ok(())
        })
    }
}

fn apis(versions: &Versions) -> String {
    let of_clients = API_TABLE
        .iter()
        .filter(|info| info.broker && !info.key.is_ottlas())
        .map(|info| info.key);
    let keys: BTreeSet<ApiKey> = of_clients.chain(versions.ranges().map(|it| it.0)).collect();
    let lines = keys.into_iter().map(|key| {
        let name = format!("{}({})", key.name(), key.0);
        let Some((first, last)) = versions.range(key) else {
            return format!("{name}: UNSUPPORTED");
        };
        let usable = match key.info().map(|info| info.versions) {
            None => String::new(),
            Some((_, newest)) if newest < first => " [unusable: node too new]".to_owned(),
            Some((oldest, _)) if last < oldest => " [unusable: node too old]".to_owned(),
            Some((_, newest)) => format!(" [usable: {}]", newest.min(last)),
        };
        match first == last {
            true => format!("{name}: {first}{usable}"),
            false => format!("{name}: {first} to {last}{usable}"),
        }
    });
    format!("(\n\t{}\n)", joined(lines, ",\n\t"))
}
