//! Share groups (KIP-932): members that read the same partitions together.
//!
//! `incremental` has the epochs and the members. Nobody owns a partition, so a member gets its whole
//! target at once. The group has no committed offsets: its progress is in `__share_group_state`, and
//! a partition is assigned only when its state there is initialised (`topics`, `work`).
//!
//! A share group never expires, and never becomes a group of another type.

mod assignor;
mod heartbeat;

mod offsets;
mod topics;
mod work;

pub(crate) mod records;

use std::collections::BTreeSet;

use metadata::names::SHARE_GROUP_ID_BYTES_MAX;
use protocol::offset_commit_request::OffsetCommitRequestTopic;
use protocol::{ShareGroupMemberMetadataValue, ShareGroupStatePartitionMetadataValue, Str};
use types::Uuid;

use crate::incremental::{Change, Group, Protocol, Refusal, require};
use crate::record::Record;
use crate::stored::StoredGroup;

pub(crate) use assignor::ASSIGNOR;
pub(crate) use offsets::delete_group;
pub(crate) use work::{Job, Purpose};
pub use work::{StateStep, StateWork, StateWorkDone};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Share;

type Member = ShareGroupMemberMetadataValue;

impl Protocol for Share {
    const NAME: &'static str = "share";

    /// A topic id and a partition.
    type Unit = (Uuid, i32);
    type Member = Member;
    /// There is one, with an empty key.
    type Shared = ShareGroupStatePartitionMetadataValue;

    fn of(stored: &StoredGroup) -> Option<&Group<Share>> {
        stored.share.as_deref()
    }

    fn record(group_id: Str, change: Change<Share>) -> Record {
        Record::Share { group_id, change }
    }

    fn instance_id(_: &Member) -> Option<&Str> {
        None
    }

    fn rebalance_timeout_ms(_: &Member) -> i32 {
        0
    }

    fn is_free(_: &Group<Share>, _: &Str, _: &(Uuid, i32)) -> bool {
        true
    }

    fn committers(
        _: &Group<Share>,
    ) -> impl Fn(&OffsetCommitRequestTopic, i32) -> Option<(Uuid, i32)> {
        |_, _| None
    }

    fn topics(group: &Group<Share>) -> Option<BTreeSet<&Str>> {
        Some(group.subscribed_topics())
    }
}

fn check_group_id(group_id: &str) -> Result<(), Refusal> {
    require(
        group_id.len() <= SHARE_GROUP_ID_BYTES_MAX,
        "The id of a share group may have at most 255 bytes.",
    )
}

impl Group<Share> {
    fn subscribed_topics(&self) -> BTreeSet<&Str> {
        let members = self.members.values();
        members.flat_map(|it| &it.subscribed_topic_names).collect()
    }
}
