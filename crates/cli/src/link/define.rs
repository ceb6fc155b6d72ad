//! `ottla link create`, `alter`, `forward` and `delete`

use std::time::Duration;

use admin::arguments::key_value;
use admin::confirm::Consent;
use admin::exit::{Exit, Failure};
use admin::link::{LinkLockout, Survey};
use admin::output::{self, command, counted, lines, rows, some, table, tell};
use admin::stakes::{self, Stakes, at_stake, can_destroy};
use anyhow::Result;
use clap::Args;
use client::Topic;
use client::admin::Resource;
use metadata::links::{Action, Definition, ItemState};
use protocol::{OttlaAlterLinkRequest, Str};

use super::{Session, abandon, request};

/// How long a command waits for the brokers to show its change.
const SHOWN_WITHIN: Duration = Duration::from_secs(10);

/// Start to copy topics, with their groups, settings, ACLs, quotas and users.
///
/// For a source with TLS or SASL, each node needs the client file NAME.properties in ottla.links.dir, with
/// bootstrap.servers and the security settings. Topics that match later are copied, too.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link create old --source kafka-1:9092 --topics '.*' --dry-run
  ottla link create old --topics 'orders|payments' --throttle 50
  ottla link create standby --topics '.*' --topic-config remote.storage.enable=true")]
#[command(mut_arg("topics", |it| it.required(true)))]
pub(super) struct Create {
    /// A name for the link.
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Only show what would be copied, and what would not come along.
    #[arg(long)]
    dry_run: bool,
}

/// Change what a link copies, or how. Topics that it copies already stay.
///
/// If a setting for the copies deletes records, it shows how many, and asks.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link alter old --topics 'orders|payments|invoices'
  ottla link alter old --unset throttle")]
pub(super) struct Alter {
    /// The link.
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Remove a setting, as `ottla link status` names it.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Debug, Args)]
struct Settings {
    /// Brokers of a source without TLS and SASL.
    #[arg(long, value_name = "HOST:PORT,...")]
    source: Option<String>,
    /// Copy the topics whose whole names match.
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// Leave these topics out.
    #[arg(long, value_name = "REGEX")]
    exclude: Option<String>,
    /// Copy the offsets of these groups [default: all that read the topics].
    #[arg(long, value_name = "REGEX")]
    groups: Option<String>,
    /// Do not copy these.
    #[arg(long, value_delimiter = ',', value_parser = ["groups", "acls", "quotas", "users"], value_name = "PART,...")]
    skip: Vec<String>,
    /// New copies leave out the records before this time, except those of compacted topics: 2027-01-08T09:00, -2h, now.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    start: Option<i64>,
    /// Each node copies at most so many MB per second. Choose more than producers write.
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u32).range(1..))]
    throttle: Option<u32>,
    /// Replicas of new copies [default: that of this cluster].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting for all copies, which takes precedence over that of the source.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    topic_config: Vec<(String, String)>,
}

/// Let producers and groups move here one by one, before the promotion.
///
/// This cluster sends the records of producers on to the source, except those of transactions. A group moves here
/// when a member waits here, and the source has none.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link forward old
  ottla link forward old --off")]
pub(super) struct Forward {
    /// The link.
    name: String,
    /// Refuse producers again. Groups that have moved stay here; `ottla link abandon` gives them back.
    #[arg(long)]
    off: bool,
    /// Let groups move without a lockout at the source. A member that starts there later then runs beside those here.
    #[arg(long, conflicts_with = "off")]
    unfenced: bool,
}

/// Delete a link. The topics that it has taken over stay, and so do their lockouts at the source.
///
/// If it has taken over no topic, it first gives the moved groups back, as `ottla link abandon` does.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link delete old
  ottla link delete rehearsal --with-copies --yes")]
pub(super) struct Delete {
    /// The link.
    name: String,
    /// Also delete the topics that it still copies.
    #[arg(long)]
    with_copies: bool,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// What a new link copies.
    struct Plan {
        /// Name of the link.
        name: String,
        /// The topics that match.
        topics: Vec<PlannedTopic>,
        /// What does not come along, and what needs attention.
        notes: Vec<String>,
        /// Whether this is only a plan.
        dry_run: bool,
    }

    /// A topic at the source.
    struct PlannedTopic {
        /// Its name.
        topic: String => "TOPIC",
        /// How many partitions it has.
        partitions: i32 => "PARTITIONS",
    }

    /// A deleted link.
    struct Deleted {
        /// Its name.
        name: String,
        /// The copies that were deleted with it.
        copies: Vec<String>,
        /// The groups that it has released with the offsets that they had here.
        groups: Vec<String>,
        /// What it leaves at the source.
        fences: Vec<LinkLockout>,
        /// Whether this is only a plan.
        dry_run: bool,
    }
}

