//! `ottla link reverse`
//!
//! A failback has three steps. The clusters' metadata say which is next, so the command can be run again at any time.
//!
//! 1. The former primary drops what the standby lacks, and copies from it with a link of its own.
//! 2. That link promotes the topics, and moves the groups.
//! 3. The standby copies from the primary again, under the name of its first link.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use admin::confirm::Consent;
use admin::connect::Connect;
use admin::exit::{Exit, Failure};
use admin::link::Survey;
use admin::output::{self, Lines, command, counted, lines, printable, rows, some, tell};
use anyhow::Result;
use clap::Args;
use client::Admin;
use metadata::links::{Action, Definition, ItemKind, ItemState, LOG_START, ListedLink, Lockout};
use protocol::{OttlaAlterLinkRequest, Str};

use super::show::has_caught_up;
use super::switch::{PATIENCE, Topics};
use super::{Session, request, tail, turn};

/// Members that have just stopped are gone from their group within this time.
const LEAVING: Duration = Duration::from_secs(4);
const HOLD_MS: i32 = 20_000;

/// Fail back to a former primary that is Ottla, after a failover or a promotion.
///
/// Connect to the standby. The command saves the records that only the primary has, and copies the difference back. If
/// clients still use the standby, it stops there: move them, and run it again. At the end, the standby protects the
/// primary again.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link reverse primary --dry-run
  ottla link reverse primary --primary east-1:9092 --primary-config east.properties --yes")]
pub(super) struct Reverse {
    /// The link that has failed over.
    name: String,
    /// Brokers of the former primary [default: those of --primary-config, or the link's source].
    #[arg(long, value_name = "HOST:PORT,...")]
    primary: Option<String>,
    /// Your client file for the former primary [default: the one for the standby].
    #[arg(long, value_name = "FILE")]
    primary_config: Option<PathBuf>,
    /// How the primary's nodes reach the standby without TLS and SASL [default: its brokers, if the link has a
    /// --source; otherwise the primary's nodes need the client file NAME-back.properties].
    #[arg(long, value_name = "HOST:PORT,...")]
    standby: Option<String>,
    /// A new file for the records that only the primary has [default: NAME-TIME.jsonl].
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Do not wait for the clients of the standby, but lock them out.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A failback.
    #[derive(Default)]
    struct Reversed {
        /// The link.
        name: String,
        /// How many records only the former primary had; 0 in a dry run.
        saved_records: i64,
        /// The file that has them; null if there were none.
        file: Option<String>,
        /// The topics that are copied from their start, and not only from the failover on.
        copied_whole: Vec<String>,
        /// The topics that the standby has deleted, or in which it has other records. All their records are saved.
        replaced: Vec<String>,
        /// Whether this is only a plan.
        dry_run: bool,
    }
}

fn is_finished(link: &ListedLink) -> bool {
    link.topics.values().all(|it| it.linked.phase.is_switched())
        && link.items_of(ItemKind::Topic).next().is_some()
}

/// Each reversal begins higher leader epochs.
fn age(link: &ListedLink) -> Option<types::LeaderEpoch> {
    link.topics.values().map(|it| it.linked.first_epoch).max()
}

