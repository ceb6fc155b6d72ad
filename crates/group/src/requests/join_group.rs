//! JoinGroup: a client wants to become a member.

use protocol::{JoinGroupRequest, JoinGroupResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::ErrorCode;

use super::{GroupRequest, With};
use crate::classic::{ClassicGroup, Join, member_protocols};
use crate::consumer::Consumer;
use crate::coordinator::GroupCoordinator;
use crate::incremental::{AnyGroup, Draft};
use crate::record::{GroupMetadata, Record};

/// The largest number of protocols of a member. Normal clients have a few.
const PROTOCOLS_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq)]
pub struct JoinGroup {
    pub version: i16,
    /// The name that the client gives itself. The member id starts with it.
    pub client_id: Str,
    /// The address of the client for DescribeGroups, such as `/10.0.0.1`.
    pub client_host: Str,
    pub request: JoinGroupRequest,
}

impl Ask<GroupCoordinator> for JoinGroup {
    type Answer = JoinGroupResponse;

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        if let Err(error) = self.try_join(&mut with, to) {
            with.out.answer(to, self.refusal()(error));
        }
    }
}

impl JoinGroup {
    fn try_join(&self, with: &mut With<'_>, to: ReplyTo<Self>) -> Result<(), ErrorCode> {
        let core = with.core;
        let join = &self.request;
        let timeouts = core.config.session_timeout_ms_min..=core.config.session_timeout_ms_max;
        if join.group_id.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        if !timeouts.contains(&join.session_timeout_ms) {
            return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
        }
        if join.protocols.len() > PROTOCOLS_MAX {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let group_id = &join.group_id;
        let join = Join {
            to,
            version: self.version,
            client_id: &self.client_id,
            client_host: &self.client_host,
            request: join,
        };
        match core
            .incremental(group_id)
            .filter(|group| group.size() > 0 || matches!(group, AnyGroup::Share(_)))
        {
            Some(AnyGroup::Consumer(_)) => {
                join_consumer_group(with, &join);
                return Ok(());
            }
            Some(AnyGroup::Share(_) | AnyGroup::Streams(_)) => {
                return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
            }
            None => {}
        }
        if !with.soft.groups.contains_key(group_id) {
            let group = empty_group(with, join.request)?;
            assert_eq!(group.size(), 0, "a group with members is live");
            with.soft.groups.insert(group_id.detached(), group);
        }
        let mut rng = with
            .soft
            .rng
            .take()
            .expect("activate comes before the first request");
        core.with_classic(with.soft, with.now, group_id, with.out, |group, turn| {
            group.join(turn, &mut rng, &join);
        });
        with.soft.rng = Some(rng);
        Ok(())
    }
}

/// The classic group that a first member joins. It replaces an empty group of another type.
fn empty_group(with: &mut With<'_>, join: &JoinGroupRequest) -> Result<ClassicGroup, ErrorCode> {
    let group_id = join.group_id.detached();
    let stored = with.core.groups.get(&group_id);
    let other = with.core.incremental(&group_id);
    if (stored.is_none() || other.is_some()) && !join.member_id.is_empty() {
        return Err(ErrorCode::UNKNOWN_MEMBER_ID);
    }
    let Some(other) = other else {
        return Ok(ClassicGroup::from_log(
            group_id,
            stored.and_then(|it| it.metadata.as_ref()),
        ));
    };
    let value = Some(GroupMetadata::empty(other.epoch(), with.now));
    let group = ClassicGroup::from_log(group_id.clone(), value.as_ref());
    with.out.records.extend(other.deletion(&group_id));
    with.out.record(Record::GroupMetadata { group_id, value });
    Ok(group)
}

fn join_consumer_group(with: &mut With<'_>, join: &Join<'_>) {
    let request = join.request;
    let is_new = request.member_id.is_empty();
    let member_id = if is_new {
        with.soft.new_member_id(join.name())
    } else {
        request.member_id.detached()
    };
    let response = if is_new && join.needs_member_id() {
        refused_join(join.version, ErrorCode::MEMBER_ID_REQUIRED, member_id)
    } else {
        let member = join.member(member_id, member_protocols(&request.protocols));
        let joined = Draft::<Consumer>::decide(with, &request.group_id, |draft| {
            draft.classic_join(&member, &request.protocol_type, is_new)
        });
        match joined {
            Ok(response) => shape_join(join.version, response),
            Err(refusal) => refused_join(join.version, refusal.code, Str::new()),
        }
    };
    with.out.answer(join.to, response);
}

impl GroupRequest for JoinGroup {
    const JOINS: bool = true;

    fn group_id(&self) -> Option<&Str> {
        Some(&self.request.group_id)
    }

    fn refusal(&self) -> impl FnOnce(ErrorCode) -> JoinGroupResponse + Send + use<> {
        let (version, member_id) = (self.version, self.request.member_id.detached());
        move |error| refused_join(version, error, member_id)
    }
}

pub(crate) fn refused_join(version: i16, error: ErrorCode, member_id: Str) -> JoinGroupResponse {
    shape_join(
        version,
        JoinGroupResponse {
            error_code: error.0,
            generation_id: -1,
            member_id,
            ..Default::default()
        },
    )
}

/// Before version 7 the protocol cannot be null, so it is an empty name. Without this, static
/// members with different versions got stuck (KAFKA-14422).
pub(crate) fn shape_join(version: i16, mut response: JoinGroupResponse) -> JoinGroupResponse {
    if version < 7 {
        response.protocol_name.get_or_insert_default();
        response.protocol_type = None;
    } else if response
        .protocol_name
        .as_ref()
        .is_some_and(|name| name.is_empty())
    {
        response.protocol_name = None;
    }
    response
}
