//! A full disk that is noticed first by a change of metadata.

use broker::Limits;
use protocol::create_topics_request::CreatableTopic;
use protocol::{CreateTopicsRequest, MetadataRequest, Str};
use types::ErrorCode;

use crate::site::{Site, Wire, limits};

/// Creates a topic and returns the error code.
async fn create(wire: &mut Wire, topic: &str, num_partitions: i32) -> ErrorCode {
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: Str::from(topic),
            num_partitions,
            replication_factor: 1,
            ..Default::default()
        }],
        ..Default::default()
    };
    let answer = wire.ask(&request, 7, 60_000).await.expect("an answer");
    ErrorCode(answer.topics[0].error_code)
}

pub async fn topics(wire: &mut Wire) -> Vec<Str> {
    let everything = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let answer = wire.ask(&everything, 12, 5_000).await.expect("an answer");
    let names = answer.topics.into_iter().filter_map(|topic| topic.name);
    names.collect()
}

/// Creates a topic after a full disk has space again.
pub fn told_when_there_is_room_again() -> ErrorCode {
    let nothing_kept_back = Limits {
        disk_reserve_bytes: 0,
        ..limits()
    };
    let mut site = Site::new(nothing_kept_back, &[]);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        assert_eq!(create(&mut wire, "before", 1).await, ErrorCode::NONE);
    });
    site.leave_room(0);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        for _ in 0..5 {
            // More than the allocated space of the log.
            let refused = create(&mut wire, "large", 2_000).await;
            let may_be_tried_again = [ErrorCode::REQUEST_TIMED_OUT, ErrorCode::KAFKA_STORAGE_ERROR];
            assert!(may_be_tried_again.contains(&refused), "{refused:?}");
            assert_eq!(topics(&mut wire).await, ["before"]);
            wire.pause(1_000).await;
        }
    });
    site.leave_room(1 << 30);
    site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        wire.pause(5_000).await;
        create(&mut wire, "after", 1).await
    })
}

#[test]
fn changes_are_refused_while_there_is_no_room_and_go_on_when_there_is() {
    assert_eq!(told_when_there_is_room_again(), ErrorCode::NONE);
}
