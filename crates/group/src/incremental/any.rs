//! A group of any of these protocols, for the requests that treat them alike.

use std::collections::BTreeSet;

use protocol::leave_group_request::MemberIdentity;
use protocol::leave_group_response::MemberResponse;
use protocol::{OffsetCommitRequest, Str};
use types::{ErrorCode, TimestampMs};

use super::{Group, Protocol, Refusal};
use crate::consumer::Consumer;
use crate::record::Record;
use crate::requests::{Commit, With};
use crate::share::Share;
use crate::streams::Streams;

#[derive(Clone, Copy)]
pub(crate) enum AnyGroup<'a> {
    Consumer(&'a Group<Consumer>),
    Share(&'a Group<Share>),
    Streams(&'a Group<Streams>),
}

/// Passes each method on to the method of [`Group`] with the same name.
macro_rules! forward {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        pub fn $name(self, $($argument: $type),*) $(-> $result)? {
            match self {
                AnyGroup::Consumer(group) => group.$name($($argument),*),
                AnyGroup::Share(group) => group.$name($($argument),*),
                AnyGroup::Streams(group) => group.$name($($argument),*),
            }
        }
    )*};
}

impl<'a> AnyGroup<'a> {
    forward! {
        fn type_name() -> &'static str;
        fn size() -> usize;
        fn epoch() -> i32;
        fn assigned_at() -> TimestampMs;
        fn topics() -> Option<BTreeSet<&'a Str>>;
        fn deletion(group_id: &Str) -> Vec<Record>;
        fn validate_commit(request: &OffsetCommitRequest, commit: Commit) -> Result<(), ErrorCode>;
        fn validate_fetch(member_id: &str, epoch: i32) -> Result<(), ErrorCode>;
        fn activate(with: &mut With<'_>, group_id: &Str);
        fn expire(with: &mut With<'_>, group_id: &Str, member_id: &Str);
        fn leave(with: &mut With<'_>, group_id: &Str, who: &[MemberIdentity]) -> Result<Vec<MemberResponse>, Refusal>;
        fn check();
    }

    pub fn state_name(self, image: &metadata::Image) -> &'static str {
        match self {
            AnyGroup::Consumer(group) => group.state_name(),
            AnyGroup::Share(group) if group.size() > 0 => "Stable",
            AnyGroup::Share(_) => "Empty",
            AnyGroup::Streams(group)
                if group.size() > 0 && group.layout(image).obstacle.is_some() =>
            {
                "NotReady"
            }
            AnyGroup::Streams(group) => group.state_name(),
        }
    }
}

impl<P: Protocol> Group<P> {
    fn type_name(&self) -> &'static str {
        P::NAME
    }

    fn size(&self) -> usize {
        self.members.len()
    }

    fn topics(&self) -> Option<BTreeSet<&Str>> {
        P::topics(self)
    }

    fn deletion(&self, group_id: &Str) -> Vec<Record> {
        self.tombstones()
            .map(|change| P::record(group_id.clone(), change))
            .collect()
    }
}
