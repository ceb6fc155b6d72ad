//! `ottla doctor cluster`

use std::collections::{BTreeMap, BTreeSet};

use admin::cluster::findings::Findings;
use admin::cluster::health::{BROKEN, Part, STALLED};
use admin::connect::Connect;
use admin::exit::Failure;
use admin::output::counted;
use admin::schemas::options::RegistryOptions;
use anyhow::Result;
use broker::monitor::findings::OverruledSetting;
use clap::Args;
use client::admin::Resource;
use client::{Admin, Error};
use connect_http::Workers;
use env_tokio::TokioEnv;
use metadata::findings::OVERRULED_SETTINGS;

use super::{Checks, FAILED, OK, bucket, connect, connectors, copies, host, journals, schemas};
use crate::cluster::health;
use crate::cluster::workers::WorkerOptions;

/// Settings that are meant to differ between nodes, by the start of their keys.
const OF_ONE_NODE: &[&str] = &[
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "controller.quorum.",
    "cordoned.",
    "listener",
    "log.dir",
    "max.connections",
    "metadata.log.dir",
    "node.id",
    "ottla.disk.journal.dir",
    "ottla.drained",
    "ottla.http.",
    "ottla.links.dir",
    "ottla.schemas.listener",
    "ottla.security.open.",
    "process.roles",
    "queued.max.request.bytes",
    "ssl.keystore.",
];

/// Look for trouble that has not yet caused a failure.
///
/// Beside what `cluster health` finds, it checks the addresses of the brokers, free space, settings that differ
/// between brokers, the spread of leaders, and the topics of the schema registry and of Connect.
/// The exit code is 1 if a check fails.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla doctor cluster
  ottla doctor cluster --output json")]
pub(super) struct Examine {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    registry: RegistryOptions,
    #[command(flatten)]
    workers: WorkerOptions,
}

pub(super) fn run(args: &Examine) -> Result<Checks> {
    let registry = args
        .registry
        .named(&args.connect.target, args.connect.timeout)?;
    let workers = args.workers.named(&args.connect.target)?;
    args.connect.stream(async |env, options| {
        let Checks(steps) = connect::steps(&env, &options).await;
        let is_reachable = steps
            .iter()
            .any(|it| it.check == "metadata" && it.status == OK);
        let has_broker =
            (steps.iter()).any(|it| it.check.starts_with("broker ") && it.status == OK);
        let mut checks = Checks(steps.into_iter().filter(|it| it.status == FAILED).collect());
        if !is_reachable {
            return Ok(checks);
        }
        if checks.0.is_empty() {
            checks.ok(
                "addresses",
                "each broker answers at the address that it advertises",
            );
        }
        let admin = &mut Admin::new(&env, options);
        let misses_broker = checks.0.iter().any(|it| it.check.starts_with("broker "));
        if misses_broker {
            // If the broker is among the addresses of --bootstrap, it has failed there, too.
            checks.0.retain(|it| it.check != "port");
            let next =
                match has_broker && health(admin, workers.as_ref(), &mut checks).await.is_ok() {
                    true => "start the broker or correct its address, and run this again",
                    false => "`ottla cluster health` says what this means for the partitions",
                };
            checks.warn(
                "others",
                "not checked, because they need every broker",
                next,
            );
            return Ok(checks);
        }
        // A check that cannot be made does not stop the others.
        let results = [
            ("health", health(admin, workers.as_ref(), &mut checks).await),
            ("copies", copies::check(admin, &mut checks).await),
            ("space", space(admin, &mut checks).await),
            ("journal", journals::check(admin, &mut checks).await),
            ("bucket", bucket::check(admin, &mut checks).await),
            ("settings", settings(admin, &mut checks).await),
            ("leaders", leaders(admin, &mut checks).await),
            (
                "schemas",
                schemas::check(admin, registry.as_ref(), &mut checks).await,
            ),
            (
                "connectors",
                connectors::check(admin, workers.as_ref(), &mut checks).await,
            ),
        ];
        for (check, result) in results {
            match result.map_err(anyhow::Error::downcast::<Failure>) {
                Ok(()) => {}
                Err(Ok(failure)) => checks.failure(check, failure),
                Err(Err(error)) => return Err(error),
            }
        }
        Ok(checks)
    })
}

