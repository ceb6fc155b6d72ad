//! `kafka-cluster.sh`

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Parser};

use super::client::Nodes;
use super::java::Width::Fixed;
use super::java::{self, column};
use super::{Script, say};

/// Show the id and the nodes of a cluster, and unregister brokers.
#[derive(Debug, Parser)]
pub(super) enum Cluster {
    /// Print the id of the cluster.
    #[command(name = "cluster-id")]
    Id(Connection),
    /// Make the cluster forget a broker.
    Unregister {
        #[command(flatten)]
        connection: Connection,
        /// The broker.
        #[arg(short, long)]
        id: i32,
    },
    /// List the brokers, or the controllers.
    ListEndpoints {
        #[command(flatten)]
        connection: Connection,
        /// List fenced brokers, too.
        #[arg(long, conflicts_with = "bootstrap_controller")]
        include_fenced_brokers: bool,
    },
}

#[derive(Debug, Args)]
#[command(mut_arg("bootstrap_server", |it| it.short('b')))]
#[command(mut_arg("bootstrap_controller", |it| it.short('C')))]
#[command(mut_arg("command_config", |it| it.short('c')))]
pub(super) struct Connection {
    #[command(flatten)]
    nodes: Nodes,
    #[arg(long, hide = true, conflicts_with = "command_config")]
    config: Option<PathBuf>,
}

impl Connection {
    fn nodes(mut self) -> Result<Nodes> {
        if self.config.is_some() {
            say!(
                "Option --config has been deprecated and will be removed in a future version. Use --command-config instead."
            );
            self.nodes.command_config = self.config;
        }
        Ok(self.nodes)
    }
}

impl Script for Cluster {
    fn run(self) -> Result<()> {
        match self {
            Cluster::Id(connection) => {
                let nodes = connection.nodes()?;
                let cluster = nodes.ask(async |admin| Ok(nodes.describe(admin, false).await?))?;
                say!("Cluster ID: {}", cluster.cluster_id);
            }
            Cluster::Unregister { connection, id } => {
                connection
                    .nodes()?
                    .ask(async |admin| Ok(admin.unregister_broker(id).await?))?;
                say!("Broker {id} is no longer registered.");
            }
            Cluster::ListEndpoints {
                connection,
                include_fenced_brokers,
            } => {
                list(&connection.nodes()?, include_fenced_brokers)?;
            }
        }
        Ok(())
    }
}

fn list(nodes: &Nodes, with_fenced: bool) -> Result<()> {
    let mut rows = nodes
        .ask(async |admin| Ok(nodes.describe(admin, with_fenced).await?))?
        .brokers;
    rows.sort_by_key(|it| it.broker_id);
    let host_width = rows.iter().map(|it| it.host.len()).max();
    let rack_width = rows
        .iter()
        .filter_map(|it| Some(it.rack.as_ref()?.len()))
        .max();
    let mut columns = vec![
        column(&rows, "ID", Fixed(10), |it| it.broker_id),
        column(&rows, "HOST", Fixed(host_width.unwrap_or(100)), |it| {
            &it.host
        }),
        column(&rows, "PORT", Fixed(10), |it| it.port),
        column(&rows, "RACK", Fixed(rack_width.unwrap_or(10)), |it| {
            it.rack.as_deref().unwrap_or("null")
        }),
    ];
    let mut kind = "controller";
    if nodes.bootstrap_controller.is_none() {
        kind = "broker";
        columns.push(column(&rows, "STATE", Fixed(10), |it| {
            if it.is_fenced { "fenced" } else { "unfenced" }
        }));
    }
    columns.push(column(&rows, "ENDPOINT_TYPE", Fixed(15), |_| kind));
    say!("{}", java::lines(&columns));
    Ok(())
}
