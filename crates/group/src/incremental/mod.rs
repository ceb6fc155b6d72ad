//! What consumer groups (KIP-848), streams groups (KIP-1071) and share groups (KIP-932) have in
//! common.
//!
//! The coordinator assigns *units*: partitions or tasks. There is no barrier. Three epochs follow
//! each other:
//!
//! 1. The **group epoch** rises when members, subscriptions or topics change.
//! 2. The assignor computes a *target* for each member. The **assignment epoch** becomes the group
//!    epoch.
//! 3. With its heartbeats, each member gives up what its target lacks. Then its **member epoch**
//!    becomes the assignment epoch, and it gets each new unit as soon as nobody else owns it.
//!
//! All of this is in the log (`group`), so a new coordinator continues where the old one stopped.
//! A decision changes a `draft` of the group, which is written whole or not at all.
//!
//! Invariants, see [`Group::check`]:
//! * group epoch >= assignment epoch >= member epoch
//! * No two members own the same partition or active task. A member owns a unit until it has
//!   confirmed the revocation, or is removed. Share groups have neither owners nor revocations.

mod any;
mod group;

mod draft;
mod membership;
mod reconcile;

pub(crate) mod balance;
pub(crate) mod codec;
mod live;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use protocol::Str;
use protocol::offset_commit_request::OffsetCommitRequestTopic;
use types::ErrorCode;

use crate::footprint::HeapBytes;
use crate::record::Record;
use crate::stored::StoredGroup;

pub(crate) use any::AnyGroup;
pub(crate) use draft::Draft;
pub use group::{Change, Current, Group, MemberState};
pub(crate) use live::{Live, Rebalance};
pub(crate) use membership::{Caller, JOIN_EPOCH};
pub(crate) use settings::{Fingerprint, Settings};

/// A type of group in which the coordinator assigns.
pub trait Protocol: Clone + Debug + Eq + 'static {
    /// The type in ListGroups, and the prefix of the group's settings.
    const NAME: &'static str;

    /// What is assigned.
    type Unit: Clone + Debug + Ord;
    /// What a member says about itself.
    type Member: Clone + Debug + Eq + HeapBytes;
    /// What members share: the topics of a regular expression, or a topology.
    type Shared: Clone + Debug + Eq + HeapBytes;

    fn of(stored: &StoredGroup) -> Option<&Group<Self>>;

    fn record(group_id: Str, change: Change<Self>) -> Record;

    fn instance_id(member: &Self::Member) -> Option<&Str>;

    fn rebalance_timeout_ms(member: &Self::Member) -> i32;

    /// The session timeout of a member that speaks the classic protocol. `None` for all others.
    fn classic_session_timeout_ms(_member: &Self::Member) -> Option<i32> {
        None
    }

    /// The key of what the group keeps only as long as such a member needs it.
    fn shared_key(_member: &Self::Member) -> Option<&Str> {
        None
    }

    /// Whether other members own nothing that keeps this member from owning `unit`.
    fn is_free(group: &Group<Self>, member_id: &Str, unit: &Self::Unit) -> bool;

    /// Returns a function that finds the unit whose owner commits the offsets of a partition.
    fn committers(
        group: &Group<Self>,
    ) -> impl Fn(&OffsetCommitRequestTopic, i32) -> Option<Self::Unit>;

    /// The topics that the members read. `None` while this is unknown.
    fn topics(group: &Group<Self>) -> Option<BTreeSet<&Str>>;
}

pub(crate) type Units<P> = BTreeSet<<P as Protocol>::Unit>;

/// The result of an assignor, by member id.
pub(crate) type Targets<P> = BTreeMap<Str, Units<P>>;

/// An error for a client, with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub code: ErrorCode,
    pub message: Str,
}

pub(crate) fn refuse<T>(code: ErrorCode, message: impl AsRef<str>) -> Result<T, Refusal> {
    Err(Refusal {
        code,
        message: crate::cause::short(message.as_ref()),
    })
}

/// Refuses an invalid request unless `is_valid`.
pub(crate) fn require(is_valid: bool, message: &str) -> Result<(), Refusal> {
    if is_valid {
        Ok(())
    } else {
        refuse(ErrorCode::INVALID_REQUEST, message)
    }
}