pub(super) async fn reverse(
    standby: &mut Session<'_>,
    connect: &Connect,
    args: &Reverse,
) -> Result<Exit> {
    let (name, back) = (&args.name, format!("{}-back", args.name));
    let link = standby.survey().await?.link(name)?.clone();
    let mut admin = Admin::new(
        standby.admin.cluster().env(),
        options(connect, args, &link)?,
    );
    let primary = &mut Session {
        admin: &mut admin,
        deadline: standby.deadline,
        output: standby.output,
    };
    let survey = primary.survey().await?;
    if primary.admin.cluster().metadata().cluster_id.as_deref()
        != Some(&*link.link.source_cluster_id)
    {
        let why = format!(
            "that address does not belong to the cluster {}, which the link has copied",
            link.link.source_cluster_id
        );
        return Err(Failure::new(Exit::Precondition, why)
            .next("name the former primary with --primary")
            .into());
    }
    let mut result = Reversed {
        name: name.clone(),
        dry_run: args.consent.dry_run,
        ..Default::default()
    };
    let returning = survey.link(&back).ok();
    if is_finished(&link) {
        let has_begun = returning.is_some_and(|it| !is_finished(it) || age(it) > age(&link));
        let goes_on = match has_begun {
            true => {
                args.consent
                    .to(
                        "This moves the topics and groups back to the primary.\n",
                        standby.deadline,
                    )
                    .await?
            }
            false => begin(standby, primary, args, &back, &mut result).await?,
        };
        if !goes_on {
            output::value(standby.output, &result, "")?;
            return Ok(Exit::Ok);
        }
        let returned = take_back(primary, &back, args).await?;
        let definition = Definition {
            forwards: false,
            leaves_groups_unfenced: false,
            start: None,
            ..link.link.definition.clone()
        };
        let (order, loss) = turn::plan(primary, standby, &returned, name, &definition).await?;
        turn::delete(standby, &loss.whole).await?;
        standby.order(&order).await?;
    } else if returning.is_none() || args.consent.dry_run {
        let why = format!("the link {name} still copies topics, so there is nothing to fail back");
        return Err(Failure::new(Exit::Precondition, why)
            .next("fail over or promote all of its topics first")
            .into());
    }
    primary.order(&request(Action::Delete, &back, &[])).await?;
    let survey = catch_up(standby, name, |it| !is_finished(it)).await?;
    for warning in survey.status(survey.link(name)?).warnings {
        tell!("warning: {warning}");
    }
    output::value(
        standby.output,
        &result,
        &lines!("the primary has its topics and groups again, and the link {name} protects it\n"),
    )?;
    Ok(Exit::Ok)
}

fn options(connect: &Connect, args: &Reverse, link: &ListedLink) -> Result<client::ClientOptions> {
    let mut connect = connect.clone();
    let source = link
        .link
        .definition
        .source
        .clone()
        .filter(|_| args.primary_config.is_none());
    connect.target.bootstrap = args.primary.clone().or(source);
    match &args.primary_config {
        Some(file) => {
            (connect.target.command_config, connect.target.profile) = (Some(file.clone()), None)
        }
        None if connect.target.bootstrap.is_none() => {
            return Err(
                Failure::usage("the address of the former primary is missing")
                    .next("add --primary or --primary-config")
                    .into(),
            );
        }
        None => {}
    }
    connect.options()
}

/// The first step. Returns whether the operator has agreed.
async fn begin(
    standby: &mut Session<'_>,
    primary: &mut Session<'_>,
    args: &Reverse,
    back: &str,
    result: &mut Reversed,
) -> Result<bool> {
    let (link, deadline) = (
        sealed(standby, primary, &args.name).await?,
        standby.deadline,
    );
    let (survey, running) = running_groups(standby, &args.name).await?;
    let stays = |why: String| {
        let again = command!("ottla link reverse {}", args.name);
        let next = format!(
            "stop its members at the primary, and run {again} again; --force locks them out"
        );
        Failure::new(Exit::Precondition, why).next(next)
    };
    if !running.is_empty() && !args.force {
        let groups = some(&running);
        return Err(stays(format!(
            "the group {groups} has not moved to the standby, and still runs at the primary"
        ))
        .into());
    }
    let first = &link.link.definition;
    let brokers = Vec::from_iter(standby.admin.cluster().metadata().nodes().map(|it| {
        match it.host.contains(':') {
            true => format!("[{}]:{}", it.host, it.port),
            false => format!("{}:{}", it.host, it.port),
        }
    }));
    let definition = Definition {
        source: (args.standby.clone()).or_else(|| first.source.as_ref().map(|_| brokers.join(","))),
        forwards: true,
        leaves_groups_unfenced: false,
        start: None,
        replication_factor: None,
        kept_settings: (first.topic_settings.keys().cloned())
            .chain([Str::from_static(LOG_START)])
            .collect(),
        topic_settings: BTreeMap::new(),
        ..first.clone()
    };
    let (mut order, loss) = turn::plan(standby, primary, &link, back, &definition).await?;
    order.validate_only = true;
    primary.order(&order).await?;
    let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
    let path = (args.save.clone()).unwrap_or_else(|| format!("{}-{now}.jsonl", args.name).into());
    let names =
        |topics: &[client::Topic]| Vec::from_iter(topics.iter().map(|it| it.name.to_string()));
    (result.copied_whole, result.replaced) = (names(&loss.whole), names(&loss.replaced));
    let mut text = "This makes the topics of the former primary copies of the standby's, and then moves all back.\n".to_owned();
    for (topic, count) in loss.offsets() {
        text += &lines!(
            "{topic} has {} that the standby may lack; their records are saved to {}, and removed\n",
            counted(count, "offset"),
            path.display()
        );
    }
    if !loss.whole.is_empty() {
        text += &format!(
            "These topics cannot be cut back, so they are deleted there, and copied whole: {}\n",
            some(&result.copied_whole)
        );
    }
    if !loss.replaced.is_empty() {
        text += &format!(
            "The standby has deleted these topics, or has other records in them, so they are deleted there: {}\n",
            some(&result.replaced)
        );
    }
    if args.consent.dry_run || args.consent.yes {
        tell!("{}", Lines(text.trim_end()));
    }
    if !args.consent.to(&text, deadline).await? {
        return Ok(false);
    }
    // A promotion leaves a group at the primary until a member starts at the standby. Only one that has left can return.
    (move_groups(standby, survey.link(&args.name)?, &running).await?).map_err(stays)?;
    turn::seal(primary, &loss.replaced, &link).await?;
    let topics = link
        .topics
        .keys()
        .chain(loss.replaced.iter().map(|it| &it.name));
    deadline
        .suspended(tail::abort_transactions(
            primary.admin,
            &topics.cloned().collect(),
        ))
        .await?;
    let (order, loss) = turn::plan(standby, primary, &link, back, &definition).await?;
    if (names(&loss.whole), names(&loss.replaced))
        != (result.copied_whole.clone(), result.replaced.clone())
    {
        return Err(Failure::new(
            Exit::Precondition,
            "the topics have changed since the plan was made",
        )
        .next("run this command again")
        .into());
    }
    let saving = tail::save(
        primary.admin,
        standby.admin,
        ([loss.heads, loss.tails], loss.common),
        &path,
    );
    result.saved_records = deadline.suspended(saving).await?;
    if result.saved_records > 0 {
        tell!(
            "saved {}; {} writes them again",
            counted(result.saved_records, "record"),
            command!("ottla produce -f json --file {}", path.display())
        );
        result.file = Some(path.display().to_string());
    }
    turn::delete(primary, &[loss.whole, loss.replaced].concat()).await?;
    primary.order(&order).await?;
    Ok(true)
}

