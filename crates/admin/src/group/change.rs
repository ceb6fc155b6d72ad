//! Plans and commits new offsets for a group.

use std::collections::BTreeMap;

use anyhow::Result;
use client::group::admin::GroupDescription;
use client::{Admin, CommittedOffset, Isolation, TopicPartition};
use env_tokio::TokioEnv;
use jiff::Timestamp;
use protocol::Str;
use types::Offset;

use super::Selection;
use super::share::SHARE;
use super::show::committed;
use crate::exit::{Exit, Failure, Tally};
use crate::output::{command, counted, rows, tell};
use crate::range::{self, Point};
use crate::topic::{find, partitions_of};

rows! {
    /// An offset that was set, or would be with `--dry-run`.
    struct NewOffset {
        /// Name of the group.
        group: String => "GROUP",
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// Committed offset before.
        before: Option<i64> => "BEFORE",
        /// New committed offset.
        offset: i64 => "OFFSET",
        /// Whether nothing was changed.
        dry_run: bool,
    }
}

/// The value of `--to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Point(Point),
    /// Relative to the committed offset.
    Shift(i64),
}

pub fn target(text: &str) -> Result<Target, String> {
    let bad = || format!("`{text}`: write current+10 or current-10");
    let Some(shift) = text.strip_prefix("current") else {
        return Ok(Target::Point(Point::parse(text, Timestamp::now())?));
    };
    match shift.as_bytes() {
        [] => Ok(Target::Shift(0)),
        [b'+' | b'-', digits @ ..]
            if !digits.is_empty() && digits.iter().all(u8::is_ascii_digit) =>
        {
            shift.parse().map(Target::Shift).map_err(|_| bad())
        }
        _ => Err(bad()),
    }
}

/// The failure of a change that needs a group without members.
pub fn has_members(group: &Str, count: usize, change: &str) -> Failure {
    let members = counted(count, "member");
    let text = format!("group {group} has {members}: {change} while it has none");
    Failure::new(Exit::Precondition, text).next(format!(
        "stop its consumers; {} lists them",
        command!("ottla group describe {}", group)
    ))
}

/// `None` if the group cannot be described: it does not exist yet, or the broker will refuse.
pub async fn find_group(admin: &mut Admin<TokioEnv>, group: &Str) -> Option<GroupDescription> {
    let mut described = admin.describe_groups(std::slice::from_ref(group)).await;
    described.pop()?.1.ok()
}

pub async fn is_share(admin: &mut Admin<TokioEnv>, group: &Str) -> bool {
    (find_group(admin, group).await).is_some_and(|it| it.group_type == SHARE)
}

/// Fails if the group has members: they would overwrite the new offsets. A dry run only warns.
pub async fn refuse_members(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    is_dry_run: bool,
) -> Result<()> {
    let members = find_group(admin, group)
        .await
        .map_or(0, |it| it.members.len());
    if members == 0 {
        return Ok(());
    }
    let failure = has_members(group, members, "its offsets can only be set");
    match is_dry_run {
        true => tell!("ottla: {failure}"),
        false => return Err(failure.into()),
    }
    Ok(())
}

pub async fn set_offsets(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    is_share: bool,
    offsets: BTreeMap<TopicPartition, Offset>,
) -> Result<BTreeMap<TopicPartition, client::Result<()>>, Failure> {
    let failure = |error: client::Error| {
        Failure::client(&format!("setting the offsets of group {group}"), &error)
    };
    let results = if is_share {
        admin.alter_share_offsets(group, &offsets).await
    } else {
        // The metadata has the times of a stream application. Without them, closed windows open again.
        let is_streams = find_group(admin, group)
            .await
            .is_some_and(|it| it.group_type == "streams");
        let before = match is_streams {
            true => admin.group_offsets(group, None).await.map_err(failure)?,
            false => BTreeMap::new(),
        };
        let mut new = BTreeMap::new();
        for (at, offset) in offsets {
            let old = before.get(&at).cloned().transpose().map_err(failure)?;
            let skipped = old.filter(|it| it.offset <= offset);
            let metadata = skipped.map(|it| it.metadata).unwrap_or_default();
            new.insert(
                at,
                CommittedOffset {
                    metadata,
                    ..CommittedOffset::new(offset, None)
                },
            );
        }
        admin.alter_group_offsets(group, &new).await
    };
    results.map_err(failure)
}

/// The offsets that a seek would set. There are none if `tally` gets a failure.
pub async fn plan_seek(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    is_share: bool,
    target: Target,
    selections: &[Selection],
    tally: &mut Tally,
) -> Result<Vec<NewOffset>> {
    let before = committed(admin, group, is_share).await?;
    let mut partitions: Vec<TopicPartition> = Vec::new();
    for selection in selections {
        for topic in find(admin, std::slice::from_ref(&selection.topic), tally).await? {
            partitions.extend(partitions_of(&topic, &selection.partitions)?);
        }
    }
    if selections.is_empty() {
        partitions = before.keys().cloned().collect();
    }
    if tally.exit() != Exit::Ok {
        return Ok(Vec::new());
    }
    if partitions.is_empty() {
        let text = format!("group {group} has no committed offsets");
        return Err(Failure::new(Exit::NotFound, text)
            .next("`--topic TOPIC` sets offsets for a topic that the group has not read yet")
            .into());
    }
    let isolation = Isolation::ReadUncommitted;
    admin.cluster().require_current_offsets();
    let ends = range::ends(admin, &partitions, isolation).await?;
    let offsets = match target {
        Target::Point(point) => range::resolve(admin, &ends, point, isolation).await?,
        Target::Shift(by) => {
            let mut offsets = BTreeMap::new();
            for (at, ends) in &ends {
                let Some(current) = before.get(at) else {
                    let text = format!("group {group} has no committed offset for {at}");
                    let next = "`current` needs one: leave out this partition, or use `--to start` or `--to end`";
                    return Err(Failure::new(Exit::NotFound, text).next(next).into());
                };
                let offset = current
                    .offset
                    .0
                    .saturating_add(by)
                    .clamp(ends.start, ends.end);
                offsets.insert(at.clone(), offset);
            }
            offsets
        }
    };
    let rows: Vec<NewOffset> = offsets
        .iter()
        .map(|(at, offset)| NewOffset {
            group: group.to_string(),
            topic: at.topic.to_string(),
            partition: at.partition,
            before: before.get(at).map(|committed| committed.offset.0),
            offset: *offset,
            dry_run: true,
        })
        .collect();
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets() {
        assert_eq!(target("current"), Ok(Target::Shift(0)));
        assert_eq!(target("current+10"), Ok(Target::Shift(10)));
        assert_eq!(target("current-10"), Ok(Target::Shift(-10)));
        assert_eq!(target("-10"), Ok(Target::Point(Point::BeforeEnd(10))));
        for bad in ["current10", "current+", "current+-1", "currently"] {
            assert!(target(bad).is_err(), "{bad}");
        }
    }
}
