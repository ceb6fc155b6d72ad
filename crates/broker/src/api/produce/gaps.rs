//! Only the current leader may tell a producer that its sequence has a gap.
//!
//! A replaced leader lacks the batches that its successor has taken. Its `OUT_OF_ORDER_SEQUENCE_NUMBER`
//! would end a correct producer, which only has to find the new leader.

use env::Env;
use metadata::Image;
use types::TopicPartition;

use crate::cluster::ClusterView;
use crate::cluster::confirmation::{Led, has_later_epoch};

/// Those of the partitions with `gaps` that may have had another leader since the `image` of their request.
pub(super) async fn doubtful<E: Env, T>(
    cluster: &ClusterView<E>,
    image: &Image,
    mut gaps: Vec<(TopicPartition, T)>,
) -> Vec<(TopicPartition, T)> {
    let epoch_of = |(id, _): &(TopicPartition, T)| {
        let partition = image.registration(*id)?;
        Some((*id, partition.leader_epoch))
    };
    let led: Led = gaps.iter().filter_map(epoch_of).collect();
    let doubtful = cluster.confirmation.doubtful(cluster, &led).await;
    let now = cluster.image();
    let is_replaced = |id| {
        led.get(&id)
            .is_some_and(|it| has_later_epoch(&now, id, *it))
    };
    gaps.retain(|(id, _)| doubtful.contains(id) || is_replaced(*id));
    gaps
}
