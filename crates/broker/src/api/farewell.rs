//! Makes a client ask another broker for metadata, if this one is cut off
//! (docs/decisions/0095-leaders-that-are-cut-off.md).
//!
//! Clients ask on a connection that they have, and open it again at once while they take this broker for
//! a leader. So one answer names no leader, and the next request ends the connection. A new connection
//! gets the usual answer, because this can be the last broker that runs.

use env::{Clock, Env};
use metadata::Image;
use protocol::ApiKey;
use protocol::metadata_response::MetadataResponseTopic;
use types::{ErrorCode, mutant};

use crate::context::Context;
use crate::rejections::{Closing, Reason};

#[derive(Default)]
pub(crate) struct Farewell {
    /// Whether the connection has had a request for the leader of a partition.
    needs_leaders: bool,
    /// Whether its last metadata have hidden a leader.
    has_begun: bool,
}

impl Farewell {
    pub fn note(&mut self, request: ApiKey) {
        self.needs_leaders |= matches!(
            request,
            ApiKey::PRODUCE
                | ApiKey::FETCH
                | ApiKey::LIST_OFFSETS
                | ApiKey::OFFSET_FOR_LEADER_EPOCH
                | ApiKey::SHARE_FETCH
        );
    }

    /// Takes the next step with an answer to Metadata.
    pub fn advance<E: Env>(
        &mut self,
        context: &Context<E>,
        image: &Image,
        topics: &mut [MetadataResponseTopic],
    ) -> Result<(), Closing> {
        let hides =
            self.needs_leaders && !mutant!("REP-cut-off/b") && hide_leaders(context, image, topics);
        if std::mem::replace(&mut self.has_begun, hides) && hides {
            let why = "this node is cut off from the others, and may name old leaders";
            return Err(Closing::new(Reason::CutOff, why));
        }
        Ok(())
    }
}

/// Returns whether this broker may have been replaced in any of these partitions.
fn hide_leaders<E: Env>(
    context: &Context<E>,
    image: &Image,
    topics: &mut [MetadataResponseTopic],
) -> bool {
    let (contacts, now) = (&context.replication.contacts, context.env.clock().mono());
    let mut hides = false;
    for topic in topics
        .iter_mut()
        .take_while(|_| contacts.lacks_controller(now))
    {
        let known = image
            .topic_by_id(topic.topic_id)
            .into_iter()
            .flat_map(|it| it.partitions.values());
        for (told, known) in topic.partitions.iter_mut().zip(known) {
            if known.leader == image.node_id() && contacts.may_be_replaced(now, known) {
                (told.error_code, told.leader_id) = (ErrorCode::LEADER_NOT_AVAILABLE.0, -1);
                hides = true;
            }
        }
    }
    hides
}
