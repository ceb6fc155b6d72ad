//! `ottla objects flush` and `claim`. Each is a command to the controller, which all nodes see in the metadata.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::confirm::Consent;
use admin::connect::Connect;
use admin::exit::{Exit, Failure, Tally};
use admin::output::{self, Output, counted, rows, some, tell};
use admin::topic;
use anyhow::{Result, bail};
use clap::Args;
use client::Isolation::{ReadCommitted, ReadUncommitted};
use client::admin::Resource;
use client::{Admin, Isolation, OffsetSpec, TopicPartition};
use env_tokio::TokioEnv;
use metadata::custody::{Command, Doubt};
use metadata::findings::bucket::BucketStatus;
use protocol::Str;
use tokio::time::Instant;
use types::ErrorCode;

use crate::doctor::bucket::statuses;

const POLL: Duration = Duration::from_millis(100);

/// Upload all records that wait, and then the metadata, so that a restore finds them.
///
/// Records behind an open transaction wait for its end. The command fails if the uploads make no progress for --timeout.
/// A node also flushes when it stops.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla objects flush
  ottla objects flush --timeout 2m --output json")]
pub(super) struct Flush {
    #[command(flatten)]
    connect: Connect,
}

/// End the doubts of a cluster that has found another one in its part of the bucket.
///
/// Stop the other cluster for good first. If it stays silent for five intervals of its heartbeats, sweeps go on. They
/// delete its metadata, and the records that only it has.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla objects claim --dry-run
  ottla objects claim --yes")]
pub(super) struct Claim {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// The result of a flush.
    struct Flushed {
        /// Number of tiered partitions that upload their records.
        partitions: usize,
        /// Number of offsets that have waited for their upload.
        records: i64,
        /// Number of offsets that stay behind, because of an open transaction or remote.log.copy.disable.
        left: i64,
    }

    /// A folder of the bucket about which the cluster had a doubt.
    struct Claimed {
        /// The folder of a space.
        folder: String => "FOLDER",
        /// `shared`, `behind`, `adopted`, `in-use` or `claimed`.
        doubt: String => "DOUBT",
        /// Whether nothing was changed.
        dry_run: bool,
    }
}

pub(super) fn flush(args: &Flush, output: Output) -> Result<Exit> {
    let timeout = args.connect.timeout;
    let flushed = args.connect.stream(async |env, options| {
        let admin = &mut Admin::new(&env, options);
        let before = status(admin).await?;
        if let Some((folder, doubt)) = doubts(&before).find(|it| it.1.hides_history()) {
            let what = format!("the folder {folder} {}", doubt.what());
            bail!(Failure::new(Exit::Precondition, what).next(doubt.next()));
        }
        admin.cluster().require_current_offsets();
        let (partitions, paused) = tiered(admin).await?;
        let all = partitions.iter().chain(&paused);
        let all_ends = offsets(admin, all, (OffsetSpec::Latest, ReadUncommitted)).await?;
        let ends = offsets(admin, partitions.iter(), (OffsetSpec::Latest, ReadCommitted)).await?;
        let (mut left, mut progress_at) = (waiting(admin, &ends).await?, Instant::now());
        let records = left.values().sum();
        command(admin, Command::Flush).await?;
        while !left.is_empty() {
            if progress_at.elapsed() > timeout {
                let names = Vec::from_iter(left.keys().map(ToString::to_string));
                let count = counted(left.values().sum::<i64>(), "record");
                let what = format!("the bucket still lacks {count} of {}", some(&names));
                bail!(
                    Failure::new(Exit::Failed, what)
                        .next("run `ottla doctor cluster`, or raise `--timeout`")
                );
            }
            tokio::time::sleep(POLL).await;
            let now = waiting(admin, &ends).await?;
            if std::mem::replace(&mut left, now) != left {
                progress_at = Instant::now();
            }
        }
        // The metadata that follow this command name the new chunks.
        let number = command(admin, Command::Flush).await?;
        await_flush(admin, number, timeout).await?;
        let behind = waiting(admin, &all_ends).await?;
        let left = behind.values().sum();
        if left > 0 {
            let names = Vec::from_iter(behind.keys().map(ToString::to_string));
            tell!(
                "warning: the bucket lacks {} of {}, because of an open transaction or remote.log.copy.disable",
                counted(left, "record"),
                some(&names)
            );
        }
        Ok(Flushed {
            partitions: partitions.len(),
            records,
            left,
        })
    })?;
    let text = format!(
        "uploaded {} of {}, and the metadata",
        counted(flushed.records, "waiting record"),
        counted(flushed.partitions, "tiered partition")
    );
    let text = if flushed.partitions == 0 {
        "no topic uploads records"
    } else {
        &text
    };
    output::value(output, &flushed, text)?;
    Ok(Exit::Ok)
}

pub(super) fn claim(args: &Claim, output: Output) -> Result<Exit> {
    args.connect.ask(async |admin, deadline| {
        let status = status(admin).await?;
        let mut plan = String::new();
        for (folder, doubt) in doubts(&status) {
            plan.push_str(&format!("The folder {folder} {}.\n", doubt.what()));
        }
        plan.push_str(&format!(
            "This cluster will take {} for its own. Unless another cluster goes on writing there, sweeps delete that \
             one's metadata, and the records that only it has.",
            status.url
        ));
        let row = |(folder, doubt): &(String, String)| Claimed {
            folder: folder.clone(),
            doubt: doubt.clone(),
            dry_run: args.consent.dry_run,
        };
        if args.consent.to(&plan, deadline).await? {
            command(admin, Command::Claim).await?;
            tell!("claimed; `ottla doctor cluster` shows when sweeps go on, or the doubt returns");
        }
        output::list(output, &Vec::from_iter(status.doubts.iter().map(row)))?;
        Ok(Exit::Ok)
    })
}

