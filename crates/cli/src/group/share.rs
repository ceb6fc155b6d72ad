//! `ottla group share`

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use admin::completion;
use admin::confirm::Consent;
use admin::connect::Deadline;
use admin::exit::{Exit, Failure, Tally};
use admin::group::Selection;
use admin::group::share::{
    DELAYED, RecordsGivenUp, RecordsInFlight, SHARE, given_up, in_flight, rows_of, unread,
};
use admin::group::show::Member;
use admin::output::{self, Output, command, lines, printable, rows, table, tell};
use anyhow::Result;
use clap::{Args, Subcommand};
use client::group::admin::GroupDescription;
use client::group::share_admin::ReleaseFilter;
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;

use super::{change, list};

/// Show what the workers of a share group hold, take it away from them, or set where the group starts.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List share groups.
    #[command(after_help = "\
Examples:
  ottla group share list

Replaces: kafka-share-groups.sh --list")]
    List,
    Describe(Describe),
    Release(Release),
    /// Set where a share group starts, and forget what it has finished from there on. The group must have no members.
    /// With --topic, it is created if it does not exist.
    #[command(after_help = "\
Offsets (--to):
  start  end  100  +10  -10  @2026-01-31  @-1h     as in `ottla consume -o`
  current+10  current-10                           relative to the first unfinished record

Examples:
  ottla group share seek workers --to start --topic orders --yes
  ottla group share seek workers --to @-1h --dry-run

Replaces: kafka-share-groups.sh --reset-offsets")]
    Seek(change::Seek),
    /// Delete share groups, and forget what they have finished. The groups must have no members.
    #[command(after_help = "\
Examples:
  ottla group share delete workers --dry-run

Replaces: kafka-share-groups.sh --delete")]
    Delete(change::Delete),
}

/// Show share groups: their lag, and which records are in flight, with whom, since when, and how often they were delivered.
#[derive(Debug, Args)]
#[command(after_help = "\
START is the offset of the first unfinished record. The records from FIRST to LAST have a STATE:
  acquired    MEMBER holds them, and its lock ends in REMAINING-S seconds
  available   they wait for a worker
  delayed     they are due in REMAINING-S seconds
  dead        they are given up, and wait to be written to the dead-letter topic

Examples:
  ottla group share describe
  ottla group share describe workers --output json | jq '.[].in_flight[] | select(.deliveries > 2)'

Replaces: kafka-share-groups.sh --describe")]
pub(super) struct Describe {
    /// Share groups [default: all].
    #[arg(value_name = "GROUP", add = completion::groups())]
    groups: Vec<String>,
}

/// Take records away from the members that hold them, or end their delay, so that workers get them now.
///
/// Each record loses one of its deliveries, unless it only waits for a back-off.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla group share release workers --dry-run
  ottla group share release workers --member 4tuJe2KvQ5ag3FsRtmZXhw --yes
  ottla group share release workers --topic orders:0 --offsets 17-20")]
pub(super) struct Release {
    #[arg(add = completion::groups())]
    group: String,
    /// A topic, or some of its partitions [default: all of the group].
    #[arg(short, long, value_name = "TOPIC[:N,...]", add = completion::topics())]
    topic: Vec<Selection>,
    /// Only the records of the member with this id.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    member: Option<String>,
    /// Only this offset, or these offsets. Delayed records are released only if they are named here.
    #[arg(long, value_name = "FIRST[-LAST]", value_parser = offsets)]
    offsets: Option<RangeInclusive<i64>>,
    #[command(flatten)]
    consent: Consent,
}

