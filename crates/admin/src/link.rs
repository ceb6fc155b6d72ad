//! The state of a cluster's links: its metadata, and what each broker reports of its part.

use std::collections::{BTreeMap, BTreeSet};

use client::{Admin, Repeat, Topics};
use env_tokio::TokioEnv;
use metadata::features::LINKS_VERSION;
use metadata::links::{
    ItemKind, ItemState, ListedLink, ListedTopic, Lockout, Phase, Progress, listing,
};
use protocol::ottla_describe_links_response::{LinkReport, PartitionReport};
use protocol::{ApiVersionsRequest, ApiVersionsResponse, Str};
use types::{ErrorCode, Uuid};

use crate::exit::{Exit, Failure};
use crate::output::{counted, rows, some};

/// A copy that is further behind is catching up.
pub const CURRENT_MS: i64 = 5_000;
/// How long one broker may take. The others are shown without it.
const PATIENCE_MS: i64 = 2_000;

rows! {
    /// A link.
    #[derive(Default)]
    struct LinkStatus {
        /// Its name.
        name: String => "NAME",
        /// `copying`, `forwarding`, `promoted` (it has nothing left to copy), or `failed-over`.
        state: String => "STATE",
        /// How many topics it still copies.
        copies: usize => "COPIES",
        /// How many groups have not moved here.
        held_groups: usize => "HELD-GROUPS",
        /// How many offsets the copies lack; null if that is unknown.
        lag: Option<i64> => "LAG",
        /// Milliseconds since the source had no more than the copies have; null until they have caught up.
        behind_ms: Option<i64> => "BEHIND-MS",
        /// How many problems, warnings and blockers it has.
        troubles: usize => "TROUBLES",
        /// Why partitions are not copied, or which records are missing.
        problems: Vec<String>,
        /// What else the link cannot do.
        warnings: Vec<String>,
        /// Why a switch would give a wrong result. It needs --force.
        objections: Vec<Objection>,
        /// What else the link's regular check has found in the way of a switch.
        blockers: Vec<String>,
        /// The age of that check, in milliseconds; null until it has run.
        checked_ms: Option<i64>,
        /// Why a failover may not leave each transaction whole.
        doubt: Option<String>,
        /// What the link has set at the source.
        fences: Vec<LinkLockout>,
        /// The age of the offsets that held groups have here, in milliseconds; null if it is unknown.
        offsets_age_ms: Option<i64>,
        /// Id of the source cluster.
        source_cluster: String,
        /// Its definition.
        settings: BTreeMap<String, String>,
        /// Its topics.
        topics: Vec<LinkedTopic>,
        /// The groups that read them.
        groups: Vec<LinkedGroup>,
    }

    /// A reason against a switch.
    struct Objection {
        /// The topic that it concerns; null for all.
        topic: Option<String>,
        /// What is wrong, and what to do.
        why: String,
    }

    /// What keeps clients away from the source.
    struct LinkLockout {
        /// `topic` or `group`.
        kind: String => "LOCKOUT-AT-SOURCE",
        /// Its name.
        name: String => "NAME",
        /// `seal`: an entry in its setting ottla.sealed.by; or `acl`: a rule that denies everybody Write or Read.
        by: String => "BY",
    }

    /// A topic of a link.
    struct LinkedTopic {
        /// Its name in both clusters.
        topic: String => "TOPIC",
        /// `copying`, `promoting`, `cancelling`, `promoted`, `failing-over` or `failed-over`.
        state: String => "STATE",
        /// How many offsets only the source has; null if that is unknown.
        lag: Option<i64> => "LAG",
        /// Milliseconds since the source had no more than the copy has; null if that is unknown.
        behind_ms: Option<i64> => "BEHIND-MS",
        /// Whether a producer has written to the source itself within a minute.
        has_direct_producers: bool => "DIRECT-PRODUCERS",
        /// Whether the source has deleted it. The copy keeps its records.
        is_deleted_at_source: bool,
        /// The age of the oldest copied transaction that a failover would still discard, in milliseconds.
        unsettled_ms: Option<i64>,
        /// Why its last promotion has failed.
        failure: Option<String>,
        /// Its partitions.
        partitions: Vec<LinkedPartition>,
    }

    /// A partition of a link.
    struct LinkedPartition {
        /// Its number.
        partition: i32,
        /// Where the copied records end; null if its leader does not respond.
        end: Option<i64>,
        /// The last known end at the source.
        source_end: Option<i64>,
        /// Milliseconds since the source had no more than the copy has.
        behind_ms: Option<i64>,
        /// How many offsets the source has deleted before they were copied.
        skipped: i64,
        /// The producers whose open transactions a failover has aborted.
        aborted_producers: Vec<i64>,
        /// Whether a failover has kept transactions that may not be whole.
        is_split: bool,
        /// Whether it waits for an operator.
        is_stopped: bool,
        /// Why it is not copied, and what to do.
        problem: Option<String>,
        /// Why the source refuses the batches that are forwarded to it.
        refusal: Option<String>,
    }

    /// A group that reads topics of a link.
    struct LinkedGroup {
        /// Its id.
        group: String => "GROUP",
        /// `held`: its offsets follow the source, and members wait; `moving`; `moved`; or `returning`.
        state: String => "STATE",
        /// Whether it has members at the source.
        runs_at_source: bool => "RUNS-AT-SOURCE",
        /// Whether a member waits here.
        waits_here: bool => "WAITS-HERE",
    }
}