/// Waits until the link has locked clients out of the primary, whose logs then stand still.
async fn sealed(
    standby: &mut Session<'_>,
    primary: &mut Session<'_>,
    name: &str,
) -> Result<ListedLink> {
    let topics = primary
        .deadline
        .suspended(admin::topic::list(primary.admin))
        .await?;
    let ids = BTreeSet::from_iter(topics.iter().map(|it| it.id));
    let open = |link: &ListedLink| {
        let mut topics = link
            .topics
            .iter()
            .filter(|(_, it)| ids.contains(&it.linked.source_id));
        topics
            .find(|(_, it)| it.linked.lockout != Lockout::Seal)
            .map(|(name, it)| (name.clone(), it.linked.terms.is_unfenced))
    };
    let is_over = |it: &Survey| {
        it.link(name)
            .ok()
            .and_then(open)
            .is_none_or(|(_, is_unfenced)| is_unfenced)
    };
    let (survey, _) = standby.wait(PATIENCE / 2, is_over).await?;
    let link = survey.link(name)?;
    match open(link) {
        None => Ok(link.clone()),
        Some((topic, true)) => {
            let why = format!(
                "{topic} was switched with --unfenced, as in a rehearsal, so the primary may have gone on"
            );
            Err(Failure::new(Exit::Precondition, why)
                .next("delete the link and its topics here, and create the link again")
                .into())
        }
        Some((topic, false)) => {
            let why = survey
                .status(link)
                .warnings
                .first()
                .map_or("its source is no Ottla cluster".to_owned(), |it| {
                    printable(it).to_string()
                });
            Err(Failure::new(
                Exit::Precondition,
                format!("the link has not sealed {topic} at the former primary: {why}"),
            )
            .into())
        }
    }
}

