//! `ottla cluster`

mod balance;
mod drain;
pub(crate) mod health;
mod info;
mod moves;
pub(crate) mod nodes;
mod partitions;
mod placement;
mod quorum;
mod recover;
mod remove;
mod throttle;
mod trim;
mod upgrade;
pub(crate) mod workers;

use std::time::Duration;

use admin::cluster::{STALE, if_answered};
use admin::connect::{Connect, Deadline};
use admin::exit::{Exit, Failure};
use admin::output::{Output, tell};
use admin::progress::StatusLine;
use anyhow::Result;
use clap::{Args, Subcommand};
use client::Admin;
use env_tokio::TokioEnv;

pub use drain::Drained;
pub use info::ClusterInfo;
pub use moves::Moved;
pub use partitions::{Elected, PartitionRow};
pub use quorum::QuorumInfo;
pub use recover::Survivor;
pub use remove::Removed;
pub use trim::TrimmedNode;
pub use upgrade::Raised;

/// Look after the nodes of a cluster, its controllers, and the replicas of its partitions.
#[derive(Debug, Args)]
pub struct ClusterArgs {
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
    Quorum(quorum::QuorumArgs),
    Partitions(partitions::Partitions),
    Drain(drain::Drain),
    Undrain(drain::Undrain),
    Remove(remove::Remove),
    Upgrade(upgrade::Upgrade),
    Trim(trim::Trim),
}

pub fn run(args: &ClusterArgs, output: Output) -> Result<Exit> {
    if let Command::Health(health) = &args.command {
        return health::run(&args.connect, health, output);
    }
    if let Command::Quorum(quorum) = &args.command
        && let quorum::Command::Recover(recover) = &quorum.command
    {
        return recover::run(recover, output);
    }
    args.connect
        .ask(async |admin, deadline| match &args.command {
            Command::Info(_) => info::run(admin, output).await,
            Command::Health(_) => unreachable!("it runs without a time limit"),
            Command::Nodes(_) => nodes::run(admin, output).await,
            Command::Quorum(args) => quorum::run(admin, args, output, deadline).await,
            Command::Drain(args) => drain::drain(admin, args, output, deadline).await,
            Command::Undrain(args) => drain::undrain(admin, args, output, deadline).await,
            Command::Partitions(args) => partitions::run(admin, args, output, deadline).await,
            Command::Remove(args) => remove::run(admin, args, output, deadline).await,
            Command::Trim(args) => trim::run(admin, args, output, deadline).await,
            Command::Upgrade(args) => upgrade::run(admin, args, output, deadline).await,
        })
}

async fn warn_if_stale(admin: &mut Admin<TokioEnv>) {
    if if_answered(admin, Admin::describe_quorum).await.is_none() {
        tell!("{STALE}");
    }
}

fn no_such_node(node: i32) -> Failure {
    Failure::new(Exit::NotFound, format!("there is no node {node}"))
        .next("`ottla cluster nodes` lists the nodes")
}

/// Waits for long work of the cluster. The time limit of the command applies to each look, not to the work.
struct Waiting<'a> {
    deadline: &'a Deadline,
    line: StatusLine,
}

impl Waiting<'_> {
    fn new(deadline: &Deadline) -> Waiting<'_> {
        Waiting {
            deadline,
            line: StatusLine::new(),
        }
    }

    async fn pause(&mut self, progress: String) {
        self.line.show(|| progress);
        self.deadline.pause(Duration::from_millis(200)).await;
    }
}
