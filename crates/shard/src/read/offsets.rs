//! Finds offsets and the ends of leader epochs, in the local log and before it.

use env::Env;
use storage::read::time_lookup::Search;
use tier::{Part, TieredSearch, TimeGoal};
use types::{ErrorCode, LeaderEpoch, NextOffset, Offset};

use super::plan::read_error;
use crate::message::{EpochAnswer, EpochQuery, OffsetFound, OffsetQuery, OffsetSpec};
use crate::state::PartitionState;

/// Finds an offset for ListOffsets.
pub(crate) fn look_up<E: Env>(
    state: &PartitionState<E>,
    query: &OffsetQuery,
) -> Result<OffsetFound<E::Disk>, ErrorCode> {
    let epoch = query.current_leader_epoch;
    let known = |offset, leader_epoch| OffsetFound::Known {
        offset,
        timestamp: -1,
        leader_epoch,
    };
    if let Some((offset, leader_epoch)) = end_of_tier(state, query.spec) {
        state.replica.check_leader(epoch)?;
        return Ok(known(offset.0, leader_epoch));
    }
    let end = state.replica.latest_offset(query.isolation.into(), epoch)?;
    if !query.accepts_stale && state.is_cut_off() {
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    let (log, decompressed_bytes_max) =
        (&state.driver.log, state.node.config.decompressed_bytes_max);
    let (goal, search) = match query.spec {
        OffsetSpec::Latest => return Ok(known(end.0, state.replica.leader_epoch())),
        OffsetSpec::MaxTimestamp => {
            let plan = log
                .reads()
                .offset_of_max_timestamp(end, decompressed_bytes_max);
            (
                TimeGoal::Latest,
                plan.map(|it| Search::MaxTimestamp(Box::new(it))),
            )
        }
        OffsetSpec::At(time) => {
            let plan = log
                .reads()
                .offset_for_timestamp(time, end, decompressed_bytes_max);
            (
                TimeGoal::Since(time),
                plan.map(|it| Search::Timestamp(Box::new(it))),
            )
        }
        // The bucket has no records of this partition.
        _ => return Ok(known(-1, LeaderEpoch::NONE)),
    };
    search_tiers(state, goal, search.map_err(|error| read_error(&error))?)
}

/// The offset and the leader epoch for those kinds of ListOffsets that name an end of a tier.
fn end_of_tier<E: Env>(
    state: &PartitionState<E>,
    spec: OffsetSpec,
) -> Option<(Offset, LeaderEpoch)> {
    let local_start = state.replica.log_start();
    let offset = match (spec, state.head()) {
        (OffsetSpec::Earliest, _) => state.log_start(),
        (OffsetSpec::EarliestLocal, _) => state.log_start().max(local_start),
        (OffsetSpec::LatestTiered, Some(head)) if head.precedes(local_start) => {
            return Some((head.end.last()?, head.last_epoch));
        }
        (OffsetSpec::EarliestPendingUpload, Some(head)) => head.next_upload(local_start)?,
        _ => return None,
    };
    let epoch = match offset < local_start {
        // A client can do without the epoch, so it does not wait for the bucket.
        true => tiered_epoch_at(state, offset).unwrap_or(LeaderEpoch::NONE),
        false => (state.replica.epochs().epoch_at(offset)).unwrap_or(state.replica.leader_epoch()),
    };
    Some((offset, epoch))
}

fn tiered_epoch_at<E: Env>(state: &PartitionState<E>, offset: Offset) -> Option<LeaderEpoch> {
    let part = Part::manifest(state.id, state.head()?.manifest?);
    let manifest = state.node.config.tiers.as_ref()?.cache.manifest(part, None);
    manifest.ok()?.epochs.epoch_at(offset)
}

/// Extends a search of the local log to the records before it.
fn search_tiers<E: Env>(
    state: &PartitionState<E>,
    goal: TimeGoal,
    local: Search<E::Disk>,
) -> Result<OffsetFound<E::Disk>, ErrorCode> {
    let merged_end = state.head().map_or(Offset(0), |it| it.merged_end());
    let offsets = state.log_start()..state.replica.log_start().max(merged_end);
    let (Some(head), Some(tiers), false) =
        (state.head(), &state.node.config.tiers, offsets.is_empty())
    else {
        return Ok(OffsetFound::Search(local));
    };
    if offsets.end > head.end.position() {
        return Err(ErrorCode::KAFKA_STORAGE_ERROR);
    }
    let search = TieredSearch {
        cache: tiers.cache.clone(),
        partition: state.id,
        head: *head,
        offsets,
        goal,
        decompressed_bytes_max: state.node.config.decompressed_bytes_max,
    };
    Ok(OffsetFound::Tiered(local, Box::new(search)))
}

/// Finds the end of a leader epoch.
pub(crate) fn epoch_end<E: Env>(state: &PartitionState<E>, query: &EpochQuery) -> EpochAnswer {
    let ended = state
        .replica
        .end_offset_for_leader_epoch(query.current_leader_epoch, query.leader_epoch);
    match ended {
        // The records of the source end where the copy does. Until the switch, that is open.
        Ok(_) if state.is_epoch_of_source(query.leader_epoch) => {
            let linked =
                (state.registration.linked.as_ref()).filter(|it| it.topic.phase.is_switched());
            EpochAnswer {
                leader_epoch: query.leader_epoch,
                end_offset: linked
                    .and_then(|it| it.progress.end)
                    .unwrap_or(NextOffset(i64::MAX)),
                ..EpochAnswer::failed(query.index, ErrorCode::NONE)
            }
        }
        Ok(Some(end)) => EpochAnswer {
            index: query.index,
            error: ErrorCode::NONE,
            leader_epoch: end.epoch,
            end_offset: end.end,
            manifest: manifest_with_epoch(state, query.leader_epoch),
        },
        Ok(None) if state.is_cut_off() => {
            EpochAnswer::failed(query.index, ErrorCode::NOT_LEADER_OR_FOLLOWER)
        }
        Ok(None) => EpochAnswer::failed(query.index, ErrorCode::NONE),
        Err(error) => EpochAnswer::failed(query.index, error),
    }
}

/// The manifest, if it knows better than the local log where `epoch` ends.
fn manifest_with_epoch<E: Env>(state: &PartitionState<E>, epoch: LeaderEpoch) -> Option<Part> {
    let is_older = (state.replica.epochs().entries().first()).is_some_and(|it| epoch < it.epoch);
    let has_older = state.log_start() < state.replica.log_start();
    let index = state.head()?.manifest.filter(|_| is_older && has_older)?;
    Some(Part::manifest(state.id, index))
}
