//! Does what the patrol asks for: gives up the records that are deleted, and those that retention waits for.

use std::sync::Weak;

use env::{Env, Spawner};
use flow::wait::pause;
use shard::Unsynced;
use share::partition::{Input, LogRead, Rules};
use types::{Mono, Offset};

use super::{Done, Task};
use crate::share::log::{Found, Log, READ_BYTES};

/// A visit ends after this time, because an operator may have raised the retention. The patrol repeats it.
const VISIT_MS: i64 = 5_000;
/// The pause after a read that has found nothing.
const RETRY_MS: i64 = 100;

#[derive(Clone, Copy)]
pub(crate) struct Visit {
    /// The visit is about the state of this epoch.
    pub state_epoch: i32,
    pub log_start: Offset,
    /// Retention waits for the dead letters of the records before this offset.
    pub expires_before: Option<Offset>,
}

#[derive(Default)]
pub(super) struct Visits {
    /// With its end.
    current: Option<(Visit, Mono)>,
    pub is_reading: bool,
}

impl Visits {
    pub fn end(&self) -> Option<Mono> {
        self.current.map(|(_, end)| end)
    }
}

impl<E: Env> Task<E> {
    pub(super) fn begin_visit(&mut self, visit: Visit, now: Mono) {
        self.visits.current = Some((visit, now.after_ms(VISIT_MS)));
        if visit.state_epoch != self.state_epoch {
            self.look_for_reset();
        }
    }

    pub(super) fn follow_visit(&mut self, now: Mono) {
        self.visits.current.take_if(|(_, end)| *end <= now);
        let (Some((visit, _)), Some(core)) = (self.visits.current, &self.core) else {
            return;
        };
        if visit.state_epoch != self.state_epoch {
            return;
        }
        if core.deleted_end() < visit.log_start {
            self.step(Input::LogStart(visit.log_start));
        }
        let Some(before) = visit.expires_before else {
            self.visits.current = None;
            return;
        };
        let next = self.core.as_ref().and_then(|it| it.next_to_expire(before));
        if let Some(offset) = next.filter(|_| !self.visits.is_reading) {
            self.visits.is_reading = true;
            let (services, partition) = (self.services.clone(), self.key.partition);
            let (isolation, leader_epoch) = (self.isolation, self.leader_epoch);
            self.jobs.push(Box::pin(async move {
                let log = Log {
                    services: &services,
                    partition,
                    isolation,
                    leader_epoch,
                };
                let read = read_expiring(&log, offset).await;
                if read.is_none() {
                    pause(&services.env, RETRY_MS).await;
                }
                Done::Expiring(read)
            }));
        }
    }

    pub(super) fn finish_expiring(&mut self, read: Option<LogRead>) {
        self.visits.is_reading = false;
        let before = self.visits.current.and_then(|(it, _)| it.expires_before);
        if let Some((before, read)) = before.zip(read.as_ref()) {
            self.step(Input::Expire { before, read });
        }
    }
}

/// After a failure, retention goes on when its patience ends, and the next visit has the new start of the log.
async fn read_expiring<E: Env>(log: &Log<'_, E>, offset: Offset) -> Option<LogRead> {
    let services = log.services;
    let _turn = services.shares.file_reads.acquire().await;
    let found = log
        .read(offset, READ_BYTES, Weak::new(), Unsynced::Ignore)
        .await;
    let Ok(Found::Batches(chunks, aborted)) = found else {
        return None;
    };
    let bytes_max = services.cluster.config.limits.decompressed_bytes_max;
    let parse = move || LogRead::new(offset, &chunks, &aborted, &Rules::with_offsets(), bytes_max);
    let read = services.env.spawner().offload("share read", parse).await;
    read.has(offset).then_some(read)
}
