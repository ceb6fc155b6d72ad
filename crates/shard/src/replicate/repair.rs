//! A replica notes the damage that reads find, and repairs itself from the leader.

use bytes::Bytes;
use env::{Env, Seen};
use partition::{Cut, FetchPosition, Input, LeaderAnswer};
use records::Batches;
use storage::error::ReadError;
use types::{ErrorCode, Offset, sometimes};

use crate::state::PartitionState;

/// What a failed read says about its log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The log has marked the damage, and must store that.
    Damage,
    IoError,
}

pub(crate) fn note_failed_read<E: Env>(
    state: &mut PartitionState<E>,
    error: &ReadError,
) -> Option<Finding> {
    let durable = state.driver.log.durable_end();
    match *error {
        // A failed sync can drop the newest batch, and the records before it are intact then.
        // If the sync succeeds, the next read finds the damage again.
        ReadError::Faulty { to, .. } if to > durable => None,
        ReadError::Faulty { from, to, .. } => {
            sometimes!(Uncommon: "a read finds damage");
            let known = state.driver.log.faulty().to_vec();
            state.driver.log.mark_faulty(from, to);
            if state.driver.log.faulty() != known {
                tracing::error!(event = "log_damaged", dir = %state.driver.log.dir().display(),
                    "{error}. If another replica is in sync, the node copies them from there. Otherwise stop the \
                    node, and run `ottla log repair`, which gives them up and keeps all intact records");
            }
            let partition = state.id;
            state.node.env.observe(Seen::Faulty {
                partition,
                from,
                to,
            });
            Some(Finding::Damage)
        }
        ReadError::Io { from, .. } => {
            state.condition.read_failed(from);
            Some(Finding::IoError)
        }
        _ => None,
    }
}

/// Reports a defect to the controller if that is due. Returns whether the condition has changed.
pub(crate) fn review<E: Env>(state: &mut PartitionState<E>) -> bool {
    let (before, now) = (state.condition, state.node.membership(&state.registration));
    let log = &state.driver.log;
    // Such a log works, so it steps back only for a replica that may have more.
    // A leader that may have an old disk is compared with it first.
    let can_step_back = now.has_successor && (!now.is_uncompared || state.replica.is_leader());
    let lost = log.first_loss().filter(|_| can_step_back);
    let faulty = log.faulty().first().map(|range| range.from);
    let faulty = faulty.into_iter().chain(lost).min();
    let report = (state.condition).review(&state.replica, faulty, state.config.compacts(), now);
    state.node.report(state.id, &state.registration, report);
    state.condition != before
}

/// A transaction whose marker was damaged would stay open after its records are deleted.
pub(crate) fn hidden_transactions<E: Env>(state: &PartitionState<E>) -> Option<Input> {
    let end = state.driver.log.contents().deleted_damage_end();
    let (oldest, _) = state.replica.producers().open_transactions().next()?;
    (oldest.is_before(end)).then_some(Input::DamageDeleted { end })
}

/// The leader has answered the fetch with which a damaged log tries whether it can be copied again.
pub(crate) fn trial_answered<E: Env>(
    state: &mut PartitionState<E>,
    asked: FetchPosition,
    answer: LeaderAnswer,
    records: Bytes,
) -> Result<(), ErrorCode> {
    let last = Batches::new(records).last().transpose();
    let last = last.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
    let sent = last.map(|last| last.header().next_offset());
    if let Some(cut) = (state.condition).trial_answered(&state.replica, asked, answer, sent) {
        sometimes!(Uncommon: "a damaged log is copied from the leader again");
        tracing::warn!(
            event = "log_repairing",
            topic = &*state.topic,
            partition = state.id.partition.0,
            "repairing a damaged log: the records from the damage on are copied from the leader again"
        );
        // A leader sends the producers of deleted batches only to a log that starts anew.
        let anew = (state.driver.log.lost_producers()).map(|_| Cut::Restart { at: Offset(0) });
        state.cut.get_or_insert(anew.unwrap_or(cut));
    }
    Ok(())
}
