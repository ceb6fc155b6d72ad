//! The steward's part of a promotion: it checks, locks clients out of the source, and cancels.
//!
//! `metadata::links::topic` has the phases. Each step can be repeated, so a new steward goes on where the last
//! one has stopped. The leaders close the partitions, and the controller makes the switch.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{ItemKind, Link, LinkedTopic, Part, Phase};
use protocol::ottla_describe_links_response::PartitionReport;
use protocol::{MetadataRecord, Str};
use types::{Mono, sometimes};

use super::checks::Checks;
use super::survey::survey;
use super::{Job, Round};
use crate::check::schemas;
use crate::lockout::{self, LockedTopic};
use crate::source::{Client, failed};
use crate::vet;

/// How long the checks may take to pass. Producers do not wait meanwhile.
const CHECK_MS: i64 = 10_000;
/// A copy that is further behind would hold producers for long.
const BEHIND_MS_MAX: i64 = 2_000;
/// For so long, no producer may have written to the source itself.
const QUIET_MS: i64 = 3_000;
const STEP_MS: i64 = 200;

#[derive(Default)]
pub(super) struct Promotions {
    /// Since when this steward has seen each attempt, before its hold and in it.
    since: BTreeMap<(i64, bool), Mono>,
    /// Why the last step of each attempt has failed.
    obstacles: BTreeMap<i64, String>,
}

/// The topics of one attempt that are in the same phase.
type Attempts = BTreeMap<(i64, Phase), Vec<LockedTopic>>;

impl Job for Promotions {
    const NAME: &'static str = "promotions";
    const REST_MS: i64 = 60_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let attempts = attempts(&round.image, &round.link);
            let is_running = |attempt: i64| attempts.keys().any(|(it, _)| *it == attempt);
            self.since.retain(|(attempt, _), _| is_running(*attempt));
            self.obstacles.retain(|attempt, _| is_running(*attempt));
            for ((attempt, phase), topics) in attempts {
                round.rest_ms = STEP_MS;
                if let Err(why) = self.step(round, attempt, phase, topics).await {
                    if phase == Phase::Cancelling {
                        round.warnings.push(format!(
                            "a cancelled promotion cannot lift its lockout: {why}"
                        ));
                    }
                    self.obstacles.insert(attempt, why);
                }
            }
            Ok(())
        })
    }

    fn is_woken(before: &Image, now: &Image, link: &Link) -> bool {
        attempts(before, link) != attempts(now, link)
    }
}

fn attempts(image: &Image, link: &Link) -> Attempts {
    let mut attempts = Attempts::new();
    for (topic, linked) in image.topics_of_link(link.id) {
        if (Phase::Requested..=Phase::Cancelling).contains(&linked.phase) {
            let topics = attempts.entry((linked.attempt, linked.phase)).or_default();
            topics.push((topic.name.clone(), linked.clone()));
        }
    }
    attempts
}

