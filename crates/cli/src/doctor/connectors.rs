//! The part of `ottla doctor cluster` that checks the topics, the workers and the tasks of `ottla-connect`.

use std::path::PathBuf;

use admin::connect::target::Target;
use admin::exit::{Exit, Failure};
use admin::output::{command, counted, lines};
use anyhow::Result;
use clap::Args;
use client::admin::Resource;
use client::{Admin, ErrorCode};
use connect_http::Workers;
use env_tokio::TokioEnv;

use super::Checks;

const CHECK: &str = "connectors";

#[derive(Debug, Args)]
pub(super) struct WorkerOptions {
    /// Workers of Connect, whose tasks are checked [env: OTTLA_CONNECT_URL].
    #[arg(
        long,
        value_name = "URL,...",
        help_heading = "Connection",
        display_order = 908
    )]
    connect_url: Option<String>,
    /// PEM file with the authorities of their certificates [env: OTTLA_CONNECT_CA].
    #[arg(
        long,
        value_name = "FILE",
        requires = "connect_url",
        help_heading = "Connection",
        display_order = 909
    )]
    connect_ca: Option<PathBuf>,
}

impl WorkerOptions {
    /// `--profile` hides the variables, which are about another cluster.
    pub fn named(&self, target: &Target) -> Result<Option<Workers>, Failure> {
        let workers = match &self.connect_url {
            Some(urls) => Workers::new(urls, self.connect_ca.as_deref()).map(Some),
            None if target.profile.is_some() => Ok(None),
            None => Workers::of_variables(),
        };
        workers.map_err(|error| Failure::lines(Exit::Usage, lines!("{error:#}")))
    }
}

pub(super) async fn check(
    admin: &mut Admin<TokioEnv>,
    workers: Option<&Workers>,
    checks: &mut Checks,
) -> Result<()> {
    let topics = admin.list_topics().await;
    let topics = topics.map_err(|it| Failure::client("listing topics", &it))?;
    let find = |name: String| topics.iter().find(|it| it.name.as_str() == name);
    // Java's workers have no such topic.
    let groups = topics
        .iter()
        .filter_map(|it| it.name.strip_suffix("-placement"));
    for group in groups.filter(|it| find(format!("{it}-configs")).is_some()) {
        let findings_before = checks.0.len();
        let own = ["configs", "offsets", "status"].map(|it| find(format!("{group}-{it}")));
        for topic in own.into_iter().flatten() {
            check_topic(admin, topic.name.as_str(), topic.partitions.len(), checks).await?;
        }
        match count_members(admin, group).await? {
            0 => checks.warn(
                CHECK,
                format!("no worker of {group} runs, so its connectors stand still"),
                command!("ottla-connect run --group {}", group),
            ),
            count if checks.0.len() == findings_before => {
                let more = workers.map_or("; `--connect-url URL` also checks the tasks", |_| "");
                let count = counted(count, "worker");
                checks.ok(
                    CHECK,
                    format!("{group} has {count}, and its topics are compacted{more}"),
                );
            }
            _ => {}
        }
    }
    if let Some(workers) = workers {
        check_tasks(workers, checks).await;
    }
    Ok(())
}

async fn check_topic(
    admin: &mut Admin<TokioEnv>,
    name: &str,
    partitions: usize,
    checks: &mut Checks,
) -> Result<()> {
    if partitions != 1 {
        checks.fail(
            CHECK,
            format!("{name} has {partitions} partitions, and the workers need exactly one"),
            "restore the topic from a backup, or give the workers another --group",
        );
    }
    let settings = admin::config::entries(admin, Resource::topic(name), None, name).await?;
    let policy = settings.into_iter().find(|it| it.key == "cleanup.policy");
    if let Some(policy) = policy.and_then(|it| it.value).filter(|it| it != "compact") {
        checks.fail(
            CHECK,
            format!("{name} has cleanup.policy={policy}, so retention would delete what the workers store"),
            command!("ottla config set --topic {} cleanup.policy=compact", name),
        );
    }
    Ok(())
}

async fn count_members(admin: &mut Admin<TokioEnv>, group: &str) -> Result<usize, Failure> {
    match admin.describe_groups(&[group.into()]).await.pop() {
        Some((_, Ok(group))) => Ok(group.members.len()),
        Some((_, Err(error))) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => Err(
            Failure::client(&format!("describing the group {group}"), &error),
        ),
        _ => Ok(0),
    }
}

async fn check_tasks(workers: &Workers, checks: &mut Checks) {
    let connectors = match workers.connectors().await {
        Ok(connectors) => connectors,
        Err(error) => {
            return checks.fail(
                CHECK,
                error.to_string(),
                "start a worker, or correct its URL",
            );
        }
    };
    let findings_before = checks.0.len();
    for connector in &connectors {
        for task in &connector.tasks {
            let name = format!("task {} of {}", task.id, connector.name);
            let error = task.last_error.as_deref().unwrap_or("it was restarted");
            for trouble in &task.troubles {
                let (subject, cause, remedy) =
                    (&trouble.subject, &trouble.cause, trouble.remedy.clone());
                match trouble.is_stall {
                    true => checks.fail(
                        CHECK,
                        format!("{name} is stalled: {subject}: {cause}"),
                        remedy,
                    ),
                    false => {
                        checks.warn(CHECK, format!("{name} warns: {subject}: {cause}"), remedy)
                    }
                }
            }
            match task.state.as_str() {
                "FAILED" => checks.fail(
                    CHECK,
                    format!("{name} has failed: {error}"),
                    "remove the cause; the task is tried again by itself",
                ),
                "RESTARTING" => checks.warn(
                    CHECK,
                    format!("{name} is being retried: {error}"),
                    "check the system that it reads or writes",
                ),
                "UNASSIGNED" => checks.warn(
                    CHECK,
                    format!("{name} has not started"),
                    "if this lasts, read the logs of the workers",
                ),
                _ => {}
            }
        }
    }
    if checks.0.len() == findings_before {
        let count = counted(connectors.len(), "connector");
        checks.ok(CHECK, format!("no task of {count} has trouble"));
    }
}
