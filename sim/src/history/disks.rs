//! What the errors of a disk excuse.
//!
//! A planned fault excuses nothing until the disk reports that it has hit a file. Then it excuses the log of that
//! file. It excuses all logs of the node if the file belongs to all of them, such as the journal, or if the node has
//! several log directories, because such a node takes a whole directory offline.

use metadata::names::METADATA_TOPIC;
use types::{BrokerId, TopicPartition};
use world::HarmLog;

use super::{History, Inner, METADATA};

/// The faults of a node's disk.
#[derive(Debug, Default)]
pub(super) struct Disk {
    /// Without it, a fault counts as if it had hit every file.
    log: Option<HarmLog>,
    /// A fault that causes errors has begun.
    may_fail: bool,
    /// The current process can have met that fault.
    may_fail_now: bool,
    /// A fault has filled the disk.
    was_filled: bool,
}

impl Disk {
    pub fn was_full(&self) -> bool {
        self.was_filled || (self.may_fail && self.log.as_ref().is_none_or(HarmLog::was_full))
    }

    /// Whether it was ever full, or has had any other error.
    pub fn has_failed(&self) -> bool {
        self.was_full() || self.has_hit(|_| true)
    }

    fn has_hit(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.may_fail && self.log.as_ref().is_none_or(|it| it.has_hit(is_wanted))
    }

    pub fn may_fail_now(&self) -> bool {
        self.may_fail_now
    }

    /// No fault meets the next process.
    pub fn heal(&mut self) {
        self.may_fail_now = false;
    }
}

/// Whether the log of this partition depends on the file or directory at `path`.
fn concerns(path: &str, topic: &str, index: i32) -> bool {
    let name = path.split('/').nth(2).unwrap_or_default();
    // The directory of a log that is moved or deleted has a suffix.
    let mut stems = (name.match_indices('.').map(|(at, _)| &name[..at])).chain([name]);
    let log = stems.find_map(|stem| {
        let (topic, index) = stem.rsplit_once('-')?;
        Some((topic, index.parse().ok()?))
    });
    match log {
        Some(log) if !path.contains("journal") => log == (topic, index),
        _ => {
            !matches!(name, "disk-reserve" | "clock")
                && !name.starts_with(storage::format::names::COMMITTED_ENDS)
        }
    }
}

impl Inner {
    fn disk(&self, id: BrokerId) -> Option<&Disk> {
        self.nodes.get(&id).map(|it| &it.disk)
    }

    pub(super) fn has_failed_disk(&self, id: BrokerId) -> bool {
        self.disk(id).is_some_and(Disk::has_failed)
    }

    /// Whether an I/O error, damage or an absence has hit the files on which the node's log depends.
    pub(super) fn was_hit(&self, id: BrokerId, at: TopicPartition) -> bool {
        let topic = || match self.topics.get(&at.topic_id) {
            Some(topic) => Some(topic.name.as_str()),
            None if at == METADATA => Some(METADATA_TOPIC),
            None => self.catalog.name(at.topic_id),
        };
        if self.absences.has_had(id, at) {
            return true;
        }
        self.disk(id).is_some_and(|disk| {
            disk.has_hit(|path| {
                self.redundancy.has_log_dirs
                    || topic().is_none_or(|topic| concerns(path, topic, at.partition.0))
            })
        })
    }

    /// The same, unless the node has restarted after the last fault.
    pub(super) fn io_may_fail(&self, id: BrokerId, at: TopicPartition) -> bool {
        self.disk(id).is_some_and(Disk::may_fail_now) && self.was_hit(id, at)
    }

    /// Whether a call for the node's log can have failed, also for lack of space.
    pub(super) fn may_have_failed(&self, id: BrokerId, at: TopicPartition) -> bool {
        self.disk(id).is_some_and(Disk::was_full) || self.was_hit(id, at)
    }

    /// Whether errors can have cost the node's log something. A full disk harms only the logs that have met it.
    pub(super) fn may_have_errors(&self, id: BrokerId, at: TopicPartition) -> bool {
        let has_met_it = self.nodes.get(&id).is_some_and(|it| {
            it.disk.was_full() && (self.redundancy.has_log_dirs || it.troubled.contains(&at))
        });
        has_met_it || self.was_hit(id, at)
    }
}

impl History {
    /// From now on, the faults of the node's disk count only for the files that `log` names.
    pub(crate) fn follow_errors(&self, node: BrokerId, log: HarmLog) {
        self.lock().nodes.entry(node).or_default().disk.log = Some(log);
    }

    /// The node's disk can fail, until a process starts after the last fault.
    pub fn disk_may_fail(&self, node: BrokerId) {
        let mut inner = self.lock();
        let disk = &mut inner.nodes.entry(node).or_default().disk;
        (disk.may_fail, disk.may_fail_now) = (true, true);
    }

    /// From now on, the node's disk can be full.
    pub fn disk_may_be_full(&self, node: BrokerId) {
        self.lock().nodes.entry(node).or_default().disk.was_filled = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_concerns_its_own_log_or_all() {
        for (path, expected) in [
            ("/data/load-0-1/00000000000000000000.log", [true, false]),
            ("/data/load-0-1", [true, false]),
            ("/more/load-0-1.3fa1-future/log-state", [true, false]),
            ("/data/load-0-10/log-state", [false, false]),
            ("/data/__cluster_metadata-0/quorum-state", [false, true]),
            ("/data/disk-reserve", [false, false]),
            ("/data/journal.ab-7", [true, true]),
            ("/data/meta.properties", [true, true]),
            ("/data", [true, true]),
            ("", [true, true]),
        ] {
            let logs = [("load-0", 1), (METADATA_TOPIC, 0)];
            let found = logs.map(|(topic, index)| concerns(path, topic, index));
            assert_eq!(found, expected, "{path}");
        }
    }
}