/// What the brokers say at one moment.
#[derive(Default)]
pub struct Survey {
    pub links: Vec<ListedLink>,
    /// How far the slowest and the fastest of the responding brokers are in the metadata.
    pub metadata_offsets: (i64, i64),
    reports: Vec<(i32, LinkReport)>,
}

impl Survey {
    pub async fn take(admin: &mut Admin<TokioEnv>) -> Result<Survey, Failure> {
        let failed = |error: &client::Error| Failure::client("describing links", error);
        let deadline = admin.cluster().deadline();
        (admin.cluster().refresh_until(Topics::None, deadline).await).map_err(|it| failed(&it))?;
        let brokers = Vec::from_iter(admin.cluster().metadata().nodes().map(|it| it.id));
        let (mut reports, mut offsets) = (Vec::new(), BTreeSet::new());
        let mut error = client::Error::server(ErrorCode::BROKER_NOT_AVAILABLE);
        for (id, response) in admin.describe_links(&brokers, false, PATIENCE_MS).await {
            match response {
                Ok(response) => {
                    offsets.insert((response.metadata_offset, id));
                    reports.extend(response.links.into_iter().map(|it| (id, it)));
                }
                Err(it) => error = it,
            }
        }
        for (_, id) in offsets.iter().rev() {
            match admin
                .describe_links(&[*id], true, 2 * PATIENCE_MS)
                .await
                .remove(0)
                .1
            {
                Ok(response) => {
                    let unreadable = |why| {
                        Failure::new(Exit::Failed, format!("describing links: {why}"))
                            .next("use the `ottla` of the cluster's version")
                    };
                    return Ok(Survey {
                        links: listing(&response.records).map_err(unreadable)?,
                        metadata_offsets: (
                            offsets.first().map_or(0, |it| it.0),
                            response.metadata_offset,
                        ),
                        reports,
                    });
                }
                Err(it) => error = it,
            }
        }
        Err(failed(&error))
    }

    pub fn link(&self, name: &str) -> Result<&ListedLink, Failure> {
        let missing = || {
            Failure::new(Exit::NotFound, format!("there is no link {name}"))
                .next("`ottla link list` shows all")
        };
        self.links
            .iter()
            .find(|it| it.link.name == name)
            .ok_or_else(missing)
    }

