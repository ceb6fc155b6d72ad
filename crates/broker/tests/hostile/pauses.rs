//! A process stands still, and goes on (docs/internals/replication.md).

use crate::cluster::Cluster;

const SECOND_NS: u64 = 1_000_000_000;

#[test]
pub fn a_paused_controller_fences_only_the_broker_that_is_silent() {
    let mut cluster = Cluster::new(&[]);
    let topics = [("a", [1, 3]), ("b", [3, 1]), ("c", [2, 3])];
    let topics = topics.map(|(name, replicas)| cluster.create(name, &replicas));
    cluster.world.pause(cluster.nodes[0], 20 * SECOND_NS, true);
    cluster.world.pause(cluster.nodes[2], 99 * SECOND_NS, true);
    cluster.wait(26_000);
    assert_eq!(topics.map(|it| cluster.leader_and_isr(&it).0), [1, 3, 3]);
}
