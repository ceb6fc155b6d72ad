//! `ottla backup create`
//!
//! One rule gives the order: a position is read before the records that it stands for. Otherwise a restored application
//! would skip input whose results are not in the backup. Positions are the offsets of groups, and records in compacted
//! topics. So the offsets come first, then the list of topics, the ends of compacted topics, and the other ends.
//! The end of the schemas comes last, so that no record in the backup lacks its schema.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::completion;
use admin::connect::{self, Connect};
use admin::exit::{Exit, Failure};
use admin::output::{self, Output, counted, rows, tell};
use admin::progress::{Progress, bytes};
use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use client::Admin;
use client::admin::{ConfigEntry, Resource, ResourceKind};
use env_tokio::TokioEnv;
use metadata::configs::MIN_INSYNC_REPLICAS;
use metadata::links::SEALED_BY;
use protocol::Str;
use registry::service::TOPIC as SCHEMAS_TOPIC;
use types::ErrorCode;

use super::download::Download;
use super::loss::{self, Expected, Loss};
use super::manifest::{
    self, CHUNKS, Chunk, Committed, Configs, Damaged, Group, Manifest, Quota, Rule, Topic,
};
use super::restore::is_loading;
use super::store::{Location, Store};
use super::stored::Listed;
use super::{Part, leader, moment, older};

/// Kafka's numbers for where a setting comes from.
const OF_TOPIC: i8 = 1;
pub(super) const OF_ALL_BROKERS: i8 = 3;
pub(super) const OF_GROUP: i8 = 8;
/// These decide which records stay. They become settings of the topic even if it has only the defaults, because
/// the cluster of a restore can have other defaults.
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
/// The same for compacted topics.
const COMPACTION_KEYS: [&str; 3] = [
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
];

/// Make a backup of a running cluster.
///
/// It has the committed records and the settings of topics, the offsets and settings of groups, the defaults of all
/// brokers, quotas and ACLs. It has no passwords. Records that the newest backup in the location has are not copied
/// again.
///
/// The exit code is 3 if the backup was made, but lacks something: for example records behind an open transaction, or
/// behind a damaged batch. The messages say what.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla backup create backups
  ottla backup create orders-backups --topic orders --skip acls,quotas
  ottla backup create s3://acme-backups/events")]
pub(super) struct Create {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    location: Location,
    /// Only this topic. Can be repeated [default: all but the internal ones].
    #[arg(short, long, value_name = "TOPIC", add = completion::topics())]
    topic: Vec<String>,
    /// Leave these parts out.
    #[arg(long, value_name = "PART,...", value_delimiter = ',')]
    skip: Vec<Part>,
    /// Copy all records again, so that this backup has no damaged file of an earlier one.
    #[arg(long)]
    full: bool,
    /// How long to wait for open transactions to end. The records after an open one cannot be copied.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = connect::timeout)]
    wait: Duration,
    /// Go on although the newest backup in the location is of another cluster.
    #[arg(long)]
    new_cluster: bool,
}

/// A topic of the cluster, and what the manifest says about it. That has no partitions yet.
pub(super) type Described = (client::Topic, Topic);

rows! {
    /// A new backup.
    struct Created {
        /// What it contains.
        backup: Listed,
        /// Bytes of records that were written. Earlier backups have the others.
        written_bytes: u64,
    }
}

pub(super) fn run(args: &Create, output: Output) -> Result<Exit> {
    let store = args.location.open()?;
    let (created, losses) = args
        .connect
        .stream(async |env, options| create(&mut Admin::new(&env, options), &store, args).await)?;
    let it = &created.backup;
    let text = format!(
        "backup {} has {} of {}, {} and {}\n{} of its {} are new",
        it.id,
        counted(it.records, "record"),
        counted(it.topics, "topic"),
        counted(it.groups, "group"),
        counted(it.acls, "ACL"),
        bytes(created.written_bytes),
        bytes(it.bytes.0),
    );
    output::value(output, &created, &text)?;
    Ok(loss::report(&losses))
}

