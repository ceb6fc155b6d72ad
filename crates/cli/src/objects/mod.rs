//! `ottla objects`: the bucket of tiered and diskless topics. Those commands that take a URL read the bucket itself,
//! and the others ask the cluster.

mod commands;
mod groups;
mod restore;
mod skip;
mod usage;
mod verify;

use std::time::Duration;

use admin::exit::{self, Exit, Failure};
use admin::output::{self, Output, Time, tell};
use admin::{connect, when};
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use env::Env;
use env::objects::{ErrorKind, Refusal};
use env_tokio::TokioEnv;
use metadata::Image;
use node::settings::{Settings, Sources, bucket};
use tier::key::{self, SnapshotKey};
use tier::{Bucket, TierError};
use types::{ClusterId, Uuid};

pub use commands::{Claimed, Flushed};
pub use groups::RestoredGroup;
pub use restore::Restored;
pub use skip::Skipped;
pub use usage::Usage;
pub use verify::Verified;

const TIMEOUT: Duration = Duration::from_secs(30);
const REQUESTS_AT_ONCE: usize = 32;

/// Examine and repair the bucket of tiered and diskless topics, or found a new cluster from it.
#[derive(Debug, Args)]
pub struct ObjectsArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Usage(usage::ShowUsage),
    Verify(verify::Verify),
    Flush(commands::Flush),
    Skip(skip::Skip),
    Claim(commands::Claim),
    Restore(restore::Restore),
    RestoreGroups(groups::RestoreGroups),
}

pub fn run(args: &ObjectsArgs, output: Output) -> Result<Exit> {
    match &args.command {
        Command::Usage(args) => usage::run(args, output),
        Command::Verify(args) => verify::run(args, output),
        Command::Flush(args) => commands::flush(args, output),
        Command::Skip(args) => skip::run(args, output),
        Command::Claim(args) => commands::claim(args, output),
        Command::Restore(args) => restore::run(args, output),
        Command::RestoreGroups(args) => groups::run(args, output),
    }
}

#[derive(Debug, Args)]
struct Location {
    /// The bucket, as in ottla.objects.url [default: that of the configuration].
    #[arg(value_name = "URL")]
    url: Option<String>,
    /// Only the cluster with this space, as `ottla objects usage` shows it.
    #[arg(long, value_name = "SPACE", value_parser = parse_space)]
    space: Option<Uuid>,
    /// Use the metadata as they were at this time, such as `-10m` or `2026-01-31T12:00:00Z`. The bucket keeps those of the
    /// last hour [default: the newest].
    #[arg(long, value_name = "TIME", value_parser = parse_time, allow_hyphen_values = true)]
    at: Option<i64>,
    /// If copies of a cluster's disks have written to one space: the history of this controller, as the error lists it.
    #[arg(long, value_name = "ID", value_parser = parse_history)]
    history: Option<u64>,
    #[command(flatten)]
    sources: Sources,
}

fn parse_space(text: &str) -> Result<Uuid, &'static str> {
    let digits = text.trim_end_matches('/').trim_start_matches(key::PREFIX);
    let space = key::parse_hex(digits).filter(|_| digits.len() == 32);
    space.ok_or("a space has 32 hex digits; `ottla objects usage` lists them")
}

fn parse_history(text: &str) -> Result<u64, &'static str> {
    u64::from_str_radix(text, 16).map_err(|_| "the id of a history has 16 hex digits")
}

fn parse_time(text: &str) -> Result<i64, String> {
    when::timestamp_ms(text, jiff::Timestamp::now())
}

