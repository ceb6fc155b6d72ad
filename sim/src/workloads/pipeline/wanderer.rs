//! Asks the wrong brokers first, as a client does whose metadata come from a broker that is cut off.
//!
//! It rests for long. A replaced coordinator answers only until somebody makes it write.

use checker::Type;
use client::{CoordinatorKind, Error, Lane, Result, TopicPartition as Place};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::{ListOffsetsRequest, Request};
use types::ErrorCode;

use super::wire::{Epoch, Wire, fetch_of};
use super::{Actor, INPUT, send_step};
use crate::oracles::about;

/// A replaced coordinator cannot commit, so it may never answer.
const PATIENCE_MS: i64 = 100;
const FATAL: [ErrorCode; 3] = [
    ErrorCode::PRODUCER_FENCED,
    ErrorCode::INVALID_TXN_STATE,
    ErrorCode::INVALID_PRODUCER_ID_MAPPING,
];

pub(super) async fn run(actor: &mut Actor<'_>) {
    let mut epoch = None;
    while !actor.is_draining() {
        match commit(actor, epoch.take()).await {
            Ok(next) => epoch = next,
            Err(error) => actor.back_off(&error).await,
        }
        actor
            .client
            .pause(&mut actor.dice, actor.spec.pause_ms_max)
            .await;
    }
}

/// Returns the epoch for the next transaction, unless a request may still be under way.
async fn commit(actor: &Actor<'_>, epoch: Option<Epoch>) -> Result<Option<Epoch>> {
    let (mut wire, at, value) = (Wire::new(actor), Place::new(INPUT, 0), actor.new_value());
    let mut epoch = match epoch {
        Some(epoch) => epoch,
        None => wire.init(actor.spec.timeout_ms, None).await?,
    };
    let steps = [send_step(&at, value)];
    actor.note(Type::Invoke, &steps);
    let ended = async {
        wire.add(&epoch, std::slice::from_ref(&at)).await?;
        let offset = wire.produce(&mut epoch, &at, value).await?;
        for broker in brokers(actor, &mut wire) {
            ask_for_the_end(actor, &mut wire, broker, &at, offset).await;
        }
        actor.client.history.lock().journal.offer(&steps);
        end(actor, &mut wire, epoch).await
    };
    let ended = ended.await;
    actor.note(if ended.is_ok() { Type::Ok } else { Type::Info }, &steps);
    ended
}

async fn ask_for_the_end(
    actor: &Actor<'_>,
    wire: &mut Wire<'_>,
    broker: i32,
    at: &Place,
    acknowledged: i64,
) {
    let partitions = vec![ListOffsetsPartition {
        timestamp: -1,
        ..Default::default()
    }];
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: at.topic.clone(),
            partitions,
        }],
        ..Default::default()
    };
    let names_old_end = ask(wire, broker, request, 5).await.is_ok_and(|it| {
        let listed = &it.topics[0].partitions[0];
        listed.error_code == 0 && listed.offset <= acknowledged
    });
    let fetched = ask(wire, broker, fetch_of(at, acknowledged + 1, 0), 6).await;
    let resets_offset = fetched.is_ok_and(|it| {
        it.responses[0].partitions[0].error_code == ErrorCode::OFFSET_OUT_OF_RANGE.0
    });
    actor.judge("R8", !names_old_end && !resets_offset, || {
        let _about = about::record(at, acknowledged);
        format!("node {broker} says that {at} ends before the acknowledged offset {acknowledged}")
    });
}

/// Believes the first broker that confirms the commit.
async fn end(actor: &Actor<'_>, wire: &mut Wire<'_>, epoch: Epoch) -> Result<Option<Epoch>> {
    wire.coordinator().await?;
    let coordinator = wire
        .cluster
        .known_coordinator(CoordinatorKind::Transaction, &wire.id);
    let mut refusals = Vec::new();
    for broker in brokers(actor, wire)
        .into_iter()
        .filter(|it| Some(*it) != coordinator)
    {
        let (request, version) = wire.end_request(&epoch, true);
        let answer = ask(wire, broker, request, version).await;
        match answer.and_then(|it| Error::check(it.error_code, None)) {
            Ok(()) => return Ok(None),
            Err(error) => refusals.push(error.code()),
        }
    }
    let next = wire.end(epoch.clone(), true).await?;
    // With version 1, this check would end the run before the audit finds a lost commit.
    let is_fatal = wire.is_v2 && refusals.iter().flatten().any(|it| FATAL.contains(it));
    actor.judge("T11", !is_fatal, || {
        format!("a transaction of {epoch:?} commits after the answers {refusals:?}")
    });
    Ok((!refusals.contains(&None)).then(|| next.unwrap_or(epoch)))
}

/// Also the fenced ones, which current metadata do not list.
fn brokers(actor: &Actor<'_>, wire: &mut Wire<'_>) -> Vec<i32> {
    let history = actor.client.history.lock();
    let mut ids = Vec::new();
    for broker in history.catalog.image.brokers() {
        let endpoint = &broker.endpoints[0];
        (wire.cluster.metadata_mut()).set_node(broker.id.0, &endpoint.host, endpoint.port, None);
        ids.push(broker.id.0);
    }
    ids
}

async fn ask<R: Request>(
    wire: &mut Wire<'_>,
    broker: i32,
    request: R,
    version: i16,
) -> Result<R::Response> {
    let deadline = wire.cluster.now().after_ms(PATIENCE_MS);
    let to = wire.cluster.node(Lane::Main, broker, deadline).await?;
    to.send(&request, version)?.answer(deadline).await
}
