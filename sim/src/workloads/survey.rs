//! After the last fault: asks every broker about every partition, for both kinds of coordinator, for a
//! producer id and for the controller. [`refusals`] says which answers are right.

use client::{Cluster, Repeat, Topics};
use metadata::names::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::metadata_request::MetadataRequestTopic;
use protocol::metadata_response::{
    MetadataResponsePartition as Partition, MetadataResponseTopic as Topic,
};
use protocol::{
    DescribeGroupsRequest, DescribeTransactionsRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ListOffsetsRequest, ListPartitionReassignmentsRequest, MetadataRequest,
    Request, Str,
};
use types::{BrokerId, ErrorCode};
use world::SimEnv;

use super::Client;
use crate::cluster::has_full_disk;
use crate::history::partition_of;
use crate::oracles::refusals;

/// No group and no transaction has this id.
const UNKNOWN_ID: &str = "survey";
const LATEST: i64 = -1;
/// The first version of Metadata that takes them.
const TOPIC_IDS: i16 = 12;

/// Asks each broker once.
///
/// # Errors
/// The first answer that neither the metadata nor damage explain.
pub async fn run(client: &Client, cluster: &mut Cluster<SimEnv>) -> Result<(), String> {
    if client.history.lock().harmed_metadata().any {
        return Ok(());
    }
    let refreshed = cluster
        .refresh_until(Topics::None, cluster.deadline())
        .await;
    refreshed.map_err(|error| error.to_string())?;
    for broker in client.scenario.surviving_brokers() {
        let mut survey = Survey {
            client,
            cluster,
            broker,
        };
        let result = survey.everything().await;
        result.map_err(|trouble| format!("node {}: {trouble}", broker.0))?;
    }
    Ok(())
}

struct Survey<'a> {
    client: &'a Client,
    cluster: &'a mut Cluster<SimEnv>,
    broker: BrokerId,
}

impl Survey<'_> {
    async fn everything(&mut self) -> Result<(), String> {
        let request = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let topics = self.ask(request).await?.topics;
        self.ids(&topics).await?;
        self.replicas(&topics).await?;
        for topic in &topics {
            self.coordinator(topic).await?;
        }
        let moves = self
            .ask(ListPartitionReassignmentsRequest::default())
            .await?;
        self.judge("the controller", moves.error_code, is_served)?;
        // A block of producer ids needs room in the metadata log.
        if !has_full_disk(&self.client.scenario) {
            let request = InitProducerIdRequest {
                transactional_id: None,
                ..Default::default()
            };
            let answer = self.ask(request).await?;
            self.judge("a producer id", answer.error_code, is_served)?;
        }
        Ok(())
    }

    /// Members of a group know their topics only by id.
    async fn ids(&mut self, topics: &[Topic]) -> Result<(), String> {
        // Java sends an empty name, and librdkafka none.
        let name = self.client.scenario.seed.is_multiple_of(2).then(Str::new);
        let by_id = |it: &Topic| MetadataRequestTopic {
            topic_id: it.topic_id,
            name: name.clone(),
        };
        let request = |version| MetadataRequest {
            topics: (version >= TOPIC_IDS).then(|| topics.iter().map(by_id).collect()),
            ..Default::default()
        };
        let found = self.ask_with(request).await?.topics;
        let is_found = |topic: &&Topic| {
            (found.iter()).any(|it| (it.topic_id, &it.name) == (topic.topic_id, &topic.name))
        };
        match topics.iter().find(|it| !is_found(it)) {
            Some(it) => Err(format!("{:?} is not found by its id", it.name)),
            None => Ok(()),
        }
    }

    async fn replicas(&mut self, topics: &[Topic]) -> Result<(), String> {
        let partition = |it: &Partition| ListOffsetsPartition {
            partition_index: it.partition_index,
            current_leader_epoch: it.leader_epoch,
            timestamp: LATEST,
        };
        let topic = |it: &Topic| ListOffsetsTopic {
            name: it.name.clone().unwrap_or_default(),
            partitions: it.partitions.iter().map(partition).collect(),
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: topics.iter().map(topic).collect(),
            ..Default::default()
        };
        for (topic, answers) in topics.iter().zip(self.ask(request).await?.topics) {
            for (partition, answer) in topic.partitions.iter().zip(answers.partitions) {
                let about = format!("{}-{}", answers.name, partition.partition_index);
                self.judge(&about, answer.error_code, |code| {
                    refusals::fits_replica(self.broker, partition, code)
                        || self.is_damaged(topic, partition)
                })?;
            }
        }
        Ok(())
    }

    async fn coordinator(&mut self, topic: &Topic) -> Result<(), String> {
        let (about, is_group) = match topic.name.as_deref() {
            Some(OFFSETS_TOPIC) => ("a group", true),
            Some(TRANSACTIONS_TOPIC) => ("a transaction", false),
            _ => return Ok(()),
        };
        let mut partitions = topic.partitions.iter();
        if partitions.any(|it| refusals::lacks_a_replica(it) || self.is_damaged(topic, it)) {
            return Ok(());
        }
        let ids = vec![UNKNOWN_ID.into()];
        // Version 4 is the first with a list of keys.
        let request = |version| FindCoordinatorRequest {
            key_type: i8::from(!is_group),
            key: if version < 4 { UNKNOWN_ID } else { "" }.into(),
            coordinator_keys: if version < 4 { Vec::new() } else { ids.clone() },
        };
        let found = self.ask_with(request).await?;
        let first = found.coordinators.first();
        let (code, node) = first.map_or((found.error_code, found.node_id), |it| {
            (it.error_code, it.node_id)
        });
        self.judge("a coordinator", code, is_served)?;
        let answer = if is_group {
            let request = DescribeGroupsRequest {
                groups: ids,
                ..Default::default()
            };
            self.ask(request).await?.groups[0].error_code
        } else {
            let request = DescribeTransactionsRequest {
                transactional_ids: ids,
            };
            self.ask(request).await?.transaction_states[0].error_code
        };
        self.judge(about, answer, |code| {
            refusals::fits_coordinator(self.broker, BrokerId(node), code)
        })
    }

    async fn ask<R>(&mut self, request: R) -> Result<R::Response, String>
    where
        R: Request<Response: Send> + Send + Sync,
    {
        self.ask_with(|_| request.clone()).await
    }

    /// `build` gets the version.
    async fn ask_with<R: Request<Response: Send>>(
        &mut self,
        build: impl Fn(i16) -> R + Send + Sync,
    ) -> Result<R::Response, String> {
        let deadline = self.cluster.deadline();
        let call = self
            .cluster
            .call_node(self.broker.0, Repeat::Always, deadline, build, |_| Ok(()));
        call.await
            .map_err(|error| format!("{}: {error}", R::KEY.name()))
    }

    fn judge(
        &self,
        about: &str,
        code: i16,
        fits: impl FnOnce(ErrorCode) -> bool,
    ) -> Result<(), String> {
        let answer = ErrorCode(code);
        if !fits(answer) {
            return Err(format!("nothing explains the answer {answer} for {about}"));
        }
        if !is_served(answer) {
            self.client.history.exercised("refusal-explained");
        }
        Ok(())
    }

    fn is_damaged(&self, topic: &Topic, partition: &Partition) -> bool {
        let at = partition_of(topic.topic_id, partition.partition_index);
        self.client.history.lock().harmed(at).any
    }
}

fn is_served(answer: ErrorCode) -> bool {
    answer == ErrorCode::NONE
}
