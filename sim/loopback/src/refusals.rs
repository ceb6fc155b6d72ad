//! Makes the answer that refuses a whole request with one error code, as Kafka would.

use bytes::Bytes;
use protocol::frame::SIZE_BYTES;
use protocol::*;
use types::ErrorCode;

/// The frame of the answer to the frame of a request. `None` if the request cannot be read.
pub(crate) fn answer(request: &Bytes, error: ErrorCode) -> Option<Vec<u8>> {
    let mut body = Reader::new(request.slice(SIZE_BYTES..));
    let header = decode_request_header(&mut body).ok()?;
    let (_, refuse) = REFUSALS.iter().find(|(api, _)| *api == header.api_key)?;
    refuse(body, &header, error.0)
}

pub(crate) fn assert_known(api: ApiKey) {
    let known: Vec<_> = REFUSALS.iter().map(|(api, _)| api.name()).collect();
    assert!(
        known.contains(&api.name()),
        "a hook cannot answer {api} with an error, only {}",
        known.join(", ")
    );
}

/// Gets the body of a request, its header, and the error code.
type Refuse = fn(Reader, &RequestHeader, i16) -> Option<Vec<u8>>;

/// Lists requests, each with a function that gets the request, its empty response, the error code and the version.
macro_rules! refusals {
    ($($request:ident: $fill:expr,)*) => {
        &[$(($request::KEY, |body, header, code| refuse::<$request>(body, header, code, $fill))),*]
    };
}

const REFUSALS: &[(ApiKey, Refuse)] = refusals! {
    ProduceRequest: produce,
    FetchRequest: fetch,
    ListOffsetsRequest: list_offsets,
    OffsetCommitRequest: offset_commit,
    OffsetFetchRequest: offset_fetch,
    FindCoordinatorRequest: find_coordinator,
    JoinGroupRequest: |_, to, code, _| (to.error_code, to.protocol_name) = (code, Some(Str::new())),
    SyncGroupRequest: |_, to, code, _| to.error_code = code,
    HeartbeatRequest: |_, to, code, _| to.error_code = code,
    LeaveGroupRequest: |_, to, code, _| to.error_code = code,
    ConsumerGroupHeartbeatRequest: |_, to, code, _| to.error_code = code,
    ShareGroupHeartbeatRequest: |_, to, code, _| to.error_code = code,
    ShareFetchRequest: |_, to, code, _| to.error_code = code,
    ShareAcknowledgeRequest: |_, to, code, _| to.error_code = code,
    InitProducerIdRequest: |_, to, code, _| to.error_code = code,
    AddPartitionsToTxnRequest: add_partitions_to_txn,
    AddOffsetsToTxnRequest: |_, to, code, _| to.error_code = code,
    TxnOffsetCommitRequest: txn_offset_commit,
    EndTxnRequest: |_, to, code, _| to.error_code = code,
    CreateTopicsRequest: create_topics,
};

fn refuse<R: Request>(
    mut body: Reader,
    header: &RequestHeader,
    code: i16,
    fill: fn(&R, &mut R::Response, i16, i16),
) -> Option<Vec<u8>> {
    let (version, mut response) = (header.api_version, R::Response::default());
    fill(
        &R::decode(&mut body, version).ok()?,
        &mut response,
        code,
        version,
    );
    let header_version = response_header_version(R::KEY, version);
    let frame = encode_response(header.correlation_id, header_version, &response, version);
    Some(
        frame
            .expect("a refusal has only fields of its version")
            .concat(),
    )
}

/// Adds an item to a list of the response for each item of the request.
fn each<A, B: Default>(asked: &[A], answers: &mut Vec<B>, fill: impl Fn(&A, &mut B)) {
    answers.resize_with(asked.len(), B::default);
    (asked.iter().zip(answers)).for_each(|(asked, answer)| fill(asked, answer));
}

fn produce(request: &ProduceRequest, to: &mut ProduceResponse, code: i16, _: i16) {
    each(&request.topic_data, &mut to.responses, |topic, to| {
        (to.name, to.topic_id) = (topic.name.clone(), topic.topic_id);
        each(
            &topic.partition_data,
            &mut to.partition_responses,
            |it, to| {
                (to.index, to.error_code, to.base_offset) = (it.index, code, -1);
            },
        );
    });
}