async fn create(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    args: &Create,
) -> Result<(Created, BTreeSet<Loss>)> {
    let ids = Manifest::ids(store).await?;
    let previous = newest(store, &ids, args.full).await?;
    let cluster = admin.describe_cluster(false).await;
    let cluster = cluster.map_err(|it| Failure::client("describing the cluster", &it))?;
    let mut manifest = Manifest {
        format: manifest::FORMAT,
        cluster_id: cluster.cluster_id.unwrap_or_default(),
        created_ms: jiff::Timestamp::now().as_millisecond(),
        ..Manifest::default()
    };
    let all = moment::topics(admin).await?;
    check_named(&all, &args.topic)?;
    let mut expected = Expected {
        first_ids: args.ids(&all),
        ..Expected::default()
    };
    if let Some((id, previous)) = previous.as_ref().filter(|_| !args.new_cluster) {
        check_same_cluster(store, previous, &manifest.cluster_id, &expected.first_ids)?;
        let ids = (previous.topics.iter()).map(|(name, it)| (name.clone(), it.id.clone()));
        expected.previous = Some((id.clone(), ids.collect()));
    }
    add_parts(admin, &mut manifest, &args.skip).await?;
    let (_, mut previous) = previous.filter(|_| !args.full).unwrap_or_default();
    // Another file may be one that `--full` was run for.
    let mut stored: BTreeSet<_> = previous.chunks().map(Chunk::name).collect();
    let files = store.list(CHUNKS).await?;
    stored.retain(|name| files.binary_search(name).is_ok());
    let download = Download {
        store,
        stored: RefCell::new(stored),
        written_bytes: Cell::new(0),
        progress: RefCell::new(Progress::new("copied", false)),
    };
    // A compacted topic is always read again: a tombstone can come and go between two backups. That is done before
    // the ends are chosen. What is left to read then is so new that compaction has hardly ever changed it.
    previous.topics.retain(|_, it| !it.is_compacted());
    let mut compacted = chosen(admin, all, args).await?;
    compacted.retain(|(_, it)| it.is_compacted());
    let none = (BTreeMap::new(), BTreeMap::new());
    let early = download.topics(admin, compacted, &none.0, &none.1).await?;
    previous.topics.extend(early);

    let all = moment::topics(admin).await?;
    expected.ids = args.ids(&all);
    let wanted = all.iter().filter(|it| args.wants(&it.name));
    expected.starts = moment::starts(admin, wanted.collect()).await?;
    if !args.skip.contains(&Part::Groups) {
        manifest.groups = groups(admin, args).await.map_err(unread("groups"))?;
    }
    let topics = topics_and_ends(admin, args, &mut expected).await?;
    manifest.topics = download
        .topics(admin, topics, &expected.ends, &previous.topics)
        .await?;
    ensure!(
        expected.first_ids.is_empty() || !manifest.topics.is_empty(),
        "no backup was made: all topics were deleted meanwhile"
    );
    manifest.losses = expected.losses(&mut manifest);
    let elsewhere = older::losses(admin, store, &ids, &manifest).await?;
    manifest.losses.extend(elsewhere);
    let present = manifest::check_present(store, manifest.chunks()).await;
    present.context("no backup was made (has `ottla backup prune` run meanwhile?)")?;
    let id = manifest.save(store, ids.last()).await?;
    expected.tell_of_gone_topics(&manifest);
    let created = Created {
        backup: Listed::of(id, &manifest),
        written_bytes: download.written_bytes.get(),
    };
    Ok((created, manifest.losses))
}

/// Lists the topics in the order in which they are copied. Adds their ids and ends to `expected`.
async fn topics_and_ends(
    admin: &mut Admin<TokioEnv>,
    args: &Create,
    expected: &mut Expected,
) -> Result<Vec<Described>> {
    let all = moment::topics(admin).await?;
    expected.last_ids = args.ids(&all);
    let mut topics = chosen(admin, all, args).await?;
    // Kafka Streams deletes the records of its repartition topics soon after it has read them.
    topics.sort_by_key(|(topic, it)| (!it.is_compacted(), !topic.name.ends_with("-repartition")));
    let until = admin.cluster().now().after(args.wait);
    for alike in topics.chunk_by(|a, b| a.1.is_compacted() == b.1.is_compacted()) {
        let alike = alike.iter().map(|(topic, _)| topic);
        let alike = alike.filter(|it| it.name != SCHEMAS_TOPIC).collect();
        let ends = moment::ends(admin, alike, until, &mut expected.held_back).await?;
        expected.ends.extend(ends);
    }
    if let Some((schemas, _)) = topics.iter().find(|(it, _)| it.name == SCHEMAS_TOPIC) {
        let until = admin.cluster().now().after(args.wait);
        let end = moment::ends(admin, vec![schemas], until, &mut expected.held_back).await?;
        expected.ends.extend(end);
    }
    Ok(topics)
}