    /// The reports of a link's copies, each with its broker. Of two for one partition, the later counts.
    pub fn leaders(&self, link: Uuid) -> BTreeMap<(Uuid, i32), (i32, &PartitionReport)> {
        let reports = self.reports.iter().filter(|(_, it)| it.link_id == link);
        let mut leaders = Vec::from_iter(
            reports.flat_map(|(broker, it)| it.partitions.iter().map(|it| (*broker, it))),
        );
        leaders.sort_by_key(|(_, it)| it.leader_epoch);
        leaders
            .into_iter()
            .map(|it| ((it.1.topic_id, it.1.partition), it))
            .collect()
    }

    pub fn statuses(&self) -> Vec<LinkStatus> {
        self.links.iter().map(|it| self.status(it)).collect()
    }

    pub fn status(&self, listed: &ListedLink) -> LinkStatus {
        let link = &listed.link;
        let reports = Vec::from_iter(self.reports.iter().filter(|(_, it)| it.link_id == link.id));
        let steward = reports.iter().map(|(_, it)| it).find(|it| it.is_steward);
        let leaders = self.leaders(link.id);
        let topics = Vec::from_iter(
            listed
                .topics
                .iter()
                .map(|(name, it)| topic(name, it, &leaders)),
        );
        let active = BTreeSet::from_iter(steward.iter().flat_map(|it| &it.active_groups));
        let waiting = BTreeSet::from_iter(reports.iter().flat_map(|(_, it)| &it.waiting_groups));
        let group = |(name, state): (&Str, &ItemState)| LinkedGroup {
            state: match state {
                ItemState::Held => "held",
                ItemState::Wanted | ItemState::Sealed => "moving",
                ItemState::Moved => "moved",
                ItemState::Returning => "returning",
            }
            .to_owned(),
            runs_at_source: active.contains(name) && !link.has_failed_over,
            waits_here: waiting.contains(name),
            group: name.to_string(),
        };
        let copies = Vec::from_iter(topics.iter().filter(|it| !it.is_switched()));
        let held_groups = listed
            .groups
            .values()
            .filter(|it| **it != ItemState::Moved)
            .count();
        let problems = problems(&topics);
        let mut warnings = match steward {
            Some(it) => Vec::from_iter(it.warnings.iter().map(|it| it.to_string())),
            None => vec!["the broker that follows topics and groups does not respond".to_owned()],
        };
        warnings.retain(|warning| !problems.iter().any(|it| it.ends_with(warning)));
        if reports.iter().any(|(_, it)| it.is_throttled) {
            warnings.push("a quota of the source slows the link's user, and with it the copies and all forwarded producers; give that user a quota of its own".to_owned());
        }
        let objections = steward
            .iter()
            .flat_map(|it| &it.objections)
            .filter_map(|it| it.split_once(' '));
        let objections = objections.map(|(topic, why)| Objection {
            topic: (!topic.is_empty()).then(|| topic.to_owned()),
            why: why.to_owned(),
        });
        let blockers = Vec::from_iter(
            steward
                .iter()
                .flat_map(|it| &it.blockers)
                .map(|it| it.to_string()),
        );
        let settings = link.definition.to_settings();
        let settings = settings.iter().filter_map(|it| it.split_once('='));
        LinkStatus {
            name: link.name.to_string(),
            state: match link.definition.forwards {
                _ if link.has_failed_over => "failed-over",
                _ if copies.is_empty() && !topics.is_empty() => "promoted",
                true => "forwarding",
                false => "copying",
            }
            .to_owned(),
            copies: copies.len(),
            held_groups,
            lag: copies.iter().map(|it| it.lag).sum(),
            behind_ms: highest(copies.iter().map(|it| it.loss_ms())),
            troubles: problems.len() + warnings.len() + blockers.len(),
            objections: objections.collect(),
            blockers,
            checked_ms: steward.and_then(|it| known(it.checked_ms)),
            doubt: Some(listed.doubt.to_string()).filter(|it| !it.is_empty() && !copies.is_empty()),
            fences: lockouts(listed),
            problems,
            warnings,
            offsets_age_ms: steward.and_then(|it| known(it.offsets_age_ms)),
            source_cluster: link.source_cluster_id.to_string(),
            settings: settings
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            groups: listed.groups.iter().map(group).collect(),
            topics,
        }
    }
}