impl Promotions {
    /// The error says what the attempt waits for.
    async fn step(
        &mut self,
        round: &mut Round<'_>,
        attempt: i64,
        phase: Phase,
        mut topics: Vec<LockedTopic>,
    ) -> Result<(), String> {
        let (site, terms) = (&round.desk.site, topics[0].1.terms);
        let since = *(self.since.entry((attempt, phase.holds_producers()))).or_insert(site.now());
        let waited_ms = site.ms_since(since);
        let obstacle = || {
            self.obstacles
                .get(&attempt)
                .map_or("it has taken too long", String::as_str)
        };
        let (next, failure) = match phase {
            Phase::Requested if waited_ms > CHECK_MS => (Phase::Copying, obstacle().to_owned()),
            Phase::Requested => {
                check(round, &topics, since).await?;
                let link = round.link.clone();
                let has_groups = round
                    .image
                    .links()
                    .items_of(link.id, ItemKind::Group)
                    .next()
                    .is_some();
                let client = open(round, &topics).await?;
                let mut verdict = lockout::choose(client, &mut topics).await?;
                if verdict.is_ok() && has_groups && !terms.is_unfenced && !terms.is_forced {
                    verdict = vet::may_lock_out_groups(client, &link).await?;
                }
                match verdict {
                    Ok(()) => (Phase::Holding, String::new()),
                    Err(why) => (Phase::Copying, why),
                }
            }
            Phase::Cancelling => {
                let link = round.link.clone();
                lockout::lift(open(round, &[]).await?, &link, &topics).await?;
                sometimes!(Rare: "a cancelled promotion has lifted its lockout");
                (Phase::Copying, topics[0].1.failure.to_string())
            }
            Phase::Holding if waited_ms > terms.timeout_ms.into() => {
                (Phase::Cancelling, obstacle().to_owned())
            }
            Phase::Holding => {
                place_lockout(round, &topics).await?;
                sometimes!(Rare: "a promotion has placed its lockout");
                (Phase::Draining, String::new())
            }
            _ if waited_ms > terms.timeout_ms.into() => {
                (Phase::Cancelling, why_open(round, &topics, waited_ms).await)
            }
            _ => return Ok(()),
        };
        let record = |(name, topic): &LockedTopic| {
            let new = LinkedTopic {
                failure: failure.as_str().into(),
                ..topic.in_phase(next)
            };
            Some(MetadataRecord::from(
                new.to_record(round.image.topic(name)?.id),
            ))
        };
        let records = Vec::from_iter(topics.iter().filter_map(record));
        round.desk.site.propose(&records).await?;
        if next == Phase::Copying {
            tracing::warn!(event = "link_promotion_failed", link = %round.link.name, "a promotion has failed: {failure}");
        }
        Ok(())
    }
}

/// A client for a source that has these topics, with as many partitions as their copies.
async fn open<'a>(
    round: &'a mut Round<'_>,
    topics: &[LockedTopic],
) -> Result<&'a mut Client, String> {
    let names = Vec::from_iter(topics.iter().map(|(name, _)| name.clone()));
    let client = (round
        .source
        .open(&round.desk.site, &round.link, client::Topics::Named(&names)))
    .await?;
    count_partitions(client, &round.image, topics)?;
    Ok(client)
}

fn count_partitions(
    client: &mut Client,
    image: &Image,
    topics: &[LockedTopic],
) -> Result<(), String> {
    for (name, linked) in topics {
        let original = client
            .cluster()
            .metadata()
            .topic(name)
            .filter(|it| it.id == linked.source_id);
        let original = original.ok_or_else(|| {
            format!("the source does not have {name} any more; promote again when the link has noticed that")
        })?;
        if image
            .topic(name)
            .is_none_or(|it| it.partitions.len() < original.partitions.len())
        {
            return Err(format!(
                "the source has new partitions of {name}, which are not copied yet"
            ));
        }
    }
    Ok(())
}

/// A broker that knows of the lockout also knows each partition that can have records.
async fn place_lockout(round: &mut Round<'_>, topics: &[LockedTopic]) -> Result<(), String> {
    let image = round.image.clone();
    let client = open(round, &[]).await?;
    lockout::place(client, topics).await?;
    let (cluster, failed) = (client.cluster(), failed("describe its lockout"));
    let deadline = cluster.deadline();
    let connection = cluster.any(deadline).await.map_err(&failed)?;
    let known = lockout::known_to(&connection, &Vec::from_iter(topics), deadline)
        .await
        .map_err(&failed)?;
    let names = Vec::from_iter(known);
    cluster
        .refresh(client::Topics::Named(&names), deadline)
        .await
        .map_err(&failed)?;
    if names.len() < topics.len() || connection.is_closed() {
        return Err("the source does not show the lockout".to_owned());
    }
    count_partitions(client, &image, topics)
}

