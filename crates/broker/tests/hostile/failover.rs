//! A group coordinator that replays its log after an election.

use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::{FindCoordinatorRequest, Str};
use types::ErrorCode;

use crate::cluster::Cluster;
use crate::coordinator::{commit_of, committed_in, what_is_committed};

/// Broker 2 has just begun to load the offset 7. It must open a file for that, and waits there.
fn while_loading() -> Cluster {
    let mut cluster = Cluster::new(&[("offsets.topic.num.partitions", "1")]);
    let offsets = Str::from("__consumer_offsets");
    cluster.create("orders", &[1]);
    let find = FindCoordinatorRequest {
        key: Str::from("g"),
        ..Default::default()
    };
    cluster.ask(1, find, 3);
    cluster.wait(1_000);
    cluster.reassign(&offsets, &[1]);
    cluster.wait(1_000);
    cluster.ask(1, commit_of(7), 8);
    cluster.reassign(&offsets, &[1, 2]);
    cluster.wait(1_000);
    cluster.world.kill(cluster.nodes[2]);
    cluster.world.start(cluster.nodes[2]);
    cluster.wait(15_000);
    cluster.descriptors[2].stick(true);
    cluster.reassign(&offsets, &[2]);
    cluster.wait(100);
    cluster
}

fn committed(cluster: &mut Cluster) -> Result<i64, ErrorCode> {
    committed_in(&cluster.ask(2, what_is_committed(), 8))
}

#[test]
pub fn a_request_waits_a_second_for_a_coordinator_that_loads() {
    let mut cluster = while_loading();
    let began = cluster.now_ms();
    assert_eq!(
        committed(&mut cluster),
        Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
    );
    assert!((1_000..1_100).contains(&(cluster.now_ms() - began)));
    cluster.descriptors[2].stick(false);
    assert_eq!(committed(&mut cluster), Ok(7));
}

#[test]
pub fn a_topic_that_was_replaced_meanwhile_has_no_offsets() {
    let mut cluster = while_loading();
    let delete = DeleteTopicsRequest {
        topic_names: vec![Str::from("orders")],
        ..Default::default()
    };
    assert_eq!(cluster.ask(1, delete, 5).responses[0].error_code, 0);
    cluster.wait(2_000);
    cluster.create("orders", &[1]);
    cluster.descriptors[2].stick(false);
    assert_eq!(committed(&mut cluster), Ok(-1));
}

#[test]
pub fn stable_offsets_wait_until_the_followers_have_confirmed_the_coordinator() {
    let mut cluster = while_loading();
    cluster.descriptors[2].stick(false);
    cluster.reassign(&"__consumer_offsets".into(), &[2, 3]);
    cluster.wait(1_000);
    cluster.world.stall_disk(cluster.nodes[3], 500_000_000);
    for require_stable in [false, true] {
        let (mut request, began) = (what_is_committed(), cluster.now_ms());
        request.require_stable = require_stable;
        assert_eq!(committed_in(&cluster.ask(2, request, 8)), Ok(7));
        assert_eq!(cluster.now_ms() - began > 400, require_stable);
    }
    let listed = cluster.ask(2, protocol::ListGroupsRequest::default(), 4);
    assert_eq!(listed.groups.len(), 1);
}