/// All links. A cluster that has never had one is not asked for them.
pub async fn statuses(admin: &mut Admin<TokioEnv>) -> Result<Vec<LinkStatus>, Failure> {
    let has_had_links = has_had_links(admin).await;
    match has_had_links.map_err(|it| Failure::client("describing links", &it))? {
        true => Ok(Survey::take(admin).await?.statuses()),
        false => Ok(Vec::new()),
    }
}

/// It needs no permission. It asks anew, because a connection knows only the features from the time when it was opened.
pub async fn has_had_links(admin: &mut Admin<TokioEnv>) -> client::Result<bool> {
    let build = |_| ApiVersionsRequest {
        client_software_name: Str::from_static("ottla"),
        client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
        ..ApiVersionsRequest::default()
    };
    let check = |it: &ApiVersionsResponse| client::Error::check(it.error_code, None);
    let deadline = admin.cluster().deadline();
    let call = (admin.cluster()).call_any(Repeat::Always, deadline, build, check);
    let mut features = call.await?.finalized_features.into_iter();
    Ok(features.any(|it| it.name == LINKS_VERSION && it.max_version_level > 0))
}

impl LinkStatus {
    /// Whether it has found the groups of the source, and copied their offsets. Until then, one of them would start
    /// here from nothing.
    pub fn has_groups(&self) -> bool {
        self.copies == 0 || self.offsets_age_ms.is_some_and(|it| it <= 6 * CURRENT_MS)
    }
}

fn lockouts(listed: &ListedLink) -> Vec<LinkLockout> {
    let topics = listed
        .topics
        .iter()
        .filter_map(|(name, it)| match it.linked.lockout {
            Lockout::Seal => Some(("topic", name, "seal")),
            Lockout::Acl | Lockout::OpeningAcl => Some(("topic", name, "acl")),
            Lockout::None | Lockout::FoundAcl => None,
        });
    let groups = [(ItemKind::GroupSeal, "seal"), (ItemKind::GroupAcl, "acl")].into_iter();
    let groups =
        groups.flat_map(|(kind, by)| listed.items_of(kind).map(move |it| ("group", it, by)));
    let lockout = |(kind, name, by): (&str, &Str, &str)| LinkLockout {
        kind: kind.to_owned(),
        name: name.to_string(),
        by: by.to_owned(),
    };
    topics.chain(groups).map(lockout).collect()
}

impl LinkedTopic {
    /// How much of the source's time a failover would lose.
    pub fn loss_ms(&self) -> Option<i64> {
        Some(self.behind_ms?.max(self.unsettled_ms.unwrap_or(0)))
    }

    pub fn is_switched(&self) -> bool {
        [Phase::Promoted, Phase::FailedOver]
            .iter()
            .any(|it| it.name() == self.state)
    }

    pub fn is_current(&self) -> bool {
        self.behind_ms.is_some_and(|it| it <= CURRENT_MS)
            && self.partitions.iter().all(|it| it.problem.is_none())
    }
}

impl LinkedPartition {
    fn lag(&self) -> Option<i64> {
        Some((self.source_end? - self.end?).max(0))
    }
}