async fn newest(
    store: &Store,
    ids: &[String],
    skips_damaged: bool,
) -> Result<Option<(String, Manifest)>> {
    for id in ids.iter().rev() {
        match Manifest::load(store, id).await {
            Err(error) if skips_damaged && error.is::<Damaged>() => tell!("{error:#}"),
            loaded => {
                let next = "the newest backup is needed, unless it is damaged and you add `--full`";
                return loaded.map(|it| Some((id.clone(), it))).context(next);
            }
        }
    }
    Ok(None)
}

/// After the loss of a cluster, an empty one can start at its address, even with its id. A timer would then make
/// empty backups, which `restore` prefers and `prune` keeps. `--skip topics` would do the same, and the backup after it
/// would have nothing to be compared with.
fn check_same_cluster(
    store: &Store,
    previous: &Manifest,
    cluster_id: &str,
    ids: &BTreeMap<String, String>,
) -> Result<()> {
    let are_all_gone = !ids.iter().any(|(name, id)| previous.has(name, id));
    let what = if previous.cluster_id != cluster_id {
        let before = output::printable(&previous.cluster_id);
        format!(
            "the newest backup in {store} is of cluster {before}, and this is cluster {cluster_id}"
        )
    } else if are_all_gone && !previous.topics.is_empty() {
        format!(
            "this backup would have none of the topics of the newest backup in {store}: they were deleted, created \
             again or not chosen"
        )
    } else {
        return Ok(());
    };
    let next =
        "restore what was lost first; then choose another location, or add `--new-cluster` once";
    bail!(Failure::new(Exit::Precondition, what).next(next))
}

fn check_named(topics: &[client::Topic], names: &[String]) -> Result<()> {
    if let Some(name) = (names.iter()).find(|name| topics.iter().all(|it| *it.name != ***name)) {
        let what = format!("there is no topic `{name}`, or it is internal");
        bail!(Failure::new(Exit::NotFound, what).next("`ottla topic list` shows the topics"));
    }
    Ok(())
}

impl Create {
    fn wants(&self, topic: &str) -> bool {
        !self.skip.contains(&Part::Topics)
            && (self.topic.is_empty() || self.topic.iter().any(|it| it == topic))
    }

    /// The ids of the wanted topics, by their names.
    fn ids(&self, topics: &[client::Topic]) -> BTreeMap<String, String> {
        let wanted = topics.iter().filter(|it| self.wants(&it.name));
        wanted
            .map(|it| (it.name.to_string(), it.id.to_string()))
            .collect()
    }
}

async fn chosen(
    admin: &mut Admin<TokioEnv>,
    mut topics: Vec<client::Topic>,
    args: &Create,
) -> Result<Vec<Described>> {
    topics.retain(|it| args.wants(&it.name));
    let topics = describe(admin, topics).await?;
    if let Some((topic, _)) = topics.iter().find(|(_, it)| is_loading(&it.configs)) {
        let what = format!("the restore of topic {} is not complete", topic.name);
        let next = "run that restore again, delete the topic, or name the others with `--topic`";
        bail!(Failure::new(Exit::Precondition, what).next(next));
    }
    Ok(topics)
}

/// Reads the settings of the topics. Leaves out those that were deleted meanwhile.
pub(super) async fn describe(
    admin: &mut Admin<TokioEnv>,
    topics: Vec<client::Topic>,
) -> Result<Vec<Described>> {
    let resources: Vec<_> = topics
        .iter()
        .map(|it| Resource::topic(it.name.clone()))
        .collect();
    let mut answers = BTreeMap::new();
    // An answer has the defaults, too: some KB for each topic.
    for some in resources.chunks(200) {
        let asked = admin.describe_configs(some, None, false, false).await;
        let asked = asked.map_err(|it| Failure::client("reading the settings of topics", &it))?;
        answers.extend(asked.into_iter().map(|(resource, it)| (resource.name, it)));
    }
    let mut described = Vec::new();
    for topic in topics {
        let what = format!("reading the settings of topic {}", topic.name);
        match answers.remove(&topic.name).context(what.clone())? {
            Ok(entries) => {
                let saved = saved(&topic, &entries);
                described.push((topic, saved));
            }
            Err(_) if leader::is_deleted(admin, &topic.name, topic.id).await => {}
            Err(error) => bail!(Failure::client(&what, &error)),
        }
    }
    Ok(described)
}

