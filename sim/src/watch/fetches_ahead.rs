//! Finds a follower that fetches ahead of its disk although its leader may not understand that.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::{FetchRequest, decode_response};
use world::tap::ConnectionId;

use crate::history::History;

/// The connections on which a leader has said that it takes reports.
#[derive(Default)]
pub(super) struct FetchesAhead(BTreeSet<ConnectionId>);

impl FetchesAhead {
    pub fn asked(&self, history: &History, on: ConnectionId, fetch: &FetchRequest) {
        let mut partitions = fetch.topics.iter().flat_map(|it| &it.partitions);
        if fetch.ottla_is_report || partitions.any(|it| it.ottla_held_offset < it.fetch_offset) {
            history.judge("R22", self.0.contains(&on), || {
                let follower = fetch.replica_state.replica_id;
                format!(
                    "node {follower} fetches ahead of its disk before its leader has allowed that"
                )
            });
        }
    }

    pub fn answered(&mut self, on: ConnectionId, frame: Bytes, version: i16) {
        if !self.0.contains(&on)
            && decode_response::<FetchRequest>(frame, version)
                .is_ok_and(|it| it.1.ottla_takes_reports)
        {
            self.0.insert(on);
        }
    }
}
