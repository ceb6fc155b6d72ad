//! CreateTopics (key 19).

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::{MIN_INSYNC_REPLICAS, validate};
use metadata::{ConfigResource, PartitionRegistration, ResourceType, TopicConfig, names};
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use protocol::{CreateTopicsRequest, CreateTopicsResponse, MetadataRecord, Str, TopicRecord};
use types::{BrokerId, ErrorCode};

use crate::Controller;
use crate::decided::{Decided, RECORDS_MAX};
use crate::defaults::as_given;
use crate::draft::Draft;
use crate::error::Refused;
use crate::ids::FreshIds;
use crate::placement::{Placer, add_elr};

/// A valid new topic: its records, and its part of the response.
pub(crate) struct Made {
    pub records: Vec<MetadataRecord>,
    pub result: CreatableTopicResult,
}

fn too_many_partitions() -> Refused {
    Refused::at_limit(format!(
        "One request can create at most {RECORDS_MAX} topics, partitions and settings together. Create fewer topics at a time, \
         or create the topic with fewer partitions and add the others afterwards."
    ))
}

impl Controller {
    pub(crate) fn create_topics(
        &self,
        request: &CreateTopicsRequest,
        draft: &mut Draft,
    ) -> CreateTopicsResponse {
        let mut names = BTreeSet::new();
        let mut duplicates = BTreeSet::new();
        for topic in &request.topics {
            if !names.insert(topic.name.clone()) {
                duplicates.insert(topic.name.clone());
            }
        }
        let is_own = |topic: &&CreatableTopic| {
            !duplicates.contains(&topic.name) && &*topic.name != names::METADATA_TOPIC
        };
        let topics: Vec<&CreatableTopic> = request.topics.iter().filter(is_own).collect();
        let mut results = Vec::with_capacity(topics.len());
        if self.partitions_asked_for(&topics) > RECORDS_MAX as i64 {
            let refused = too_many_partitions();
            results.extend(
                topics
                    .iter()
                    .map(|topic| failed(&topic.name, refused.clone())),
            );
        } else {
            let mut ids = self.fresh_ids();
            let mut decided = Decided::default();
            let mut placer = Placer::new(&self.image);
            for topic in topics {
                let made = self.create_topic(topic, &mut ids, &mut placer);
                let taken = made.and_then(|made| {
                    if made.records.len() > decided.room() {
                        return Err(too_many_partitions());
                    }
                    decided.take(made.records)?;
                    Ok(made.result)
                });
                results.push(taken.unwrap_or_else(|refused| failed(&topic.name, refused)));
            }
            if !request.validate_only {
                draft.extend(decided.into_records());
                self.follow_tiering(draft);
            }
        }
        for name in &duplicates {
            results.push(failed(name, Refused::request("Duplicate topic name.")));
        }
        if names.contains(names::METADATA_TOPIC) && !duplicates.contains(names::METADATA_TOPIC) {
            let name = names::METADATA_TOPIC;
            let why = format!("Creation of internal topic {name} is prohibited.");
            results.push(failed(&Str::from_static(name), Refused::request(why)));
        }
        CreateTopicsResponse {
            throttle_time_ms: 0,
            topics: results,
        }
    }

    /// The number of partitions of all these topics together.
    fn partitions_asked_for(&self, topics: &[&CreatableTopic]) -> i64 {
        let default = i64::from(self.image.broker_config().num_partitions);
        (topics.iter())
            .map(|topic| match topic.num_partitions {
                _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
                -1 => default,
                n => i64::from(n.max(0)),
            })
            .sum()
    }

    pub(crate) fn create_topic(
        &self,
        topic: &CreatableTopic,
        ids: &mut FreshIds<'_>,
        placer: &mut Placer<'_>,
    ) -> Result<Made, Refused> {
        self.check_new_name(&topic.name)?;
        let mut configs = new_configs(&topic.configs)?;
        self.tier_by_default(&topic.name, &mut configs);
        validate::topic(&self.image.layers(), &configs)?;
        self.check_tiering(&topic.name, &configs)?;
        crate::links::check_new_topic(&configs)?;
        crate::share_state::complete(&topic.name, &mut configs)?;
        let topic_id = ids.next();
        let partitions = if topic.assignments.is_empty() {
            self.place_new(topic, placer)?
        } else {
            self.assigned(topic, placer)?
        };
        let num_partitions = partitions.len() as i32;
        let replicas = partitions.first().map_or(0, |p| p.replicas.len());
        if let Some(default) = self.default_min_isr(replicas) {
            configs.entry(MIN_INSYNC_REPLICAS.into()).or_insert(default);
        }

        // The same order as in Kafka: topic, settings, partitions.
        let topic_record = TopicRecord {
            name: topic.name.detached(),
            topic_id,
        };
        let mut records = vec![MetadataRecord::from(topic_record)];
        let resource = ConfigResource::new(ResourceType::Topic, topic.name.detached());
        for (key, value) in &configs {
            records.push(resource.record(key.clone(), Some(value.clone())));
        }
        let config = TopicConfig::resolve(&self.image.layers(), &configs);
        for (index, mut partition) in (0..).zip(partitions) {
            add_elr(&mut partition, config.min_insync_replicas);
            debug_assert_eq!(partition.check(), Ok(()));
            records.push(partition.to_record(topic_id, index).into());
        }

        let configs = (self
            .image
            .describe_new_topic(&configs, replicas)
            .into_iter())
        .map(|config| CreatableTopicConfigs {
            name: config.name,
            value: config.value,
            read_only: config.read_only,
            config_source: config.config_source,
            is_sensitive: config.is_sensitive,
        })
        .collect();
        let result = CreatableTopicResult {
            name: topic.name.clone(),
            topic_id,
            error_message: None,
            num_partitions,
            replication_factor: replicas as i16,
            configs: Some(configs),
            ..Default::default()
        };
        Ok(Made { records, result })
    }

