//! Reports jumps of the wall clock, and stores them for the next start ([`storage::ClockJumps`]).
//!
//! The file is overwritten in place, so it needs no room on a full disk. If it is damaged, the next start
//! believes its clock.

use std::io;

use env::{Clock, Disk, Env, File, OpenOptions, SyncKind};
use flow::wait::pause;
use storage::Logs;
use types::Mono;

use crate::config::Limits;

const FILE: &str = "clock";
const CHECK_MS: i64 = 1_000;
/// The stored time must be well within the downtime that a start believes.
const STORE_MS: i64 = 300_000;
/// Smaller jumps count, too, but are not worth a warning.
const REPORTED_MS_MIN: i64 = 10_000;

/// Call this before anything expires.
pub(crate) async fn restore<E: Env>(env: &E, logs: &Logs<E::Disk>, limits: &Limits) {
    let stored = storage::format::files::read_whole(env.disk(), &logs.path().join(FILE)).await;
    let stored = stored.ok().flatten().unwrap_or_default();
    logs.clock_jumps().restore(env.clock(), &stored);
    if limits.believes_clock {
        logs.clock_jumps().switch_off();
    }
}

pub(crate) async fn run<E: Env>(env: E, logs: Logs<E::Disk>) {
    let (clock, jumps) = (env.clock(), logs.clock_jumps());
    // The jumps of this process, and the gap before its start.
    let started = clock.mono();
    let recent_ms = || {
        jumps.lead_ms(
            clock,
            clock.mono().since(started).as_millis() as i64 + STORE_MS,
        )
    };
    let (mut reported_ms, mut stored_ms, mut store_at) = (0, 0, Mono(0));
    let mut options = OpenOptions::CREATE;
    loop {
        let lead_ms = recent_ms();
        let by_ms = lead_ms - std::mem::replace(&mut reported_ms, lead_ms);
        if by_ms >= REPORTED_MS_MIN {
            tracing::warn!(
                event = "clock_jumped",
                seconds = by_ms / 1_000,
                "the clock is ahead of the time that this node has seen pass, so records and offsets expire \
                 later than it says: if the date of this machine is wrong, correct it"
            );
        }
        if lead_ms != stored_ms || clock.mono() >= store_at {
            match store(&env, &logs, options).await {
                Ok(()) => options.create = false,
                Err(error) => tracing::debug!(%error, "cannot store the time"),
            }
            (stored_ms, store_at) = (lead_ms, clock.mono().after_ms(STORE_MS));
        }
        pause(&env, CHECK_MS).await;
    }
}

async fn store<E: Env>(env: &E, logs: &Logs<E::Disk>, options: OpenOptions) -> io::Result<()> {
    let file = env.disk().open(&logs.path().join(FILE), options).await?;
    let bytes = logs.clock_jumps().encode(env.clock());
    file.write_at(0, vec![bytes]).await?;
    file.sync(SyncKind::Data).await
}
