//! DescribeGroups: the members and assignments of a group.

use protocol::Str;
use protocol::describe_groups_response::DescribedGroup;
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::cause::short;
use crate::coordinator::{Found, GroupCoordinator};
use crate::incremental::{Group, Protocol};

/// Since this version, an unknown group is an error. Before, it is a group in the state `Dead`.
const VERSION_GROUP_ID_NOT_FOUND: i16 = 6;

/// DescribeGroups (key 15) for one group.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeGroup {
    pub version: i16,
    pub group_id: Str,
}

impl Ask<GroupCoordinator> for DescribeGroup {
    /// The host sets `authorized_operations`.
    type Answer = DescribedGroup;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let mut group = match with.core.view(with.soft, &self.group_id) {
            Some(group) => group.describe(),
            None => DescribedGroup {
                group_state: Str::from_static("Dead"),
                ..self.refusal()(ErrorCode::GROUP_ID_NOT_FOUND)
            },
        };
        if self.version >= VERSION_GROUP_ID_NOT_FOUND {
            group.error_message = message(&with, &self.group_id, "classic");
        } else {
            group.error_code = ErrorCode::NONE.0;
        }
        with.out.answer(to, group);
    }
}

impl GroupRequest for DescribeGroup {
    fn group_id(&self) -> Option<&Str> {
        Some(&self.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> DescribedGroup + Send + use<> {
        let group_id = self.group_id.clone();
        move |error| DescribedGroup {
            group_id,
            error_code: error.0,
            ..Default::default()
        }
    }
}

/// Finds a group that is not classic.
pub(super) fn find<'a, P: Protocol>(
    with: &With<'a>,
    group_id: &Str,
) -> Result<&'a Group<P>, ErrorCode> {
    match with.core.groups.get(group_id).and_then(P::of) {
        Some(group) => Ok(group),
        None if group_id.is_empty() => Err(ErrorCode::INVALID_GROUP_ID),
        None => Err(ErrorCode::GROUP_ID_NOT_FOUND),
    }
}

/// The message for a client that asks about a group of the type `wanted`: why there is none, or why
/// it has last rebalanced.
pub(super) fn message(with: &With<'_>, group_id: &Str, wanted: &str) -> Option<Str> {
    let group = with.core.find(with.soft, group_id);
    let (found, cause) = match &group {
        Some(Found::Classic(group)) => ("classic", group.cause()),
        Some(Found::Incremental(group)) => (
            group.type_name(),
            with.soft
                .live
                .get(group_id)
                .and_then(|live| live.cause.as_ref()),
        ),
        None => return Some(short(&format!("Group {group_id} not found."))),
    };
    if found != wanted {
        return Some(short(&format!("Group {group_id} is not a {wanted} group.")));
    }
    cause.map(|cause| cause.describe(with.now))
}
