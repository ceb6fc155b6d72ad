//! Group coordinators whose log temporarily cannot be read or written.

use broker::Limits;
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{
    FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse, Str,
};
use types::ErrorCode;
use world::SimEnv;

use crate::site::{Site, Wire, frame, limits};

pub fn what_is_committed() -> OffsetFetchRequest {
    OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: Str::from("g"),
            topics: None,
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// The committed offset, -1 for none, or the error.
pub fn committed_in(answer: &OffsetFetchResponse) -> Result<i64, ErrorCode> {
    let group = &answer.groups[0];
    match ErrorCode(group.error_code) {
        ErrorCode::NONE => {
            let topic = group.topics.first();
            Ok(topic.map_or(-1, |topic| topic.partitions[0].committed_offset))
        }
        error => Err(error),
    }
}

async fn committed(wire: &mut Wire) -> Result<i64, ErrorCode> {
    let answer = wire.ask(&what_is_committed(), 8, 5_000).await;
    committed_in(&answer.expect("an answer"))
}

pub fn commit_of(offset: i64) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: Str::from("g"),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: Str::from("orders"),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                committed_metadata: Some(Str::from("m".repeat(4_000))),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// A client with a topic and a group coordinator.
async fn connect(env: &SimEnv) -> Wire {
    let wire = find_coordinator(env).await;
    wire.pause(1_000).await;
    wire
}

async fn find_coordinator(env: &SimEnv) -> Wire {
    let mut wire = Wire::connect(env).await;
    wire.create(&Str::from("orders"), 1).await;
    let request = FindCoordinatorRequest {
        coordinator_keys: vec![Str::from("g")],
        ..Default::default()
    };
    wire.ask(&request, 4, 5_000).await.expect("an answer");
    wire
}

#[test]
fn the_first_request_waits_for_the_new_log() {
    Site::new(limits(), &[]).client(|env| async move {
        assert_eq!(committed(&mut find_coordinator(&env).await).await, Ok(-1));
    });
}

pub async fn commit(wire: &mut Wire, request: OffsetCommitRequest) {
    let answer = wire.ask(&request, 8, 5_000).await;
    let answer = answer.expect("an answer");
    assert_eq!(answer.topics[0].partitions[0].error_code, 0);
}

#[test]
pub fn nine_megabytes_of_commits_are_compacted() {
    let mut site = Site::new(limits(), &[]);
    let size = site.client(|env| async move {
        let mut wire = connect(&env).await;
        for offset in 0..2_200 {
            commit(&mut wire, commit_of(offset)).await;
        }
        wire.pause(330_000).await;
        let all = protocol::DescribeLogDirsRequest { topics: None };
        let dirs = Wire::connect(&env).await.ask(&all, 4, 5_000).await.unwrap();
        let logs = dirs.results[0].topics.iter().flat_map(|it| &it.partitions);
        logs.map(|it| it.partition_size).sum::<i64>()
    });
    assert!(size < 10_000, "{size}");
    site.kill_and_start();
    let found = site.client(|env| async move { committed(&mut Wire::connect(&env).await).await });
    assert_eq!(found, Ok(2_199));
}

const COMMITS: i64 = 40;

/// The answers about a group's last commit, soon after a start with an unreadable log, and later.
pub fn told_of_the_last_commit() -> [Result<i64, ErrorCode>; 2] {
    let small_segments = Limits {
        segment_bytes_max: 16 << 10,
        ..limits()
    };
    let mut site = Site::new(small_segments, &[]);
    site.client(|env| async move {
        let mut wire = connect(&env).await;
        for offset in 0..COMMITS {
            commit(&mut wire, commit_of(offset)).await;
        }
        assert_eq!(committed(&mut wire).await, Ok(COMMITS - 1));
    });
    let files = site.descriptors.clone();
    files.fail_second_reads_of("__consumer_offsets");
    site.kill_and_start();
    let told = site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.pause(300).await;
        let at_first = committed(&mut wire).await;
        wire.pause(300_000).await;
        [at_first, committed(&mut wire).await]
    });
    assert!(files.failed_reads() > 0);
    told
}

pub const READ_AGAIN: [Result<i64, ErrorCode>; 2] =
    [Err(ErrorCode::NOT_COORDINATOR), Ok(COMMITS - 1)];

#[test]
fn a_log_that_cannot_be_read_is_read_again() {
    assert_eq!(told_of_the_last_commit(), READ_AGAIN);
}

/// The answers about a commit before it is durable (if any), and after.
pub fn told_of_a_commit_under_way() -> [Option<Result<i64, ErrorCode>>; 2] {
    let mut site = Site::new(limits(), &[("offsets.commit.timeout.ms", "60000")]);
    let mut first = site.client(|env| async move {
        let mut wire = connect(&env).await;
        commit(&mut wire, commit_of(1)).await;
        wire
    });
    site.stall_disk(30_000);
    site.client(|env| async move {
        assert!(first.send(&frame(&commit_of(2), 8)).await);
        let mut second = Wire::connect(&env).await;
        second.pause(1_000).await;
        let early = second.ask(&what_is_committed(), 8, 5_000).await;
        let early = early.map(|answer| committed_in(&answer));
        let answer = first.answer::<OffsetCommitRequest>(8, 60_000).await;
        assert!(answer.is_some());
        let late = match early {
            None => second.answer::<OffsetFetchRequest>(8, 60_000).await,
            Some(_) => second.ask(&what_is_committed(), 8, 60_000).await,
        };
        [early, late.map(|answer| committed_in(&answer))]
    })
}

pub const TOLD_WHEN_DURABLE: [Option<Result<i64, ErrorCode>>; 2] = [None, Some(Ok(2))];

#[test]
fn what_is_read_was_committed() {
    assert_eq!(told_of_a_commit_under_way(), TOLD_WHEN_DURABLE);
}

#[test]
pub fn a_load_misses_no_tombstone() {
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("log.cleaner.backoff.ms", "100"),
        ("log.cleaner.min.cleanable.ratio", "0"),
        ("log.cleaner.delete.retention.ms", "1"),
        ("log.cleaner.min.compaction.lag.ms", "60000"),
    ];
    let small_segments = Limits {
        segment_bytes_max: 16 << 10,
        ..limits()
    };
    let mut site = Site::new(small_segments, &settings);
    site.client(|env| async move {
        let other = |n: i32| OffsetCommitRequest {
            group_id: format!("o{n}").into(),
            ..commit_of(1)
        };
        let mut wire = connect(&env).await;
        commit(&mut wire, commit_of(1)).await;
        for n in 0..600 {
            commit(&mut wire, other(n)).await;
        }
        let delete = protocol::DeleteGroupsRequest {
            groups_names: vec!["g".into()],
        };
        wire.ask(&delete, 2, 5_000).await.unwrap();
        assert_eq!(committed(&mut wire).await, Ok(-1));
        // These become old enough one by one, so several passes run during the load.
        for n in 600..1_200 {
            commit(&mut wire, other(n)).await;
            wire.pause(15).await;
        }
        wire.pause(40_000).await;
    });
    let first_segment = "/data/__consumer_offsets-0/00000000000000000000.log";
    *site.descriptors.late_file.lock().unwrap() = Some(first_segment.into());
    site.kill_and_start();
    let found = site.client(|env| async move {
        crate::site::pause(&env, 50_000).await;
        committed(&mut Wire::connect(&env).await).await
    });
    assert_eq!(found, Ok(-1));
}