/// Returns the number of the last flush.
async fn command(admin: &mut Admin<TokioEnv>, command: Command) -> Result<i64> {
    let result = admin.alter_bucket(command as i8).await;
    let doing = format!("asking for a {command:?}").to_lowercase();
    match result {
        // The broker has forwarded a request that its controller does not know.
        Err(error) if error.code() == Some(ErrorCode::INVALID_REQUEST) => {
            let what = format!("{doing}: the active controller runs an older version of Ottla");
            let next = "restart each node with this version, then repeat the command";
            bail!(Failure::new(Exit::Failed, what).next(next))
        }
        result => Ok(result.map_err(|it| Failure::client(&doing, &it))?),
    }
}

/// Waits until the bucket has all that a restore needs beside the records, as of the flush with this number.
async fn await_flush(admin: &mut Admin<TokioEnv>, number: i64, timeout: Duration) -> Result<()> {
    let began = Instant::now();
    loop {
        let all = statuses(admin).await?;
        let late = (all.iter()).find(|(_, it)| it.flushed.is_some_and(|done| done < number));
        let (lacking, node) = match late {
            Some((id, _)) => (
                "schemas and the positions of groups",
                format!("broker {id}"),
            ),
            None if all.values().any(|it| it.flushes.1 >= number) => return Ok(()),
            None => ("metadata", "the active controller".to_owned()),
        };
        if began.elapsed() > timeout {
            let what =
                format!("the records are uploaded, but {node} has not uploaded the {lacking}");
            bail!(Failure::new(Exit::Failed, what).next(format!("read the log of {node}")));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// That of the broker with the newest metadata.
async fn status(admin: &mut Admin<TokioEnv>) -> Result<BucketStatus> {
    let newest = statuses(admin)
        .await?
        .into_values()
        .max_by_key(|it| it.flushes);
    let missing = || {
        Failure::new(Exit::Precondition, "no broker tells of a bucket")
            .next("check ottla.objects.url, and that you may describe the settings of the cluster")
    };
    Ok(newest.ok_or_else(missing)?)
}

fn doubts(status: &BucketStatus) -> impl Iterator<Item = (&str, Doubt)> {
    (status.doubts.iter()).map(|(folder, name)| (&**folder, Doubt::of(name)))
}

/// The tiered partitions that upload their records, and those that do not.
async fn tiered(admin: &mut Admin<TokioEnv>) -> Result<(Vec<TopicPartition>, Vec<TopicPartition>)> {
    let topics = topic::list(admin).await?;
    let resources = Vec::from_iter(topics.iter().map(|it| Resource::topic(it.name.clone())));
    let keys = [
        "remote.storage.enable",
        "diskless.enable",
        "remote.log.copy.disable",
    ]
    .map(Str::from_static);
    let described = admin
        .describe_configs(&resources, Some(&keys), false, false)
        .await;
    let failed = |error| Failure::client("reading the settings of topics", &error);
    let (mut uploading, mut paused, mut tally) = (Vec::new(), Vec::new(), Tally::about(&[]));
    for (resource, entries) in described.map_err(failed)? {
        let entries = entries.map_err(|error| failed(error).into());
        let Some(entries) = tally.unless_deleted(entries)? else {
            continue;
        };
        let is_on = |key: &Str| {
            entries
                .iter()
                .any(|it| it.name == *key && it.value.as_deref() == Some("true"))
        };
        let topic = topics.iter().find(|it| it.name == resource.name);
        if let Some(topic) = topic.filter(|_| is_on(&keys[0]) || is_on(&keys[1])) {
            let partitions = match is_on(&keys[2]) {
                true => &mut paused,
                false => &mut uploading,
            };
            partitions.extend(topic::partitions_of(topic, &[])?);
        }
    }
    Ok((uploading, paused))
}

/// How many offsets before its end the bucket lacks of each partition that lacks any.
async fn waiting(
    admin: &mut Admin<TokioEnv>,
    ends: &BTreeMap<TopicPartition, i64>,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let starts = offsets(admin, ends.keys(), (OffsetSpec::Earliest, ReadCommitted)).await?;
    let lasts = offsets(
        admin,
        ends.keys(),
        (OffsetSpec::LatestTiered, ReadCommitted),
    )
    .await?;
    let left = (ends.iter()).map(|(at, end)| (at.clone(), end - starts[at].max(lasts[at] + 1)));
    Ok(left.filter(|(_, count)| *count > 0).collect())
}

/// -1 if a partition has no such offset.
async fn offsets(
    admin: &mut Admin<TokioEnv>,
    partitions: impl Iterator<Item = &TopicPartition>,
    (spec, isolation): (OffsetSpec, Isolation),
) -> Result<BTreeMap<TopicPartition, i64>> {
    let specs = partitions.map(|at| (at.clone(), spec)).collect();
    let mut offsets = BTreeMap::new();
    for (at, found) in admin.list_offsets(specs, isolation).await {
        let found =
            found.map_err(|it| Failure::client(&format!("finding the offsets of {at}"), &it))?;
        offsets.insert(at, found.offset.map_or(-1, |it| it.0));
    }
    Ok(offsets)
}
