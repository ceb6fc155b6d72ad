//! A group of the classic protocol.
//!
//! The coordinator has a [`ClassicGroup`] for each group with members, or with member ids that have
//! not joined yet. This state is lost when the leader of the partition changes. The new leader
//! restores the last completed generation from the log ([`ClassicGroup::from_log`]), and the
//! members join again.
//!
//! ```text
//!                 a member joins                      every member has (re)joined,
//!          Empty ----------------> PreparingRebalance or time is up ----------------> CompletingRebalance
//!            ^                      |   ^          ^                                    |            |
//!            +----------------------+   |          +------------------------------------+            |
//!             no member is left         |           a member joins, leaves or is silent              |
//!                                       |                                                            v
//!                                       +--------------------------------------------------------- Stable
//!                                         a member joins, leaves or is silent     the leader sends SyncGroup
//! ```
//!
//! The group is written to the log when it becomes `Stable` or `Empty`, and when a static member is
//! replaced in `Stable`. So in these two states, the group is the same as in the log: see
//! [`ClassicGroup::check`].
//!
//! `tests/transcripts` compares it with Apache Kafka 4.3.1. There are these deliberate differences:
//! * If a member sends a second JoinGroup or SyncGroup, the first one gets error 27. Kafka does not
//!   answer it. The SyncGroup of a removed member gets error 25.
//! * If a member id that has not joined yet leaves, a stable group does not rebalance.
//! * A group that has only such member ids is not written to the log. It disappears when they
//!   expire.
//! * An empty group waits for more members only as long as they keep coming.
//! * If a static member returns, the group shows the data of the new client.
//! * A new member id that is used with a `group.instance.id` is unknown (25). Kafka answers with an
//!   internal error (-1).
//!
//! **Source**: Kafka's `ClassicGroup` and `GroupMetadataManager`; KIP-62, 134, 345, 394, 429, 559,
//! 800, 814.

mod footprint;
mod group;
mod join;
mod member;
mod rebalance;
mod session;
mod sync;
mod view;

pub(crate) use group::ClassicGroup;
pub(crate) use join::{Join, new_member_id};
pub(crate) use member::{ClassicMember, member_protocols};
pub use view::{ClassicView, MemberView};

use types::Now;

use crate::config::GroupConfig;
use crate::requests::Out;
use crate::timers::Timers;

/// A state of the classic protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupState {
    /// No members. The group can have offsets, and member ids that have not joined yet.
    Empty,
    /// JoinGroup requests wait until every member has sent one.
    PreparingRebalance,
    /// SyncGroup requests wait until the leader has sent the assignment.
    CompletingRebalance,
    /// Every member has its assignment or can request it.
    Stable,
}

impl GroupState {
    pub(crate) fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
        }
    }
}

/// The context in which a group handles a request or a timer.
pub(crate) struct Turn<'a> {
    pub config: &'a GroupConfig,
    pub now: Now,
    pub timers: &'a mut Timers,
    pub out: &'a mut Out,
}
