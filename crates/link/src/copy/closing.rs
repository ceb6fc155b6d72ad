//! How a copy ends. The controller switches a topic when its leaders have closed all partitions.

use broker::links::CopyState;
use metadata::links::{Discard, FAILOVER_GAP, Linked, LinkedTopic, Lockout, Progress};
use partition::{CopyEnd, Drain};
use types::{LeaderEpoch, NextOffset, Wall, sometimes};

use super::partition::{Cursor, Halt, Leader, await_commit, refused_here};
use super::wire::Route;
use super::{batches, commits};

/// How long the end of the source must stand if its lockout is not exact.
const STAND_MS: i64 = 2_000;
/// A failover looks for the last record in so many offsets before the open transactions.
const TAIL_OFFSETS: i64 = 200;
/// And in no more than so many in all.
const TAIL_OFFSETS_MAX: i64 = 100_000;

impl Leader {
    /// In a promotion, the source has just agreed with the copy, and has sent nothing.
    pub(super) async fn drain(
        &self,
        cursor: &mut Cursor,
        linked: &Linked,
        route: Route,
    ) -> Result<(), Halt> {
        let (end, topic) = (cursor.state.log_end, &linked.topic);
        if cursor.drain.0 != topic.attempt {
            cursor.drain = (topic.attempt, Drain::default());
        }
        self.copy.status.reach(end).await;
        let has_open = cursor.state.stable_end() < end;
        let copy = CopyEnd {
            end,
            agreed_in: route.leader_epoch,
            expects_more: has_open || self.copy.is_forwarding(),
        };
        let (_, source) = self.ask_ends(linked, route, None).await?;
        let stand_ms = if topic.lockout == Lockout::Seal {
            0
        } else {
            STAND_MS
        };
        if !cursor
            .drain
            .1
            .observe(self.copy.site().now(), source, copy, stand_ms)
        {
            return Ok(());
        }
        sometimes!(Rare: "a copy is drained, and not yet closed");
        let progress = Progress {
            end: Some(end),
            source_end: Some(end),
            is_closed: true,
            ..linked.progress.next()
        };
        self.note(progress).await.and(Err(Halt::Again))
    }

    /// Has the replicas cut off the commits after the recovery point. Returns whether the copy is split instead.
    async fn discard_unsettled(
        &self,
        state: &CopyState,
        topic: &LinkedTopic,
        progress: &Progress,
    ) -> Result<bool, Halt> {
        let (site, id) = (self.copy.site(), self.copy.id);
        let image = site.host.image();
        let Some(settled) = image.settled_end(id) else {
            return Ok(false);
        };
        let found = commits::first(site, id, settled, state.log_end).await;
        let Some(from) = found.map_err(refused_here)?.map(|it| it.end_before()) else {
            return Ok(false);
        };
        if topic.terms.keeps_all || !image.can_discard(id, from) {
            return Ok(!topic.is_gone);
        }
        tracing::warn!(event = "link_discarded", partition = %self.copy.at, from = from.0, to = state.log_end.0,
            "a failover discards the records after the recovery point");
        sometimes!(Rare: "a failover is about to discard records");
        let progress = Progress {
            // The controller chooses the epoch. With it, the task of this copy starts again.
            discard: Some(Discard {
                from,
                epoch: LeaderEpoch(0),
            }),
            source_end: progress.source_end.max(Some(state.log_end)),
            ..progress.next()
        };
        self.note(progress).await.and(Err(Halt::Again))
    }

    /// Notes where the copy ends, aborts its open transactions, and skips [`FAILOVER_GAP`] offsets.
    pub(super) async fn close_for_failover(
        &self,
        state: &CopyState,
        topic: &LinkedTopic,
        mut progress: Progress,
    ) -> Result<(), Halt> {
        let (status, now) = (&self.copy.status, self.copy.site().wall());
        let end = progress.end.unwrap_or(state.log_end);
        if progress.end.is_none() {
            let is_split = self.discard_unsettled(state, topic, &progress).await?;
            let tail = (state.stable_end().0 - TAIL_OFFSETS).max(end.0 - TAIL_OFFSETS_MAX);
            let tail = NextOffset(tail.max(state.log_start.0).min(end.0));
            let gap_from = commits::end_of_records(self.copy.site(), self.copy.id, tail, end).await;
            progress = Progress {
                end: Some(end),
                is_split,
                gap_from: gap_from.ok(),
                stable_end: Some(state.stable_end()),
                source_end: status.source_end().max(progress.source_end),
                current_at: (status.behind_ms().map(|it| Wall(now.0 - it))).or(progress.current_at),
                may_skip: progress.may_skip && status.behind_ms().is_none(),
                aborted: state
                    .producers
                    .open_transactions()
                    .map(|(_, id)| id)
                    .collect(),
                ..progress.next()
            };
            self.note(progress.clone()).await?;
            sometimes!(Rare: "a failover has noted the end of a copy");
        }
        let next = NextOffset(end.0 + FAILOVER_GAP);
        // An earlier leader may have appended all of these batches, or the first few.
        let bridge =
            batches::bridge(&state.producers, state.log_end, next, now.into()).unwrap_or_default();
        await_commit(self.order(state.log_end, bridge, true).await?.committed).await?;
        sometimes!(Rare: "a failover has skipped its offsets, and not yet closed the copy");
        let closed = Progress {
            is_closed: true,
            ..progress.next()
        };
        self.note(closed).await
    }
}
