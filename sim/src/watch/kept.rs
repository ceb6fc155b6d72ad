//! Checks that a follower has copied the committed records that it has cut off (R26).

use env::Seen;
use records::Batches;
use storage::format::names::KEPT_SUFFIX;
use types::TopicPartition;
use world::{SeenAt, World};

use crate::history::History;
use crate::oracles::log::show;
use crate::scenario::node_id;

pub(super) fn judge(world: &World, history: &History, at: TopicPartition, event: &SeenAt) {
    let (Seen::LogOpened { log_end, .. }, id) = (event.seen, node_id(event.node.index())) else {
        return;
    };
    let Some(from) = history.take_owed_copy(id, at, log_end) else {
        return;
    };
    let name = format!(
        "-{}.{:032x}.{}-",
        at.partition.0,
        u128::from_be_bytes(at.topic_id.0),
        from.0
    );
    let files = world.files(event.node).into_keys();
    let mut segments = files.filter(|it| it.contains(&name) && it.contains(KEPT_SUFFIX));
    let bytes = segments
        .next()
        .and_then(|it| world.durable_bytes(event.node, it.as_ref()));
    let first = bytes.and_then(|it| Batches::new(it).next()?.ok());
    let is_kept = first.is_some_and(|it| it.header().next_offset() > from);
    let is_excused = !history.lock().has_sound_log(id, at);
    history.judge("R26", is_kept || is_excused, || {
        format!(
            "{} on node {} has lost its committed records from {} on",
            show(at),
            id.0,
            from.0
        )
    });
}
