//! `ottla backup restore`
//!
//! Nothing is changed until all topics and schemas are checked. Then come the schemas, the records, the settings of the
//! topics, and the rest. Each step skips what is there, so an interrupted restore can be run again.

mod earlier;
mod groups;
pub(crate) mod letters;
mod rest;
mod retention;
mod schemas;
pub(crate) mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::PathBuf;

use admin::arguments::key_value;
use admin::connect::Connect;
use admin::exit::{Exit, Tally};
use admin::output::{self, Output, command, rows, tell};
use admin::topic;
use anyhow::{Context as _, Result};
use clap::Args;
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use registry::service::TOPIC as SCHEMAS_TOPIC;

use self::earlier::Earlier;
use self::letters::Origins;
use self::topics::Planned;
use super::loss::{self, Loss};
use super::manifest::Manifest;
use super::offset_map::OffsetMap;
use super::running::Run;
use super::store::{Location, Store};
use super::upload::{Target, Upload};
use super::{Part, in_parallel};

pub(super) use self::topics::is_loading;

/// Restore a backup into a running cluster.
///
/// A topic must be missing, be empty, or have only records of the backup. It gets the settings of the backup, unless
/// it already has all these records. No record is overwritten. A committed offset or a quota is replaced only if it is
/// from an earlier backup in this location. The defaults of all brokers are not restored if they could change other
/// topics: the exit code is then 3. It is also 3 if a group keeps offsets at which it would repeat or skip records.
///
/// The schemas of the records are added to the cluster's registry. If one of their ids means another schema there,
/// nothing is restored.
///
/// If the retention of a topic could delete restored records within a day, it is switched off, and the command that
/// switches it on again is printed.
///
/// Offsets in a partition count from 0 without gaps, so they change if records were deleted, compacted or written in
/// transactions. The offsets of groups are translated. If a restore is interrupted, run it again: it goes on where it
/// stopped.
///
/// The exit code is also 3 if the backup lacks something of these topics. The messages say what.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla backup restore backups --dry-run
  ottla backup restore backups --topic orders=orders-restored --skip groups
  ottla backup restore s3://acme-backups/events --offset-map offsets.csv")]
pub(super) struct Restore {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    location: Location,
    /// The backup [default: the newest].
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Only this topic and the offsets of groups in it, perhaps under another name. Can be repeated.
    #[arg(short, long, value_name = "TOPIC[=NAME]")]
    topic: Vec<String>,
    /// Leave these parts out.
    #[arg(long, value_name = "PART,...", value_delimiter = ',')]
    skip: Vec<Part>,
    /// Replicas of each partition [default: as in the backup].
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Give all restored topics this setting. An empty value removes it. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,
    /// Give each topic its retention, even if that deletes restored records at once.
    #[arg(long)]
    apply_retention: bool,
    /// Write the old and the new offsets as CSV, for applications that store offsets themselves.
    #[arg(long, value_name = "FILE")]
    offset_map: Option<PathBuf>,
    /// Only check the topics, and show what would be restored.
    #[arg(long)]
    dry_run: bool,
}

rows! {
    /// A restored topic.
    struct Restored {
        /// Name of the topic in the cluster.
        topic: String => "TOPIC",
        /// Its name in the backup.
        source: String,
        /// Number of partitions.
        partitions: usize => "PARTITIONS",
        /// Number of replicas of each partition.
        replicas: i16 => "REPLICAS",
        /// Number of records.
        records: u64 => "RECORDS",
        /// How many of them were not written, because the topic already had them.
        already_there: i64 => "ALREADY-THERE",
        /// Whether each record has the offset that it had.
        same_offsets: bool => "SAME-OFFSETS",
        /// The settings of retention that were changed to keep the records, with their values in the backup.
        suspended: BTreeMap<String, Option<String>>,
    }
}

impl Restore {
    fn wants(&self, part: Part) -> bool {
        !self.skip.contains(&part)
            && (self.topic.is_empty() || matches!(part, Part::Topics | Part::Groups))
    }
}

/// The offsets of each partition, by its name in the cluster.
type OffsetMaps = BTreeMap<TopicPartition, OffsetMap>;

pub(super) fn run(args: &Restore, output: Output) -> Result<Exit> {
    crate::schemas::check_not_skipped(&args.topic, &args.skip)?;
    let store = args.location.open_existing()?;
    args.connect.stream(async |env, options| {
        let admin = &mut Admin::new(&env, options);
        let id = Manifest::choose(&store, args.id.as_deref()).await?;
        let (run, restored) = (Run::new(Some(&id))?, restore(admin, &store, &id, args, output));
        if args.dry_run {
            return restored.await;
        }
        // A restore needs no right to write. Whoever lacks it may restore from a copy that nobody prunes.
        if let Err(error) = run.begin(&store).await {
            let why = error.root_cause().to_string();
            let why = why.lines().next().unwrap_or_default();
            tell!("{store} takes no marker ({why}), so `ottla backup prune` does not know of this restore");
            return restored.await;
        }
        run.during(&store, restored).await
    })
}

