//! Plans and commits new offsets for a group.

use std::collections::{BTreeMap, BTreeSet};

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
use crate::effect::Effect;
use crate::exit::{Exit, Failure, Tally};
use crate::output::{command, counted, rows, tell};
use crate::range::{self, Point};
use crate::topic::{find, partitions_of};

rows! {
    /// An offset that was set, or would be with `--dry-run`.
    #[derive(serde::Deserialize)]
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

impl NewOffset {
    pub fn at(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

/// The offsets that a seek would set.
#[derive(Default)]
pub struct SeekPlan {
    pub rows: Vec<NewOffset>,
    /// How many records the group would read again.
    pub repeated: i64,
    /// How many records it would never read.
    pub skipped: i64,
    pub effect: Effect,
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
    rows: &[NewOffset],
) -> Result<BTreeMap<TopicPartition, client::Result<()>>, Failure> {
    let offsets = BTreeMap::from_iter(rows.iter().map(|it| (it.at(), Offset(it.offset))));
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

/// The plan has no rows if `tally` gets a failure.
///
/// `shown` has the rows of a plan that the user has confirmed. A shift starts at the offsets that the group has now.
/// Any other target stops at the offsets that were shown, so the end does not skip records that have arrived since.
pub async fn plan_seek(
    admin: &mut Admin<TokioEnv>,
    group: &Str,
    is_share: bool,
    target: Target,
    selections: &[Selection],
    shown: &[NewOffset],
    tally: &mut Tally,
) -> Result<SeekPlan> {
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
        return Ok(SeekPlan::default());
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
        Target::Point(point) => {
            let mut offsets = range::resolve(admin, &ends, point, isolation).await?;
            for row in shown {
                let at = row.at();
                if let Some((offset, ends)) = offsets.get_mut(&at).zip(ends.get(&at)) {
                    *offset = row.offset.max(ends.start).min(*offset);
                }
            }
            offsets
        }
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
    let mut plan = SeekPlan::default();
    let names = BTreeSet::from_iter(offsets.keys().map(|at| at.topic.to_string()));
    for topic in find(admin, &Vec::from_iter(names), tally).await? {
        plan.effect.topic(&topic);
    }
    for (at, offset) in offsets {
        let before = before.get(&at).map(|committed| committed.offset.0);
        // Records that retention has deleted cannot be skipped.
        let moved = before.map_or(0, |it| offset - it.max(ends[&at].start));
        plan.add(
            moved,
            NewOffset {
                group: group.to_string(),
                topic: at.topic.to_string(),
                partition: at.partition,
                before,
                offset,
                dry_run: true,
            },
        );
    }
    Ok(plan)
}

impl SeekPlan {
    fn add(&mut self, moved: i64, row: NewOffset) {
        let (repeated, skipped, topic) = ((-moved).max(0), moved.max(0), &row.topic);
        self.repeated += repeated;
        self.skipped += skipped;
        for (what, count) in [
            ("partitions to reset", 1),
            ("records to read again", repeated),
            ("records to skip", skipped),
        ] {
            self.effect.count(format!("{what} in {topic}"), Some(count));
        }
        self.rows.push(row);
    }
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