    fn check_new_name(&self, name: &Str) -> Result<(), Refused> {
        let invalid = |why: String| Refused::new(ErrorCode::INVALID_TOPIC_EXCEPTION, why);
        names::check(name).map_err(|why| invalid(why.to_string()))?;
        if self.image.topic(name).is_some() {
            let why = format!("Topic '{name}' already exists.");
            return Err(Refused::new(ErrorCode::TOPIC_ALREADY_EXISTS, why));
        }
        match self.image.colliding_topic(name) {
            Some(other) => Err(invalid(format!(
                "Topic '{name}' collides with existing topic: {other}"
            ))),
            None => Ok(()),
        }
    }

    /// Creates partitions whose brokers the controller chooses.
    fn place_new(
        &self,
        topic: &CreatableTopic,
        placer: &mut Placer<'_>,
    ) -> Result<Vec<PartitionRegistration>, Refused> {
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            return Err(Refused::new(
                ErrorCode::INVALID_REPLICATION_FACTOR,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            ));
        }
        if topic.num_partitions < -1 || topic.num_partitions == 0 {
            return Err(Refused::new(
                ErrorCode::INVALID_PARTITIONS,
                "Number of partitions was set to an invalid non-positive value.",
            ));
        }
        let defaults = self.image.broker_config();
        let count = match topic.num_partitions {
            -1 => defaults.num_partitions,
            n => n,
        };
        let replication_factor = self.replication_factor(&topic.name, topic.replication_factor)?;
        placer.place(count, replication_factor)
    }

    /// Creates partitions whose brokers are in the request.
    fn assigned(
        &self,
        topic: &CreatableTopic,
        placer: &Placer<'_>,
    ) -> Result<Vec<PartitionRegistration>, Refused> {
        if topic.replication_factor != -1 {
            return Err(Refused::request(
                "A manual partition assignment was specified, but replication factor was not set to \
                 -1.",
            ));
        }
        if topic.num_partitions != -1 {
            return Err(Refused::request(
                "A manual partition assignment was specified, but numPartitions was not set to -1.",
            ));
        }
        let invalid = |why: String| Refused::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, why);
        let mut partitions = BTreeMap::new();
        let mut replication_factor = None;
        for assignment in &topic.assignments {
            let index = assignment.partition_index;
            if partitions.contains_key(&index) {
                let why =
                    format!("Found multiple manual partition assignments for partition {index}");
                return Err(invalid(why));
            }
            self.check_assignment(&assignment.broker_ids, replication_factor)?;
            replication_factor = Some(assignment.broker_ids.len());
            let replicas = assignment
                .broker_ids
                .iter()
                .map(|id| BrokerId(*id))
                .collect();
            let partition = placer.registration(replicas);
            if partition.isr.is_empty() {
                return Err(invalid(format!(
                    "All brokers specified in the manual partition assignment for partition {index} \
                     are fenced or in controlled shutdown."
                )));
            }
            partitions.insert(index, partition);
        }
        if !(0..).zip(partitions.keys()).all(|(i, index)| i == *index) {
            let why = "partitions should be a consecutive 0-based integer sequence";
            return Err(invalid(why.to_owned()));
        }
        Ok(partitions.into_values().collect())
    }
}

/// The settings of a new topic. Like in Kafka, the last one counts if a key appears twice.
fn new_configs(given: &[CreatableTopicConfig]) -> Result<BTreeMap<Str, Str>, Refused> {
    let mut configs = BTreeMap::new();
    let mut without_value = Vec::new();
    for config in given {
        match &config.value {
            Some(value) => {
                let value = as_given(&config.name, value.detached());
                configs.insert(config.name.detached(), value);
            }
            None => without_value.push(config.name.as_str()),
        }
    }
    if without_value.is_empty() {
        return Ok(configs);
    }
    Err(Refused::new(
        ErrorCode::INVALID_CONFIG,
        format!(
            "Null value not supported for topic configs: {}",
            without_value.join(",")
        ),
    ))
}

fn failed(name: &Str, refused: Refused) -> CreatableTopicResult {
    let (error_code, error_message) = refused.fields();
    CreatableTopicResult {
        name: name.clone(),
        error_code,
        error_message,
        num_partitions: -1,
        replication_factor: -1,
        ..Default::default()
    }
}
