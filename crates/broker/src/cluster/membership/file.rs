//! A node compares its file with the cluster's values of the [`metadata::configs::AGREED_KEYS`].

use env::Env;
use flow::wait::within;
use metadata::Image;
use metadata::configs::agreed::{Agreement, Conflict};
use quorum::Status;
use types::BrokerId;

use crate::cluster::ClusterView;

/// How long a start waits for its file to take effect. Each broker must send a heartbeat in this time.
const SETTLE_MS: i64 = 5_000;

/// Waits until the cluster knows this node's file and has acted on it, and logs what does not hold.
pub(crate) async fn announce<E: Env>(cluster: &ClusterView<E>) {
    let is_settled = |image: &Image| {
        let voters = voters(cluster);
        let owes_report = voters.contains(&cluster.config.node_id)
            && (voters.len() > 1 || has_other_brokers(image))
            && !is_registered(cluster, image);
        !owes_report && !Agreement::all(image, &voters).any(|it| it.is_about_to_change())
    };
    let mut images = cluster.image.clone();
    let settled = images.wait_for(|image| is_settled(image));
    within(&cluster.env, SETTLE_MS, settled).await;
    for Conflict { key, what, next } in conflicts(cluster) {
        tracing::warn!(event = "config_overruled", key, "{what}; next: {next}");
    }
}

pub(crate) fn conflicts<E: Env>(cluster: &ClusterView<E>) -> Vec<Conflict> {
    let (image, voters) = (cluster.image(), voters(cluster));
    let all = Agreement::all(&image, &voters);
    all.filter_map(|it| it.conflict()).collect()
}

/// Other brokers learn from the registration of the only voter what its file says.
pub(super) fn has_other_brokers(image: &Image) -> bool {
    image.brokers().any(|it| it.id != image.node_id())
}

/// Whether the image has the registration of this process as a controller.
pub(super) fn is_registered<E: Env>(cluster: &ClusterView<E>, image: &Image) -> bool {
    (image.controllers()).any(|it| it.incarnation_id == cluster.incarnation_id)
}

fn voters<E: Env>(cluster: &ClusterView<E>) -> Vec<BrokerId> {
    let Status { voters, .. } = &*cluster.controller.quorum.status.borrow();
    voters.iter().map(|it| it.id).collect()
}