/// Waits until a link that `is_new` has caught up. It gives up if one problem stays.
async fn catch_up(
    session: &mut Session<'_>,
    name: &str,
    is_new: impl Fn(&ListedLink) -> bool,
) -> Result<Survey, Failure> {
    let (mut line, mut problem) = (admin::progress::StatusLine::new(), None);
    loop {
        let has_all = |survey: &Survey| {
            survey.link(name).is_ok_and(|link| {
                let status = survey.status(link);
                line.show(|| format!("{} offsets to copy", output::Cell::cell(&status.lag)));
                is_new(link) && !status.topics.is_empty() && has_caught_up(&status)
            })
        };
        let (survey, has_all) = session.wait(PATIENCE / 3, has_all).await?;
        if has_all {
            return Ok(survey);
        }
        let status = survey.status(survey.link(name)?);
        let found = status.problems.into_iter().chain(status.warnings).next();
        if let Some(why) =
            std::mem::replace(&mut problem, found).filter(|it| Some(it) == problem.as_ref())
        {
            let why = format!("the link {name} does not catch up: {}", printable(&why));
            return Err(Failure::new(Exit::Failed, why)
                .next("remove the cause, and run this command again"));
        }
    }
}

/// The second step. Returns the link, which has then handed everything over.
async fn take_back(primary: &mut Session<'_>, back: &str, args: &Reverse) -> Result<ListedLink> {
    let again = format!(
        "restart them with the primary's address, and run {} again; --force locks them out",
        command!("ottla link reverse {}", args.name)
    );
    let waits = |why: String| {
        Failure::new(
            Exit::Precondition,
            format!("the primary has caught up, and forwards what it gets; {why}"),
        )
        .next(&again)
    };
    catch_up(primary, back, |_| true).await?;
    let (mut survey, running) = running_groups(primary, back).await?;
    if !running.is_empty() && !args.force {
        return Err(waits(format!(
            "the standby still has members of the group {}",
            some(&running)
        ))
        .into());
    }
    if !is_finished(survey.link(back)?) {
        let order = OttlaAlterLinkRequest {
            timeout_ms: HOLD_MS,
            is_forced: args.force,
            ..request(Action::Promote, back, &[])
        };
        let status = Topics::all(back)
            .switch(primary, &survey, &order, 2 * PATIENCE)
            .await?;
        if let Some(topic) = status.topics.iter().find(|it| !it.is_switched()) {
            return Err(waits(
                printable(
                    topic
                        .failure
                        .as_deref()
                        .unwrap_or("the promotion was cancelled"),
                )
                .to_string(),
            )
            .into());
        }
        survey = primary.survey().await?;
    }
    let moved = move_groups(primary, survey.link(back)?, &running).await?;
    Ok(moved.map_err(waits)?)
}

/// The groups of a link that have not moved, and have members at its source.
async fn running_groups(session: &mut Session<'_>, name: &str) -> Result<(Survey, Vec<String>)> {
    let running = |survey: &Survey| {
        let groups = survey.link(name).map(|it| survey.status(it).groups);
        let groups = groups.unwrap_or_default().into_iter();
        Vec::from_iter(
            groups
                .filter(|it| it.runs_at_source && it.state != "moved")
                .map(|it| it.group),
        )
    };
    let (survey, _) = session.wait(LEAVING, |it| running(it).is_empty()).await?;
    let running = running(&survey);
    Ok((survey, running))
}

/// Moves the groups that a link still holds, those in `running` by force. Returns the link, or why a group stays.
async fn move_groups(
    session: &mut Session<'_>,
    link: &ListedLink,
    running: &[String],
) -> Result<Result<ListedLink, String>> {
    let held = |link: &ListedLink| {
        let groups = link
            .groups
            .iter()
            .filter(|(_, it)| **it != ItemState::Moved);
        Vec::from_iter(groups.map(|(name, _)| name.to_string()))
    };
    let name = &link.link.name;
    let (forced, calm): (Vec<_>, Vec<_>) =
        held(link).into_iter().partition(|it| running.contains(it));
    for (groups, is_forced) in [(calm, false), (forced, true)] {
        if !groups.is_empty() {
            let order = request(Action::MoveGroups, name, &groups);
            session
                .order(&OttlaAlterLinkRequest { is_forced, ..order })
                .await?;
        }
    }
    let has_all = |it: &Survey| it.link(name).is_ok_and(|it| held(it).is_empty());
    let (survey, has_all) = session.wait(PATIENCE / 3, has_all).await?;
    let link = survey.link(name)?;
    if has_all {
        return Ok(Ok(link.clone()));
    }
    let why = survey.status(link).warnings.into_iter().next();
    let why = why.unwrap_or_else(|| format!("the group {} has not moved yet", some(&held(link))));
    Ok(Err(printable(&why).to_string()))
}
