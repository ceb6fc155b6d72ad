//! `ottla group reset-streams`
//!
//! Internal topics are found by their names, as Kafka's tool does, because a classic group and a deleted one have no topology.

use admin::completion;
use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::group::change::has_members;
use admin::group::share::SHARE;
use admin::output::{self, Lines, Output, counted, lines, rows, tell};
use admin::stakes::needs::is_of_application;
use admin::stakes::{Action, at_stake};
use admin::topic::list;
use anyhow::Result;
use clap::Args;
use client::admin::TopicRef;
use client::{Admin, Topic};
use env_tokio::TokioEnv;
use protocol::Str;
use types::ErrorCode;

const AFTERWARDS: &str = "Inputs and outputs stay. The next start processes all input again, and repeats its results.
Instances of ottla-streams clear their local state by themselves. For Kafka Streams, delete the application's folder in `state.dir` on each machine.";

/// Make a stream application start over: delete its group, offsets and internal topics. Stop it first.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla group reset-streams billing --dry-run
  ottla group reset-streams billing --yes

Replaces: kafka-streams-application-reset.sh")]
pub(super) struct Reset {
    /// The id of the application, which is its group.
    #[arg(add = completion::groups())]
    application: String,
    /// Delete only this internal topic; can be repeated [default: all].
    #[arg(short, long, add = completion::topics())]
    topic: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A part of a stream application that was deleted, or would be with `--dry-run`.
    struct DeletedPart {
        /// `group` or `topic`.
        kind: String => "KIND",
        /// Name of the group or topic.
        name: String => "NAME",
        /// Whether nothing was changed.
        dry_run: bool,
    }
}

pub(super) async fn reset(
    admin: &mut Admin<TokioEnv>,
    args: &Reset,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let id = Str::from(&args.application);
    let has_group = has_stopped_group(admin, &id, args.consent.dry_run).await?;
    let topics = internal_topics(admin, args).await?;
    if !has_group && topics.is_empty() {
        let text = format!("application {id} has no group and no internal topics");
        let next = "`ottla group list` shows the groups";
        return Err(Failure::new(Exit::NotFound, text).next(next).into());
    }
    let row = |kind: &str, name: &Str| DeletedPart {
        kind: kind.to_owned(),
        name: name.to_string(),
        dry_run: args.consent.dry_run,
    };
    let group_row = has_group.then(|| row("group", &id));
    let topic_rows = topics.iter().map(|it| row("topic", &it.name));
    let planned: Vec<_> = group_row.clone().into_iter().chain(topic_rows).collect();
    let stakes = deadline
        .suspended(at_stake(admin, Action::Delete(&topics)))
        .await;
    let plan =
        lines!("Application {id} will lose its offsets and its state. These will be deleted:\n")
            + &output::table(Output::Table, &planned)
            + &stakes.plan();
    if !args.consent.to(&plan, deadline).await? {
        output::list(output, &planned)?;
        return Ok(Exit::Ok);
    }
    // The group goes first, because the broker refuses that if a member has joined in the meantime.
    for (_, result) in admin.delete_groups(std::slice::from_ref(&id)).await {
        if let Some(error) = result.err().filter(|it| !is_missing(it)) {
            return Err(Failure::client(&format!("deleting group {id}"), &error).into());
        }
    }
    let (mut deleted, mut tally) = (Vec::from_iter(group_row), Tally::default());
    for topic in &topics {
        let attempt = format!("deleting topic {}", topic.name);
        if tally.take(&attempt, delete(admin, topic).await).is_some() {
            deleted.push(row("topic", &topic.name));
        }
    }
    args.consent.report(output, &deleted, &tally)?;
    if tally.exit() != Exit::Ok {
        tell!("ottla: the reset is incomplete; repeat it before you start the application");
    } else if output.is_text() {
        tell!("{}", Lines(AFTERWARDS));
    }
    Ok(tally.exit())
}

/// Whether the group exists. Fails if it has members; a dry run only warns.
async fn has_stopped_group(
    admin: &mut Admin<TokioEnv>,
    id: &Str,
    is_dry_run: bool,
) -> Result<bool> {
    let mut described = admin.describe_groups(std::slice::from_ref(id)).await;
    let group = match described.pop().expect("each group has a result").1 {
        Ok(group) => group,
        Err(error) if is_missing(&error) => return Ok(false),
        Err(error) => return Err(Failure::client(&format!("group {id}"), &error).into()),
    };
    if group.group_type == SHARE {
        let text = format!("group {id} is a share group, not a stream application");
        let next = "`ottla group share seek` makes it read again";
        return Err(Failure::usage(text).next(next).into());
    }
    if !group.members.is_empty() {
        let failure = has_members(id, group.members.len(), "it can only be reset");
        match is_dry_run {
            true => tell!("ottla: {failure}"),
            false => return Err(failure.into()),
        }
    }
    Ok(true)
}

async fn internal_topics(admin: &mut Admin<TokioEnv>, args: &Reset) -> Result<Vec<Topic>> {
    let id = &args.application;
    let mut topics = list(admin).await?;
    topics.retain(|it| is_of_application(&it.name, id));
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    if !args.topic.is_empty() {
        let is_known = |name: &&String| topics.iter().any(|it| it.name == name.as_str());
        if let Some(name) = args.topic.iter().find(|name| !is_known(name)) {
            let text = format!("application {id} has no internal topic {name}");
            let next = "`ottla topic list` shows the topics";
            return Err(Failure::new(Exit::NotFound, text).next(next).into());
        }
        topics.retain(|it| args.topic.iter().any(|name| it.name == name.as_str()));
        return Ok(topics);
    }
    // `shop-eu-sums-changelog` can belong to `shop` or to `shop-eu`.
    let groups = admin.list_groups(&[], &[]).await;
    for group in groups.map_err(|error| Failure::client("listing groups", &error))? {
        let other = &group.group_id;
        let shared = topics
            .iter()
            .filter(|it| is_of_application(&it.name, other));
        let names: Vec<_> = shared.map(|it| it.name.to_string()).collect();
        if other.len() > id.len() && !names.is_empty() {
            let (count, names) = (counted(names.len(), "topic"), names.join(", "));
            let text = format!("{count} may belong to application {other} instead: {names}");
            let next = format!("name each internal topic of {id} with `--topic`");
            return Err(Failure::new(Exit::Precondition, text).next(next).into());
        }
    }
    Ok(topics)
}

fn is_missing(error: &client::Error) -> bool {
    error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND)
}

/// Deletes by id, if the broker gives ids: a topic that was created again in the meantime must stay.
async fn delete(admin: &mut Admin<TokioEnv>, topic: &Topic) -> client::Result<()> {
    let reference = match topic.id.is_zero() {
        true => TopicRef::Name(topic.name.clone()),
        false => TopicRef::Id(topic.id),
    };
    for (_, result) in admin.delete_topics(&[reference]).await? {
        result?;
    }
    Ok(())
}
