//! The offsets of a share group: which partitions have one, and requests to set and delete them.

use protocol::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, Str,
};
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Uuid};

use super::describe_group::find;
use super::{GroupRequest, With};
use crate::coordinator::GroupCoordinator;
use crate::incremental::{Draft, Group};
use crate::share::{Job, Purpose, Share};

/// The partitions that have state. An unknown group has none.
#[derive(Clone, Debug, PartialEq)]
pub struct ListSharePartitions {
    pub group_id: Str,
}

impl Ask<GroupCoordinator> for ListSharePartitions {
    type Answer = Result<Vec<(Uuid, Vec<i32>)>, ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        let group = find::<Share>(&with, &self.group_id);
        with.out.answer(to, Ok(partitions_with_state(group.ok())));
    }
}

pub(super) fn partitions_with_state(group: Option<&Group<Share>>) -> Vec<(Uuid, Vec<i32>)> {
    let topics = group.iter().flat_map(|it| it.shared.values());
    let topics = topics.flat_map(|it| &it.initialized_topics);
    topics
        .map(|it| (it.topic_id, it.partitions.clone()))
        .collect()
}

impl GroupRequest for ListSharePartitions {
    fn group_id(&self) -> Option<&Str> {
        Some(&self.group_id)
    }

    fn refusal(
        &self,
    ) -> impl FnOnce(ErrorCode) -> Result<Vec<(Uuid, Vec<i32>)>, ErrorCode> + Send + use<> {
        Err
    }
}

/// Both requests are answered when the share coordinators have done their part.
macro_rules! change {
    ($(#[$doc:meta])* $name:ident($request:ident) -> $response:ident, $act:ident, $purpose:ident, may_create: $may_create:literal) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name(pub $request);

        impl Ask<GroupCoordinator> for $name {
            type Answer = $response;

            fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
                let request = &self.0;
                let act = |draft: &mut Draft<'_, Share>| draft.$act(request);
                match Draft::administer(&mut with, &request.group_id, $may_create, act) {
                    Ok((work, response)) => Job::start(&mut with, work, Purpose::$purpose(to, response)),
                    Err(refusal) => {
                        let mut response = self.refusal()(refusal.code);
                        response.error_message = Some(refusal.message);
                        with.out.answer(to, response);
                    }
                }
            }
        }

        impl GroupRequest for $name {
            const PASSES_SEAL: bool = true;

            fn group_id(&self) -> Option<&Str> {
                Some(&self.0.group_id)
            }

            fn refusal(&self) -> impl FnOnce(ErrorCode) -> $response + Send + use<> {
                |error| $response {
                    error_code: error.0,
                    error_message: crate::demand::explain(error).or(Some(Str::from_static(error.message()))),
                    ..Default::default()
                }
            }
        }
    };
}

change! {
    /// AlterShareGroupOffsets (key 91).
    AlterShareOffsets(AlterShareGroupOffsetsRequest) -> AlterShareGroupOffsetsResponse,
    alter_offsets, Alter, may_create: true
}

change! {
    /// DeleteShareGroupOffsets (key 92).
    DeleteShareOffsets(DeleteShareGroupOffsetsRequest) -> DeleteShareGroupOffsetsResponse,
    delete_offsets, DeleteOffsets, may_create: false
}
