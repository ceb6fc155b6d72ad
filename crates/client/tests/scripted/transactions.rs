//! What a producer of version 1 reports and sends when the end of its transaction goes wrong.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use ottla_client::{
    CommittedOffset, ErrorCode, GroupMetadata, Offset, ProducerOptions, TopicPartition,
    TransactionError, TransactionOptions, TransactionalProducer,
};
use protocol::txn_offset_commit_response::TxnOffsetCommitResponseTopic;
use protocol::{
    AddOffsetsToTxnResponse, ApiKey, EndTxnRequest, EndTxnResponse, FindCoordinatorResponse,
    InitProducerIdResponse, Message, TxnOffsetCommitResponse,
};
use world::network::SimConnection;

use crate::broker::{address, answer, request, versions, with_broker};

const SILENCE: Option<ErrorCode> = None;
const FENCED: Option<ErrorCode> = Some(ErrorCode::PRODUCER_FENCED);

#[test]
fn a_commit_that_can_still_arrive_costs_the_epoch() {
    assert_eq!(story(&[]), "commit OK OK");
    assert_eq!(story(&[SILENCE]), "commit commit OK init OK");
}

#[test]
fn a_commit_without_an_answer_is_never_turned_into_an_abort() {
    assert_eq!(
        story(&[SILENCE, SILENCE]),
        "commit commit UNKNOWN commit init OK"
    );
}

#[test]
fn a_refusal_says_nothing_about_the_try_before_it() {
    for first in [SILENCE, Some(ErrorCode::NOT_COORDINATOR)] {
        assert_eq!(
            story(&[first, FENCED, FENCED]),
            "commit commit UNKNOWN init FENCED"
        );
    }
}

#[test]
fn only_a_producer_that_gets_no_new_epoch_is_fenced() {
    assert_eq!(story(&[FENCED; 2]), "commit abort init ABORTED OK");
    assert_eq!(story(&[FENCED; 3]), "commit abort init FENCED FENCED");
}

#[derive(Default)]
struct Script {
    /// For EndTxn and InitProducerId. After these, all requests succeed.
    answers: VecDeque<Option<ErrorCode>>,
    told: Vec<&'static str>,
}

/// Commits a transaction and begins the next. Returns the requests, and the two results in capitals.
fn story(answers: &[Option<ErrorCode>]) -> String {
    let script = Arc::new(Mutex::new(Script::default()));
    let (shared, answers) = (script.clone(), answers.iter().copied().collect());
    with_broker(
        move |socket| serve(socket, shared.clone()),
        |env, client| async move {
            let options = TransactionOptions::new("t");
            let producer =
                TransactionalProducer::init(&env, client, ProducerOptions::default(), options);
            let mut producer = producer.await.unwrap();
            let transaction = producer.begin().await.unwrap();
            let offsets = [(
                TopicPartition::new("t", 0),
                CommittedOffset::new(Offset(1), None),
            )];
            transaction
                .send_offsets(&offsets.into(), &GroupMetadata::standalone("g"))
                .await
                .unwrap();
            *script.lock().unwrap() = Script {
                answers,
                told: Vec::new(),
            };
            let tell = |result| {
                script.lock().unwrap().told.push(match result {
                    Ok(()) => "OK",
                    Err(TransactionError::Aborted(_)) => "ABORTED",
                    Err(TransactionError::Fenced(_)) => "FENCED",
                    Err(TransactionError::Unknown(_)) => "UNKNOWN",
                    Err(TransactionError::NotBegun(_)) => "NOT_BEGUN",
                })
            };
            tell(transaction.commit().await);
            tell(producer.begin().await.map(drop));
            script.lock().unwrap().told.join(" ")
        },
    )
}

async fn serve(socket: SimConnection, script: Arc<Mutex<Script>>) {
    let (mut input, mut output) = env::Connection::split(socket);
    let next = |what| {
        let mut script = script.lock().unwrap();
        script.told.push(what);
        script.answers.pop_front().unwrap_or(Some(ErrorCode::NONE))
    };
    while let Some((header, mut body)) = request(&mut input).await {
        let (output, header) = (&mut output, &header);
        match header.api_key {
            ApiKey::API_VERSIONS => {
                let apis = [
                    ApiKey::FIND_COORDINATOR,
                    ApiKey::INIT_PRODUCER_ID,
                    ApiKey::ADD_OFFSETS_TO_TXN,
                    ApiKey::TXN_OFFSET_COMMIT,
                    ApiKey::END_TXN,
                ];
                answer(output, header, &versions(&apis.map(|api| (api, 3)))).await;
            }
            ApiKey::FIND_COORDINATOR => {
                let response = FindCoordinatorResponse {
                    node_id: 1,
                    host: address(1).host,
                    port: address(1).port,
                    ..Default::default()
                };
                answer(output, header, &response).await;
            }
            ApiKey::INIT_PRODUCER_ID => {
                let response = InitProducerIdResponse {
                    error_code: next("init").unwrap().0,
                    producer_id: 7,
                    ..Default::default()
                };
                answer(output, header, &response).await;
            }
            ApiKey::ADD_OFFSETS_TO_TXN => {
                answer(output, header, &AddOffsetsToTxnResponse::default()).await
            }
            ApiKey::TXN_OFFSET_COMMIT => {
                let topics = vec![TxnOffsetCommitResponseTopic {
                    partitions: vec![Default::default()],
                    ..Default::default()
                }];
                answer(
                    output,
                    header,
                    &TxnOffsetCommitResponse {
                        topics,
                        ..Default::default()
                    },
                )
                .await;
            }
            _ => {
                let request = EndTxnRequest::decode(&mut body, header.api_version).unwrap();
                if let Some(code) = next(if request.committed { "commit" } else { "abort" }) {
                    answer(
                        output,
                        header,
                        &EndTxnResponse {
                            error_code: code.0,
                            ..Default::default()
                        },
                    )
                    .await;
                }
            }
        }
    }
}
