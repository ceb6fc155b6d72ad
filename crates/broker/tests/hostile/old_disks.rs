//! A disk that returns from a snapshot, after all nodes have lost power.

use protocol::Str;
use records::Batches;
use storage::format::names::KEPT_SUFFIX;
use types::ErrorCode;
use world::{Leaves, World};

use crate::answers::produce;
use crate::cluster::Cluster;

const BEFORE: i64 = 3;
const ALL: i64 = 6;

struct Story {
    cluster: Cluster,
    topic: Str,
}

impl Story {
    /// All nodes are down. Node 3 is the only eligible one, and its disk has the first records only.
    fn after_a_restore(min_isr: &str) -> Story {
        let mut cluster = Cluster::new(&[]);
        let topic = cluster.create("orders", &[1, 2, 3]);
        cluster.set(Some(&topic), "min.insync.replicas", min_isr);
        let mut story = Story { cluster, topic };
        story.append(0..BEFORE);
        let restore = story.snapshot(3);
        story.append(BEFORE..ALL);
        for node in 1..=3 {
            story.cluster.wait(3_000);
            let machine = story.cluster.nodes[node];
            story
                .cluster
                .world
                .lose_power_leaving(machine, Leaves::Nothing);
            story.cluster.wait(15_000);
        }
        restore(&mut story.cluster.world);
        story
    }

    fn snapshot(&mut self, node: usize) -> impl FnOnce(&mut World) + use<> {
        self.cluster.world.kill(self.cluster.nodes[node]);
        let restore = self.cluster.world.snapshot_disk(self.cluster.nodes[node]);
        self.start(&[node]);
        restore
    }

    fn start(&mut self, nodes: &[usize]) {
        for node in nodes {
            self.cluster.world.start(self.cluster.nodes[*node]);
        }
        self.cluster.wait(15_000);
    }

    fn append(&mut self, offsets: std::ops::Range<i64>) {
        self.cluster.wait(1_000);
        for offset in offsets {
            let (leader, _) = self.cluster.leader_and_isr(&self.topic);
            let answer = self.cluster.ask(leader, produce(&self.topic, 10), 12);
            let answer = &answer.responses[0].partition_responses[0];
            assert_eq!(
                (ErrorCode(answer.error_code), answer.base_offset),
                (ErrorCode::NONE, offset)
            );
        }
    }

    /// The offsets of the records that a node has kept aside.
    fn kept(&self, node: usize) -> Vec<i64> {
        let (world, machine) = (&self.cluster.world, self.cluster.nodes[node]);
        let files = world.files(machine).into_keys();
        let segments = files.filter(|it| it.contains(KEPT_SUFFIX));
        let batches = segments
            .flat_map(|it| Batches::new(world.durable_bytes(machine, it.as_ref()).unwrap()));
        batches
            .map(|it| it.unwrap().header().base_offset.0)
            .collect()
    }
}

#[test]
fn an_old_disk_does_not_win_against_a_running_replica() {
    let mut story = Story::after_a_restore("1");
    story.start(&[3, 1]);
    assert_eq!(story.cluster.leader_and_isr(&story.topic), (1, vec![1, 3]));
    story.append(ALL..ALL + 1);
    assert!(story.kept(1).is_empty());
}

#[test]
fn a_fuller_replica_takes_over_while_nothing_new_is_committed() {
    for min_isr in ["1", "2"] {
        let mut story = Story::after_a_restore(min_isr);
        story.start(&[3]);
        assert_eq!(story.cluster.leader_and_isr(&story.topic), (3, vec![3]));
        story.start(&[1]);
        assert_eq!(story.cluster.leader_and_isr(&story.topic), (1, vec![1, 3]));
        story.append(ALL..ALL + 1);
        assert!(story.kept(1).is_empty());
    }
}

#[test]
fn both_tails_stay_if_the_old_disk_has_committed_records_of_its_own() {
    let mut story = Story::after_a_restore("1");
    story.start(&[3]);
    story.append(BEFORE..BEFORE + 1);
    story.start(&[1, 2]);
    assert_eq!(
        story.cluster.leader_and_isr(&story.topic),
        (3, vec![1, 2, 3])
    );
    story.append(BEFORE + 1..BEFORE + 2);
    for node in [1, 2] {
        assert_eq!(story.kept(node), Vec::from_iter(BEFORE..ALL));
    }
}
