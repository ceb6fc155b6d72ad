//! Idle producers expire.

use env::Env;
use partition::Input;
use types::{Mono, NextOffset, ProducerId};

use crate::state::PartitionState;

/// A trim keeps a producer for so long, because it may still retry. By default, clients give up after five minutes at most.
const TRIMMED_IDLE_MS_MIN: i64 = 600_000;

pub(crate) struct Expiry {
    /// The ages of the log's batches count up to this time.
    aged_at: Mono,
}

impl Expiry {
    pub fn new(now: Mono) -> Expiry {
        Expiry { aged_at: now }
    }

    /// Tells the log how much time has passed. Returns whether it stores that.
    pub fn age<E: Env>(&mut self, state: &mut PartitionState<E>) -> bool {
        let (now, has_producers) = (state.node.now(), !state.replica.producers().is_empty());
        let elapsed_ms = now.mono.since(self.aged_at).as_millis() as i64;
        self.aged_at = now.mono;
        let after_ms = expiration_ms(state);
        (state.driver.log)
            .maintenance()
            .age(elapsed_ms, after_ms, has_producers, now.wall)
    }
}

/// The input that checks a part of the producers, and the first producer of the next part.
pub(crate) fn check<E: Env>(
    state: &PartitionState<E>,
    from: Option<ProducerId>,
) -> (Input, Option<ProducerId>) {
    let (from, after_ms) = (from.unwrap_or(ProducerId(0)), expiration_ms(state));
    let old = state.driver.log.mark_of_age(after_ms);
    let input = Input::ExpireProducers {
        from,
        after_ms,
        old,
    };
    (input, state.replica.producers().step_after(from))
}

/// The input that takes over the expired end of the leader, or the one that the log has stored.
pub(crate) fn take_over<E: Env>(state: &PartitionState<E>, end: NextOffset) -> Option<Input> {
    let reached = end.min(state.replica.log_end());
    (reached > state.replica.expired_end()).then_some(Input::ExpiredBefore { end })
}

/// Passes an expired end that the replica has taken over to the log.
pub(crate) fn keep<E: Env>(state: &mut PartitionState<E>, end: NextOffset) {
    let (reached, log) = (end.min(state.replica.log_end()), &mut state.driver.log);
    if reached > log.expired_end() {
        log.maintenance().set_expired_end(reached);
        // Before that, a follower that restarts still copies from the leader.
        if reached == end {
            log.maintenance().store_expired_end();
        }
    }
}

fn expiration_ms<E: Env>(state: &PartitionState<E>) -> i64 {
    let image = state.node.config.replication.image();
    let config = image.broker_config();
    let trimmed_ms = config.client_state_trim_before.map_or(i64::MAX, |before| {
        (state.node.now().wall.0.saturating_sub(before.0)).max(TRIMMED_IDLE_MS_MIN)
    });
    trimmed_ms.min(config.producer_id_expiration_ms.into())
}
