//! `ottla objects restore`

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use admin::connect;
use admin::exit::{self, Exit, Failure};
use admin::ids::fresh;
use admin::output::{self, Output, Size, Time, rows, table, tell};
use admin::owner::act_as_owner;
use anyhow::Result;
use broker::{BrokerConfig, Roles};
use bytes::Bytes;
use clap::Args;
use metadata::names::SCHEMAS_TOPIC;
use metadata::{Image, TopicImage};
use node::settings::machine::Machine;
use node::settings::node_config;
use records::{BatchHeader, Batches};
use storage::names;
use tier::copies::{self, Defaults};
use tier::key::SnapshotKey;

use super::{Location, failure, open, verify};

/// Found a new cluster from the bucket alone, when the disks of the old one are lost.
///
/// It formats the data directory of one node, with the topics, settings, users, ACLs and schemas of the old cluster, and
/// the defaults that its brokers gave to topics. Tiered and diskless topics have the records of their chunks at the same
/// offsets, and no record is copied. Other topics are empty. The bucket does not change, so the old cluster can still run.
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
        /// Whether it is tiered or diskless. Otherwise it is empty, unless it has the schemas.
        tiered: bool => "TIERED",
        /// Number of offsets that it has.
        records: i64 => "RECORDS",
        /// Size of the records.
        bytes: Size => "SIZE",
        /// Largest timestamp of a record. Records that arrived later are lost.
        max_timestamp: Option<Time> => "LAST-TIMESTAMP",
    }
}

/// What the bucket has for a new cluster.
struct Restoration {
    key: SnapshotKey,
    image: Image,
    problems: Vec<verify::Problem>,
    /// Whether those of the old brokers are known, and those that the new cluster has got.
    defaults: (bool, Defaults),
    /// The log of the registry.
    schemas: Option<Bytes>,
}

pub(super) fn run(args: &Restore, output: Output) -> Result<Exit> {
    let data = args.data.as_ref().map(|it| it.display().to_string());
    let settings = args.location.settings(&[("log.dirs", data)])?;
    let config =
        node_config::broker_config(&settings, 1, Machine::this()).map_err(exit::configuration)?;
    check_node(&config)?;
    let Restoration {
        key,
        image,
        problems,
        defaults,
        schemas,
    } = connect::run(None, async |env, _| {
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
        let mut image = tier::restore::image(&old, cluster_id, config.node_id, space)?;
        let known = copies::defaults(&bucket, &old).await.map_err(failure)?;
        let here = Image::new(cluster_id).on_node(config.node_id, config.static_configs.clone());
        let defaults = (
            known.is_some(),
            tier::restore::keep_defaults(&mut image, known, &here)?,
        );
        let is_local = |it: &&Arc<TopicImage>| it.config.tiering.is_none();
        let schemas = match old.topic(SCHEMAS_TOPIC).filter(is_local) {
            Some(_) => copies::schemas(&bucket, &old).await.map_err(failure)?,
            None => None,
        };
        if !args.dry_run {
            act_as_owner([&config.log_dir])?;
            let failed = |why: String| {
                Failure::new(Exit::Failed, format!("cannot format the directory: {why}"))
                    .next("empty it before the next try")
            };
            let founded =
                broker_tokio::found_quorum(&env, &config.log_dir, config.node_id, image.clone());
            founded.await.map_err(|it| failed(it.to_string()))?;
            if let Some((topic, log)) = image.topic(SCHEMAS_TOPIC).zip(schemas.as_ref()) {
                write_log(&config.log_dir, topic, log).map_err(|it| failed(it.to_string()))?;
            }
        }
        Ok(Restoration {
            key,
            image,
            problems,
            defaults,
            schemas,
        })
    })?;
    let rows = Vec::from_iter(image.topics().map(|it| row(&image, it, schemas.as_ref())));
    output::list(output, &rows)?;
    tell!(
        "the metadata are from {}; missing are later changes, the records that were in no chunk by then, also those \
         of diskless topics, all records of other topics, and share groups; the last transactions can be incomplete",
        Time(key.written_at.0).utc()
    );
    tell_of_defaults(&defaults);
    if image
        .topic(SCHEMAS_TOPIC)
        .is_some_and(|it| it.config.tiering.is_none())
    {
        match schemas {
            Some(_) => tell!("the schemas of the registry come back"),
            None => tell!(
                "warning: the bucket has no schemas, so records with their ids cannot be decoded\n\
                 next: restore {SCHEMAS_TOPIC} from a backup before anybody registers a schema, which would get such an id"
            ),
        }
    }
    if !problems.is_empty() {
        tell!(
            "these records cannot be read, unless the node can rebuild their index from the chunks:\n{}",
            output::Lines(table(Output::Table, &problems))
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

/// Leaves the batches as Kafka would have them, so the node imports them when it starts.
fn write_log(log_dir: &Path, topic: &TopicImage, batches: &Bytes) -> std::io::Result<()> {
    let first = BatchHeader::parse(batches).map_err(std::io::Error::other)?;
    let dir = log_dir.join(format!("{}-0", topic.name));
    std::fs::create_dir(&dir)?;
    let identity = format!("version: 0\ntopic_id: {}", topic.id);
    let segment = names::segment_file(first.base_offset.0, names::LOG);
    for (name, content) in [
        (names::PARTITION_METADATA, identity.as_bytes()),
        (&segment, batches),
    ] {
        let mut file = File::create_new(dir.join(name))?;
        file.write_all(content)?;
        file.sync_all()?;
    }
    [&dir, log_dir]
        .iter()
        .try_for_each(|it| File::open(it)?.sync_all())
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

fn row(image: &Image, topic: &TopicImage, schemas: Option<&Bytes>) -> Restored {
    let log = schemas
        .filter(|_| topic.name == SCHEMAS_TOPIC)
        .cloned()
        .unwrap_or_default();
    let batches = Batches::new(log.clone()).map_while(Result::ok);
    let local: i64 = batches.map(|it| i64::from(it.header().records_count)).sum();
    let heads = topic
        .partitions
        .keys()
        .filter_map(|it| image.head(topic.id_of(*it)));
    let heads = Vec::from_iter(heads.filter(|it| it.has_records()));
    Restored {
        topic: topic.name.to_string(),
        partitions: topic.partitions.len(),
        tiered: topic.config.tiering.is_some(),
        records: local + heads.iter().map(|it| it.end.0 - it.start.0).sum::<i64>(),
        bytes: Size(topic.remote_bytes() + log.len() as u64),
        max_timestamp: heads
            .iter()
            .map(|it| it.max_timestamp.0)
            .max()
            .filter(|it| *it >= 0)
            .map(Time),
    }
}