async fn check(round: &Round<'_>, topics: &[LockedTopic], since: Mono) -> Result<(), String> {
    let (survey, is_forced) = (survey(&round.desk.site).await, topics[0].1.terms.is_forced);
    for topic in topics
        .iter()
        .filter_map(|(name, _)| round.image.topic(name))
    {
        for (id, linked) in topic.linked_partitions() {
            let why = match survey.partitions.get(&id) {
                _ if !linked.progress.stopped.is_empty() => {
                    Some(format!("has stopped: {}", linked.progress.stopped))
                }
                Some(report)
                    if (0..=BEHIND_MS_MAX).contains(&report.behind_ms)
                        && report.problem.is_empty() =>
                {
                    let is_in_use = report.quiet_ms < QUIET_MS || report.stable_end < report.end;
                    (is_in_use && !is_forced).then(|| {
                        "still has producers at the source; stop them or move them here with `ottla link forward`, or lock them out with --force".to_owned()
                    })
                }
                report => Some(lag(report)),
            };
            why.map_or(Ok(()), |why| {
                Err(format!("{}-{} {why}", topic.name, id.partition))
            })?;
        }
    }
    if !is_forced && let Some(why) = schemas::objection(&round.desk.site).await? {
        return Err(format!("{why}; --force goes on all the same"));
    }
    let board = round.desk.board.lock();
    // The regular check can be older than the one above.
    let objections = board
        .objections
        .iter()
        .filter(|(job, _)| !is_forced && **job != Checks::NAME);
    for (_, objections) in objections {
        if let Some(why) =
            (topics.iter().find_map(|(name, _)| objections.get(name))).or(objections.get(""))
        {
            return Err(format!("{why}; --force goes on all the same"));
        }
    }
    // A group that is not held yet would start here without its offsets.
    let has_groups = board.groups_at >= Some(since);
    let has_waited = is_forced && round.desk.site.ms_since(since) > CHECK_MS / 2;
    // Permissions follow the source only until the switch.
    if board.rights_at < Some(since) && !has_waited {
        return Err("the link could not read the permissions of the source; `ottla link status` says why, and --force goes on without them".to_owned());
    }
    match has_groups || has_waited || !round.link.definition.copies(Part::Groups) {
        true => Ok(()),
        false => Err("the link could not read all groups of the source; `ottla link status` says why, and --force goes on without them".to_owned()),
    }
}

fn lag(report: Option<&PartitionReport>) -> String {
    match report {
        None => "has no leader in this cluster that responds".to_owned(),
        Some(it) if !it.problem.is_empty() => format!("is not copied: {}", it.problem),
        Some(it) if it.source_end > it.end => format!(
            "is {} offsets behind; wait until it has caught up",
            it.source_end - it.end
        ),
        Some(_) => "has not heard from its source".to_owned(),
    }
}

/// Why a partition was not closed in time.
async fn why_open(round: &Round<'_>, topics: &[LockedTopic], waited_ms: i64) -> String {
    let survey = survey(&round.desk.site).await;
    let partitions = topics
        .iter()
        .filter_map(|(name, _)| round.image.topic(name))
        .flat_map(|topic| {
            let open = topic
                .linked_partitions()
                .filter(|(_, it)| !it.progress.is_closed);
            open.map(|(id, it)| (&topic.name, id, &it.progress.stopped))
        });
    let reasons = partitions.map(|(name, id, stopped): (_, _, &Str)| {
        let why = match survey.partitions.get(&id) {
            _ if !stopped.is_empty() => format!("has stopped: {stopped}"),
            Some(it) if it.problem.is_empty() && it.quiet_ms < QUIET_MS.min(waited_ms - QUIET_MS) => {
                "gets records despite the lockout; stop the producers that are super users".to_owned()
            }
            Some(it) if it.problem.is_empty() && it.stable_end < it.end => "has an open transaction at the source".to_owned(),
            Some(it) if it.problem.is_empty() && it.source_end <= it.end => {
                "needs more time, has records that the source does not commit, or has a leader there that does not show the lockout".to_owned()
            }
            report => lag(report),
        };
        format!("the time ran out, because {name}-{} {why}", id.partition)
    });
    reasons
        .into_iter()
        .next()
        .unwrap_or_else(|| "the time ran out".to_owned())
}
