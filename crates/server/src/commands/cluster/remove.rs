//! `ottla cluster remove`

use anyhow::Result;
use clap::Args;
use client::Admin;
use env_tokio::TokioEnv;

use super::partitions;
use crate::confirm::Consent;
use crate::connect::Deadline;
use crate::exit::{Exit, Failure, Tally};
use crate::output::{Output, rows};

/// End the registration of a node that is gone for good.
///
/// The node must be stopped, and must have no replicas: `ottla cluster partitions move --from N` moves them to other
/// nodes.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster remove 3 --dry-run
  ottla cluster remove 3 --yes

Replaces: kafka-cluster.sh unregister")]
pub(super) struct Remove {
    /// Id of the node.
    #[arg(value_name = "NODE")]
    node: i32,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A node whose registration has ended.
    struct Removed {
        /// Id of the node.
        node: i32 => "NODE",
    }
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    args: &Remove,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let (node, what) = (args.node, format!("removing node {}", args.node));
    let failed = |error: client::Error| Failure::client(&what, &error);
    let described = admin.describe_cluster(true).await.map_err(failed)?;
    let found = described
        .brokers
        .iter()
        .find(|(broker, _)| broker.id == node);
    let Some((_, is_fenced)) = found else {
        let next = "`ottla cluster nodes` lists the nodes";
        return Err(
            Failure::new(Exit::NotFound, format!("there is no node {node}"))
                .next(next)
                .into(),
        );
    };
    let refuse = |text: String, next: String| Failure::new(Exit::Precondition, text).next(next);
    if !is_fenced {
        return Err(refuse(
            format!("node {node} is running"),
            "stop it first".to_owned(),
        )
        .into());
    }
    let topics = admin.list_topics().await.map_err(failed)?;
    let count = partitions::on(&topics, node).count();
    if count > 0 {
        let next =
            format!("`ottla cluster partitions move --from {node}` moves them to other nodes");
        return Err(refuse(format!("node {node} has {count} replicas"), next).into());
    }
    let plan = format!(
        "node {node} will be removed from the cluster; it can join again with an empty disk"
    );
    if !args.consent.to(&plan, deadline).await? {
        return Ok(Exit::Ok);
    }
    admin.unregister_broker(node).await.map_err(failed)?;
    let mut tally = Tally::default();
    tally.done();
    args.consent.report(output, &[Removed { node }], &tally)?;
    Ok(tally.exit())
}