async fn restore(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    id: &str,
    args: &Restore,
    output: Output,
) -> Result<Exit> {
    let manifest = Manifest::load(store, id).await?;
    tell!("backup {id}");
    let mut lacks = loss::report(&losses(store, &manifest, args).await?);
    let mut others = topic::list(admin).await?;
    others.retain(|it| !it.internal);
    let earlier = Earlier::find(store, (id, &manifest), &others).await?;
    let backup = (&manifest, &earlier);
    let topics = topics::plan(admin, store, backup, &others, args).await?;
    let schemas = schemas::plan(admin, store, &manifest, (&topics, &others), args).await?;
    let origins = Origins::new(&manifest, &others);
    let rows_for = |maps: &OffsetMaps| {
        let registry = schemas.iter().filter_map(|it| it.row(args));
        Vec::from_iter(registry.chain(topics.iter().map(|it| row(it, maps))))
    };
    // The registry gives its topic the settings that it needs.
    others.retain(|it| it.name != SCHEMAS_TOPIC);
    others.retain(|other| {
        !topics
            .iter()
            .any(|it| it.name == other.name && !it.is_intact)
    });
    let mut rows = rows_for(&OffsetMaps::new());
    if manifest.topics.is_empty() {
        let list = command!("ottla backup list {}", store);
        tell!("this backup has no topics: {list} shows the others");
    } else if !rows.is_empty()
        && rows
            .iter()
            .all(|it| it.already_there.unsigned_abs() == it.records)
    {
        tell!("the topics already have all records of the backup, so none is written");
    }
    let brokers = admin.cluster().metadata().nodes().count();
    if args.replicas.is_none()
        && brokers >= 3
        && topics.iter().any(|it| it.replicas == 1 && !it.is_intact)
    {
        tell!(
            "some topics get only 1 replica, as in the backup: add `--replicas 3`, or run \
                 `ottla cluster partitions reassign --replicas 3` afterwards"
        );
    }
    let mut tally = Tally::default();
    tally.done();
    let defaults = rest::defaults(admin, backup, &others, args, &mut tally).await;
    for it in &topics {
        retention::announce(&it.name, &it.configs, &it.suspended);
    }
    if args.dry_run {
        schemas.iter().for_each(schemas::Schemas::announce);
        rest::announce(&manifest, &defaults, args);
        tell!("dry run: nothing was changed");
    } else {
        let create = |path| File::create(path).with_context(|| format!("cannot create {path:?}"));
        let map_file = args.offset_map.as_ref().map(create).transpose()?;
        if let Some(schemas) = &schemas {
            schemas.restore(admin, args).await?;
        }
        let maps = records(admin, store, (&topics, &origins), map_file).await;
        let maps = maps.inspect_err(|_| {
                tell!("the restore is not complete: its topics delete nothing until the same command has finished it");
            })?;
        for target in topics.iter().flat_map(|it| &it.targets) {
            if let records @ 1.. = left_out(target, &maps) {
                lacks = loss::report([&Loss::not_restored(&target.at, records)]);
            }
        }
        rows = rows_for(&maps);
        rest::restore(admin, backup, defaults, &topics, &maps, args, &mut tally).await?;
    }
    output::list(output, &rows)?;
    Ok(if lacks == Exit::Ok {
        tally.exit()
    } else {
        lacks
    })
}

/// What the backup lacks of the wanted topics.
async fn losses(store: &Store, manifest: &Manifest, args: &Restore) -> Result<BTreeSet<Loss>> {
    if !args.wants(Part::Topics) {
        return Ok(BTreeSet::new());
    }
    let names: BTreeSet<_> = args
        .topic
        .iter()
        .filter_map(|it| it.split('=').next())
        .collect();
    let mut losses = manifest.losses.clone();
    losses.retain(|it| names.is_empty() || names.contains(&*it.topic));
    if args.id.is_none() {
        loss::tell_of_older_backups(store, manifest, names).await?;
    }
    Ok(losses)
}

/// How many records the manifest counts, but the restore could not read.
fn left_out(target: &Target<'_>, maps: &OffsetMaps) -> u64 {
    let read = maps.get(&target.at).map(|it| it.end().unsigned_abs());
    read.map_or(0, |read| target.saved.records().saturating_sub(read))
}

async fn records(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    (topics, origins): (&[Planned<'_>], &Origins<'_>),
    map_file: Option<File>,
) -> Result<OffsetMaps> {
    if topics.is_empty() {
        return Ok(OffsetMaps::new());
    }
    let upload = Upload::new(admin, store, origins).await?;
    for topic in topics {
        topic.open(admin).await?;
    }
    let targets: Vec<&Target> = topics.iter().flat_map(|it| &it.targets).collect();
    let maps = in_parallel(admin, targets, async |admin, target| {
        let map = upload.partition(admin, target).await;
        let map = map.with_context(|| format!("cannot restore {}", target.at))?;
        Ok((target.at.clone(), map))
    });
    let maps: OffsetMaps = maps.await?.into_iter().collect();
    if let Some(file) = map_file {
        write_maps(file, &maps).context("cannot write the file of --offset-map")?;
    }
    for topic in topics {
        topic.finish(admin).await?;
    }
    Ok(maps)
}

fn write_maps(file: File, maps: &OffsetMaps) -> std::io::Result<()> {
    let mut out = BufWriter::new(file);
    writeln!(out, "topic,partition,old_offset,new_offset,records")?;
    for (at, map) in maps {
        for run in &map.runs {
            let (topic, partition) = (text::escape::csv(&at.topic), at.partition);
            writeln!(
                out,
                "{topic},{partition},{},{},{}",
                run.old, run.new, run.count
            )?;
        }
    }
    out.flush()
}

fn row(topic: &Planned<'_>, maps: &OffsetMaps) -> Restored {
    let targets = || topic.targets.iter();
    Restored {
        topic: topic.name.to_string(),
        source: topic.source.to_owned(),
        partitions: topic.targets.len(),
        replicas: topic.replicas,
        records: targets()
            .map(|it| it.saved.records() - left_out(it, maps))
            .sum(),
        already_there: topic.targets.iter().map(|it| it.end).sum(),
        same_offsets: targets().all(|it| it.saved.keeps_offsets() && left_out(it, maps) == 0),
        suspended: topic.suspended.clone(),
    }
}
