//! `ottla group seek`, `delete` and `delete-offsets`

use std::collections::BTreeMap;

use admin::completion;
use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::effect::Effect;
use admin::exit::{Exit, Failure, Tally};
use admin::group::change::{
    NewOffset, SeekPlan, Target, find_group, has_members, is_share, plan_seek, refuse_members,
    set_offsets, target,
};
use admin::group::lag::uncommitted;
use admin::group::share::SHARE;
use admin::group::show::committed;
use admin::group::{self, Selection};
use admin::output::{self, Output, command, counted, lines, rows, tell};
use admin::range::Point;
use anyhow::Result;
use clap::Args;
use client::group::admin::GroupDescription;
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;

/// Set the committed offsets of a group. The group must have no members: stop its consumers first.
#[derive(Debug, Args)]
#[command(after_help = "\
Offsets (--to):
  start  end  100          the first record, the end, or this offset
  +10  -10                 10 after the start, 10 before the end
  current+10  current-10   from the committed offset, as Kafka's --shift-by
  @2026-01-31  @-1h        the first record of that time or later

Examples:
  ottla group seek billing --to start --dry-run
  ottla group seek billing --to @-1h --topic orders --yes
  ottla group seek billing --to current-100 --topic orders:0,3

Replaces: kafka-consumer-groups.sh --reset-offsets")]
pub(super) struct Seek {
    #[arg(add = completion::groups())]
    group: String,
    /// The new offset; see below.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    to: String,
    /// A topic, or some of its partitions [default: all partitions with a committed offset].
    #[arg(short, long, value_name = "TOPIC[:N,...]", add = completion::topics())]
    topic: Vec<Selection>,
    #[command(flatten)]
    consent: Consent,
}

/// Delete groups with their offsets. The groups must have no members.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla group delete billing
  ottla group delete billing shipping --yes
  ottla group delete billing --dry-run

