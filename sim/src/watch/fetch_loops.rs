//! Finds a follower and a leader that exchange empty fetches without a pause.

use std::collections::BTreeMap;

use protocol::FetchRequest;
use protocol::fetch_request::FetchTopic;
use world::tap::ConnectionId;

use crate::history::History;

/// News of the leader can end a few waits in a row, and the first pauses after an error are short.
const REPEATS_MAX: u32 = 30;
const WINDOW_MS: u64 = 100;

#[derive(Default)]
pub(super) struct FetchLoops {
    connections: BTreeMap<ConnectionId, Repeated>,
    /// When each follower last fetched from a new position.
    moved_ms: BTreeMap<i32, u64>,
}

/// Fetches from the same positions.
#[derive(Default)]
struct Repeated {
    topics: Vec<FetchTopic>,
    catch_up_bytes: i32,
    since_ms: u64,
    times: u32,
}

impl FetchLoops {
    pub fn asked(&mut self, history: &History, on: ConnectionId, now_ms: u64, fetch: FetchRequest) {
        let (follower, wait_ms) = (fetch.replica_state.replica_id, fetch.max_wait_ms as u64);
        if follower < 0 || wait_ms == 0 {
            return;
        }
        let last = self.connections.entry(on).or_default();
        let has_moved = !fetch.topics.is_empty() && fetch.topics != last.topics;
        // While its other connection catches up, each sync changes this limit.
        let limit = fetch.ottla_catch_up_bytes;
        let has_reason = std::mem::replace(&mut last.catch_up_bytes, limit) != limit
            && self.moved_ms.get(&follower) > Some(&last.since_ms);
        if has_moved || has_reason || now_ms >= last.since_ms + wait_ms.min(WINDOW_MS) {
            (last.since_ms, last.times) = (now_ms, 0);
        }
        if has_moved {
            last.topics = fetch.topics;
            self.moved_ms.insert(follower, now_ms);
        }
        last.times += 1;
        history.judge("V22", last.times <= REPEATS_MAX, || {
            let (times, took_ms) = (last.times, now_ms - last.since_ms);
            format!("node {follower} sends the same fetch {times} times in {took_ms} ms, although each may wait for {wait_ms} ms")
        });
    }
}
