//! What a backup lacks.
//!
//! The cluster changes under `create`, and the steps of `create` go on with what is left. They report nothing. At the
//! end, [`Expected::losses`] compares the backup with what it should have, and the manifest stores the differences.
//! [`super::older`] adds the records that only an older backup has.
//! Each command that makes or reads the backup ends with the code from [`report`].
//!
//! A topic that was deleted between two backups is no loss. `create` mentions it once, and stores nothing about it.

use std::collections::{BTreeMap, BTreeSet};

use admin::exit::Exit;
use admin::output::{counted, printable, some, tell};
use anyhow::Result;
use client::TopicPartition;
use serde::{Deserialize, Serialize};

use super::manifest::{Manifest, Topic};
use super::store::Store;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Loss {
    pub topic: String,
    /// What is missing, why, and what to do next.
    pub message: String,
    /// The id of an older backup that has missing records. `prune` keeps it as long as this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older: Option<String>,
}

/// What `create` has seen before it copies the records.
#[derive(Default)]
pub(super) struct Expected {
    /// The id of the backup before this one, and the ids of its topics.
    pub previous: Option<(String, BTreeMap<String, String>)>,
    /// The ids of the wanted topics when `create` began.
    pub first_ids: BTreeMap<String, String>,
    /// The same just before the offsets of the groups were read.
    pub ids: BTreeMap<String, String>,
    /// The starts of their partitions at that time.
    pub starts: BTreeMap<TopicPartition, i64>,
    /// The ids of the wanted topics after the offsets were read.
    pub last_ids: BTreeMap<String, String>,
    pub ends: BTreeMap<TopicPartition, i64>,
    /// The partitions whose ends are those of an open transaction.
    pub held_back: Vec<String>,
}

/// Prints the losses. Returns the exit code for them.
pub(super) fn report<'a>(losses: impl IntoIterator<Item = &'a Loss>) -> Exit {
    let mut exit = Exit::Ok;
    for loss in losses {
        tell!("ottla: {}", printable(&loss.message));
        exit = Exit::Partial;
    }
    exit
}

/// Names the older backups that have a deleted topic with one of these names.
pub(super) async fn tell_of_older_backups(
    store: &Store,
    newest: &Manifest,
    mut names: BTreeSet<&str>,
) -> Result<()> {
    for id in Manifest::ids(store).await?.iter().rev().skip(1) {
        if names.is_empty() {
            break;
        }
        match Manifest::load(store, id).await {
            Ok(older) => {
                for (name, topic) in &older.topics {
                    if !newest.has(name, &topic.id) && names.remove(&**name) {
                        tell_of_older_topic(newest, name, id);
                    }
                }
            }
            Err(error) => tell!("{error:#}"),
        }
    }
    Ok(())
}

fn tell_of_older_topic(newest: &Manifest, name: &str, backup: &str) {
    let what = match newest.topics.contains_key(name) {
        true => "was deleted and created again",
        false => "is not in the newest backup",
    };
    tell!(
        "topic {} {what}; if you need its earlier records, restore them with `--id {backup}` before `prune` deletes \
         that backup",
        printable(name)
    );
}

impl Expected {
    /// Names the topics that only the backup before this one has.
    pub fn tell_of_gone_topics(&self, manifest: &Manifest) {
        if let Some((backup, ids)) = &self.previous {
            for (name, _) in ids.iter().filter(|(name, id)| !manifest.has(name, id)) {
                tell_of_older_topic(manifest, name, backup);
            }
        }
    }

    /// Also takes out the offsets of groups that may belong to another topic than the saved one.
    pub fn losses(&self, manifest: &mut Manifest) -> BTreeSet<Loss> {
        let mut losses: BTreeSet<_> = self
            .held_back
            .iter()
            .map(|it| Loss::held_back(it))
            .collect();
        for (name, id) in self.first_ids.iter().chain(&self.ids).chain(&self.last_ids) {
            if !manifest.has(name, id) {
                let message = format!(
                    "topic {name} was deleted during the backup: its records until then are left out"
                );
                losses.insert(Loss::new(name, message));
            }
        }
        losses.extend(self.drop_offsets(manifest));
        let mut lowest = BTreeMap::new();
        for it in manifest.groups.values().flat_map(|it| &it.offsets) {
            let at = TopicPartition::new(it.topic.clone(), it.partition);
            let offset = lowest.entry(at).or_insert(it.offset);
            *offset = it.offset.min(*offset);
        }
        for (name, topic) in &manifest.topics {
            let messages = self.of_partitions(name, topic, &lowest);
            losses.extend(messages.into_iter().map(|it| Loss::new(name, it)));
        }
        losses
    }