rows! {
    /// A share group.
    struct DescribedShareGroup {
        /// Name of the group.
        group: String,
        /// `Stable` or `Empty`.
        state: String,
        /// Total lag of the partitions whose lag is known.
        lag: i64,
        /// The members.
        members: Vec<Member>,
        /// The partitions that the group reads or has read.
        partitions: Vec<SharePartition>,
        /// The records that the group has begun but not finished. Apache Kafka does not tell them.
        in_flight: Vec<RecordsInFlight>,
        /// The records that the group has passed, although no worker has accepted them. Apache Kafka does not tell them.
        given_up: Vec<RecordsGivenUp>,
        /// Why records cannot go on: the limit of locks is reached, a delay cannot be read, or dead letters cannot be written.
        warnings: Vec<String>,
    }
    /// A partition of a share group.
    struct SharePartition {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Offset of the first record that the group has not finished.
        start: Option<i64> => "START",
        /// Number of records that the group has yet to finish.
        lag: Option<i64> => "LAG",
        /// Number of members that read the partition.
        members: usize => "MEMBERS",
    }
}

fn offsets(text: &str) -> Result<RangeInclusive<i64>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("write an offset such as 17, or a range such as 17-20"),
    }
}

pub(super) async fn run(
    admin: &mut Admin<TokioEnv>,
    command: &Command,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    match command {
        Command::List => list::run(admin, &[], &[SHARE.to_owned()], output).await,
        Command::Delete(args) => change::delete(admin, args, true, output, deadline).await,
        Command::Describe(args) => describe(admin, args, output).await,
        Command::Release(args) => release(admin, args, output, deadline).await,
        Command::Seek(args) => change::seek(admin, args, true, output, deadline).await,
    }
}

pub(crate) fn require_share(group: &GroupDescription) -> Result<(), Failure> {
    if group.group_type == SHARE {
        return Ok(());
    }
    let (id, group_type) = (&group.id, &group.group_type);
    let text = format!("group {id} is a {group_type} group, not a share group");
    Err(Failure::new(Exit::Precondition, text)
        .next(command!("ottla group describe {}", id) + " shows it"))
}

async fn find(admin: &mut Admin<TokioEnv>, id: &str) -> Result<GroupDescription, Failure> {
    let (_, found) = admin.describe_groups(&[Str::from(id)]).await.remove(0);
    let group = found.map_err(|error| Failure::client(&format!("group {id}"), &error))?;
    require_share(&group).map(|()| group)
}

async fn describe(admin: &mut Admin<TokioEnv>, args: &Describe, output: Output) -> Result<Exit> {
    let mut ids = args.groups.clone();
    if ids.is_empty() {
        let all = admin::group::list::groups(admin, &[], &[SHARE.to_owned()]).await?;
        ids.extend(all.into_iter().map(|it| it.group));
    }
    let (mut tally, mut described) = (Tally::about(&args.groups), Vec::new());
    for id in &ids {
        match find(admin, id).await {
            Ok(group) => {
                tally.done();
                let group = describe_one(admin, &group, &mut tally).await;
                described.extend(tally.unless_deleted(group)?);
            }
            Err(failure) => tally.failed(&failure),
        }
    }
    let text: Vec<String> = described.iter().map(|it| text(it, output)).collect();
    output::list_as(output, &described, &text.join("\n"))?;
    Ok(tally.exit())
}

async fn describe_one(
    admin: &mut Admin<TokioEnv>,
    group: &GroupDescription,
    tally: &mut Tally,
) -> Result<DescribedShareGroup> {
    let offsets = admin::group::show::share_offsets(admin, &group.id).await?;
    let all: Vec<TopicPartition> = offsets.keys().cloned().collect();
    let (in_flight, warnings) = in_flight(admin, &group.id, &all, tally).await?;
    let mut readers = BTreeMap::<_, usize>::new();
    for at in group.members.iter().flat_map(|it| &it.assignment) {
        *readers.entry(at).or_default() += 1;
    }
    let partitions = offsets.iter().map(|(at, offset)| SharePartition {
        topic: at.topic.to_string(),
        partition: at.partition,
        start: offset.start.map(|it| it.0),
        lag: offset.lag,
        members: readers.get(at).copied().unwrap_or(0),
    });
    Ok(DescribedShareGroup {
        group: group.id.to_string(),
        state: group.state.to_string(),
        lag: offsets.values().filter_map(|it| it.lag).sum(),
        members: group
            .members
            .iter()
            .map(admin::group::show::member)
            .collect(),
        partitions: partitions.collect(),
        in_flight,
        given_up: given_up(admin, &group.id).await?,
        warnings,
    })
}

