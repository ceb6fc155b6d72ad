//! The part of `ottla doctor cluster` that finds out why a schema registry cannot use its topic.

use admin::exit::Failure;
use admin::schemas::Doing as _;
use anyhow::Result;
use client::Admin;
use client::admin::Resource;
use env_tokio::TokioEnv;
use registry::service::{Status, TOPIC};
use registry::{Method, Mode, Registry};

use super::Checks;

const CHECK: &str = "schemas";

/// Only a registry knows which records it cannot read, so that part needs one to be named.
pub(super) async fn check(
    admin: &mut Admin<TokioEnv>,
    registry: Option<&Registry>,
    checks: &mut Checks,
) -> Result<()> {
    let topics = admin.list_topics().await;
    let topics = topics.map_err(|it| Failure::client("listing topics", &it))?;
    let Some(topic) = topics.iter().find(|it| it.name == TOPIC) else {
        return Ok(());
    };
    let findings_before = checks.0.len();
    let partitions = topic.partitions.len();
    if partitions != 1 {
        let what = format!(
            "{TOPIC} has {partitions} partitions, and the schema registry needs exactly one"
        );
        let next = "restart the brokers without ottla.schemas.listener; then restore the topic from a backup, or save its records with `ottla consume -f json`, and write them to a new topic of this name with one partition";
        checks.fail(CHECK, what, next);
    }
    let settings = admin::config::entries(admin, Resource::topic(TOPIC), None, TOPIC).await?;
    let policy = settings.into_iter().find(|it| it.key == "cleanup.policy");
    if let Some(policy) = policy.and_then(|it| it.value).filter(|it| it != "compact") {
        let what =
            format!("{TOPIC} has cleanup.policy={policy}, so retention would delete schemas");
        checks.fail(
            CHECK,
            what,
            "`ottla config set --topic _schemas cleanup.policy=compact`",
        );
    }
    if let Some(registry) = registry {
        let status = match registry.call::<Status>(Method::Get, "/status", None).await {
            // Other registries lack this path.
            Err(error) if error.code() == Some(404) => Status::default(),
            status => status.doing("asking the schema registry")?,
        };
        if registry.mode(None).await == Ok(Some(Mode::Import)) {
            checks.warn(
                CHECK,
                "the schema registry is in the mode IMPORT, so producers cannot register new schemas",
                "if an import has stopped, run it again; `ottla schema mode --set READWRITE` ends the mode",
            );
        }
        for record in status.unreadable {
            let what = format!("the schema registry makes no changes, because {record}");
            checks.fail(
                CHECK,
                what,
                "write a tombstone or a valid value with the same key: `ottla produce _schemas --client-id __admin_client`",
            );
        }
    }
    if checks.0.len() == findings_before {
        let records = match registry {
            Some(_) => "",
            None => "; `--schemas URL` also checks its records",
        };
        checks.ok(
            CHECK,
            format!("{TOPIC} is one compacted partition{records}"),
        );
    }
    Ok(())
}
