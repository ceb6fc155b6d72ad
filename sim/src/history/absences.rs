//! Checks that a log whose directory is absent does not start empty (L17).
//!
//! An absence excuses that the log is offline, and that its replica is passed over. It excuses no loss, except that
//! of the node's own copy, once a cluster has begun to replace it.

use std::collections::BTreeSet;

use env::Seen;
use types::{BrokerId, TopicPartition};

use super::{History, Inner};
use crate::oracles::about;
use crate::oracles::log::show;

#[derive(Debug, Default)]
pub(super) struct Absences {
    /// The logs that are absent, and have no replacement.
    now: BTreeSet<(BrokerId, TopicPartition)>,
    ever: BTreeSet<(BrokerId, TopicPartition)>,
}

impl Absences {
    pub fn has_had(&self, id: BrokerId, at: TopicPartition) -> bool {
        self.ever.contains(&(id, at))
    }

    pub fn has_hit(&self, at: TopicPartition) -> bool {
        self.ever.iter().any(|it| it.1 == at)
    }
}

impl History {
    pub(crate) fn logs_absent(&self, id: BrokerId, logs: Vec<TopicPartition>) {
        let absences = &mut self.lock().absences;
        absences.now.extend(logs.iter().map(|at| (id, *at)));
        absences.ever.extend(logs.iter().map(|at| (id, *at)));
    }

    /// The node has begun new copies of the `replaced` logs, and has the others again.
    pub(crate) fn logs_back(&self, id: BrokerId, replaced: &[TopicPartition]) {
        let inner = &mut *self.lock();
        for at in replaced {
            inner.replace_absent(id, *at);
        }
        inner.absences.now.retain(|it| it.0 != id);
    }
}

impl Inner {
    pub(super) fn follow_absences(&mut self, id: BrokerId, at: TopicPartition, seen: &Seen) {
        if matches!(seen, Seen::LogOpened { .. } | Seen::Truncated { .. }) {
            self.replace_absent(id, at);
        }
    }

    /// If the log is absent, an empty one has taken its place.
    pub(super) fn replace_absent(&mut self, id: BrokerId, at: TopicPartition) {
        if !self.absences.now.remove(&(id, at)) {
            return;
        }
        let is_deleted = self.catalog.image.topic_by_id(at.topic_id).is_none();
        // A first disk that fails may not have noted that the log exists.
        let may_be_new = (self.registers.get(&at)).is_none_or(|it| it.committed_end() == 0)
            || self.has_failed_disk(id);
        let holds = self.is_shared(at) || self.may_be_unclean(at) || may_be_new || is_deleted;
        self.judge.check("L17", holds, || {
            let _about = about::partition(at);
            format!(
                "{} starts empty, although its only copy is just absent",
                show(at)
            )
        });
        self.forget_log(id, at);
    }
}