fn topic(
    name: &str,
    listed: &ListedTopic,
    leaders: &BTreeMap<(Uuid, i32), (i32, &PartitionReport)>,
) -> LinkedTopic {
    let phase = listed.linked.phase;
    let report = |index: i32| {
        leaders
            .get(&(listed.id, index))
            .map(|it| it.1)
            .filter(|_| !phase.is_switched())
    };
    let partitions = Vec::from_iter(
        listed
            .partitions
            .iter()
            .map(|(index, it)| partition(*index, &listed.linked, it, report(*index))),
    );
    LinkedTopic {
        topic: name.to_owned(),
        state: phase.name().to_owned(),
        lag: match listed.linked.is_gone {
            true => Some(0),
            false => partitions.iter().map(LinkedPartition::lag).sum(),
        },
        behind_ms: highest(partitions.iter().map(|it| it.behind_ms)),
        has_direct_producers: listed
            .partitions
            .keys()
            .filter_map(|it| report(*it))
            .any(|it| it.has_direct_producers),
        is_deleted_at_source: listed.linked.is_gone,
        unsettled_ms: (listed.partitions.keys())
            .filter_map(|it| known(report(*it)?.unsettled_ms))
            .max(),
        failure: Some(listed.linked.failure.to_string()).filter(|it| !it.is_empty()),
        partitions,
    }
}

fn partition(
    index: i32,
    linked: &metadata::links::LinkedTopic,
    progress: &Progress,
    report: Option<&PartitionReport>,
) -> LinkedPartition {
    let phase = linked.phase;
    let is_stopped = !progress.stopped.is_empty() && !phase.is_switched() && !linked.is_gone;
    let problem = match report {
        _ if is_stopped => &progress.stopped,
        Some(it) => &it.problem,
        None if phase.is_switched() => "",
        None => "it has no leader in this cluster that responds; see `ottla cluster health`",
    };
    LinkedPartition {
        partition: index,
        end: (progress.end.map(|it| it.0)).or(report.and_then(|it| known(it.end))),
        source_end: (progress.source_end.map(|it| it.0))
            .or(report.and_then(|it| known(it.source_end))),
        behind_ms: report.and_then(|it| known(it.behind_ms)),
        skipped: progress.skipped,
        aborted_producers: progress.aborted.iter().map(|it| it.0).collect(),
        is_split: progress.is_split,
        is_stopped,
        problem: Some(problem.to_owned()).filter(|it| !it.is_empty()),
        refusal: (report.map(|it| it.refusal.to_string())).filter(|it| !it.is_empty()),
    }
}

/// One line for each cause, the worst first, because thousands of partitions can have the same.
fn problems(topics: &[LinkedTopic]) -> Vec<String> {
    let (mut causes, mut left) = (BTreeMap::<_, Vec<String>>::new(), Vec::new());
    for topic in topics {
        for it in &topic.partitions {
            let name = format!("{}-{}", topic.topic, it.partition);
            let cause = match (&it.problem, &it.refusal) {
                (Some(why), _) if it.is_stopped => Some((0, "stopped", why)),
                (Some(why), _) => Some((1, "not copied", why)),
                (None, refusal) => refusal.as_ref().map(|why| (2, "not forwarded", why)),
            };
            match (cause, it.lag().zip(it.end)) {
                (Some(cause), _) => causes.entry(cause).or_default().push(name),
                (None, Some((1.., end))) if topic.state == Phase::Promoted.name() => {
                    left.push(format!("{name} from offset {end}"))
                }
                _ => {}
            }
        }
    }
    let line = |((_, state, why), names): (_, Vec<String>)| {
        format!(
            "{} ({}) {state}: {why}",
            counted(names.len(), "partition"),
            some(&names)
        )
    };
    let mut lines = Vec::from_iter(causes.into_iter().map(line));
    if !left.is_empty() {
        lines.push(format!(
            "the source has taken records after the promotion, which this cluster lacks: {}; stop their producer, and copy them with `ottla consume` and `ottla produce`",
            some(&left)
        ));
    }
    lines
}

fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

/// `None` if one of them is unknown.
fn highest(values: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    values.collect::<Option<Vec<i64>>>()?.into_iter().max()
}