fn saved(topic: &client::Topic, entries: &[ConfigEntry]) -> Topic {
    let replicas = topic.partitions.values().map(|it| it.replicas.len()).min();
    let is_compacted = entries.iter().any(|it| {
        *it.name == *"cleanup.policy" && it.value.as_ref().is_some_and(|it| it.contains("compact"))
    });
    Topic {
        id: topic.id.to_string(),
        replicas: replicas.and_then(|it| it.try_into().ok()).unwrap_or(1),
        configs: values(entries, |it| {
            let is_retention = RETENTION_KEYS.contains(&&*it.name)
                || (is_compacted && COMPACTION_KEYS.contains(&&*it.name));
            // Throttles name brokers of this cluster.
            let is_of_cluster = it.name.contains(".throttled.") || it.name == SEALED_BY;
            (it.config_source == OF_TOPIC || is_retention) && !is_of_cluster
        }),
        partitions: Vec::new(),
    }
}

fn unread(part: &'static str) -> impl Fn(client::Error) -> Failure {
    move |error| {
        let failure = Failure::client(&format!("reading the {part}"), &error);
        match failure.exit {
            Exit::NotAuthorised => failure.next(format!("get the right, or add `--skip {part}`")),
            _ => failure,
        }
    }
}

async fn add_parts(
    admin: &mut Admin<TokioEnv>,
    manifest: &mut Manifest,
    skip: &[Part],
) -> Result<()> {
    if !skip.contains(&Part::Defaults) {
        let entries = configs(admin, ResourceKind::Broker, &Str::new()).await;
        // How many replicas must be in sync depends on the size of a cluster.
        manifest.defaults = values(&entries.map_err(unread("defaults"))?, |it| {
            it.config_source == OF_ALL_BROKERS && *it.name != *MIN_INSYNC_REPLICAS
        });
    }
    if !skip.contains(&Part::Quotas) {
        for ((entity, kind), value) in admin.list_quotas().await.map_err(unread("quotas"))? {
            let parts = entity.parts();
            let parts = parts.map(|(kind, name)| (kind.to_string(), name.map(|it| it.to_string())));
            manifest.quotas.push(Quota {
                entity: parts.collect(),
                key: kind.key().to_owned(),
                value,
            });
        }
    }
    if !skip.contains(&Part::Acls) {
        manifest.acls = match admin.list_acls().await {
            Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Vec::new(),
            acls => acls.map_err(unread("acls"))?.iter().map(Rule::of).collect(),
        };
        let users = admin.list_users().await.map_err(unread("acls"))?;
        manifest.users = users.keys().map(Str::to_string).collect();
    }
    Ok(())
}

/// The groups that have offsets in the wanted topics.
async fn groups(
    admin: &mut Admin<TokioEnv>,
    args: &Create,
) -> client::Result<BTreeMap<String, Group>> {
    let mut groups = BTreeMap::new();
    for listed in moment::groups(admin).await? {
        let id = &listed.group_id;
        if listed.group_type.eq_ignore_ascii_case("share") {
            tell!("the share group {} is left out", output::printable(id));
            continue;
        }
        let mut group = Group::default();
        for (at, committed) in admin.group_offsets(id, None).await? {
            if args.wants(&at.topic) {
                let committed = committed?;
                group.offsets.push(Committed {
                    topic: at.topic.to_string(),
                    partition: at.partition,
                    offset: committed.offset.0,
                    metadata: committed.metadata.to_string(),
                });
            }
        }
        if group.offsets.is_empty() {
            continue;
        }
        group.configs = match configs(admin, ResourceKind::Group, id).await {
            // Groups have settings since Kafka 4.0.
            Err(error) if error.code() == Some(ErrorCode::INVALID_REQUEST) => Configs::new(),
            entries => values(&entries?, |it| it.config_source == OF_GROUP),
        };
        groups.insert(id.to_string(), group);
    }
    Ok(groups)
}

pub(super) async fn configs(
    admin: &mut Admin<TokioEnv>,
    kind: ResourceKind,
    name: &Str,
) -> client::Result<Vec<ConfigEntry>> {
    let name = name.clone();
    let resources = [Resource { kind, name }];
    let answers = admin.describe_configs(&resources, None, false, false).await;
    answers?
        .pop()
        .map_or(Ok(Vec::new()), |(_, entries)| entries)
}

/// Brokers send no values of secrets.
fn values(entries: &[ConfigEntry], is_wanted: impl Fn(&ConfigEntry) -> bool) -> Configs {
    let wanted = entries.iter().filter(|it| is_wanted(it));
    wanted
        .filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())))
        .collect()
}
