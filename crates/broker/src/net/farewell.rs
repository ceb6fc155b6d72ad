//! Makes a client ask another broker for metadata, if this one is cut off
//! (docs/internals/replication.md).
//!
//! Clients ask on a connection that they have, and open it again at once while they take this broker for
//! a leader. So one answer names no leader, and the next request ends the connection. A new connection
//! gets the usual answer, because this can be the last broker that runs.
//!
//! Some clients keep a connection only for metadata. So do tools, which need the names of the leaders.
//! Such a connection is only closed after some seconds. Any broker closes it if it may name old leaders.

use metadata::Image;
use protocol::ApiKey;
use protocol::metadata_response::MetadataResponseTopic;
use shard::Replication;
use types::{ErrorCode, Mono};

use crate::cluster::membership::neighbours::Neighbours;
use crate::guard::rejections::{Closing, Reason};

const PATIENCE_MS: i64 = 3_000;

#[derive(Default)]
pub(crate) struct Farewell {
    /// Whether the connection has had a request for the leader of a partition.
    needs_leaders: bool,
    /// A member of a group can take a closed connection for the end of its generation.
    has_member: bool,
    /// From then on, a doubtful answer ends the connection.
    ends_at: Option<Mono>,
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
        self.has_member |= matches!(
            request,
            ApiKey::JOIN_GROUP
                | ApiKey::HEARTBEAT
                | ApiKey::CONSUMER_GROUP_HEARTBEAT
                | ApiKey::SHARE_GROUP_HEARTBEAT
                | ApiKey::STREAMS_GROUP_HEARTBEAT
        );
    }

    /// Takes the next step with an answer to Metadata.
    pub fn advance(
        &mut self,
        replication: &Replication,
        neighbours: &Neighbours,
        now: Mono,
        image: &Image,
        topics: &mut [MetadataResponseTopic],
    ) -> Result<(), Closing> {
        let contacts = &replication.contacts;
        if !contacts.lacks_controller(now) {
            self.ends_at = None;
            return Ok(());
        }
        let ends_at = self.ends_at;
        let may_doubt_others = !self.needs_leaders && !self.has_member;
        // A leader that answers as usual has probably not been replaced.
        let silent = neighbours.silent(replication, now, image);
        let is_behind = contacts.has_missed_an_election() || neighbours.have_fenced_me(now, image);
        let is_stale = |leader: i32| is_behind || silent.contains(&leader);
        for topic in topics {
            let known = image
                .topic_by_id(topic.topic_id)
                .into_iter()
                .flat_map(|it| it.partitions.values());
            for (told, known) in topic.partitions.iter_mut().zip(known) {
                let is_doubtful = match known.leader == image.node_id() {
                    true => contacts.may_be_replaced(now, known),
                    false => may_doubt_others && is_stale(known.leader.0),
                };
                if !is_doubtful {
                    continue;
                }
                if ends_at.is_some_and(|at| at <= now) {
                    let why = "this node is cut off from the others, and may name old leaders";
                    return Err(Closing::new(Reason::CutOff, why));
                }
                if self.needs_leaders {
                    (told.error_code, told.leader_id) = (ErrorCode::LEADER_NOT_AVAILABLE.0, -1);
                    self.ends_at = Some(now);
                } else {
                    self.ends_at = ends_at.or(Some(now.after_ms(PATIENCE_MS)));
                }
            }
        }
        Ok(())
    }
}
