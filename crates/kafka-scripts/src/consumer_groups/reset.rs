//! `kafka-consumer-groups.sh --reset-offsets`

use std::collections::BTreeMap;
use std::path::PathBuf;

use admin::output::{Lines, tell};
use admin::when;
use anyhow::Result;
use clap::{ArgGroup, Args};
use client::{
    Admin, CommittedOffset, Isolation, Offset, OffsetSpec, Str, TimestampMs, TopicPartition,
};
use env_tokio::TokioEnv;
use jiff::{Span, SpanRelativeTo, Timestamp};
use text::escape;
use types::ErrorCode;

use super::{ConsumerGroups, is_missing, offsets_file, print_table};
use crate::client::topic;
use crate::java::Width::{AtLeast, Fixed};
use crate::java::{column, joined};
use crate::{Script, say, usage};

type Offsets = BTreeMap<TopicPartition, i64>;

#[derive(Debug, Args)]
#[command(next_help_heading = "Options of --reset-offsets")]
#[command(group = ArgGroup::new("target"))]
#[group(conflicts_with_all = ["list", "describe", "delete", "delete_offsets"])]
pub(super) struct Reset {
    /// All topics for which the group has offsets.
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    /// To the start of each partition.
    #[arg(long, group = "target")]
    to_earliest: bool,
    /// To the end.
    #[arg(long, group = "target")]
    to_latest: bool,
    /// To the committed offset, or to the end if there is none.
    #[arg(long, group = "target")]
    to_current: bool,
    /// To this offset.
    #[arg(long, group = "target", value_name = "OFFSET")]
    to_offset: Option<i64>,
    /// Forwards or backwards by this many offsets.
    #[arg(long, group = "target", value_name = "N")]
    shift_by: Option<i64>,
    /// To a time, such as 2026-01-31T12:00:00.000. Without a zone it is UTC.
    #[arg(long, group = "target", value_name = "TIME", value_parser = time)]
    to_datetime: Option<TimestampMs>,
    /// To this long ago, such as P1DT2H.
    #[arg(long, group = "target", value_name = "DURATION", value_parser = time_ago)]
    by_duration: Option<TimestampMs>,
    /// To the offsets in a file that --export has printed.
    #[arg(long, group = "target", value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Change the offsets.
    #[arg(long)]
    execute: bool,
    /// Only show the new offsets. This is the default.
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Print the offsets as CSV.
    #[arg(long)]
    export: bool,
}

fn time(text: &str) -> Result<TimestampMs, String> {
    when::timestamp_ms(text, Timestamp::now()).map(|ms| TimestampMs(ms.max(0)))
}

fn time_ago(text: &str) -> Result<TimestampMs, jiff::Error> {
    let ago = text
        .parse::<Span>()?
        .to_duration(SpanRelativeTo::days_are_24_hours())?;
    Ok(TimestampMs(
        Timestamp::now().checked_sub(ago)?.as_millisecond().max(0),
    ))
}

impl Reset {
    pub async fn run(
        &self,
        args: &ConsumerGroups,
        admin: &mut Admin<TokioEnv>,
        groups: &[Str],
    ) -> Result<()> {
        if !self.all_topics && args.topic.is_empty() && self.from_file.is_none() {
            return Err(usage("--reset-offsets needs --topic or --all-topics"));
        }
        if !self.execute && !self.dry_run {
            tell!("WARN: No action will be performed as the --execute option is missing.");
        }
        let mut rows = Vec::new();
        for (id, group) in admin.describe_groups(groups).await {
            match group {
                Ok(group) if group.state != "Empty" => {
                    let state = group.state;
                    say!(
                        "\nError: Assignments can only be reset if the group '{id}' is inactive, but the current state is {state}."
                    );
                    continue;
                }
                Err(error) if !is_missing(&error) => return Err(error.into()),
                _ => {}
            }
            let Some(offsets) = self.plan(args, admin, &id).await? else {
                return Ok(());
            };
            if self.execute && !offsets.is_empty() {
                let new = offsets
                    .iter()
                    .map(|(at, it)| (at.clone(), CommittedOffset::new(Offset(*it), None)));
                let results = admin.alter_group_offsets(&id, &new.collect()).await?;
                results.into_values().collect::<client::Result<()>>()?;
            }
            rows.extend(
                offsets
                    .into_iter()
                    .map(|(at, offset)| (id.clone(), at, offset)),
            );
        }
        if !self.export {
            return print_table(&[
                column(&rows, "GROUP", AtLeast(15), |it| &it.0),
                column(&rows, "TOPIC", AtLeast(15), |it| &it.1.topic),
                column(&rows, "PARTITION", Fixed(10), |it| it.1.partition),
                column(&rows, "NEW-OFFSET", Fixed(0), |it| it.2),
            ]);
        }
        for (group, at, offset) in rows {
            let group = if args.group.len() == 1 {
                String::new()
            } else {
                escape::csv(&group) + ","
            };
            let topic = escape::csv(&at.topic);
            crate::print(&format!("{group}{topic},{},{offset}\n", at.partition))?;
        }
        say!();
        Ok(())
    }

