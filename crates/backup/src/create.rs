//! `ottla backup create`
//!
//! One rule gives the order: a position is read before the records that it stands for. Otherwise a restored application
//! would skip input whose results are not in the backup. Positions are the offsets of groups, and records in compacted
//! topics. So the offsets come first, then the list of topics, and then their ends in the order of [`Stage`].
//! The schemas come last, so that no record in the backup lacks its schema.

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

use super::download::Download;
use super::loss::{self, Expected, Loss};
use super::manifest::{self, CHUNKS, Configs, Damaged, Manifest, Quota, Rule, Topic};
use super::restore::is_loading;
use super::running::Run;
use super::store::{Location, Store};
use super::stored::Listed;
use super::{Part, groups, leader, moment, older, schemas, visible};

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
/// It has the committed records and the settings of topics, their schemas, the positions and settings of consumer
/// groups and share groups, the defaults of all brokers, quotas and ACLs. It has no passwords. Records that the newest
/// backup in the location has are not copied again.
///
/// It fails if the user cannot see all topics and groups that it is asked for.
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
    schemas::check_not_skipped(&args.topic, &args.skip)?;
    let store = args.location.open()?;
    let (created, losses) = args.connect.stream(async |env, options| {
        let (admin, ids) = (&mut Admin::new(&env, options), Manifest::ids(&store).await?);
        let run = Run::new(ids.last())?;
        run.begin(&store).await?;
        let created = create(admin, &store, (&run, &ids), args);
        run.during(&store, created).await
    })?;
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
    (run, ids): (&Run, &[String]),
    args: &Create,
) -> Result<(Created, BTreeSet<Loss>)> {
    let previous = newest(store, ids, args.full).await?;
    let cluster = admin.describe_cluster(false).await;
    let cluster = cluster.map_err(|it| Failure::client("describing the cluster", &it))?;
    let mut manifest = Manifest {
        format: manifest::FORMAT,
        cluster_id: cluster.cluster_id.unwrap_or_default(),
        created_ms: jiff::Timestamp::now().as_millisecond(),
        ..Manifest::default()
    };
    let all = moment::topics(admin).await?;
    check_visible(admin, &all, args).await?;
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
    let (files, mut stored) = (store.list(CHUNKS).await?, BTreeSet::new());
    for chunk in previous.chunks() {
        if chunk.is_stored(store, &files).await? {
            stored.insert((chunk.sha256.clone(), chunk.file.clone()));
        }
    }
    let download = Download {
        store,
        run,
        stored: RefCell::new(stored),
        of_connect: RefCell::default(),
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
        let groups = groups::read(admin, |it| args.wants(it), args.topic.is_empty());
        manifest.groups = groups.await.map_err(unread("groups"))?;
    }
    let all = moment::topics(admin).await?;
    // A hidden topic that is new since the first check can have the results of the groups.
    if args.wants_all() {
        visible::check_topics(admin, &all, |it| args.wants(it)).await?;
    }
    let of_connect = download.of_connect.take();
    let topics = topics_and_ends(admin, all.clone(), &of_connect, args, &mut expected).await?;
    manifest.topics = download
        .topics(admin, topics, &expected.ends, &previous.topics)
        .await?;
    ensure!(
        expected.first_ids.is_empty() || !manifest.topics.is_empty(),
        "no backup was made: all topics were deleted meanwhile"
    );
    if !args.topic.is_empty()
        && !manifest.topics.is_empty()
        && manifest.registry().is_none()
        && !args.skip.contains(&Part::Schemas)
    {
        schemas::save_excerpt(admin, store, &mut manifest, &all).await?;
    }
    manifest.losses = expected.losses(&mut manifest);
    let elsewhere = older::losses(admin, store, ids, &manifest).await?;
    manifest.losses.extend(elsewhere);
    let id = commit(store, run, &manifest, ids.last()).await?;
    expected.tell_of_gone_topics(&manifest);
    let created = Created {
        backup: Listed::of(id, &manifest),
        written_bytes: download.written_bytes.get(),
    };
    Ok((created, manifest.losses))
}

