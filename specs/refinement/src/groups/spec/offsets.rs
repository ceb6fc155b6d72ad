//! The actions that may delete a committed offset.

use group::OffsetAndMetadata;

/// What is known of an offset before its tombstone.
#[derive(Debug)]
pub struct Usage<'a> {
    pub offset: Option<&'a OffsetAndMetadata>,
    pub has_members: bool,
    pub is_subscribed: bool,
    /// Whether a classic group rebalances. Then its next subscriptions are unknown.
    pub is_rebalancing: bool,
    /// Whether an open transaction has written a new offset.
    pub is_pending: bool,
    /// The time from which its retention counts.
    pub unused_since: Option<i64>,
}

#[derive(Debug)]
pub enum Action {
    DeleteOffset,
    DeleteGroup,
    DeleteTopic,
    Expire { retention_ms: i64 },
}

impl Usage<'_> {
    pub fn allows(&self, action: &Action, wall_ms: i64) -> Result<(), String> {
        match *action {
            Action::DeleteOffset => {
                guard!(!self.is_subscribed, "a member subscribes to the topic");
            }
            Action::DeleteGroup => {
                guard!(!self.has_members, "the group has members");
            }
            Action::DeleteTopic => {}
            Action::Expire { retention_ms } => {
                guard!(
                    !self.is_subscribed && !self.is_rebalancing,
                    "a member may need the offset"
                );
                guard!(!self.is_pending, "an open transaction commits a new offset");
                let own_end = self
                    .offset
                    .map(|it| it.expire_timestamp.0)
                    .filter(|at| *at != -1);
                let end = own_end.or(self.unused_since.map(|at| at.saturating_add(retention_ms)));
                guard!(
                    end.is_some_and(|end| wall_ms >= end),
                    "the clock shows {wall_ms}, and the offset lasts until {end:?}"
                );
            }
        }
        Ok(())
    }
}
