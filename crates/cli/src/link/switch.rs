//! `ottla link promote`, `move-group`, `failover` and `resume`
//!
//! The cluster does the work. A command only asks for it and waits, so it can be interrupted and run again.

use std::collections::BTreeSet;
use std::time::Duration;

use admin::completion;
use admin::confirm::Consent;
use admin::exit::{Exit, Failure};
use admin::link::{CURRENT_MS, LinkStatus, LinkedTopic, Survey};
use admin::output::{self, Lines, command, lines, printable, some, table, tell};
use anyhow::Result;
use clap::Args;
use metadata::links::{Action, FAILOVER_GAP, ItemState, Phase};
use protocol::OttlaAlterLinkRequest;

use super::{Session, request};

/// How long a command waits for the cluster, beside the hold of a promotion.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
const HOLD_MAX: Duration = Duration::from_secs(3_600);

/// Take topics over from a source that runs, with all their records.
///
/// It holds producers, locks clients out of the source, copies the rest, and switches the named topics together.
/// If it cannot, it lifts the lockout, and the topics stay copies.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link promote old orders payments
  ottla link promote old --all")]
pub(super) struct Promote {
    #[command(flatten)]
    topics: Topics,
    /// Cancel after producers have waited so long.
    #[arg(long, default_value = "20s", value_name = "DURATION", value_parser = hold)]
    hold: Duration,
    /// Set no lockout. You have stopped the producers at the source.
    #[arg(long)]
    unfenced: bool,
    /// The source has allow.everyone.if.no.acl.found=true: keep topics with a lockout readable for everyone.
    #[arg(long, conflicts_with = "unfenced")]
    allow_everyone: bool,
    /// Go on although producers write to the source itself, or `ottla link check` objects, as to groups that would
    /// lack their offsets, or to other schemas under the same ids.
    #[arg(long)]
    force: bool,
}

/// Take topics over from a source that is gone. What was not copied is lost.
///
/// Each transaction stays whole or is aborted, and new records follow a gap of a billion offsets. With --all, it also releases the
/// groups. If the source comes back, the link locks clients out of it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link failover primary --all --dry-run
  ottla link failover primary --all --yes")]
pub(super) struct Failover {
    #[command(flatten)]
    topics: Topics,
    /// Never lock clients out of the source, as in a rehearsal.
    #[arg(long)]
    unfenced: bool,
    /// Go on although the source responds, or the result would be wrong. It names each risk, and locks clients out
    /// of the source.
    #[arg(long, conflicts_with = "unfenced")]
    force: bool,
    /// Keep every copied record, although some transactions are then only partly there.
    #[arg(long)]
    keep_all: bool,
    #[command(flatten)]
    consent: Consent,
}

/// Let stopped partitions go on, and accept what they have missed.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link resume old orders")]
pub(super) struct Resume {
    #[command(flatten)]
    topics: Topics,
}

/// Move groups here that never have members, such as those of Flink and Spark. Stop them at the source first.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link move-group old flink-billing")]
pub(super) struct MoveGroup {
    /// The link.
    name: String,
    /// The groups.
    #[arg(required = true, add = completion::groups())]
    groups: Vec<String>,
    /// Do not ask the source. The groups keep the offsets that they have here, and can repeat records.
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
pub(super) struct Topics {
    /// The link.
    name: String,
    /// Some of its topics.
    #[arg(required_unless_present = "all", add = completion::topics())]
    topics: Vec<String>,
    /// All of its topics.
    #[arg(long, conflicts_with = "topics")]
    all: bool,
}

fn hold(text: &str) -> Result<Duration, String> {
    let hold = admin::connect::timeout(text)?;
    (hold <= HOLD_MAX)
        .then_some(hold)
        .ok_or("at most 1h".to_owned())
}

impl Topics {
    pub fn all(name: &str) -> Topics {
        Topics {
            name: name.to_owned(),
            topics: Vec::new(),
            all: true,
        }
    }

    fn request(&self, action: Action) -> OttlaAlterLinkRequest {
        request(action, &self.name, &self.topics)
    }

    /// The status of the link, with only these topics.
    fn status(&self, survey: &Survey) -> Result<LinkStatus, Failure> {
        let (mut status, names) = (
            survey.status(survey.link(&self.name)?),
            BTreeSet::from_iter(&self.topics),
        );
        status
            .topics
            .retain(|it| self.all || names.contains(&it.topic));
        Ok(status)
    }

