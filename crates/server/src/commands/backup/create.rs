//! `ottla backup create`

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use client::admin::{ConfigEntry, Resource, ResourceKind};
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use metadata::configs::MIN_INSYNC_REPLICAS;
use protocol::Str;
use types::ErrorCode;

use super::download::{Download, Source};
use super::manifest::{
    self, CHUNKS, Committed, Configs, Damaged, Group, Manifest, Quota, Rule, Topic,
};
use super::restore::is_loading;
use super::store::{Location, Store};
use super::stored::Listed;
use super::{Part, in_parallel, moment};
use crate::completion;
use crate::connect::{self, Connect};
use crate::exit::{Exit, Failure};
use crate::output::{self, Output, counted, rows, tell};
use crate::progress::{Progress, bytes};

/// Kafka's numbers for where a setting comes from.
const OF_TOPIC: i8 = 1;
pub(super) const OF_ALL_BROKERS: i8 = 3;
pub(super) const OF_GROUP: i8 = 8;
/// These decide which records stay. They become settings of the topic even if it has only the defaults, because
/// the cluster of a restore can have other defaults.
const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// Make a backup of a running cluster.
///
/// It has the committed records and the settings of topics, the offsets and settings of groups, the defaults of all
/// brokers, quotas and ACLs. It has no passwords. Records that the newest backup in the location has are not copied
/// again.
///
/// The exit code is 3 if the backup was made, but an open transaction has kept records out of it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla backup create backups
  ottla backup create backups --topic orders --skip acls,quotas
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
    /// Copy all records again. This replaces damaged files.
    #[arg(long)]
    full: bool,
    /// How long to wait for open transactions, behind which groups may have written their results.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = connect::timeout)]
    wait: Duration,
    /// Go on although the newest backup in the location is of another cluster.
    #[arg(long)]
    new_cluster: bool,
}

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
    let (created, warning) = args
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
        bytes(it.bytes),
    );
    output::value(output, &created, &text)?;
    let Some(warning) = warning else {
        return Ok(Exit::Ok);
    };
    let next = "make another backup when it has ended; `ottla txn list` shows the transactions";
    bail!(Failure::new(Exit::Partial, warning).next(next))
}

/// Also returns the warning of the manifest.
async fn create(
    admin: &mut Admin<TokioEnv>,
    store: &Store,
    args: &Create,
) -> Result<(Created, Option<String>)> {
    let previous = newest(store, args.full).await?;
    let stored = match args.full {
        true => BTreeSet::new(),
        false => store.list(CHUNKS).await?.into_iter().collect(),
    };
    let cluster = admin.describe_cluster(false).await;
    let cluster = cluster.map_err(|it| Failure::client("describing the cluster", &it))?;
    let mut manifest = Manifest {
        format: manifest::FORMAT,
        cluster_id: cluster.cluster_id.unwrap_or_default(),
        created_ms: jiff::Timestamp::now().as_millisecond(),
        ..Manifest::default()
    };
    let all = admin.list_topics().await;
    let all = all.map_err(|it| Failure::client("listing topics", &it))?;
    if let Some(previous) = previous.as_ref().filter(|_| !args.new_cluster) {
        check_same_cluster(store, previous, &manifest.cluster_id, &all)?;
    }
    let previous = previous.filter(|_| !args.full).unwrap_or_default();
    let mut sources = Vec::new();
    for topic in chosen(all, &args.topic)? {
        let entries = configs(admin, ResourceKind::Topic, &topic.name).await;
        let what = format!("reading the settings of topic {}", topic.name);
        let entries = entries.map_err(|it| Failure::client(&what, &it))?;
        let saved = describe(&topic, &entries);
        if is_loading(&saved.configs) {
            let what = format!("the restore of topic {} is not complete", topic.name);
            let next =
                "run that restore again, delete the topic, or name the others with `--topic`";
            bail!(Failure::new(Exit::Precondition, what).next(next));
        }
        let before = previous.topics.get(&*topic.name);
        let before = before.filter(|it| it.id == saved.id && !it.is_compacted());
        let is_compacted = saved.is_compacted();
        sources.extend(
            topic
                .partitions
                .keys()
                .enumerate()
                .map(|(place, number)| Source {
                    at: TopicPartition::new(topic.name.clone(), *number),
                    topic_id: topic.id,
                    is_compacted,
                    end: 0,
                    previous: before.and_then(|it| it.partitions.get(place)),
                }),
        );
        manifest.topics.insert(topic.name.to_string(), saved);
    }
    // Offsets come before the ends: what a group has written for the records that it has committed is then in the backup.
    add_parts(admin, &mut manifest, &args.skip).await?;
    let partitions = sources.iter().map(|it| it.at.clone()).collect();
    let has_groups = !manifest.groups.is_empty();
    if has_groups {
        check_not_grown(admin, &sources).await?;
    }
    let wait = if has_groups {
        args.wait
    } else {
        Duration::ZERO
    };
    let (ends, held_back) = moment::ends(admin, partitions, wait).await?;
    if has_groups {
        manifest.held_back = held_back;
    }
    for source in &mut sources {
        source.end = ends[&source.at];
    }
    let download = Download {
        store,
        stored,
        written_bytes: Cell::new(0),
        progress: RefCell::new(Progress::new("copied", false)),
    };
    let copied = in_parallel(admin, sources, async |admin, source| {
        let topic = source.at.topic.clone();
        Ok((topic, download.partition(admin, source).await?))
    });
    for (name, partition) in copied.await? {
        let topic = manifest.topics.get_mut(&*name);
        topic
            .expect("it was added above")
            .partitions
            .push(partition);
    }
    let present = manifest::check_present(store, manifest.chunks()).await;
    present.context("no backup was made (has `ottla backup prune` run meanwhile?)")?;
    let id = manifest.save(store).await?;
    let created = Created {
        backup: Listed::of(id, &manifest),
        written_bytes: download.written_bytes.get(),
    };
    Ok((created, manifest.warning()))
}