fn text(group: &DescribedShareGroup, output: Output) -> String {
    let mut text = lines!(
        "group:    {}\nstate:    {}\nmembers:  {}\nlag:      {}\n",
        printable(&group.group),
        group.state,
        group.members.len(),
        group.lag
    );
    for warning in &group.warnings {
        text.push_str(&lines!("warning:  {warning}\n"));
    }
    let tables = [
        (!group.partitions.is_empty()).then(|| ("Partitions", table(output, &group.partitions))),
        (!group.in_flight.is_empty()).then(|| ("In flight", table(output, &group.in_flight))),
        (!group.given_up.is_empty()).then(|| ("Given up", table(output, &group.given_up))),
        (!group.members.is_empty()).then(|| ("Members", table(output, &group.members))),
    ];
    for (title, table) in tables.iter().flatten() {
        text.push_str(&format!("\n{title}:\n{table}"));
    }
    text
}

async fn release(
    admin: &mut Admin<TokioEnv>,
    args: &Release,
    output: Output,
    deadline: &Deadline,
) -> Result<Exit> {
    let group = find(admin, &args.group).await?.id;
    let mut partitions: Vec<_> = admin::group::show::share_offsets(admin, &group)
        .await?
        .into_keys()
        .collect();
    if let Some(unknown) =
        (args.topic.iter()).find(|it| !partitions.iter().any(|at| it.contains(at)))
    {
        let text = format!(
            "group {group} does not read these partitions of {}",
            unknown.topic
        );
        let next = command!("ottla group share describe {}", group) + " shows its partitions";
        return Err(Failure::new(Exit::NotFound, text).next(next).into());
    }
    partitions.retain(|at| args.topic.is_empty() || args.topic.iter().any(|it| it.contains(at)));
    let mut tally = Tally::default();
    let in_flight = admin.share_in_flight(&group, &partitions).await;
    let mut rows = rows_of(in_flight.map_err(unread)?, &mut tally);
    rows.retain_mut(|row| {
        if let Some(offsets) = &args.offsets {
            (row.first, row.last) = (
                row.first.max(*offsets.start()),
                row.last.min(*offsets.end()),
            );
        }
        row.first <= row.last
            && (row.member.is_some() || (row.state == DELAYED && args.offsets.is_some()))
            && (args.member.is_none() || args.member == row.member)
    });
    if rows.is_empty() {
        match (&args.offsets, &args.member) {
            (Some(_), None) => tell!("no such record is held or delayed: nothing was changed"),
            _ => tell!("no member holds such records: nothing was changed"),
        }
        output::outcome(output, &rows)?;
        return Ok(tally.exit());
    }
    let plan = lines!(
        "These records of group {group} will be released, and any such that are acquired meanwhile:\n"
    ) + &table(Output::Table, &rows);
    if !args.consent.to(&plan, deadline).await? {
        output::list(output, &rows)?;
        return Ok(tally.exit());
    }
    let filter = ReleaseFilter {
        member: args.member.as_ref().map(Str::from),
        offsets: args.offsets.clone(),
    };
    partitions
        .retain(|at| (rows.iter()).any(|it| at.topic == it.topic && at.partition == it.partition));
    let released = admin
        .release_share_records(&group, &partitions, &filter)
        .await;
    let released = released.map_err(|error| Failure::client("releasing records", &error))?;
    output::outcome(output, &rows_of(released, &mut tally))?;
    Ok(tally.exit())
}
