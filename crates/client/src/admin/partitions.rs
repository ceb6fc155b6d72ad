//! The records, producers, directories and leaders of partitions.

use std::collections::BTreeMap;

use env::Env;
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::describe_producers_request::TopicRequest;
use protocol::elect_leaders_request::TopicPartitions;
use protocol::{
    DeleteRecordsRequest, DescribeLogDirsRequest, DescribeProducersRequest, ElectLeadersRequest,
};
use types::Offset;

use super::{Admin, LogDir, ProducerState};
use crate::cluster::{PerPartition, Repeat, Topics};
use crate::metadata::{TopicPartition, by_topic};
use crate::offsets::{FoundOffset, Isolation, OffsetSpec};
use crate::{Error, Result};

impl<E: Env> Admin<E> {
    /// Deletes all records before an offset. `None` deletes all committed records. Returns the new
    /// log start offset.
    pub async fn delete_records(
        &mut self,
        before: BTreeMap<TopicPartition, Option<Offset>>,
    ) -> BTreeMap<TopicPartition, Result<Offset>> {
        let deadline = self.deadline();
        let timeout_ms = self.timeout_ms();
        let how = PerPartition {
            version_min: 0,
            repeat: Repeat::Always,
            takes_long: false,
            build: |_, items| DeleteRecordsRequest {
                timeout_ms,
                topics: by_topic(items)
                    .into_iter()
                    .map(|(name, partitions)| DeleteRecordsTopic {
                        name,
                        partitions: partitions
                            .into_iter()
                            .map(|(partition_index, before): (i32, Option<Offset>)| {
                                DeleteRecordsPartition {
                                    partition_index,
                                    offset: before.map_or(-1, |offset| offset.0),
                                }
                            })
                            .collect(),
                    })
                    .collect(),
            },
            split: |response: protocol::DeleteRecordsResponse| {
                let mut results = Vec::new();
                for topic in response.topics {
                    for p in topic.partitions {
                        let at = TopicPartition::new(topic.name.detached(), p.partition_index);
                        let checked = Error::check(p.error_code, None);
                        results.push((at, checked.map(|()| Offset(p.low_watermark))));
                    }
                }
                results
            },
        };
        self.cluster.per_partition(before, deadline, how).await
    }

    /// Finds an offset in each partition.
    pub async fn list_offsets(
        &mut self,
        places: BTreeMap<TopicPartition, OffsetSpec>,
        isolation: Isolation,
    ) -> BTreeMap<TopicPartition, Result<FoundOffset>> {
        let deadline = self.deadline();
        self.cluster.list_offsets(places, isolation, deadline).await
    }

    /// The producers that the leader of each partition knows.
    pub async fn describe_producers(
        &mut self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> BTreeMap<TopicPartition, Result<Vec<ProducerState>>> {
        let deadline = self.deadline();
        let how = PerPartition {
            version_min: 0,
            repeat: Repeat::Always,
            takes_long: false,
            build: |_, items| DescribeProducersRequest {
                topics: by_topic(items)
                    .into_iter()
                    .map(|(name, partitions)| TopicRequest {
                        name,
                        partition_indexes: partitions.iter().map(|(p, ())| *p).collect(),
                    })
                    .collect(),
            },
            split: |response: protocol::DescribeProducersResponse| {
                let mut results = Vec::new();
                for topic in response.topics {
                    for p in topic.partitions {
                        let at = TopicPartition::new(topic.name.detached(), p.partition_index);
                        let checked = Error::check(p.error_code, p.error_message.as_deref());
                        results.push((at, checked.map(|()| p.active_producers)));
                    }
                }
                results
            },
        };
        let items = partitions.into_iter().map(|at| (at, ())).collect();
        self.cluster.per_partition(items, deadline, how).await
    }

    /// The log directories of brokers and the size of each replica. Without `brokers`, asks all
    /// brokers. Without `topics`, lists all partitions.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn describe_log_dirs(
        &mut self,
        brokers: &[i32],
        topics: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<i32, Result<Vec<LogDir>>>> {
        let deadline = self.deadline();
        self.cluster.refresh_until(Topics::None, deadline).await?;
        let brokers = if brokers.is_empty() {
            self.cluster.metadata().nodes().map(|n| n.id).collect()
        } else {
            brokers.to_vec()
        };
        let topics = topics.map(|partitions| {
            by_topic(partitions.iter().map(|at| (at.clone(), ())))
                .into_iter()
                .map(|(topic, partitions)| DescribableLogDirTopic {
                    topic,
                    partitions: partitions.into_iter().map(|(p, ())| p).collect(),
                })
                .collect::<Vec<_>>()
        });
        let mut described = BTreeMap::new();
        for broker in brokers {
            let build = |_| DescribeLogDirsRequest {
                topics: topics.clone(),
            };
            let check = |r: &protocol::DescribeLogDirsResponse| Error::check(r.error_code, None);
            let call = self
                .cluster
                .call_node(broker, Repeat::Always, deadline, build, check);
            described.insert(broker, call.await.map(|answer| answer.results));
        }
        Ok(described)
    }

    /// Elects the preferred leaders. With `unclean`, elects any available replica if a partition
    /// has no leader. `None` means all partitions.
    ///
    /// # Errors
    /// No broker answers, or it refuses the request. Errors of single partitions, such as
    /// ELECTION_NOT_NEEDED, are in the result.
    pub async fn elect_leaders(
        &mut self,
        partitions: Option<&[TopicPartition]>,
        unclean: bool,
    ) -> Result<BTreeMap<TopicPartition, Result<()>>> {
        let deadline = self.deadline();
        let timeout_ms = self.timeout_ms();
        let topics = partitions.map(|partitions| {
            by_topic(partitions.iter().map(|at| (at.clone(), ())))
                .into_iter()
                .map(|(topic, partitions)| TopicPartitions {
                    topic,
                    partitions: partitions.into_iter().map(|(p, ())| p).collect(),
                })
                .collect::<Vec<_>>()
        });
        if unclean {
            let connection = self.cluster.any(deadline).await?;
            connection.version::<ElectLeadersRequest>(1, i16::MAX)?;
        }
        let build = |_| ElectLeadersRequest {
            election_type: i8::from(unclean),
            topic_partitions: topics.clone(),
            timeout_ms,
        };
        let check = |r: &protocol::ElectLeadersResponse| Error::check(r.error_code, None);
        let answer = self
            .cluster
            .call_any(Repeat::WhenNotDone, deadline, build, check)
            .await?;
        let mut results = BTreeMap::new();
        for topic in answer.replica_election_results {
            for p in topic.partition_result {
                let at = TopicPartition::new(topic.topic.detached(), p.partition_id);
                let checked = Error::check(p.error_code, p.error_message.as_deref());
                results.insert(at, checked);
            }
        }
        Ok(results)
    }
}
