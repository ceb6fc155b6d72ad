//! `ottla cluster upgrade`

use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, rows, table, tell};
use anyhow::Result;
use clap::Args;
use client::Admin;
use env_tokio::TokioEnv;
use metadata::features::{WITH_BUCKET, starts_with_use};
use types::ErrorCode;

/// Switch on the features of this version, after all nodes run it.
///
/// Until then a node can go back to the version before. Afterwards it cannot.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla cluster upgrade --dry-run
  ottla cluster upgrade --yes

Replaces: kafka-features.sh upgrade")]
pub(super) struct Upgrade {
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A feature whose level rises.
    struct Raised {
        /// Name of the feature.
        feature: String => "FEATURE",
        /// The level before. 0 means off.
        from: i32 => "FROM",
        /// The level afterwards.
        to: i32 => "TO",
    }
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    args: &Upgrade,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    // This waits for a broker, which `api_versions` does not.
    admin.describe_cluster(false).await.map_err(failed)?;
    let versions = admin.api_versions().await.map_err(failed)?;
    let now = |name: &str| versions.features().get(name).copied().unwrap_or(0);
    let mut levels: Vec<_> = WITH_BUCKET
        .iter()
        .filter(|it| !starts_with_use(it.name) || now(it.name) > 0)
        .map(|it| (it.name, it.level_max))
        .collect();
    levels.retain(|(name, level)| now(name) < *level);
    let row = |&(name, level): &(&str, i16)| Raised {
        feature: name.to_owned(),
        from: now(name).into(),
        to: level.into(),
    };
    let rows: Vec<Raised> = levels.iter().map(row).collect();
    if rows.is_empty() {
        tell!("nothing to do: the cluster has all features of this version");
        output::outcome(output, &rows)?;
        return Ok(Exit::Ok);
    }
    admin.raise_features(&levels, true).await.map_err(failed)?;
    let plan = format!(
        "these levels will rise, and older programs cannot join afterwards:\n{}",
        table(output, &rows)
    );
    if args.consent.to(&plan, deadline).await? {
        admin.raise_features(&levels, false).await.map_err(failed)?;
    }
    args.consent.report(output, &rows, &Tally::default())?;
    Ok(Exit::Ok)
}

fn failed(error: client::Error) -> Failure {
    if error.code() != Some(ErrorCode::INVALID_UPDATE_VERSION) {
        return Failure::client("upgrading the cluster", &error);
    }
    Failure::new(
        Exit::Precondition,
        format!("not all nodes run this version: {error}"),
    )
    .next("restart each node with it; `ottla cluster remove` removes one that is gone")
}
