//! How a copy ends. The controller switches a topic when its leaders have closed all partitions.

use broker::links::CopyState;
use metadata::links::{FAILOVER_GAP, Fence, Linked, Progress};
use partition::{CopyEnd, Drain, ProducerState};
use types::{NextOffset, Wall, mutant};

use super::batches;
use super::partition::{Cursor, Halt, Leader, await_commit};
use super::wire::Route;

/// How long the end of the source must stand if its fence is not exact.
const STAND_MS: i64 = 2_000;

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
        let has_open =
            cursor.state.stable_end() < end && !mutant!("link-promotes-an-open-transaction");
        let copy = CopyEnd {
            end,
            agreed_in: route.leader_epoch,
            expects_more: has_open || self.copy.is_forwarding(),
        };
        let (_, source) = self.ask_ends(linked, route).await?;
        let stand_ms = if topic.fence == Fence::Seal {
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
        let progress = Progress {
            end: Some(end),
            source_end: Some(end),
            is_closed: true,
            ..linked.progress.next()
        };
        self.note(progress).await.and(Err(Halt::Again))
    }

    /// Notes where the copy ends, aborts its open transactions, and skips [`FAILOVER_GAP`] offsets.
    pub(super) async fn close_for_failover(
        &self,
        state: &CopyState,
        mut progress: Progress,
    ) -> Result<(), Halt> {
        let (status, now) = (&self.copy.status, self.copy.site().wall());
        let end = progress.end.unwrap_or(state.log_end);
        if progress.end.is_none() {
            progress = Progress {
                end: Some(end),
                source_end: status.source_end(),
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
        }
        let (none, next) = (ProducerState::default(), NextOffset(end.0 + FAILOVER_GAP));
        let producers = match mutant!("link-fails-over-with-an-open-transaction") {
            true => &none,
            false => &state.producers,
        };
        // An earlier leader may have appended all of these batches, or the first few.
        let bridge =
            batches::bridge(producers, state.log_end, next, now.into()).unwrap_or_default();
        await_commit(self.order(state.log_end, bridge, true).await?.committed).await?;
        let closed = Progress {
            is_closed: true,
            ..progress.next()
        };
        self.note(closed).await
    }
}
