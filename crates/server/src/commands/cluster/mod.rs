//! `ottla cluster`

mod health;
mod info;
mod nodes;
mod partitions;
mod placement;
mod quorum;
mod remove;

use anyhow::Result;
use clap::{Args, Subcommand};

pub(crate) use health::Health;
pub(crate) use info::ClusterInfo;
pub(crate) use nodes::NodeRow;
pub(crate) use partitions::{Elected, Moved, PartitionRow};
pub(crate) use quorum::QuorumInfo;
pub(crate) use remove::Removed;

use crate::connect::Connect;
use crate::exit::Exit;
use crate::output::Output;

/// Look after the nodes of a cluster, its controllers, and the replicas of its partitions.
#[derive(Debug, Args)]
pub(crate) struct ClusterArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Info(info::Info),
    Health(health::ShowHealth),
    Nodes(nodes::Nodes),
    Quorum(quorum::ShowQuorum),
    Partitions(partitions::Partitions),
    Remove(remove::Remove),
}

pub(crate) fn run(args: &ClusterArgs, output: Output) -> Result<Exit> {
    if let Command::Health(health) = &args.command {
        return health::run(&args.connect, health, output);
    }
    args.connect
        .ask(async |admin, deadline| match &args.command {
            Command::Info(_) => info::run(admin, output).await,
            Command::Health(_) => unreachable!("it runs without a time limit"),
            Command::Nodes(_) => nodes::run(admin, output).await,
            Command::Quorum(_) => quorum::run(admin, output).await,
            Command::Partitions(args) => partitions::run(admin, args, output, deadline).await,
            Command::Remove(args) => remove::run(admin, args, output, deadline).await,
        })
}
