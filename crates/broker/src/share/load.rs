//! Reads the state of a share partition, and compares it with the log.
//!
//! An unclean election, a repair or an old disk can shorten a log. New records then get offsets that the group
//! has finished. So the state names the leader that has written it, and holds only up to the end of that
//! leader's epoch in this log.

use env::{Clock, Env};
use shard::{Isolation, OffsetSpec};
use share::Writer;
use share::coordinator::{NO_START, Read, State};
use types::{ErrorCode, LeaderEpoch, Offset};

use super::log::Log;
use super::services::ShareServices;
use super::settings::GroupSettings;
use super::state;

pub(super) struct Loaded {
    pub state: State,
    /// This leader.
    pub writer: Writer,
    /// Set if the state went beyond the log: its old start offset, and the offset from which it is forgotten.
    pub truncated: Option<(Offset, Offset)>,
    /// Set if no leader has written the state since a reset.
    pub log_start: Option<Offset>,
}

/// Also chooses the start offset, if the state has none.
pub(super) async fn load<E: Env>(
    services: &ShareServices<E>,
    read: Read,
) -> Result<Loaded, ErrorCode> {
    let mut state = state::ask(&services.coordinators, read.clone()).await?;
    let epoch = read.leader_epoch;
    let log = Log {
        services,
        partition: read.key.partition,
        isolation: Isolation::Uncommitted,
        leader_epoch: Some(epoch),
    };
    let before = match epoch.0 {
        ..=0 => None,
        _ => log.epoch_end(LeaderEpoch(epoch.0 - 1)).await?,
    };
    let writer = Writer {
        epoch,
        epoch_start: before.map_or(Offset(i64::MAX), |(_, end)| end),
    };
    let (mut truncated, mut log_start) = (None, None);
    if state.start_offset == NO_START {
        state.start_offset = choose_start(&log, &read).await?;
    } else {
        // After a reset, the state holds up to the end of the log.
        let last = state.notes.writer.unwrap_or(writer);
        if let Some((found, end)) = log.epoch_end(last.epoch).await? {
            let (start, end) = (state.start_offset, last.common_end(found, end));
            truncated = state.truncate(end).then_some((start, end));
        }
        if state.notes.writer.is_none() {
            log_start = log.offset_of(OffsetSpec::Earliest).await?;
        }
    }
    Ok(Loaded {
        state,
        writer,
        truncated,
        log_start,
    })
}

async fn choose_start<E: Env>(log: &Log<'_, E>, read: &Read) -> Result<Offset, ErrorCode> {
    let group = GroupSettings {
        image: &log.services.cluster.image(),
        group_id: &read.key.group_id,
    };
    // The end is looked up first, so that a record that arrives during a search by time is not skipped.
    let end = log.offset_of(OffsetSpec::Latest).await?;
    let found = match group.reset(log.services.env.clock().wall()) {
        OffsetSpec::Latest => None,
        spec => log.offset_of(spec).await?,
    };
    found.or(end).ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)
}
