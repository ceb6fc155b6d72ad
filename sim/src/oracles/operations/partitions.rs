//! What holds for each partition after each decision, and when a reassignment ends.

use controller::Request;
use metadata::PartitionRegistration;
use types::BrokerId;

use super::{Changed, Decision};
use crate::oracles::Judge;

pub(super) fn judge(decision: &Decision<'_>, judge: &mut Judge) {
    let image = decision.after;
    for it in decision.partitions() {
        let new = it.new;
        // A single node goes on leading while it is fenced, until a decision concerns that partition.
        let was_active = |id: &BrokerId| decision.before.is_active(*id);
        if decision.before.has_several_brokers() {
            let mut judged = new
                .isr
                .iter()
                .filter(|id| it.is_changed() || was_active(id));
            it.check(
                judge,
                "C4",
                judged.all(|id| image.is_active(*id)),
                "has a fenced broker in its ISR",
            );
            let is_better = |id: &BrokerId| image.is_active(*id) && !image.is_drained(*id);
            let stays = image.is_drained(new.leader) && new.isr.iter().any(is_better);
            it.check(
                judge,
                "C19",
                !stays,
                "has a drained leader, although another replica could lead",
            );
        }
        // A replica that has restarted waits for a comparison of the logs.
        let is_ready = |id: &BrokerId| image.is_active(*id) && !new.uncompared.contains(id);
        let can_lead = !new.isr.is_empty() || new.elr.iter().any(is_ready);
        it.check(
            judge,
            "C4",
            new.has_leader() == can_lead,
            "must have a leader if and only if a replica can lead",
        );
        if it.is_changed() {
            let min_isr = usize::try_from(it.topic.config.min_insync_replicas).unwrap_or(1);
            let is_small = new.isr.len() < min_isr.min(new.replication_factor());
            let has_candidates = !(new.elr.is_empty() && new.last_known_elr.is_empty());
            it.check(
                judge,
                "C4",
                is_small || !has_candidates,
                "has eligible replicas beside a full ISR",
            );
            let is_done =
                new.is_reassigning() && new.target_replicas().all(|id| new.isr.contains(&id));
            it.check(
                judge,
                "R15",
                !is_done,
                "is still being reassigned, although its target is in sync",
            );
            if let Some(old) = it.old {
                judge_removal(decision, &it, old, min_isr, judge);
            }
        }
    }
}

/// Replicas go only when those that replace them are in sync. `answers` judges a cancellation.
fn judge_removal(
    decision: &Decision<'_>,
    it: &Changed<'_>,
    old: &PartitionRegistration,
    min_isr: usize,
    judge: &mut Judge,
) {
    let new = it.new;
    let has_ended = (old.is_reassigning() || old.replicas != new.replicas) && !new.is_reassigning();
    let mut asked = targets_in(decision.request, it).peekable();
    if asked.peek().is_none() {
        let target = Vec::from_iter(old.target_replicas());
        let keeps = new.target_replicas().eq(target) && (has_ended || new.replicas == old.replicas);
        it.check(
            judge,
            "R15",
            keeps,
            "has another target, and nobody has asked for that",
        );
    }
    if has_ended && asked.all(|target| target.is_some()) {
        // The same decision can fence a broker afterwards.
        let is_in_sync = |id: &&BrokerId| new.isr.contains(id) || old.isr.contains(id);
        let is_added =
            |id: &&BrokerId| !old.replicas.contains(id) || old.adding_replicas.contains(id);
        let enough =
            new.replicas.iter().filter(is_in_sync).count() >= min_isr.min(new.replicas.len());
        let is_reordered = old.replicas.iter().all(|id| new.replicas.contains(id));
        let holds = new
            .replicas
            .iter()
            .filter(is_added)
            .all(|id| is_in_sync(&id))
            && (enough || is_reordered);
        it.check(
            judge,
            "R15",
            holds,
            "ends its reassignment before its target is in sync",
        );
    }
}

/// The targets that a request names for the partition. `None` is a cancellation.
pub(super) fn targets_in<'a>(
    request: Option<&'a Request>,
    it: &'a Changed<'_>,
) -> impl Iterator<Item = Option<&'a [i32]>> {
    let topics = match request {
        Some(Request::AlterPartitionReassignments(request)) => &request.topics[..],
        _ => &[],
    };
    let partitions = topics
        .iter()
        .filter(|topic| topic.name == it.topic.name)
        .flat_map(|it| &it.partitions);
    partitions
        .filter(|asked| asked.partition_index == it.index)
        .map(|it| it.replicas.as_deref())
}