fn time(text: &str) -> Result<i64, String> {
    admin::when::timestamp_ms(text, jiff::Timestamp::now())
}

impl Settings {
    fn changes(&self) -> Vec<Str> {
        let own = [
            ("source", self.source.clone()),
            ("topics", self.topics.clone()),
            ("exclude", self.exclude.clone()),
            ("groups", self.groups.clone()),
            ("start", self.start.map(|it| it.to_string())),
            (
                "skip",
                Some(self.skip.join(",")).filter(|it| !it.is_empty()),
            ),
            (
                "throttle",
                self.throttle
                    .map(|it| (u64::from(it) * 1_000_000).to_string()),
            ),
            (
                "replication.factor",
                self.replication_factor.map(|it| it.to_string()),
            ),
        ];
        let own = own
            .into_iter()
            .filter_map(|(key, value)| Some(format!("{key}={}", value?)));
        let of_topics = self
            .topic_config
            .iter()
            .map(|(key, value)| format!("topic.{key}={value}"));
        own.chain(of_topics).map(Str::from).collect()
    }
}

pub(super) async fn create(session: &mut Session<'_>, args: &Create) -> Result<Exit> {
    let order = OttlaAlterLinkRequest {
        settings: args.settings.changes(),
        validate_only: args.dry_run,
        ..request(Action::Create, &args.name, &[])
    };
    Definition::default()
        .with(&order.settings)
        .map_err(Failure::usage)?;
    let response = session.order(&order).await?;
    let planned = response.topics.iter().map(|it| PlannedTopic {
        topic: it.name.to_string(),
        partitions: it.partitions,
    });
    let plan = Plan {
        name: args.name.clone(),
        topics: planned.collect(),
        notes: response.notes.iter().map(|it| it.to_string()).collect(),
        dry_run: args.dry_run,
    };
    let notes = plan.notes.iter().map(|it| lines!("note: {it}\n"));
    let text = table(session.output, &plan.topics) + &notes.collect::<String>();
    output::value(session.output, &plan, &text)?;
    if args.dry_run {
        tell!("dry run: nothing was changed");
        return Ok(Exit::Ok);
    }
    let has_all = |survey: &Survey| {
        (survey.link(&args.name)).is_ok_and(|link| {
            response
                .topics
                .iter()
                .all(|it| link.topics.contains_key(&it.name))
        })
    };
    let (survey, has_all) = session.wait(SHOWN_WITHIN, has_all).await?;
    if has_all {
        tell!(
            "the link copies {}; {} shows how far it is",
            counted(plan.topics.len(), "topic"),
            command!("ottla link status {}", args.name)
        );
        return Ok(Exit::Ok);
    }
    let warnings = survey.status(survey.link(&args.name)?).warnings;
    if warnings.is_empty() {
        tell!(
            "the link is still creating topics; {} shows how far it is",
            command!("ottla link status {}", args.name)
        );
        return Ok(Exit::Ok);
    }
    let why = format!(
        "the link exists, but lacks some of its topics: {}",
        some(&warnings)
    );
    Err(Failure::new(Exit::Partial, why)
        .next("remove the cause; the link keeps trying")
        .into())
}

pub(super) async fn alter(session: &mut Session<'_>, args: &Alter) -> Result<Exit> {
    let mut changes = args.settings.changes();
    if let Some(key) = args.unset.iter().find(|it| it.contains('=')) {
        return Err(
            Failure::usage(format!("--unset takes a key without a value, not {key}")).into(),
        );
    }
    changes.extend(args.unset.iter().map(Str::from));
    if changes.is_empty() {
        return Err(Failure::usage("nothing to change")
            .next("`ottla link alter --help` lists the settings")
            .into());
    }
    let order = OttlaAlterLinkRequest {
        settings: changes,
        validate_only: true,
        ..request(Action::Alter, &args.name, &[])
    };
    session.order(&order).await?;
    let (deadline, survey) = (session.deadline, session.survey().await?);
    let stakes = deadline
        .suspended(stakes_of(session, &survey, args))
        .await?;
    if args.consent.to_lose(&stakes, deadline).await? {
        return change(session, &args.name, order.settings).await;
    }
    output::list(session.output, &[survey.status(survey.link(&args.name)?)])?;
    Ok(Exit::Ok)
}

async fn stakes_of(session: &mut Session<'_>, survey: &Survey, args: &Alter) -> Result<Stakes> {
    let own = &survey.link(&args.name)?.link.definition.topic_settings;
    let mut unset = args.unset.iter().filter_map(|it| it.strip_prefix("topic."));
    let copies = copies(session, survey, &args.name).await?;
    let resources = Vec::from_iter(copies.iter().map(|it| Resource::topic(it.name.clone())));
    let set = args.settings.topic_config.iter().cloned();
    let changes = set.map(|(key, value)| (key, Some(value))).collect();
    let action = match unset.any(|key| can_destroy(key) && own.contains_key(key)) {
        true => stakes::Action::FollowSource(&copies),
        false => stakes::Action::Configure(&resources, &changes),
    };
    Ok(at_stake(session.admin, action).await)
}