/// A group may have written its results to a partition that was added before its offsets were read.
async fn check_not_grown(admin: &mut Admin<TokioEnv>, sources: &[Source<'_>]) -> Result<()> {
    let mut counts = BTreeMap::new();
    for source in sources {
        *counts.entry(&source.at.topic).or_insert(0) += 1;
    }
    let topics = admin.list_topics().await;
    for topic in topics.map_err(|it| Failure::client("listing topics", &it))? {
        if (counts.get(&topic.name)).is_some_and(|count| *count < topic.partitions.len()) {
            let what = format!(
                "no backup was made: topic {} has just got more partitions",
                topic.name
            );
            bail!(Failure::new(Exit::Failed, what).next("run the command again"));
        }
    }
    Ok(())
}

async fn newest(store: &Store, skips_damaged: bool) -> Result<Option<Manifest>> {
    for id in Manifest::ids(store).await?.iter().rev() {
        match Manifest::load(store, id).await {
            Err(error) if skips_damaged && error.is::<Damaged>() => tell!("{error:#}"),
            loaded => {
                let next = "the newest backup is needed, unless it is damaged and you add `--full`";
                return loaded.map(Some).context(next);
            }
        }
    }
    Ok(None)
}

/// After the loss of a cluster, an empty one can start at its address, even with its id. A timer would then make
/// empty backups, which `restore` prefers and `prune` keeps.
fn check_same_cluster(
    store: &Store,
    previous: &Manifest,
    cluster_id: &str,
    topics: &[client::Topic],
) -> Result<()> {
    let ids: BTreeSet<String> = topics.iter().map(|it| it.id.to_string()).collect();
    let are_all_gone = previous.topics.values().all(|it| !ids.contains(&it.id));
    let what = if previous.cluster_id != cluster_id {
        let before = output::printable(&previous.cluster_id);
        format!(
            "the newest backup in {store} is of cluster {before}, and this is cluster {cluster_id}"
        )
    } else if are_all_gone && !previous.topics.is_empty() {
        format!(
            "the cluster has none of the topics of the newest backup in {store}, or they were created again"
        )
    } else {
        return Ok(());
    };
    let next =
        "restore what was lost first; then choose another location, or add `--new-cluster` once";
    bail!(Failure::new(Exit::Precondition, what).next(next))
}

fn chosen(mut topics: Vec<client::Topic>, names: &[String]) -> Result<Vec<client::Topic>> {
    topics.retain(|it| !it.internal);
    if let Some(name) = (names.iter()).find(|name| topics.iter().all(|it| *it.name != ***name)) {
        let what = format!("there is no topic `{name}`, or it is internal");
        bail!(Failure::new(Exit::NotFound, what).next("`ottla topic list` shows the topics"));
    }
    topics.retain(|it| names.is_empty() || names.iter().any(|name| **name == *it.name));
    Ok(topics)
}

/// A topic without its records.
pub(super) fn describe(topic: &client::Topic, entries: &[ConfigEntry]) -> Topic {
    let replicas = topic.partitions.values().map(|it| it.replicas.len()).min();
    Topic {
        id: topic.id.to_string(),
        replicas: replicas.and_then(|it| it.try_into().ok()).unwrap_or(1),
        configs: values(entries, |it| {
            let is_retention = RETENTION_KEYS.contains(&&*it.name);
            // Throttles name brokers of this cluster.
            (it.config_source == OF_TOPIC || is_retention) && !it.name.contains(".throttled.")
        }),
        partitions: Vec::new(),
    }
}

async fn add_parts(
    admin: &mut Admin<TokioEnv>,
    manifest: &mut Manifest,
    skip: &[Part],
) -> Result<()> {
    let failed = |part: &'static str| {
        move |error: client::Error| {
            let failure = Failure::client(&format!("reading the {part}"), &error);
            match failure.exit {
                Exit::NotAuthorised => {
                    failure.next(format!("get the right, or add `--skip {part}`"))
                }
                _ => failure,
            }
        }
    };
    if !skip.contains(&Part::Defaults) {
        let entries = configs(admin, ResourceKind::Broker, &Str::new()).await;
        // How many replicas must be in sync depends on the size of a cluster.
        manifest.defaults = values(&entries.map_err(failed("defaults"))?, |it| {
            it.config_source == OF_ALL_BROKERS && *it.name != *MIN_INSYNC_REPLICAS
        });
    }
    if !skip.contains(&Part::Quotas) {
        for ((entity, kind), value) in admin.list_quotas().await.map_err(failed("quotas"))? {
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
            acls => acls.map_err(failed("acls"))?.iter().map(Rule::of).collect(),
        };
        let users = admin.list_users().await.map_err(failed("acls"))?;
        manifest.users = users.keys().map(Str::to_string).collect();
    }
    if !skip.contains(&Part::Groups) {
        manifest.groups = (groups(admin, &manifest.topics).await).map_err(failed("groups"))?;
    }
    Ok(())
}

/// The groups that have offsets in `topics`.
async fn groups(
    admin: &mut Admin<TokioEnv>,
    topics: &BTreeMap<String, Topic>,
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
            if topics.contains_key(&*at.topic) {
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