fn fetch(request: &FetchRequest, to: &mut FetchResponse, code: i16, _: i16) {
    if code == ErrorCode::FETCH_SESSION_ID_NOT_FOUND.0 {
        to.error_code = code;
        return;
    }
    each(&request.topics, &mut to.responses, |topic, to| {
        (to.topic, to.topic_id) = (topic.topic.clone(), topic.topic_id);
        each(&topic.partitions, &mut to.partitions, |it, to| {
            (to.partition_index, to.error_code, to.high_watermark) = (it.partition, code, -1);
            to.records = Some(Records::default());
        });
    });
}

fn list_offsets(request: &ListOffsetsRequest, to: &mut ListOffsetsResponse, code: i16, _: i16) {
    each(&request.topics, &mut to.topics, |topic, to| {
        to.name = topic.name.clone();
        each(&topic.partitions, &mut to.partitions, |it, to| {
            (to.partition_index, to.error_code) = (it.partition_index, code);
        });
    });
}

fn offset_commit(request: &OffsetCommitRequest, to: &mut OffsetCommitResponse, code: i16, _: i16) {
    each(&request.topics, &mut to.topics, |topic, to| {
        (to.name, to.topic_id) = (topic.name.clone(), topic.topic_id);
        each(&topic.partitions, &mut to.partitions, |it, to| {
            (to.partition_index, to.error_code) = (it.partition_index, code);
        });
    });
}

fn offset_fetch(
    request: &OffsetFetchRequest,
    to: &mut OffsetFetchResponse,
    code: i16,
    version: i16,
) {
    match version {
        ..2 => each(
            request.topics.as_deref().unwrap_or_default(),
            &mut to.topics,
            |topic, to| {
                to.name = topic.name.clone();
                each(&topic.partition_indexes, &mut to.partitions, |index, to| {
                    (to.partition_index, to.error_code, to.committed_offset) = (*index, code, -1);
                });
            },
        ),
        2..8 => to.error_code = code,
        8.. => each(&request.groups, &mut to.groups, |group, to| {
            (to.group_id, to.error_code) = (group.group_id.clone(), code);
        }),
    }
}

fn find_coordinator(
    request: &FindCoordinatorRequest,
    to: &mut FindCoordinatorResponse,
    code: i16,
    version: i16,
) {
    match version {
        ..4 => (to.error_code, to.node_id, to.port) = (code, -1, -1),
        4.. => each(
            &request.coordinator_keys,
            &mut to.coordinators,
            |key, to| {
                (to.key, to.error_code, to.node_id, to.port) = (key.clone(), code, -1, -1);
            },
        ),
    }
}

fn add_partitions_to_txn(
    request: &AddPartitionsToTxnRequest,
    to: &mut AddPartitionsToTxnResponse,
    code: i16,
    version: i16,
) {
    if version >= 4 {
        to.error_code = code;
    }
    let results = &mut to.results_by_topic_v3_and_below;
    each(&request.v3_and_below_topics, results, |topic, to| {
        to.name = topic.name.clone();
        each(
            &topic.partitions,
            &mut to.results_by_partition,
            |index, to| {
                (to.partition_index, to.partition_error_code) = (*index, code);
            },
        );
    });
}

fn txn_offset_commit(
    request: &TxnOffsetCommitRequest,
    to: &mut TxnOffsetCommitResponse,
    code: i16,
    _: i16,
) {
    each(&request.topics, &mut to.topics, |topic, to| {
        (to.name, to.topic_id) = (topic.name.clone(), topic.topic_id);
        each(&topic.partitions, &mut to.partitions, |it, to| {
            (to.partition_index, to.error_code) = (it.partition_index, code);
        });
    });
}

fn create_topics(request: &CreateTopicsRequest, to: &mut CreateTopicsResponse, code: i16, _: i16) {
    each(&request.topics, &mut to.topics, |topic, to| {
        (to.name, to.error_code) = (topic.name.clone(), code);
    });
}