/// The topics that a link still copies.
async fn copies(session: &mut Session<'_>, survey: &Survey, link: &str) -> Result<Vec<Topic>> {
    let linked = &survey.link(link)?.topics;
    let mut topics = admin::topic::list(session.admin).await?;
    topics
        .retain(|topic| (linked.get(&topic.name)).is_some_and(|it| !it.linked.phase.is_switched()));
    Ok(topics)
}

pub(super) async fn forward(session: &mut Session<'_>, args: &Forward) -> Result<Exit> {
    let may_begin = |survey: &Survey| {
        args.off
            || survey
                .link(&args.name)
                .ok()
                .is_none_or(|it| survey.status(it).has_groups())
    };
    if !session.wait(SHOWN_WITHIN, may_begin).await?.1 {
        let why = "the link has no recent offsets of the source's groups, so one of them could start here from nothing";
        let next = command!("ottla link status {} --wait", args.name) + " shows what it waits for";
        return Err(Failure::new(Exit::Precondition, why).next(next).into());
    }
    let setting = if args.off { "forward" } else { "forward=true" };
    let settings = [
        Some(setting),
        args.unfenced.then_some("unfenced.groups=true"),
    ];
    change(
        session,
        &args.name,
        settings.into_iter().flatten().map(Str::from).collect(),
    )
    .await
}

async fn change(session: &mut Session<'_>, name: &str, settings: Vec<Str>) -> Result<Exit> {
    let order = OttlaAlterLinkRequest {
        settings,
        ..request(Action::Alter, name, &[])
    };
    session.order(&order).await?;
    let is_changed = |survey: &Survey| {
        let definition = survey.link(name).map(|it| it.link.definition.clone());
        definition.is_ok_and(|it| it.clone().with(&order.settings) == Ok(it))
    };
    let (survey, _) = session.wait(SHOWN_WITHIN, is_changed).await?;
    output::list(session.output, &[survey.status(survey.link(name)?)])?;
    Ok(Exit::Ok)
}

pub(super) async fn delete(session: &mut Session<'_>, args: &Delete) -> Result<Exit> {
    let mut order = OttlaAlterLinkRequest {
        is_forced: args.with_copies,
        validate_only: true,
        ..request(Action::Delete, &args.name, &[])
    };
    session.order(&order).await?;
    let survey = session.survey().await?;
    let link = survey.link(&args.name)?;
    let topics = copies(session, &survey, &args.name).await?;
    let counting = at_stake(session.admin, stakes::Action::Delete(&topics));
    let losses = session.deadline.suspended(counting).await.plan();
    let copies = link
        .topics
        .iter()
        .filter(|(_, it)| !it.linked.phase.is_switched());
    let held = link
        .groups
        .iter()
        .filter(|(_, it)| **it != ItemState::Moved);
    let goes_back = link
        .topics
        .values()
        .all(|it| !it.linked.phase.is_switched())
        && !link.link.has_failed_over
        && abandon::has_left(link);
    let mut deleted = Deleted {
        fences: survey.status(link).fences,
        name: args.name.clone(),
        copies: copies.map(|(name, _)| name.to_string()).collect(),
        groups: held.map(|(name, _)| name.to_string()).collect(),
        dry_run: args.consent.dry_run,
    };
    let mut plan = lines!("link: {}\n", args.name);
    if !deleted.copies.is_empty() {
        plan += &format!("deleted with it: {}\n", some(&deleted.copies));
    }
    if !deleted.groups.is_empty() {
        plan += &format!(
            "not moved, so their offsets here can be old: {}\n",
            some(&deleted.groups)
        );
    }
    let lockouts = match (goes_back, deleted.fences.is_empty()) {
        (true, _) => "the groups that have moved go back to the source first\n".to_owned(),
        (false, false) => abandon::left_at_source(&deleted.fences),
        (false, true) => String::new(),
    };
    if args
        .consent
        .to(
            &format!("This deletes the {plan}{lockouts}{losses}"),
            session.deadline,
        )
        .await?
    {
        if goes_back {
            deleted.fences = abandon::before_deletion(session, &args.name).await?;
        }
        if !deleted.fences.is_empty() {
            plan += &abandon::left_at_source(&deleted.fences);
        }
        order.validate_only = false;
        session.order(&order).await?;
        session
            .wait(SHOWN_WITHIN, |it| it.link(&args.name).is_err())
            .await?;
        plan.insert_str(0, "deleted the ");
    }
    output::value(session.output, &deleted, &plan)?;
    Ok(Exit::Ok)
}