impl Location {
    fn settings(&self, more: &[(&'static str, Option<String>)]) -> Result<Settings> {
        let url = [(bucket::URL, self.url.clone())];
        let settings = self.sources.gather(&[&url, more].concat())?;
        settings.check(false).map_err(exit::configuration)?;
        Ok(settings)
    }

    fn prefix(&self) -> String {
        self.space.map_or(key::PREFIX.to_owned(), key::folder_of)
    }

    /// `snapshots` are those of one space, the oldest first.
    async fn newest_sound(
        &self,
        bucket: &Bucket,
        snapshots: &[SnapshotKey],
    ) -> Result<Option<(SnapshotKey, Image)>> {
        let is_wanted = |key: &&SnapshotKey| {
            self.at.is_none_or(|at| key.written_at.0 <= at)
                && self.history.is_none_or(|it| it == key.nonce)
        };
        newest_sound(bucket, snapshots.iter().filter(is_wanted)).await
    }

    /// The newest metadata of the one cluster that is meant. That is never the cluster with the id `except`.
    async fn newest(&self, bucket: &Bucket, except: Option<&str>) -> Result<(SnapshotKey, Image)> {
        let prefix = self.space.map_or(key::PREFIX.to_owned(), key::snapshots_of);
        let snapshots = bucket.snapshots(&prefix).await.map_err(failure)?;
        let mut found = Vec::new();
        for of_space in snapshots.chunk_by(|a, b| a.space == b.space) {
            let newest = self.newest_sound(bucket, of_space).await?;
            found.extend(newest.filter(|(_, it)| except != Some(it.cluster_id().as_str())));
        }
        if found.len() > 1 {
            let each = |(key, image): &(SnapshotKey, Image)| {
                let (space, time) = (key::hex(key.space), Time(key.written_at.0).utc());
                let cluster = image.cluster_id();
                let cluster = output::printable(cluster.as_str());
                format!("\n  {space}: cluster {cluster}, last written {time}")
            };
            let list: String = found.iter().map(each).collect();
            let what = format!("the bucket has the spaces of several clusters:{list}");
            bail!(Failure::lines(Exit::Usage, what).next("choose one with `--space SPACE`"));
        }
        let Some(one) = found.pop() else {
            let what = match except {
                Some(_) => "the bucket has no metadata of an earlier cluster",
                None => "the bucket has no metadata of such a cluster",
            };
            let next = match self.at {
                Some(_) => "choose a later time for --at, or leave it out",
                None => {
                    "check the URL with its prefix; a cluster uploads its metadata once it has a tiered topic"
                }
            };
            bail!(Failure::new(Exit::NotFound, what).next(next));
        };
        if self.history.is_none() {
            let snapshots = snapshots
                .iter()
                .filter(|it| self.at.is_none_or(|at| it.written_at.0 <= at));
            check_one_history(&one, snapshots)
                .map_err(|it| it.next("choose one with `--history ID`"))?;
        }
        Ok(one)
    }
}

/// The objects of each snapshot are kept as long as it is.
async fn newest_sound(
    bucket: &Bucket,
    snapshots: impl DoubleEndedIterator<Item = &SnapshotKey>,
) -> Result<Option<(SnapshotKey, Image)>> {
    for key in snapshots.rev() {
        match bucket.read_snapshot(*key).await {
            Ok(image) => return Ok(Some((*key, image))),
            Err(error @ TierError::Broken { .. }) => tell!("{error}; trying older metadata"),
            Err(error) => bail!(failure(error)),
        }
    }
    Ok(None)
}

/// If two clusters have uploaded metadata to one space, the longer log says nothing about which one is meant.
fn check_one_history<'a>(
    (newest, image): &(SnapshotKey, Image),
    snapshots: impl Iterator<Item = &'a SnapshotKey>,
) -> Result<(), Failure> {
    let custody = image.custody();
    let is_other = |it: &&SnapshotKey| {
        it.space == newest.space && it.nonce != newest.nonce && !custody.knows(it.nonce, it.end)
    };
    let Some(other) = snapshots
        .filter(is_other)
        .max()
        .filter(|_| image.doubt().is_some())
    else {
        return Ok(());
    };
    let each = |it: &SnapshotKey| {
        format!(
            "\n  {:016x}: last written {}",
            it.nonce,
            Time(it.written_at.0).utc()
        )
    };
    Err(Failure::lines(
        Exit::Usage,
        format!(
            "two copies of a cluster's disks have written their metadata to the space {}:{}{}",
            key::hex(newest.space),
            each(newest),
            each(other)
        ),
    ))
}

/// The newest metadata that the cluster with this id has uploaded to the bucket of `settings`.
pub(crate) fn newest_of_cluster(
    settings: &Settings,
    id: ClusterId,
) -> Result<Option<(SnapshotKey, Image)>> {
    connect::run(None, async |env, _| {
        let bucket = open(&env, settings)?;
        let (snapshots, mut found) = (
            bucket.snapshots(key::PREFIX).await.map_err(failure)?,
            Vec::new(),
        );
        for of_space in snapshots.chunk_by(|a, b| a.space == b.space) {
            let newest = newest_sound(&bucket, of_space.iter()).await?;
            found.extend(newest.filter(|(_, it)| it.cluster_id() == id));
        }
        // Each recovery begins a new space, and raises the epoch.
        let newest = found
            .into_iter()
            .max_by_key(|(key, it)| (it.position().1, key.end));
        newest
            .iter()
            .try_for_each(|it| check_one_history(it, snapshots.iter()))?;
        Ok(newest)
    })
}

fn open(env: &TokioEnv, settings: &Settings) -> Result<Bucket> {
    let store = bucket::open(settings).map_err(exit::configuration)?;
    let missing =
        || Failure::usage("no bucket is named").next("add its URL, or `--config FILE` of a node");
    Ok(Bucket::new(
        store.ok_or_else(missing)?,
        env.clock(),
        TIMEOUT,
    ))
}

fn failure(error: TierError) -> Failure {
    let TierError::Store(error) = error else {
        return Failure::new(Exit::Failed, error.to_string());
    };
    let exit = match error.kind {
        ErrorKind::Refused(Refusal::Credentials) => Exit::NotAuthorised,
        ErrorKind::Refused(Refusal::NoBucket) => Exit::NotFound,
        _ => Exit::Failed,
    };
    let failure = Failure::new(exit, format!("reading the bucket: {}", error.message));
    error.remedy.into_iter().fold(failure, Failure::next)
}
