//! The requests of a transactional producer to the coordinators, with their retries.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use protocol::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    Request, Str, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use types::{ErrorCode, ProducerEpoch, ProducerId};

use super::{TransactionOptions, TransactionProtocol};
use crate::any_env::AnyEnv;
use crate::cluster::{Backoff, Cluster, CoordinatorKind, Lane};
use crate::group::topic_ids::is_topic_gone;
use crate::metadata::by_topic;
use crate::{
    ClientOptions, CommittedOffset, Error, GroupMetadata, Outcome, Result, TopicPartition, Versions,
};

/// The first pause. CONCURRENT_TRANSACTIONS is common, and ends when the markers are written.
const BACKOFF: Duration = Duration::from_millis(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The version of the protocol changes only together with the epoch (KAFKA-18227).
    pub is_v2: bool,
}

pub(super) struct Coordinators {
    cluster: Cluster<AnyEnv>,
    options: TransactionOptions,
    doubts: u64,
}

impl Coordinators {
    pub fn new(env: &AnyEnv, mut client: ClientOptions, options: TransactionOptions) -> Self {
        client.backoff = client.backoff.min(BACKOFF);
        Coordinators {
            cluster: Cluster::new(env, client),
            options,
            doubts: 0,
        }
    }

    /// How many failed tries may have taken effect, or may still do so. It never goes down.
    pub fn doubts(&self) -> u64 {
        self.doubts
    }

    pub fn transactional_id(&self) -> &Str {
        &self.options.transactional_id
    }