/// Writes the manifest, and returns its id if the store has shown that it has the whole backup.
async fn commit(
    store: &Store,
    run: &Run,
    manifest: &Manifest,
    newest: Option<&String>,
) -> Result<String> {
    let check_marker = async || {
        let what = format!(
            "{store} has lost the marker of this command; if the command stood still for a while, `ottla backup \
             prune` has taken it for killed"
        );
        let next = "run it again; if that fails too, the store does not keep what it acknowledges: check its endpoint";
        let failure = Failure::new(Exit::Failed, what).next(next);
        ensure!(run.has_marker(store).await?, failure);
        Ok(())
    };
    check_marker().await.context("no backup was made")?;
    let present = manifest::check_present(store, manifest.chunks()).await;
    present.context("no backup was made")?;
    let id = manifest.save(store, newest).await?;
    let checked = async {
        check_marker().await?;
        Manifest::load(store, &id).await?;
        let is_listed = Manifest::ids(store).await?.contains(&id);
        ensure!(is_listed, "{store} does not list it");
        Ok(())
    };
    // The manifest stays in any case: `prune` may have kept it in place of the older ones.
    (checked.await).with_context(|| format!("backup {id} may be incomplete"))?;
    Ok(id)
}

/// The order in which the ends of topics are read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// The positions of Connect's sources, whose results can be in compacted topics.
    ConnectOffsets,
    NamedOffsets,
    Compacted,
    Other,
    Schemas,
}

/// Lists the topics in the order in which they are copied. Adds their ids and ends to `expected`.
async fn topics_and_ends(
    admin: &mut Admin<TokioEnv>,
    all: Vec<client::Topic>,
    of_connect: &BTreeSet<String>,
    args: &Create,
    expected: &mut Expected,
) -> Result<Vec<Described>> {
    expected.last_ids = args.ids(&all);
    let mut topics = chosen(admin, all, args).await?;
    let stage = |(topic, saved): &Described| match &*topic.name {
        SCHEMAS_TOPIC => Stage::Schemas,
        _ if !saved.is_compacted() => Stage::Other,
        name if of_connect.contains(name) => Stage::ConnectOffsets,
        // A topic that was empty a moment ago has only its name to go by.
        name if name.ends_with("offsets") => Stage::NamedOffsets,
        _ => Stage::Compacted,
    };
    // Kafka Streams deletes the records of its repartition topics soon after it has read them.
    topics.sort_by_key(|it| (stage(it), !it.0.name.ends_with("-repartition")));
    let mut until = admin.cluster().now().after(args.wait);
    for alike in topics.chunk_by(|a, b| stage(a) == stage(b)) {
        if stage(&alike[0]) == Stage::Schemas {
            until = admin.cluster().now().after(args.wait);
        }
        let alike = alike.iter().map(|(topic, _)| topic).collect();
        let ends = moment::ends(admin, alike, until, &mut expected.held_back).await?;
        expected.ends.extend(ends);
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

async fn check_visible(
    admin: &mut Admin<TokioEnv>,
    topics: &[client::Topic],
    args: &Create,
) -> Result<()> {
    if let Some(name) = (args.topic.iter()).find(|name| topics.iter().all(|it| *it.name != ***name))
    {
        let what =
            format!("there is no topic `{name}`, it is internal, or this user may not describe it");
        bail!(Failure::new(Exit::NotFound, what).next("`ottla topic list` shows the topics"));
    }
    if args.wants_all() {
        visible::check_topics(admin, topics, |it| args.wants(it)).await?;
    }
    if !args.skip.contains(&Part::Groups) {
        visible::check_groups(admin).await?;
    }
    Ok(())
}

impl Create {
    fn wants_all(&self) -> bool {
        self.topic.is_empty() && !self.skip.contains(&Part::Topics)
    }

    fn wants(&self, topic: &str) -> bool {
        let is_skipped = self.skip.contains(&Part::Topics)
            || (topic == SCHEMAS_TOPIC && self.skip.contains(&Part::Schemas));
        !is_skipped && (self.topic.is_empty() || self.topic.iter().any(|it| it == topic))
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
        let acls = visible::acls(admin).await.map_err(unread("acls"))?;
        manifest.acls = acls.iter().map(Rule::of).collect();
        let users = admin.list_users().await.map_err(unread("acls"))?;
        manifest.users = users.keys().map(Str::to_string).collect();
    }
    Ok(())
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
pub(super) fn values(entries: &[ConfigEntry], is_wanted: impl Fn(&ConfigEntry) -> bool) -> Configs {
    let wanted = entries.iter().filter(|it| is_wanted(it));
    wanted
        .filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())))
        .collect()
}
