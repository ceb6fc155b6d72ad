//! `ottla cluster trim`

use admin::cluster::findings::Findings;
use admin::cluster::health::client_state::{BUDGET, usage};
use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure};
use admin::output::{self, Output, lines, rows, tell};
use admin::when;
use anyhow::Result;
use broker::monitor::findings::TIME;
use clap::Args;
use client::Admin;
use client::admin::{ClusterDescription, ConfigChange, Resource, ResourceKind};
use env_tokio::TokioEnv;
use metadata::findings::CLIENT_STATE;
use metadata::findings::client_state::ClientState;
use protocol::Str;

use super::Waiting;

const TRIM_BEFORE: &str = "ottla.client.state.trim.before";
/// The nodes have finished when they have deleted nothing in so many looks.
const QUIET_LOOKS: usize = 10;

/// Delete the groups, transactional ids and producers that no client has used for some time, to free memory.
///
/// A group loses its committed offsets, and a share group its progress. Groups with members and open transactions
/// stay. So does a producer that has written in the last 10 minutes, so that its retries are still recognised.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster trim --idle 1h --dry-run
  ottla cluster trim --idle 2d --yes")]
pub(super) struct Trim {
    /// Delete what has been unused for so long: 30m, 1h, 2d.
    #[arg(long, value_name = "DURATION", value_parser = when::duration_ms)]
    idle: i64,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// The memory that the state of clients takes on a node.
    struct TrimmedNode {
        /// Id of the node.
        node: i32 => "NODE",
        /// Bytes before the command.
        before_bytes: usize => "BEFORE",
        /// Bytes now. Producers go later, with the next check of retention.
        used_bytes: usize => "NOW",
        /// The value of `ottla.client.state.bytes`.
        budget_bytes: usize => "BUDGET",
        /// Whether nothing was changed.
        dry_run: bool,
    }
}

struct Look {
    node: i32,
    state: ClientState,
    time_ms: i64,
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    args: &Trim,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let failed = |error| Failure::client("trimming the state of clients", &error);
    let cluster = admin.describe_cluster(true).await.map_err(failed)?;
    let first = look(admin, &cluster).await.map_err(failed)?;
    // The nodes have stamped the state, so the clock of this machine does not count.
    let Some(now_ms) = first.iter().map(|it| it.time_ms).min() else {
        let failure = Failure::new(
            Exit::Precondition,
            "no broker reports the state of its clients",
        );
        return Err(failure
            .next("this needs running brokers of this version: see `ottla cluster nodes`")
            .into());
    };
    let mut plan = String::from(
        "These will be deleted if they have been unused for that time: groups without members, with their committed \
         offsets; share groups without members, with their progress; transactional ids; and producers.\n",
    );
    for Look { node, state, .. } in first.iter().filter(|it| it.state.used_bytes > 0) {
        plan.push_str(&lines!("  node {node}: {}\n", state.largest()));
    }
    if !args.consent.to(&plan, deadline).await? {
        output::list_as(output, &rows(&first, &first, true), &plan)?;
        return Ok(Exit::Ok);
    }
    let before = ConfigChange::Set(now_ms.saturating_sub(args.idle).max(1).to_string());
    let all_brokers = Resource {
        kind: ResourceKind::Broker,
        name: Str::new(),
    };
    let changes = [(all_brokers, vec![(TRIM_BEFORE.to_owned(), before)])];
    for (_, result) in admin.alter_configs(&changes, false).await.map_err(failed)? {
        result.map_err(failed)?;
    }
    let removals = |looks: &[Look]| looks.iter().map(|it| it.state.removals).sum::<u64>();
    let (mut waiting, mut quiet) = (Waiting::new(deadline), 0);
    let mut last = look(admin, &cluster).await.map_err(failed)?;
    while quiet < QUIET_LOOKS {
        let deleted = removals(&last).saturating_sub(removals(&first));
        (waiting.pause(format!("{deleted} groups and transactional ids deleted"))).await;
        let next = look(admin, &cluster).await.map_err(failed)?;
        let is_busy =
            removals(&next) != removals(&last) || next.iter().any(|it| it.state.is_loading);
        (quiet, last) = (if is_busy { 0 } else { quiet + 1 }, next);
    }
    drop(waiting);
    output::list(output, &rows(&first, &last, false))?;
    let mut exit = Exit::Ok;
    for Look { node, state, .. } in last.iter().filter(|it| it.state.is_in_reserve()) {
        tell!(
            "ottla: node {node} still uses {}\n\
             next: producers go within 15 minutes of their last record; for more, choose a shorter --idle, or raise {BUDGET}",
            usage(state)
        );
        exit = Exit::Partial;
    }
    Ok(exit)
}

fn rows(first: &[Look], last: &[Look], dry_run: bool) -> Vec<TrimmedNode> {
    let rows = last.iter().map(|Look { node, state, .. }| {
        let before = first.iter().find(|it| it.node == *node);
        TrimmedNode {
            node: *node,
            before_bytes: before.map_or(state.used_bytes, |it| it.state.used_bytes),
            used_bytes: state.used_bytes,
            budget_bytes: state.budget_bytes,
            dry_run,
        }
    });
    rows.collect()
}

/// Leaves out the brokers that do not answer.
async fn look(
    admin: &mut Admin<TokioEnv>,
    cluster: &ClusterDescription,
) -> client::Result<Vec<Look>> {
    let mut looks = Vec::new();
    for (broker, _) in cluster.brokers.iter().filter(|(_, is_fenced)| !is_fenced) {
        let findings = Findings::ask(admin, broker.id, &[CLIENT_STATE, TIME]).await;
        let findings = findings.transpose()?.unwrap_or_default();
        let found = findings.json(CLIENT_STATE).zip(findings.json(TIME));
        looks.extend(found.map(|(state, time_ms)| Look {
            node: broker.id,
            state,
            time_ms,
        }));
    }
    Ok(looks)
}
