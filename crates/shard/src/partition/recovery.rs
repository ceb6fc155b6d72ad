//! Summarises what the recovery of the logs found. Each start logs one line.

use std::ops::AddAssign;

use env::{Clock, Disk};
use tokio::sync::{mpsc, oneshot};
use types::Mono;

use crate::message::ShardMessage;

/// What recovery found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// All opened logs, including new ones.
    pub logs: u64,
    /// Logs that were not closed cleanly.
    pub unclean: u64,
    /// Bytes of incomplete batches that were cut off.
    pub torn_bytes: u64,
    /// Ranges of damaged records.
    pub damaged: u64,
    /// Group coordinators that have loaded their state.
    pub coordinators: u64,
    /// Their groups.
    pub groups: u64,
}

impl Tally {
    pub fn of_log(found: &storage::recovery::Recovered) -> Tally {
        Tally {
            logs: 1,
            unclean: u64::from(!found.clean),
            torn_bytes: found.torn_bytes,
            damaged: found.faulty.len() as u64,
            ..Tally::default()
        }
    }

    pub fn of_coordinator(groups: usize) -> Tally {
        Tally {
            coordinators: 1,
            groups: groups as u64,
            ..Tally::default()
        }
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Tally) {
        self.logs += other.logs;
        self.unclean += other.unclean;
        self.torn_bytes += other.torn_bytes;
        self.damaged += other.damaged;
        self.coordinators += other.coordinators;
        self.groups += other.groups;
    }
}

/// Waits until the shards have opened all logs of the start, and logs a summary.
pub async fn log_recovery<C: Clock, D: Disk>(
    clock: C,
    began: Mono,
    metadata: Tally,
    shards: Vec<mpsc::Sender<ShardMessage<D>>>,
) {
    let mut asked = Vec::with_capacity(shards.len());
    for shard in &shards {
        let (reply, tally) = oneshot::channel();
        // A shard stops only when the node stops.
        let _ = shard.send(ShardMessage::Recovered(reply)).await;
        asked.push(tally);
    }
    drop(shards);
    let mut all = metadata;
    for tally in asked {
        let Ok(tally) = tally.await else {
            return;
        };
        all += tally;
    }
    tracing::info!(
        logs = all.logs,
        unclean = all.unclean,
        torn_bytes = all.torn_bytes,
        damaged_ranges = all.damaged,
        coordinators = all.coordinators,
        groups = all.groups,
        ms = clock.mono().since(began).as_millis() as u64,
        "{}",
        if all.unclean == 0 {
            "all logs are open"
        } else {
            "all logs are open, after a stop that was not clean"
        }
    );
}
