//! Probes for supervisors and load balancers. They name no topic and no other node.
//!
//! The monitor is missing until the node has found its cluster's id and read its metadata log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use axum::response::Response;
use broker::Roles;
use broker::monitor::ReplicaSample;
use metadata::PartitionRegistration;
use metadata::findings::Trouble;
use serde_json::json;
use types::BrokerId;

use broker_tokio::Monitor;

const NO_CONTROLLER: &str = "the node knows no active controller";

/// Fails only if a restart could help.
pub(super) async fn live(monitor: Option<&Arc<dyn Monitor>>, is_stopping: bool) -> Response {
    match monitor {
        Some(monitor) if !is_stopping && !monitor.is_alive().await => {
            failed("a shard does not answer")
        }
        _ => passed(),
    }
}

pub(super) async fn started(monitor: Option<&Arc<dyn Monitor>>) -> Response {
    let Some(monitor) = monitor else {
        return failed("the node looks for its cluster, or reads its metadata log");
    };
    if monitor.has_started() {
        return passed();
    }
    let replicas = monitor.replicas().await.unwrap_or_default();
    match replicas
        .iter()
        .filter(|it| it.1 == ReplicaSample::Opening)
        .count()
    {
        0 if monitor.knows_controller() => failed("the node registers, or copies the metadata"),
        0 => failed(NO_CONTROLLER),
        left => failed(&format!(
            "{} of {} logs are open",
            replicas.len() - left,
            replicas.len()
        )),
    }
}

/// With `has_caught_up`, all replicas of the node must have been in sync once. A later lag does not count, because
/// all nodes could have one, and then a load balancer would have none left. For the same reason, a broker stays
/// ready while all controllers are down.
pub(super) fn ready(
    monitor: Option<&Arc<dyn Monitor>>,
    is_stopping: bool,
    has_caught_up: Option<&AtomicBool>,
) -> Response {
    let Some(monitor) = monitor.filter(|it| it.has_started()) else {
        return failed("the node is starting");
    };
    let (image, config) = (monitor.image(), monitor.config());
    let is_broker = config.cluster.roles != Roles::Controller;
    // A node with a full or slow disk still serves consumers, and the requests that make room.
    let troubles = monitor.disk_troubles();
    let has = |trouble| (troubles.iter()).any(|it| it.is_needed && it.trouble == trouble);
    let obstacles = [
        (is_stopping, "the node is stopping"),
        (has(Trouble::Failed), "a disk of the node has failed"),
        (has(Trouble::ReadOnly), "a disk of the node is read-only"),
        (
            has(Trouble::Hangs) || monitor.is_withdrawn(),
            "the disk of the node hangs",
        ),
        (
            !*monitor.are_logs_open().borrow(),
            "the node is opening its logs",
        ),
        (!is_broker && !monitor.knows_controller(), NO_CONTROLLER),
        (
            is_broker && !image.is_active(config.node_id),
            "the node is fenced",
        ),
        (
            is_broker && monitor.is_isolated(),
            "the node is cut off from the cluster",
        ),
        (
            is_broker && image.is_drained(config.node_id),
            "the node is drained",
        ),
    ];
    if let Some((_, reason)) = obstacles.iter().find(|(applies, _)| *applies) {
        return failed(reason);
    }
    if let Some(has_caught_up) = has_caught_up.filter(|it| !it.load(Ordering::Relaxed)) {
        let mut partitions = image.topics().flat_map(|it| it.partitions.values());
        // Without a leader, there is nothing to catch up with.
        if partitions.any(|it| it.leader.0 >= 0 && is_behind(it, config.node_id)) {
            return failed("replicas of the node are catching up");
        }
        has_caught_up.store(true, Ordering::Relaxed);
    }
    passed()
}

/// Whether the node has a replica of the partition that is not in sync. One that a move is adding does not count.
pub(crate) fn is_behind(partition: &PartitionRegistration, node: BrokerId) -> bool {
    partition.replicas.contains(&node)
        && !partition.isr.contains(&node)
        && !partition.adding_replicas.contains(&node)
}

fn passed() -> Response {
    http::json(StatusCode::OK, &json!({ "status": "ok" }))
}

fn failed(reason: &str) -> Response {
    http::json(
        StatusCode::SERVICE_UNAVAILABLE,
        &json!({ "status": "unavailable", "reason": reason }),
    )
}
