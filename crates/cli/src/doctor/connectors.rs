//! The part of `ottla doctor cluster` that checks the topics and the workers of `ottla-connect`. The health has its tasks.

use admin::exit::Failure;
use admin::output::{command, counted};
use anyhow::Result;
use client::admin::Resource;
use client::{Admin, ErrorCode};
use connect_http::Workers;
use env_tokio::TokioEnv;

use super::Checks;

const CHECK: &str = "connectors";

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
