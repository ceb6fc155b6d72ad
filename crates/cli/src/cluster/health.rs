//! `ottla cluster health`

use std::time::Duration;

use admin::cluster::health::{
    BROKEN, DEGRADED, Facts, Flow, Health, LATE, OK, Part, RISK, STALLED, UNKNOWN,
};
use admin::connect::{self, Connect};
use admin::exit::{Exit, Failure};
use admin::output::{self, Output, counted, lines, tell};
use anyhow::Result;
use clap::Args;
use client::Admin;
use connect_http::Workers;
use env::{Clock, Env as _};
use env_tokio::TokioEnv;

use super::Waiting;
use super::workers::WorkerOptions;

/// How often `--watch` looks.
const PERIOD: Duration = Duration::from_secs(2);

/// Say what is wrong in the cluster, what to do, and whether a node may be restarted now.
///
/// It also names the links, connectors, transactions and groups whose records do not move. They do not change the status.
/// The exit code is 0 if all partitions can be read and written, else 1.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster health
  ottla cluster health --watch
  ottla cluster health --wait 2m
  ottla cluster health --output json | jq .may_restart")]
pub(super) struct ShowHealth {
    /// Look again every 2 seconds, and print what has changed.
    #[arg(long)]
    watch: bool,
    /// Wait until the status is ok, and fail if it is not after this time [default: 10m].
    #[arg(long, conflicts_with = "watch", value_name = "DURATION", num_args = 0..=1, default_missing_value = "10m", value_parser = connect::timeout)]
    wait: Option<Duration>,
    #[command(flatten)]
    workers: WorkerOptions,
}

pub(super) fn run(connect: &Connect, args: &ShowHealth, output: Output) -> Result<Exit> {
    let workers = args.workers.named(&connect.target)?;
    let workers = workers.as_ref();
    if args.watch {
        return connect.stream(async |env, options| watch(&env, options, workers, output).await);
    }
    connect.ask(async |admin, deadline| {
        let mut facts = Facts::ask(admin).await?;
        let mut health = facts.judge();
        let clock = *admin.cluster().env().clock();
        let until = args.wait.map(|limit| clock.mono().after(limit));
        if until.is_some() && health.status != OK {
            tell!("waiting, because {}", health.findings[0].what);
        }
        let mut waiting = Waiting::new(deadline);
        while health.status != OK && until.is_some_and(|until| clock.mono() < until) {
            waiting.pause(health.findings[0].what.clone()).await;
            admin.cluster().change_broker();
            facts = Facts::ask(admin).await?;
            health = facts.judge();
        }
        drop(waiting);
        health.add(
            deadline
                .suspended(flow(admin, &facts, workers))
                .await
                .findings,
        );
        output::value(output, &health, &text(&health))?;
        Ok(match health.status.as_str() {
            BROKEN => Exit::Failed,
            DEGRADED if until.is_some() => Exit::Failed,
            _ => Exit::Ok,
        })
    })
}

async fn watch(
    env: &TokioEnv,
    options: client::ClientOptions,
    workers: Option<&Workers>,
    output: Output,
) -> Result<Exit> {
    let mut admin = Admin::new(env, options);
    let mut shown = None;
    loop {
        match look(&mut admin, workers).await {
            Ok((health, _)) => {
                if shown.as_ref() != Some(&health) {
                    match output.is_text() {
                        true => output::value(output, &health, &text(&health))?,
                        false => output::item(&mut output::stdout(output), output, &health)?,
                    }
                }
                shown = Some(health);
            }
            Err(error) => {
                tell!("ottla: {error}");
                shown = None;
            }
        }
        let clock = env.clock();
        clock.sleep_until(clock.mono().after(PERIOD)).await;
    }
}

/// Also returns what is well.
pub(crate) async fn look(
    admin: &mut Admin<TokioEnv>,
    workers: Option<&Workers>,
) -> Result<(Health, Vec<(Part, String)>), Failure> {
    let facts = Facts::ask(admin).await?;
    let (mut health, flow) = (facts.judge(), flow(admin, &facts, workers).await);
    health.add(flow.findings);
    Ok((health, flow.passed))
}

async fn flow(admin: &mut Admin<TokioEnv>, facts: &Facts, workers: Option<&Workers>) -> Flow {
    let is_reachable = facts.quorum.is_some() && facts.reports.silent.is_empty();
    let mut flow = Flow::ask(admin, is_reachable).await;
    if let Some(workers) = workers {
        flow.add_connectors(workers.connectors().await.map_err(|it| it.to_string()));
    }
    flow
}

fn text(health: &Health) -> String {
    let mut text = health.status.clone();
    let kinds = [
        (&[STALLED, LATE][..], "problem"),
        (&[UNKNOWN], "incomplete check"),
        (&[RISK], "warning"),
    ];
    let counts = kinds.into_iter().filter_map(|(severities, name)| {
        let findings = health.findings.iter();
        let count = findings
            .filter(|it| severities.contains(&&*it.severity))
            .count();
        (count > 0).then(|| counted(count, name))
    });
    if health.status == OK && !health.findings.is_empty() {
        text += &format!(", with {}", Vec::from_iter(counts).join(" and "));
    }
    text.push('\n');
    for finding in &health.findings {
        text += &lines!("* {}\n", finding.what);
        text += &lines!("  next: {}\n", finding.next);
    }
    text + &health.restart_advice() + "\n"
}