Replaces: kafka-consumer-groups.sh --delete")]
pub(super) struct Delete {
    #[arg(value_name = "GROUP", required = true, add = completion::groups())]
    groups: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

/// Delete committed offsets of a group. No member of the group may be subscribed to the topic.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla group delete-offsets billing --topic orders
  ottla group delete-offsets billing --topic orders:0,3 --yes
  ottla group delete-offsets billing --topic orders --dry-run

Replaces: kafka-consumer-groups.sh --delete-offsets")]
pub(super) struct DeleteOffsets {
    #[arg(add = completion::groups())]
    group: String,
    /// A topic, or some of its partitions.
    #[arg(short, long, value_name = "TOPIC[:N,...]", required = true, add = completion::topics())]
    topic: Vec<Selection>,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A group that was deleted, or would be with `--dry-run`.
    struct DeletedGroup {
        /// Name of the group.
        group: String => "GROUP",
        /// Whether nothing was changed.
        dry_run: bool,
    }
    /// An offset that was deleted, or would be with `--dry-run`.
    struct DeletedOffset {
        /// Name of the group.
        group: String => "GROUP",
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Committed offset before.
        before: i64 => "BEFORE",
        /// Whether nothing was changed.
        dry_run: bool,
    }
}

/// With `wants_share`, a new group becomes a share group.
pub(super) async fn seek(
    admin: &mut Admin<TokioEnv>,
    args: &Seek,
    wants_share: bool,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let target = target(&args.to).map_err(Failure::usage)?;
    let group = Str::from(&args.group);
    let found = find_group(admin, &group).await;
    if let Some(found) = found.as_ref().filter(|_| wants_share) {
        super::share::require_share(found)?;
    }
    let is_share = found
        .as_ref()
        .map_or(wants_share, |it| it.group_type == SHARE);
    refuse_members(admin, &group, args.consent.dry_run).await?;
    let mut tally = Tally::default();
    let shown = plan_seek(
        admin,
        &group,
        is_share,
        target,
        &args.topic,
        &[],
        &mut tally,
    );
    let SeekPlan {
        mut rows, effect, ..
    } = shown.await?;
    if tally.exit() != Exit::Ok {
        return Ok(tally.exit());
    }
    if output.is_text() {
        if found.is_none() && rows.iter().all(|it| it.before.is_none()) {
            tell!("group {group} does not exist yet: setting its offsets creates it");
        }
        if let Target::Point(Point::Offset(wanted)) = target
            && rows.iter().any(|it| it.offset != wanted)
        {
            tell!("a partition that has no offset {wanted} gets its start or its end");
        }
        let set = Vec::from_iter(rows.iter().map(NewOffset::at));
        if args.topic.is_empty()
            && let count @ 1.. = uncommitted(admin, &set, &[]).await
        {
            let count = counted(count, "partition");
            tell!(
                "this leaves out {count} without a committed offset; `--topic TOPIC` sets all partitions of a topic"
            );
        }
    }
    let plan = lines!("These offsets of group {group} will be set:\n")
        + &output::table(Output::Table, &rows);
    if !args.consent.to(&plan, deadline).await? {
        output::list(output, &rows)?;
        return Ok(Exit::Ok);
    }
    if args.consent.was_asked() {
        let now = plan_seek(
            admin,
            &group,
            is_share,
            target,
            &args.topic,
            &rows,
            &mut tally,
        )
        .await?;
        if tally.exit() != Exit::Ok {
            return Ok(tally.exit());
        }
        args.consent.again(&effect, &now.effect, deadline).await?;
        if now.rows != rows {
            let table = output::table(Output::Table, &now.rows);
            tell!(
                "the offsets have moved since the plan:\n{}",
                output::Lines(table.trim_end())
            );
        }
        rows = now.rows;
    }
    for row in &mut rows {
        row.dry_run = false;
    }
    let results = set_offsets(admin, &group, is_share, &rows).await?;
    let rows = succeeded(results, rows, &mut tally, "setting the offset of", |row| {
        (row.topic.as_str(), row.partition)
    });
    args.consent.report(output, &rows, &tally)?;
    Ok(tally.exit())
}

/// The rows of the partitions that succeeded. The others are printed as errors and counted.
fn succeeded<R>(
    results: BTreeMap<TopicPartition, client::Result<()>>,
    mut rows: Vec<R>,
    tally: &mut Tally,
    attempt: &str,
    key: impl Fn(&R) -> (&str, i32),
) -> Vec<R> {
    for (at, result) in results {
        if tally.take(&format!("{attempt} {at}"), result).is_none() {
            rows.retain(|row| key(row) != (at.topic.as_str(), at.partition));
        }
    }
    rows
}

/// The line of a group in the plan of a deletion.
async fn deletion(
    admin: &mut Admin<TokioEnv>,
    group: &GroupDescription,
    effect: &mut Effect,
) -> String {
    group::delete::plan(admin, group, effect).await;
    let tasks = group::delete::unfinished(admin, group, effect).await;
    let tasks = tasks.map_or_else(String::new, |it| format!(", {it}"));
    let members = counted(group.members.len(), "member");
    lines!("  {}: {}, {members}{tasks}\n", group.id, group.state)
}

/// With `wants_share`, groups of other types are refused.
pub(super) async fn delete(
    admin: &mut Admin<TokioEnv>,
    args: &Delete,
    wants_share: bool,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let mut tally = Tally::default();
    let ids: Vec<Str> = args.groups.iter().map(Str::from).collect();
    let mut plan = String::from("These groups will be deleted with their offsets:\n");
    let (mut found, mut shown) = (Vec::new(), Effect::default());
    for (id, result) in admin.describe_groups(&ids).await {
        match result {
            Ok(group) => {
                if wants_share && let Err(failure) = super::share::require_share(&group) {
                    tally.failed(&failure);
                    continue;
                }
                plan.push_str(&deletion(admin, &group, &mut shown).await);
                if args.consent.dry_run && !group.members.is_empty() {
                    let failure = has_members(&id, group.members.len(), "it can only be deleted");
                    tell!("ottla: {failure}");
                }
                found.push(id);
            }
            Err(error) => tally.failed(&Failure::client(&format!("group {id}"), &error)),
        }
    }
    if found.is_empty() {
        output::outcome::<DeletedGroup>(output, &[])?;
        return Ok(tally.exit());
    }
    let row = |id: &Str| DeletedGroup {
        group: id.to_string(),
        dry_run: args.consent.dry_run,
    };
    if !args.consent.to(&plan, deadline).await? {
        output::list(output, &found.iter().map(row).collect::<Vec<_>>())?;
        return Ok(tally.exit());
    }
    if args.consent.was_asked() {
        let mut now = Effect::default();
        // The deletion reports a group that cannot be described.
        for group in admin
            .describe_groups(&found)
            .await
            .into_iter()
            .flat_map(|it| it.1)
        {
            deletion(admin, &group, &mut now).await;
        }
        args.consent.again(&shown, &now, deadline).await?;
    }
    let mut rows = Vec::new();
    for (id, result) in admin.delete_groups(&found).await {
        if tally
            .take(&format!("deleting group {id}"), result)
            .is_some()
        {
            rows.push(row(&id));
        }
    }
    args.consent.report(output, &rows, &tally)?;
    if args.consent.yes && output.is_text() && !rows.is_empty() {
        tell!("deleted {}", counted(rows.len(), "group"));
    }
    Ok(tally.exit())
}

pub(super) async fn delete_offsets(
    admin: &mut Admin<TokioEnv>,
    args: &DeleteOffsets,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let group = Str::from(&args.group);
    let is_share = is_share(admin, &group).await;
    if is_share && args.topic.iter().any(|it| !it.partitions.is_empty()) {
        let text = format!("group {group} is a share group, which can only forget whole topics");
        return Err(Failure::usage(text)
            .next("name the topic without partitions")
            .into());
    }
    let before = committed(admin, &group, is_share).await?;
    let chosen = |at: &TopicPartition| args.topic.iter().any(|it| it.contains(at));
    let rows: Vec<DeletedOffset> = before
        .iter()
        .filter(|(at, _)| chosen(at))
        .map(|(at, committed)| DeletedOffset {
            group: args.group.clone(),
            topic: at.topic.to_string(),
            partition: at.partition,
            before: committed.offset.0,
            dry_run: args.consent.dry_run,
        })
        .collect();
    if rows.is_empty() {
        let text = format!("group {group} has no committed offsets for these partitions");
        return Err(Failure::new(Exit::NotFound, text)
            .next(command!("ottla group describe {}", group) + " shows its offsets")
            .into());
    }
    let plan = lines!("These offsets of group {group} will be deleted:\n")
        + &output::table(Output::Table, &rows);
    if !args.consent.to(&plan, deadline).await? {
        output::list(output, &rows)?;
        return Ok(Exit::Ok);
    }
    let partitions: Vec<TopicPartition> = before.into_keys().filter(|at| chosen(at)).collect();
    let results = if is_share {
        let mut topics: Vec<Str> = partitions.iter().map(|at| at.topic.clone()).collect();
        topics.dedup();
        admin
            .delete_share_offsets(&group, &topics)
            .await
            .map(|by_topic| {
                let result =
                    |at: TopicPartition| Some((at.clone(), by_topic.get(&at.topic)?.clone()));
                partitions.into_iter().filter_map(result).collect()
            })
    } else {
        admin.delete_group_offsets(&group, &partitions).await
    };
    let results = results
        .map_err(|error| Failure::client(&format!("deleting offsets of group {group}"), &error))?;
    let mut tally = Tally::default();
    let rows = succeeded(results, rows, &mut tally, "deleting the offset of", |row| {
        (row.topic.as_str(), row.partition)
    });
    args.consent.report(output, &rows, &tally)?;
    Ok(tally.exit())
}
