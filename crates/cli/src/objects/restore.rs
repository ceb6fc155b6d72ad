//! `ottla objects restore`

use std::path::PathBuf;

use admin::connect;
use admin::exit::{self, Exit, Failure};
use admin::ids::fresh;
use admin::output::{self, Output, Size, Time, rows, table, tell};
use anyhow::Result;
use broker::{BrokerConfig, Roles};
use clap::Args;
use metadata::{Image, TopicImage};
use node::settings::machine::Machine;
use node::settings::node_config;
use node::settings::security::keep_new_files_private;

use super::{Location, open, verify};

/// Found a new cluster from the bucket alone, when the disks of the old one are lost.
///
/// It formats the data directory of one node, with the topics, settings, users and ACLs of the old cluster. Tiered and
/// diskless topics have the records of their chunks at the same offsets, and no record is copied. Other topics are empty.
/// The bucket does not change, so the old cluster can still run.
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
        /// Whether it is tiered or diskless. Otherwise it is empty.
        tiered: bool => "TIERED",
        /// Number of offsets that it has.
        records: i64 => "RECORDS",
        /// Size of the records.
        bytes: Size => "SIZE",
        /// Largest timestamp of a record. Records that arrived later are lost.
        max_timestamp: Option<Time> => "LAST-TIMESTAMP",
    }
}

pub(super) fn run(args: &Restore, output: Output) -> Result<Exit> {
    let data = args.data.as_ref().map(|it| it.display().to_string());
    let settings = args.location.settings(&[("log.dirs", data)])?;
    let config =
        node_config::broker_config(&settings, 1, Machine::this()).map_err(exit::configuration)?;
    check_node(&config)?;
    keep_new_files_private();
    let (key, image, problems) = connect::run(None, async |env, _| {
        let bucket = open(&env, &settings)?;
        let (key, old) = args.location.newest(&bucket, None).await?;
        if config.cluster_id == Some(old.cluster_id()) {
            let what =
                "the new cluster needs an id of its own, so that no node of the old one joins it";
            return Err(Failure::usage(what)
                .next("remove cluster.id from the configuration")
                .into());
        }
        let (_, problems) = verify::chunks(&bucket, &old).await?;
        let [cluster_id, space] = fresh(&env);
        let cluster_id = config.cluster_id.unwrap_or(cluster_id.into());
        let image = tier::restore::image(&old, cluster_id, config.node_id, space)?;
        if !args.dry_run {
            let founded =
                broker_tokio::found_quorum(&env, &config.log_dir, config.node_id, image.clone());
            founded.await.map_err(|it| {
                Failure::new(Exit::Failed, format!("cannot format the directory: {it}"))
            })?;
        }
        Ok((key, image, problems))
    })?;
    let rows = Vec::from_iter(image.topics().map(|it| row(&image, it)));
    output::list(output, &rows)?;
    tell!(
        "the metadata are from {}; missing are later changes, the records that were in no chunk by then, also those \
         of diskless topics, all records of other topics, share groups, and the schemas of the registry; the last transactions can be incomplete",
        Time(key.written_at.0).utc()
    );
    if !problems.is_empty() {
        tell!(
            "these records cannot be read:\n{}",
            table(Output::Table, &problems)
        );
    }
    if !args.dry_run {
        let (node, dir) = (config.node_id, config.log_dir.display());
        tell!(
            "{dir} is the directory of node {node} of the new cluster {}",
            image.cluster_id()
        );
        tell!(
            "next: start it with the same ottla.objects.url, and run `ottla objects restore-groups URL --space {} --at {}` \
             before any consumer; then add nodes with `--join`, and replicas",
            tier::key::hex(key.space),
            key.written_at.0
        );
    }
    Ok(if problems.is_empty() {
        Exit::Ok
    } else {
        Exit::Partial
    })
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

fn row(image: &Image, topic: &TopicImage) -> Restored {
    let heads = topic
        .partitions
        .keys()
        .filter_map(|it| image.head(topic.id_of(*it)));
    let heads = Vec::from_iter(heads.filter(|it| it.has_records()));
    Restored {
        topic: topic.name.to_string(),
        partitions: topic.partitions.len(),
        tiered: topic.config.tiering.is_some(),
        records: heads.iter().map(|it| it.end.0 - it.start.0).sum(),
        bytes: Size(topic.remote_bytes()),
        max_timestamp: heads
            .iter()
            .map(|it| it.max_timestamp.0)
            .max()
            .filter(|it| *it >= 0)
            .map(Time),
    }
}