    /// The new offsets of a group. `None` if a partition does not exist, which has been said.
    async fn plan(
        &self,
        args: &ConsumerGroups,
        admin: &mut Admin<TokioEnv>,
        group: &Str,
    ) -> Result<Option<Offsets>> {
        let committed = committed(admin, group).await?;
        let planned = self
            .from_file
            .as_deref()
            .map(|path| offsets_file::read(path, group, args.group.len() == 1));
        let planned = planned.transpose()?;
        let partitions = match &planned {
            Some(planned) => planned.keys().cloned().collect(),
            None if self.all_topics => committed.keys().cloned().collect(),
            None => args.partitions(admin).await?,
        };
        if planned.is_some() && partitions.is_empty() {
            say!("\nError: No reset plan for group {group} found");
        }
        let mut missing = Vec::new();
        for of_topic in partitions.chunk_by(|a, b| a.topic == b.topic) {
            let known = match topic(admin, &of_topic[0].topic).await {
                Err(error)
                    if planned.is_some()
                        && error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) =>
                {
                    BTreeMap::new()
                }
                found => found?.partitions,
            };
            missing.extend(
                of_topic
                    .iter()
                    .filter(|at| !known.contains_key(&at.partition)),
            );
        }
        if planned.is_some() && !missing.is_empty() {
            let missing = joined(missing, ",");
            return Err(usage(format!(
                "--from-file names partitions that do not exist: {missing}"
            )));
        }
        if !missing.is_empty() {
            let prefix = Lines(ConsumerGroups::FAILURE_PREFIX.unwrap_or_default());
            say!(
                "{prefix}The partitions \"{}\" do not exist",
                joined(missing, ",")
            );
            return Ok(None);
        }
        let starts = look_up(admin, &partitions, OffsetSpec::Earliest).await?;
        let mut offsets = look_up(admin, &partitions, OffsetSpec::Latest).await?;
        let by_time = match self.to_datetime.or(self.by_duration) {
            Some(time) => Some(look_up(admin, &partitions, OffsetSpec::Timestamp(time)).await?),
            None => None,
        };
        for (at, offset) in &mut offsets {
            let (start, end) = (starts.get(at).copied().unwrap_or(0), *offset);
            let current = committed.get(at).map(|it| it.offset.0);
            let wanted = if self.to_current {
                *offset = current.unwrap_or(end);
                continue;
            } else if let Some(shift) = self.shift_by {
                let none = || {
                    usage(format!(
                        "{at} cannot be shifted, because the group has no offset for it"
                    ))
                };
                current.ok_or_else(none)?.saturating_add(shift)
            } else if let Some(found) = by_time.as_ref().or(planned.as_ref()) {
                if !found.contains_key(at) {
                    let TopicPartition { topic, partition } = at;
                    say!(
                        "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
                    );
                }
                found.get(at).copied().unwrap_or(end)
            } else {
                self.to_offset
                    .unwrap_or(if self.to_earliest { start } else { end })
            };
            *offset = wanted.min(end).max(start);
            if *offset != wanted {
                tell!("WARN {at} has the offsets {start} to {end}, so {wanted} becomes {offset}");
            }
        }
        Ok(Some(offsets))
    }
}

pub(super) async fn committed(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
) -> client::Result<BTreeMap<TopicPartition, CommittedOffset>> {
    let found = admin.group_offsets(group, None).await?;
    found
        .into_iter()
        .map(|(at, offset)| Ok((at, offset?)))
        .collect()
}

/// Leaves out partitions in which no record matches.
async fn look_up(
    admin: &mut Admin<TokioEnv>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Offsets> {
    let places = partitions.iter().map(|at| (at.clone(), spec)).collect();
    let mut offsets = Offsets::new();
    admin.cluster().require_current_offsets();
    for (at, found) in admin.list_offsets(places, Isolation::ReadUncommitted).await {
        offsets.extend(found?.offset.map(|offset| (at, offset.0)));
    }
    Ok(offsets)
}