    fn drop_offsets(&self, manifest: &mut Manifest) -> Vec<Loss> {
        let mut losses = Vec::new();
        for (id, group) in &mut manifest.groups {
            group.offsets.retain(|it| {
                let name = &it.topic;
                let Some(saved) = manifest.topics.get(name) else {
                    return false;
                };
                let is_same = self.ids.get(name).is_none_or(|id| *id == saved.id);
                if !is_same {
                    let message = format!(
                        "the offsets of group {id} in topic {name} are left out, because they may be those of the \
                         deleted topic; make another backup"
                    );
                    losses.push(Loss::new(name, message));
                }
                is_same
            });
        }
        (manifest.groups).retain(|_, it| !it.offsets.is_empty() || !it.configs.is_empty());
        losses
    }

    /// `lowest` has the lowest saved offset of a group in each partition.
    fn of_partitions(
        &self,
        name: &str,
        topic: &Topic,
        lowest: &BTreeMap<TopicPartition, i64>,
    ) -> Vec<String> {
        let mut messages = Vec::new();
        for (saved, number) in topic.partitions.iter().zip(0..) {
            let at = TopicPartition::new(name.to_owned(), number);
            let start = self.starts.get(&at).copied().unwrap_or(0);
            // Retention deletes records all the time. That is a loss only if a group has yet to read them. Without
            // retention, an application has deleted them, perhaps right after its first commit.
            let needed = lowest.get(&at).copied();
            let needed = needed.or((!topic.has_retention()).then_some(start));
            if let Some(first) = needed
                .map(|it| it.max(start))
                .filter(|it| *it < saved.start)
            {
                messages.push(format!(
                    "offsets {first} to {} of {at} were deleted before they were copied: a restored application skips \
                     them; make another backup",
                    saved.start - 1
                ));
            }
            if topic.is_compacted()
                && self
                    .ends
                    .get(&at)
                    .is_some_and(|end| saved.end > saved.start.max(*end))
            {
                messages.push(format!(
                    "{at} was compacted during the backup, so it has later records than the other partitions: a \
                     position in it can be ahead of its results; make another backup"
                ));
            }
            if saved.may_lack_tombstones {
                messages.push(format!(
                    "the copy of {at} took longer than its delete.retention.ms, and the log was compacted meanwhile: a \
                     restore can bring back a deleted key; raise that setting, and make another backup"
                ));
            }
            if let Some(end) = saved.missed_end {
                messages.push(format!(
                    "offsets {0} to {1} of {at} are left out, because the broker's copy is damaged at offset {0}; run \
                     `ottla cluster health`, and for a tiered topic `ottla doctor cluster`",
                    saved.end,
                    end - 1
                ));
            } else if let Some(end) = self.ends.get(&at).filter(|end| saved.end < **end) {
                messages.push(format!(
                    "offsets {} to {} of {at} are left out, because the log was truncated during the backup; make \
                     another backup",
                    saved.end,
                    end - 1
                ));
            }
            let batches = saved.unreadable.iter().flatten();
            let batches: Vec<_> = batches
                .map(|it| format!("{} to {}", it.start, it.end - 1))
                .collect();
            if !batches.is_empty() {
                messages.push(format!(
                    "offsets {} of {at} are left out, because their batches cannot be decoded; find the producer that \
                     wrote them",
                    some(&batches)
                ));
            }
        }
        messages
    }
}

impl Loss {
    fn new(topic: &str, message: String) -> Loss {
        Loss {
            topic: topic.to_owned(),
            message,
            older: None,
        }
    }

    pub fn in_older_backup(at: &TopicPartition, id: &str, cause: &str) -> Loss {
        let what = format!(
            "an older backup may have records of {at} that the cluster has lost through {cause}"
        );
        Loss::kept_in(at, id, &what)
    }

    pub fn not_compared(at: &TopicPartition, id: &str) -> Loss {
        let what = format!(
            "{at} could not be compared with the backup before, which may have more of its records"
        );
        Loss::kept_in(at, id, &what)
    }

    fn kept_in(at: &TopicPartition, id: &str, what: &str) -> Loss {
        let message = format!(
            "{what}; restore them under another name with `--id {id}` and `--skip groups`, before `prune` deletes both \
             backups"
        );
        Loss {
            older: Some(id.to_owned()),
            ..Loss::new(&at.topic, message)
        }
    }

    /// `partition` is `TOPIC-NUMBER`.
    pub fn held_back(partition: &str) -> Loss {
        let message = format!(
            "an open transaction has kept the last records of {partition} out of the backup: a restored application \
             that wrote some of them does not write them again; make another backup when `ottla txn list` shows that \
             it has ended"
        );
        Loss::new(
            partition.rsplit_once('-').map_or(partition, |it| it.0),
            message,
        )
    }

    /// For a backup that was made before `create` decoded the batches.
    pub fn not_restored(at: &TopicPartition, records: u64) -> Loss {
        let message = format!(
            "the restore has left out {} of {at}, in batches that cannot be decoded",
            counted(records, "record")
        );
        Loss::new(&at.topic, message)
    }
}
