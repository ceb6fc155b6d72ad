//! `ottla objects restore`

mod directory;
mod partitions;
mod schema_ids;
mod unproven;

use std::collections::BTreeMap;
use std::path::PathBuf;

use admin::connect;
use admin::exit::{self, Exit, Failure};
use admin::ids::fresh;
use admin::output::{self, Output, Size, Time, rows, table, tell};
use admin::owner::act_as_owner;
use anyhow::Result;
use broker::{BrokerConfig, Roles};
use clap::Args;
use env::{Clock, Env};
use env_tokio::TokioEnv;
use metadata::Image;
use metadata::names::SCHEMAS_TOPIC;
use node::settings::machine::Machine;
use node::settings::node_config;
use tier::Bucket;
use tier::copies::{self, Defaults};
use tier::key::SnapshotKey;
use tier::restore::logs::Logs;
use tier::restore::retention::lift_limits;
use tier::restore::tails::Reach;

use self::partitions::{Partitions, Stop};
use self::unproven::Files;
use super::{Location, failure, open, verify};

/// Found a new cluster from the bucket alone, when the disks of the old one are lost.
///
/// It formats the data directory of one node, with the topics, settings, users, ACLs and schemas of the old cluster, and
/// the defaults that its brokers gave to topics. Tiered and diskless topics have the records that the bucket has, at the
/// same offsets. Other topics are empty. New records follow a gap of a billion offsets. Records whose acceptance or commit
/// the bucket cannot prove go to files in the data directory.
///
/// If the retention of a topic could delete restored records within a day, it is switched off, and the command that
/// switches it on is printed. The bucket does not change, so the old cluster can still run.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla objects restore s3://acme-events/production --data data --dry-run
  ottla objects restore --config server.properties --data data")]
pub(super) struct Restore {
    #[command(flatten)]
    location: Location,
    /// An empty data directory [default: log.dirs of the configuration].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Give each topic its retention, even if that deletes restored records at once.
    #[arg(long)]
    apply_retention: bool,
    /// Only show what would be restored.
    #[arg(long)]
    dry_run: bool,
}

rows! {
    /// A topic of the new cluster.
    struct Restored {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of partitions.
        partitions: usize => "PARTITIONS",
        /// Whether it is tiered or diskless. Otherwise it is empty, unless it has the schemas.
        tiered: bool => "TIERED",
        /// Number of offsets that it has.
        records: i64 => "RECORDS",
        /// Size of the records.
        bytes: Size => "SIZE",
        /// Largest timestamp of a record.
        max_timestamp: Option<Time> => "LAST-TIMESTAMP",
        /// Number of records that go to a file, because the bucket cannot prove their acceptance or commit.
        unproven: i64 => "UNPROVEN",
        /// The settings of retention that were switched off to keep the records, as KEY=VALUE with their old values.
        suspended: Vec<String>,
    }
}

/// What the bucket has for a new cluster.
struct Restoration<'a> {
    key: SnapshotKey,
    image: Image,
    rows: Vec<Restored>,
    problems: Vec<verify::Problem>,
    unproven: Files<'a>,
    /// Whether those of the old brokers are known, and those that the new cluster has got.
    defaults: (bool, Defaults),
    has_schemas: bool,
}

pub(super) fn run(args: &Restore, output: Output) -> Result<Exit> {
    let data = args.data.as_ref().map(|it| it.display().to_string());
    let settings = args.location.settings(&[("log.dirs", data)])?;
    let config =
        node_config::broker_config(&settings, 1, Machine::this()).map_err(exit::configuration)?;
    check_node(&config)?;
    connect::run(None, async |env, _| {
        let bucket = open(&env, &settings)?;
        let restoration = restore(args, &env, &config, &bucket).await?;
        output::list(output, &restoration.rows)?;
        restoration.tell(args, &config);
        Ok(
            match restoration.problems.is_empty() && restoration.unproven.unreadable == 0 {
                true => Exit::Ok,
                false => Exit::Partial,
            },
        )
    })
}