async fn health(
    admin: &mut Admin<TokioEnv>,
    workers: Option<&Workers>,
    checks: &mut Checks,
) -> Result<()> {
    let (health, passed) = health::look(admin, workers).await?;
    let check = |part: Part| match part {
        Part::Cluster => "health",
        _ => part.name(),
    };
    if health.findings.iter().all(|it| it.part != Part::Cluster) {
        checks.ok(
            "health",
            "all partitions have a leader and all their replicas",
        );
    }
    for it in health.findings {
        match [BROKEN, STALLED].contains(&&*it.severity) {
            true => checks.fail(check(it.part), it.what, it.next),
            false => checks.warn(check(it.part), it.what, it.next),
        }
    }
    for (part, what) in passed {
        checks.ok(check(part), what);
    }
    Ok(())
}

async fn space(admin: &mut Admin<TokioEnv>, checks: &mut Checks) -> Result<()> {
    let described = admin.describe_log_dirs(&[], Some(&[])).await;
    for (broker, dirs) in described.map_err(|it| Failure::client("describing disks", &it))? {
        let what = format!("describing the disks of broker {broker}");
        for dir in dirs.map_err(|it| Failure::client(&what, &it))? {
            let place = format!("broker {broker}, {}", dir.log_dir);
            let sizes = u64::try_from(dir.usable_bytes)
                .ok()
                .zip(dir.total_bytes.try_into().ok());
            if let Err(error) = Error::check(dir.error_code, None) {
                let next = "repair or replace the disk, then restart the node";
                checks.fail("space", format!("{place}: {error}"), next);
            } else if let Some((free, total)) = sizes {
                let (what, next) = host::space(free, total);
                checks.advise("space", format!("{place}: {what}"), next);
            }
        }
    }
    Ok(())
}

/// The ids of the brokers that run.
pub(super) async fn brokers(admin: &mut Admin<TokioEnv>) -> Result<Vec<i32>> {
    let described = admin.describe_cluster(false).await;
    let described = described.map_err(|it| Failure::client("describing the cluster", &it))?;
    Ok(described.brokers.iter().map(|(node, _)| node.id).collect())
}

async fn settings(admin: &mut Admin<TokioEnv>, checks: &mut Checks) -> Result<()> {
    let mut values: BTreeMap<String, BTreeMap<i32, String>> = BTreeMap::new();
    let mut overruled: BTreeSet<OverruledSetting> = BTreeSet::new();
    for id in brokers(admin).await? {
        let what = format!("broker {id}");
        let findings = Findings::ask(admin, id, &[OVERRULED_SETTINGS]).await;
        let findings = findings.and_then(Result::ok).unwrap_or_default();
        overruled.append(&mut findings.json(OVERRULED_SETTINGS).unwrap_or_default());
        for setting in admin::config::entries(admin, Resource::broker(id), None, &what).await? {
            let value = setting
                .value
                .filter(|_| !super::bundle::is_private(&setting.key));
            let of_key = values.entry(setting.key).or_default();
            of_key.insert(id, value.unwrap_or("no value".to_owned()));
        }
    }
    values.retain(|key, values| {
        let differs = values.values().collect::<BTreeSet<_>>().len() > 1;
        differs && !OF_ONE_NODE.iter().any(|start| key.starts_with(start))
    });
    if values.is_empty() && overruled.is_empty() {
        checks.ok("settings", "all brokers have the same");
    }
    for it in overruled {
        checks.warn("settings", it.what, it.next);
    }
    for (key, values) in values {
        let values = values.iter().map(|(id, it)| format!("{it} on broker {id}"));
        let what = format!("{key} is {}", values.collect::<Vec<_>>().join(", "));
        let next = "unless this is intended, give all the same value: otherwise behaviour changes with the leader";
        checks.warn("settings", what, next);
    }
    Ok(())
}

async fn leaders(admin: &mut Admin<TokioEnv>, checks: &mut Checks) -> Result<()> {
    let topics = admin.list_topics().await;
    let topics = topics.map_err(|it| Failure::client("listing topics", &it))?;
    let partitions = || topics.iter().flat_map(|it| it.partitions.values());
    let preferred = partitions().filter(|it| it.replicas.first() == Some(&it.leader));
    let (preferred, all) = (preferred.count(), partitions().count());
    let what = format!(
        "{preferred} of {} have their preferred leader",
        counted(all, "partition")
    );
    // A replica that is not in sync cannot be elected.
    let could_lead = |it: &&client::Partition| {
        (it.replicas.first()).is_some_and(|id| *id != it.leader && it.isr.contains(id))
    };
    let electable = partitions().filter(could_lead).count();
    let next = "some brokers do more than their share: run `ottla cluster partitions elect`, or wait: by default, leaders move back within 5 minutes";
    checks.advise("leaders", what, (electable > all / 10).then_some(next));
    Ok(())
}