    /// Orders a promotion or a failover, and waits until it has ended for each topic that the link had `before`.
    pub async fn switch(
        &self,
        session: &mut Session<'_>,
        before: &Survey,
        order: &OttlaAlterLinkRequest,
        limit: Duration,
    ) -> Result<LinkStatus, Failure> {
        let attempts = before.link(&self.name)?.link.attempts;
        let names = BTreeSet::from_iter(self.status(before)?.topics.into_iter().map(|it| it.topic));
        session.order(order).await?;
        let has_ended = |survey: &Survey| {
            survey.link(&self.name).ok().is_none_or(|link| {
                let mut topics = link
                    .topics
                    .iter()
                    .filter(|(name, _)| names.contains(name.as_str()));
                link.link.attempts > attempts
                    && (!link.link.has_failed_over
                        || link.groups.values().all(|it| *it == ItemState::Moved))
                    && topics.all(|(_, it)| {
                        it.linked.phase.is_switched() || it.linked.phase == Phase::Copying
                    })
            })
        };
        let (survey, has_ended) = session.wait(limit, has_ended).await?;
        let mut status = self.status(&survey)?;
        status.topics.retain(|it| names.contains(&it.topic));
        if has_ended {
            return Ok(status);
        }
        let open = status.topics.iter().find(|it| !it.is_switched());
        let mut why = open.map_or(String::new(), |it| {
            format!("{} is still {}", it.topic, it.state)
        });
        why.extend(
            status
                .problems
                .iter()
                .chain(&status.warnings)
                .take(1)
                .map(|it| format!(": {it}")),
        );
        Err(Failure::new(Exit::Unreachable, why).next(format!(
            "the cluster goes on; {} shows how far it is",
            command!("ottla link status {}", self.name)
        )))
    }
}

pub(super) async fn promote(session: &mut Session<'_>, args: &Promote) -> Result<Exit> {
    let order = OttlaAlterLinkRequest {
        timeout_ms: args.hold.as_millis() as i32,
        is_unfenced: args.unfenced,
        allows_everyone: args.allow_everyone,
        is_forced: args.force,
        ..args.topics.request(Action::Promote)
    };
    let before = session.survey().await?;
    if before.link(&args.topics.name)?.topics.is_empty() {
        return Err(Failure::new(Exit::Precondition, "the link has no topics")
            .next("`ottla link status` says why")
            .into());
    }
    let status = args
        .topics
        .switch(session, &before, &order, args.hold + PATIENCE)
        .await?;
    if let Some(topic) = status.topics.iter().find(|it| !it.is_switched()) {
        let why = printable(topic.failure.as_deref().unwrap_or("it was cancelled"));
        return Err(Failure::new(
            Exit::Precondition,
            format!("{} is not promoted: {why}", topic.topic),
        )
        .into());
    }
    output::list(session.output, &status.topics)?;
    let running = Vec::from_iter(
        status
            .groups
            .iter()
            .filter(|it| it.runs_at_source)
            .map(|it| printable(&it.group)),
    );
    if !running.is_empty() {
        tell!(
            "these groups run at the source, where promoted topics get no new records: {}; restart them with this cluster's address",
            some(&running)
        );
    }
    Ok(Exit::Ok)
}

/// Why a failover of these topics would give a wrong result, each with the remedy.
fn refusals(status: &LinkStatus) -> Vec<(String, &'static str)> {
    let is_copied = |it: &LinkedTopic| {
        it.state == Phase::Copying.name() && it.is_current() && !it.is_deleted_at_source
    };
    let runs = status.topics.iter().any(is_copied).then(|| {
        (format!("the source responds, or did so less than {CURRENT_MS} ms ago"),
         "`ottla link promote` loses nothing; --unfenced leaves the source alone, as in a rehearsal; --force locks its clients out")
    });
    let applies = |topic: &String| status.topics.iter().any(|it| it.topic == *topic);
    let objections = status
        .objections
        .iter()
        .filter(|it| it.topic.as_ref().is_none_or(applies));
    let objections = BTreeSet::from_iter(objections.map(|it| it.why.clone()));
    runs.into_iter()
        .chain(
            objections
                .into_iter()
                .map(|it| (it, "--force goes on all the same")),
        )
        .collect()
}

fn risks(status: &LinkStatus, keeps_all: bool) -> Vec<String> {
    let is_objection = |why: &&String| status.objections.iter().any(|it| it.why == **why);
    let mut risks = Vec::from_iter(
        status
            .blockers
            .iter()
            .filter(|it| !is_objection(it))
            .cloned(),
    );
    let unsettled = Vec::from_iter(
        status
            .topics
            .iter()
            .filter(|it| it.unsettled_ms.is_some())
            .map(|it| it.topic.clone()),
    );
    if !unsettled.is_empty() {
        let (topics, ms) = (
            some(&unsettled),
            status
                .topics
                .iter()
                .filter_map(|it| it.unsettled_ms)
                .max()
                .unwrap_or(0),
        );
        risks.push(match keeps_all {
            true => format!("the last transactions in {topics} may be only partly there"),
            false => format!("the copies may lack a part of the transactions that have reached {topics} in the last {ms} ms, so those are discarded with all records after them; --keep-all keeps them"),
        });
    }
    let groups = Vec::from_iter(
        status
            .groups
            .iter()
            .filter(|it| it.state != "moved")
            .map(|it| it.group.clone()),
    );
    risks.extend(status.doubt.iter().map(|why| match groups.is_empty() {
        true => why.clone(),
        false => format!(
            "{why}; an exactly-once application in the group {} can count records twice",
            some(&groups)
        ),
    }));
    risks
}

pub(super) async fn failover(session: &mut Session<'_>, args: &Failover) -> Result<Exit> {
    let mut order = OttlaAlterLinkRequest {
        is_unfenced: args.unfenced,
        keeps_all: args.keep_all,
        validate_only: true,
        ..args.topics.request(Action::FailOver)
    };
    session.order(&order).await?;
    let before = session.survey().await?;
    let mut status = args.topics.status(&before)?;
    status.topics.retain(|it| !it.is_switched());
    let refusals = refusals(&status);
    if let Some((why, next)) = refusals.first().filter(|_| !args.force && !args.unfenced) {
        return Err(Failure::new(Exit::Precondition, printable(why))
            .next(*next)
            .into());
    }
    let mut plan = format!(
        "These topics lose what the source has taken in the last BEHIND-MS, which is at least LAG offsets:\n{}",
        table(session.output, &status.topics)
    );
    if args.topics.all && status.held_groups > 0 {
        let age = status
            .offsets_age_ms
            .map_or("of unknown age".to_owned(), |it| format!("{it} ms old"));
        plan +=
            &format!("The offsets of groups are {age}, so their consumers can repeat records.\n");
    }
    let overruled = refusals
        .into_iter()
        .map(|(why, _)| why)
        .filter(|_| args.force);
    for risk in overruled.chain(risks(&status, args.keep_all)) {
        plan += &lines!("risk: {risk}\n");
    }
    if args.consent.dry_run || args.consent.yes {
        tell!("{}", Lines(plan.trim_end()));
    }
    if !args.consent.to(&plan, session.deadline).await? {
        output::list_as(session.output, &status.topics, "")?;
        return Ok(Exit::Ok);
    }
    order.validate_only = false;
    let status = args
        .topics
        .switch(session, &before, &order, PATIENCE)
        .await?;
    output::list(session.output, &status.topics)?;
    for topic in &status.topics {
        for it in topic
            .partitions
            .iter()
            .filter(|it| !it.aborted_producers.is_empty())
        {
            tell!(
                "{}-{}: aborted the transactions of the producers {:?}",
                topic.topic,
                it.partition,
                it.aborted_producers
            );
        }
    }
    let split = status
        .topics
        .iter()
        .filter(|it| it.partitions.iter().any(|it| it.is_split));
    let split = Vec::from_iter(split.map(|it| it.topic.clone()));
    if !split.is_empty() {
        tell!(
            "warning: {} has commits whose other records may be missing; check the applications that write there",
            some(&split)
        );
    }
    tell!(
        "new records follow a gap of {FAILOVER_GAP} offsets; start the clients with this cluster's address"
    );
    Ok(Exit::Ok)
}

pub(super) async fn resume(session: &mut Session<'_>, args: &Resume) -> Result<Exit> {
    session.order(&args.topics.request(Action::Resume)).await?;
    // A partition whose cause remains stops again at its first fetch.
    session.deadline.pause(Duration::from_secs(2)).await;
    let status = args.topics.status(&session.survey().await?)?;
    for topic in &status.topics {
        if let Some(it) = topic.partitions.iter().find(|it| it.is_stopped) {
            let why = printable(it.problem.as_deref().unwrap_or_default());
            return Err(Failure::new(
                Exit::Failed,
                format!("{}-{} has stopped again: {why}", topic.topic, it.partition),
            )
            .into());
        }
    }
    output::list(session.output, &status.topics)?;
    Ok(Exit::Ok)
}

pub(super) async fn move_group(session: &mut Session<'_>, args: &MoveGroup) -> Result<Exit> {
    let order = OttlaAlterLinkRequest {
        is_forced: args.force,
        ..request(Action::MoveGroups, &args.name, &args.groups)
    };
    session.order(&order).await?;
    let have_moved = |survey: &Survey| {
        let mut groups = survey
            .link(&args.name)
            .into_iter()
            .flat_map(|it| &it.groups);
        groups.all(|(name, state)| *state == ItemState::Moved || !order.items.contains(name))
    };
    let (survey, have_moved) = session.wait(PATIENCE / 3, have_moved).await?;
    let mut status = survey.status(survey.link(&args.name)?);
    status.groups.retain(|it| args.groups.contains(&it.group));
    output::list(session.output, &status.groups)?;
    if have_moved {
        return Ok(Exit::Ok);
    }
    let why = status.warnings.first().map_or(
        "a group moves as soon as it has no members at the source",
        String::as_str,
    );
    Err(Failure::new(
        Exit::Precondition,
        format!("not all groups have moved yet: {}", printable(why)),
    )
    .into())
}