async fn restore<'a>(
    args: &Restore,
    env: &TokioEnv,
    config: &'a BrokerConfig,
    bucket: &'a Bucket,
) -> Result<Restoration<'a>> {
    let (key, mut old) = args.location.newest(bucket, None).await?;
    if config.cluster_id == Some(old.cluster_id()) {
        let what =
            "the new cluster needs an id of its own, so that no node of the old one joins it";
        return Err(Failure::usage(what)
            .next("remove cluster.id from the configuration")
            .into());
    }
    let reach = args.location.at.map_or(Reach::Newest, |_| Reach::Snapshot);
    let logs = (Logs::find(bucket, key, &mut old, reach).await).map_err(failure)?;
    let (all_chunks, problems) = verify::chunks(bucket, &old).await?;
    let mut chunks = BTreeMap::<_, Vec<_>>::new();
    for (partition, chunk) in all_chunks {
        chunks.entry(partition).or_default().push(chunk);
    }
    let [cluster_id, space] = fresh(env);
    let cluster_id = config.cluster_id.unwrap_or(cluster_id.into());
    let mut image = tier::restore::image(&old, cluster_id, config.node_id, space)?;
    let known = copies::defaults(bucket, &old).await.map_err(failure)?;
    let on_node = |it: Image| it.on_node(config.node_id, config.static_configs.clone());
    let here = on_node(Image::new(cluster_id));
    let defaults = (
        known.is_some(),
        tier::restore::keep_defaults(&mut image, known, &here)?,
    );

    let log_dir = (!args.dry_run).then_some(&*config.log_dir);
    log_dir.map(|it| act_as_owner([it])).transpose()?;
    let stopped = |stop| {
        let failure = match stop {
            Stop::Bucket(error) => failure(error),
            Stop::Disk(error) => Failure::new(
                Exit::Failed,
                format!("cannot write the data directory: {error}"),
            ),
        };
        match log_dir {
            Some(_) => failure.next("empty the data directory before the next try"),
            None => failure,
        }
    };
    let mut partitions = Partitions {
        logs,
        log_dir,
        chunks,
        unproven: Files::new(log_dir),
        problems,
        now: env.clock().wall(),
    };
    // The node's own settings count for the retention of a topic.
    let (as_served, mut rows) = (on_node(image.clone()), Vec::new());
    for topic in as_served.topics() {
        let content = (partitions.restore(&as_served, topic).await).map_err(stopped)?;
        let suspended = match args.apply_retention {
            true => Vec::new(),
            false => lift_limits(&mut image, topic, &content.partitions, partitions.now)?,
        };
        rows.push(Restored {
            topic: topic.name.to_string(),
            partitions: topic.partitions.len(),
            tiered: topic.config.tiering.is_some(),
            records: content.offsets,
            bytes: Size(content.bytes),
            max_timestamp: content.max_timestamp.map(Time),
            unproven: 0,
            suspended: suspended
                .iter()
                .map(|(key, value)| format!("{key}={value}"))
                .collect(),
        });
    }
    partitions.finish().await.map_err(stopped)?;
    for row in &mut rows {
        row.unproven = partitions.unproven.by_topic.remove(&row.topic).unwrap_or(0);
    }
    if let Some(log_dir) = log_dir {
        let formatted = directory::format(env, log_dir, config.node_id, image.clone()).await;
        formatted.map_err(|it| stopped(it.into()))?;
    }
    Ok(Restoration {
        key,
        image,
        rows,
        problems: partitions.problems,
        unproven: partitions.unproven,
        defaults,
        has_schemas: partitions.logs.schemas().is_some(),
    })
}

impl Restoration<'_> {
    fn tell(&self, args: &Restore, config: &BrokerConfig) {
        tell!(
            "the metadata are from {}; missing are later changes, the records of tiered topics that waited for their upload, \
             and all records of local topics; new records follow a gap of a billion offsets",
            Time(self.key.written_at.0).utc()
        );
        tell_of_defaults(&self.defaults);
        match self.image.topic(SCHEMAS_TOPIC) {
            Some(_) if self.has_schemas => tell!("the schemas of the registry come back"),
            Some(topic) if topic.config.tiering.is_none() => tell!(
                "warning: the bucket has no schemas, so records with their ids cannot be decoded\n\
                 next: restore {SCHEMAS_TOPIC} from a backup"
            ),
            _ => {}
        }
        for row in self.rows.iter().filter(|it| !it.suspended.is_empty()) {
            let undo =
                |it: &String| output::command!("ottla topic alter {} --set {}", row.topic, it);
            tell!(
                "topic {} keeps all records, because its retention could delete restored ones within a day\n\
                 next: when they may go, run {}",
                row.topic,
                Vec::from_iter(row.suspended.iter().map(undo)).join(" and ")
            );
        }
        self.unproven.tell(&config.log_dir);
        if !self.unproven.by_topic.is_empty() {
            let names = self.unproven.by_topic.keys().cloned();
            tell!(
                "warning: some of those records belong to topics that are newer than the metadata: {}\nnext: create those topics before you produce the records",
                output::some(&Vec::from_iter(names))
            );
        }
        if !self.problems.is_empty() {
            tell!(
                "these records cannot be read, unless only their index is lost, which the node rebuilds from the chunks:\n{}",
                output::Lines(table(Output::Table, &self.problems))
            );
        }
        if !args.dry_run {
            let (node, dir) = (config.node_id, config.log_dir.display());
            tell!(
                "{dir} is the directory of node {node} of the new cluster {}",
                self.image.cluster_id()
            );
            tell!(
                "next: start it with the same ottla.objects.url, and run `ottla objects restore-groups URL --space {} --at {}` \
                 before any consumer; then add nodes with `--join`, and replicas",
                tier::key::hex(self.key.space),
                self.key.written_at.0
            );
        }
    }
}

fn tell_of_defaults((are_known, set): &(bool, Defaults)) {
    let pairs = Vec::from_iter(set.iter().map(|(key, value)| format!("{key}={value}")));
    let pairs = output::printable(&pairs.join(" ")).to_string();
    match (are_known, set.is_empty()) {
        (true, true) => {}
        (true, false) => tell!(
            "topics keep the defaults of the old brokers, as settings of all brokers: {pairs}"
        ),
        (false, true) => tell!(
            "warning: the bucket lacks the defaults of the old brokers; check the retention and the cleanup policy before the start"
        ),
        (false, false) => tell!(
            "warning: the bucket lacks the defaults of the old brokers, so topics without a retention of their own keep all records: {pairs}\n\
             next: set the old retention with `ottla config set --all-brokers`"
        ),
    }
}

fn check_node(config: &BrokerConfig) -> Result<(), Failure> {
    if config.cluster.roles != Roles::Combined || !config.founds_alone() {
        let what = "the new cluster begins with one node that is both broker and controller";
        return Err(Failure::usage(what)
            .next("remove process.roles and the other controllers from the configuration"));
    }
    let is_used = |dir: &&PathBuf| {
        let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        entries.any(|it| it.file_name() != "lost+found")
    };
    match [&config.log_dir]
        .into_iter()
        .chain(&config.more_log_dirs)
        .find(is_used)
    {
        Some(dir) => {
            let what = format!("{} is not empty; nothing was changed", dir.display());
            Err(Failure::new(Exit::Precondition, what)
                .next("name an empty directory with `--data DIR`"))
        }
        None => Ok(()),
    }
}
