//! `ottla cluster health`

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::cluster::disks::add_reports;
use admin::cluster::health::{
    BROKEN, DEGRADED, Finding, Health, OK, RISK, add_damage, add_kept_records, ask_brokers, judge,
    restart_advice,
};
use admin::cluster::{MIN_ISR, STALE, if_answered};
use admin::connect::{self, Connect};
use admin::exit::{Exit, Failure};
use admin::output::{self, Output, counted, lines, some, tell};
use anyhow::Result;
use clap::Args;
use client::admin::Resource;
use client::{Admin, Topic};
use env::{Clock, Env as _};
use env_tokio::TokioEnv;
use metadata::findings::{DAMAGED_REPLICAS, DISKS, KEPT_RECORDS, OPEN_LISTENERS};
use protocol::Str;

use super::Waiting;

/// How often `--watch` looks.
const PERIOD: Duration = Duration::from_secs(2);

/// Say what is wrong in the cluster, what to do, and whether a node may be restarted now.
///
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
}

pub(super) fn run(connect: &Connect, args: &ShowHealth, output: Output) -> Result<Exit> {
    if args.watch {
        return connect.stream(async |env, options| watch(&env, options, output).await);
    }
    connect.ask(async |admin, deadline| {
        let mut health = look(admin).await?;
        let clock = *admin.cluster().env().clock();
        let until = args.wait.map(|limit| clock.mono().after(limit));
        if until.is_some() && health.status != OK {
            tell!("waiting, because {}", health.findings[0].what);
        }
        let mut waiting = Waiting::new(deadline);
        while health.status != OK && until.is_some_and(|until| clock.mono() < until) {
            waiting.pause(health.findings[0].what.clone()).await;
            admin.cluster().change_broker();
            health = look(admin).await?;
        }
        drop(waiting);
        output::value(output, &health, &text(&health))?;
        Ok(match health.status.as_str() {
            BROKEN => Exit::Failed,
            DEGRADED if until.is_some() => Exit::Failed,
            _ => Exit::Ok,
        })
    })
}

async fn watch(env: &TokioEnv, options: client::ClientOptions, output: Output) -> Result<Exit> {
    let mut admin = Admin::new(env, options);
    let mut shown = None;
    loop {
        match look(&mut admin).await {
            Ok(health) => {
                if shown.as_ref() != Some(&health) {
                    match output.is_text() {
                        true => output::value(output, &health, &text(&health))?,
                        false => output::item(&mut output::stdout(output), output, &health)?,
                    }
                }
                shown = Some(health);
            }
            Err(error) => {
                tell!("ottla: {error:#}");
                shown = None;
            }
        }
        let clock = env.clock();
        clock.sleep_until(clock.mono().after(PERIOD)).await;
    }
}