    pub async fn init(&mut self, current: Option<Identity>) -> Result<Identity> {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.transactional_id().clone()),
            transaction_timeout_ms: i32::try_from(self.options.timeout.as_millis())
                .unwrap_or(i32::MAX),
            producer_id: current.map_or(-1, |current| current.id.0),
            producer_epoch: current.map_or(-1, |current| current.epoch.0),
            ..InitProducerIdRequest::default()
        };
        let wants_v2 = self.options.protocol == TransactionProtocol::Newest;
        self.call(None, 3..=5, request, |response, versions| {
            Error::check(response.error_code, None)?;
            let level = versions.features().get("transaction.version");
            Ok(Identity {
                id: ProducerId(response.producer_id),
                epoch: ProducerEpoch(response.producer_epoch),
                is_v2: wants_v2 && level.is_some_and(|level| *level >= 2),
            })
        })
        .await
    }

    pub async fn add_partitions(
        &mut self,
        producer: Identity,
        partitions: &[TopicPartition],
    ) -> Result<()> {
        let topics = by_topic(partitions.iter().map(|at| (at.clone(), ())));
        let topics = topics
            .into_iter()
            .map(|(name, partitions)| AddPartitionsToTxnTopic {
                name,
                partitions: partitions.into_iter().map(|(index, ())| index).collect(),
            });
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id().clone(),
            v3_and_below_producer_id: producer.id.0,
            v3_and_below_producer_epoch: producer.epoch.0,
            v3_and_below_topics: topics.collect(),
            ..AddPartitionsToTxnRequest::default()
        };
        self.call(None, 0..=3, request, |response, _| {
            let topics = response.results_by_topic_v3_and_below.into_iter();
            let results = topics.flat_map(|topic| topic.results_by_partition);
            check_all(
                results.map(|result| result.partition_error_code).collect(),
                partitions.len(),
            )
        })
        .await
    }

    pub async fn commit_offsets(
        &mut self,
        producer: Identity,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        member: &GroupMetadata,
    ) -> Result<()> {
        if !producer.is_v2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.transactional_id().clone(),
                producer_id: producer.id.0,
                producer_epoch: producer.epoch.0,
                group_id: member.group.clone(),
            };
            self.call(None, 0..=4, request, |response, _| {
                Error::check(response.error_code, None)
            })
            .await?;
        }
        let partition =
            |(partition_index, offset): (i32, CommittedOffset)| TxnOffsetCommitRequestPartition {
                partition_index,
                committed_offset: offset.offset.0,
                committed_leader_epoch: offset.leader_epoch.map_or(-1, |epoch| epoch.0),
                committed_metadata: Some(offset.metadata),
            };
        // A version has either the name or the id.
        let has_ids = producer.is_v2 && member.topic_ids.cover(offsets);
        let topics = member.topic_ids.by_topic(offsets, has_ids).into_iter();
        let topics = topics.map(|topic| TxnOffsetCommitRequestTopic {
            name: topic.name,
            topic_id: topic.id,
            partitions: topic.partitions.into_iter().map(partition).collect(),
        });
        let request = TxnOffsetCommitRequest {
            transactional_id: self.transactional_id().clone(),
            group_id: member.group.clone(),
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            generation_id_or_member_epoch: member.generation,
            member_id: member.member_id.clone(),
            group_instance_id: member.instance_id.clone(),
            topics: topics.collect(),
        };
        let versions = match (producer.is_v2, has_ids) {
            (true, true) => 5..=6,
            (true, false) => 5..=5,
            (false, _) => 3..=4,
        };
        let read = |response: TxnOffsetCommitResponse, _: &Versions| {
            let results = response.topics.into_iter().flat_map(|it| it.partitions);
            match check_all(results.map(|it| it.error_code).collect(), offsets.len()) {
                Err(error) if is_topic_gone(&error) => Ok(Some(error)),
                result => result.map(|()| None),
            }
        };
        let deadline = self.cluster.deadline();
        let mut backoff = Backoff::new(deadline);
        let group = Some(&member.group);
        while let Some(error) = (self.call(group, versions.clone(), request.clone(), read)).await? {
            (self.cluster)
                .check_committed_topics(&error, &member.topic_ids, offsets, deadline)
                .await?;
            self.cluster.pause(&mut backoff, error).await?;
        }
        Ok(())
    }

    /// Returns the identity for the next transaction.
    pub async fn end(&mut self, producer: Identity, commit: bool) -> Result<Identity> {
        let request = EndTxnRequest {
            transactional_id: self.transactional_id().clone(),
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            committed: commit,
        };
        let versions = if producer.is_v2 { 5..=5 } else { 0..=4 };
        self.call(None, versions, request, |response, _| {
            Error::check(response.error_code, None)?;
            if response.producer_id < 0 {
                return Ok(producer);
            }
            Ok(Identity {
                id: ProducerId(response.producer_id),
                epoch: ProducerEpoch(response.producer_epoch),
                ..producer
            })
        })
        .await
    }

    /// Sends a request to the coordinator of `group`, or else to that of the transaction.
    async fn call<R: Request, T>(
        &mut self,
        group: Option<&Str>,
        versions: RangeInclusive<i16>,
        request: R,
        read: impl Fn(R::Response, &Versions) -> Result<T>,
    ) -> Result<T> {
        let (kind, key) = match group {
            Some(group) => (CoordinatorKind::Group, group.clone()),
            None => (
                CoordinatorKind::Transaction,
                self.transactional_id().clone(),
            ),
        };
        let deadline = self.cluster.deadline();
        let mut backoff = Backoff::new(deadline);
        loop {
            let mut is_sent = false;
            let tried = async {
                let connection = self
                    .cluster
                    .coordinator(kind, &key, Lane::Main, deadline)
                    .await?;
                let version = connection.version::<R>(*versions.start(), *versions.end())?;
                let pending = connection.send(&request, version)?;
                is_sent = true;
                let response = pending
                    .answer(self.cluster.request_deadline(deadline))
                    .await?;
                read(response, connection.versions())
            };
            let error = match tried.await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            self.doubts += u64::from(is_sent && may_take_effect(&error));
            if !error.is_retriable() {
                return Err(error);
            }
            self.cluster.note_coordinator_error(kind, &key, &error);
            self.cluster.pause(&mut backoff, error).await?;
        }
    }
}

fn may_take_effect(error: &Error) -> bool {
    // A coordinator also answers with these codes after it has appended to its log.
    let has_resigned = matches!(
        error.code(),
        Some(ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE)
    );
    has_resigned || error.outcome() == Outcome::Unknown
}

/// Returns the error that says most about the results of partitions.
fn check_all(codes: Vec<i16>, expected: usize) -> Result<()> {
    let errors = codes
        .iter()
        .map(|code| ErrorCode(*code))
        .filter(|code| !code.is_none());
    match errors.min_by_key(|code| {
        (
            *code == ErrorCode::OPERATION_NOT_ATTEMPTED,
            code.is_retriable(),
        )
    }) {
        Some(code) => Err(Error::server(code)),
        None if codes.len() == expected => Ok(()),
        None => Err(Error::protocol(
            "the coordinator",
            "the response does not contain each partition",
        )),
    }
}