pub(crate) async fn look(admin: &mut Admin<TokioEnv>) -> Result<Health> {
    let failed = |error: client::Error| Failure::client("looking at the cluster", &error);
    // A refusal is no outage.
    let quorum = if_answered(admin, async |admin| match admin.describe_quorum().await {
        Err(error) if error.code() == Some(types::ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
            Ok(Err(error))
        }
        other => other.map(Ok),
    });
    let quorum = quorum.await.transpose().map_err(failed)?;
    let described = admin.describe_cluster(true).await.map_err(failed)?;
    let mut topics = admin.list_topics().await.map_err(failed)?;
    if quorum.is_some() {
        leave_out_adding(admin, &mut topics).await;
    }
    let resources: Vec<Resource> = topics
        .iter()
        .map(|topic| Resource::topic(topic.name.clone()))
        .collect();
    let keys = [Str::from_static(MIN_ISR)];
    let configs = admin
        .describe_configs(&resources, Some(&keys), false, false)
        .await;
    let mut min_isr = BTreeMap::new();
    let mut unread = None;
    for (resource, entries) in configs.map_err(failed)? {
        // The topic may have been deleted meanwhile.
        if let Err(error) = &entries
            && error.code() != Some(types::ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        {
            unread = Some(format!(
                "the settings of topic {} cannot be read: {error}",
                resource.name
            ));
        }
        let value = entries
            .ok()
            .and_then(|entries| entries.first()?.value.as_ref()?.parse().ok());
        min_isr.insert(resource.name, value.unwrap_or(1));
    }
    let mut health = judge(&described, &topics, &min_isr, quorum.as_ref());
    if let Some(what) = unread {
        health.may_restart.clear();
        health.findings.push(Finding {
            severity: RISK.to_owned(),
            what,
            next: "ask with DescribeConfigs on all topics: without min.insync.replicas, no restart is known to be safe".to_owned(),
        });
    }
    // Without a controller, a dead broker is not fenced, and the question would wait for it.
    let told = match quorum.is_some() || described.brokers.len() == 1 {
        true => ask_brokers(admin, &described, true).await,
        false => Vec::new(),
    };
    let items_of = |wanted: &str| {
        let items = told.iter().filter(|(_, key, _)| key == wanted);
        Vec::from_iter(items.filter_map(|(node, _, item)| Some((node.parse().ok()?, item.clone()))))
    };
    add_damage(&mut health, &topics, &items_of(DAMAGED_REPLICAS));
    add_kept_records(&mut health, &items_of(KEPT_RECORDS));
    admin::cluster::journals::add_troubles(&mut health, &told);
    let reports = items_of(DISKS).into_iter();
    let reports = reports.filter_map(|(node, it)| Some((node, serde_json::from_str(&it).ok()?)));
    add_reports(&mut health, &topics, &min_isr, &Vec::from_iter(reports));
    if health.status == OK {
        let drained = admin::cluster::nodes::drained(admin).await?.into_iter();
        health.findings.extend(drained.map(|node| Finding {
            severity: RISK.to_owned(),
            what: format!("node {node} is drained, so the others do its work"),
            next: format!("when it is ready, run `ottla cluster undrain {node}`"),
        }));
        health.findings.extend(open_listeners(&told));
        super::trim::add_findings(admin, &described, &mut health).await;
        health.findings.extend(unready_links(admin).await);
    }
    Ok(health)
}

/// A user who may not see links learns nothing here.
async fn unready_links(admin: &mut Admin<TokioEnv>) -> Vec<Finding> {
    let links = admin::link::statuses(admin).await.unwrap_or_default();
    let findings = links.iter().filter_map(|link| {
        let why = link.problems.first().or(link.blockers.first())?;
        Some(Finding {
            severity: RISK.to_owned(),
            what: format!("the link {} is not ready for a switch: {why}", link.name),
            next: output::command!("ottla link check {}", link.name) + " shows more",
        })
    });
    findings.collect()
}

/// Takes the replicas that moves are adding out of `topics`.
async fn leave_out_adding(admin: &mut Admin<TokioEnv>, topics: &mut [Topic]) {
    let mut partitions = topics.iter().flat_map(|it| it.partitions.values());
    if partitions.all(|it| it.isr.len() == it.replicas.len()) {
        return;
    }
    let moves = if_answered(admin, Admin::list_reassignments).await;
    let mut topics: BTreeMap<_, _> = topics.iter_mut().map(|it| (it.name.clone(), it)).collect();
    for moving in moves.into_iter().flatten() {
        if let Some(topic) = topics.get_mut(&moving.partition.topic)
            && let Some(partition) = topic.partitions.get_mut(&moving.partition.partition)
        {
            partition.replicas.retain(|id| !moving.adding.contains(id));
        }
    }
}

fn open_listeners(told: &[(Str, Str, String)]) -> Option<Finding> {
    let items = told.iter().filter(|(_, key, _)| key == OPEN_LISTENERS);
    let items = items.filter_map(|(_, _, item)| item.split_once('='));
    let open: BTreeSet<_> = items
        .map(|(node, listener)| format!("{listener} of node {node}"))
        .collect();
    let open = Vec::from_iter(open);
    (!open.is_empty()).then(|| Finding {
        severity: RISK.to_owned(),
        what: format!("open to the network without a login: {}", some(&open)),
        next: "follow docs/operating/security.md: it sets up certificates, users and the login between nodes".to_owned(),
    })
}

fn text(health: &Health) -> String {
    let mut text = match health.findings.len() {
        count @ 1.. if health.status == OK => format!("{OK}, with {}\n", counted(count, "warning")),
        _ => format!("{}\n", health.status),
    };
    for finding in &health.findings {
        text += &lines!("* {}\n", finding.what);
        text += &lines!("  next: {}\n", finding.next);
        if finding.what == STALE {
            text.push_str("  `ottla doctor cluster` names the brokers that do not answer\n");
        }
    }
    text + &restart_advice(health) + "\n"
}
