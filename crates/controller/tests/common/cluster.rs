//! Steps of a story about several brokers. Most are about partition 0 of the topic `t`.

use metadata::PartitionRegistration;
use metadata::topic::numbers;
use ottla_controller::{BrokerGone, Request, Response};
use partition::Health;
use protocol::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::alter_partition_request::{
    BrokerState, OttlaEpoch, OttlaLineage, OttlaLogReport, PartitionData, TopicData,
};
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::elect_leaders_request::TopicPartitions;
use protocol::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, BrokerHeartbeatRequest,
    BrokerRegistrationRequest, CreateTopicsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest,
};
use state_machine::{Decision, Kind, StateMachine};
use types::{BrokerId, ErrorCode, Uuid};

use super::{Host, registration};

pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;

impl Host {
    /// Four brokers, and `t` on the first three.
    pub fn cluster(static_configs: &[(&str, &str)]) -> Host {
        let mut host = Host::empty(static_configs);
        (1..=4).for_each(|id| host.start(id));
        host.create_on(&[1, 2, 3]);
        host
    }

    pub fn call<R: Kind<Response> + Into<Request>>(&mut self, request: R) -> R::Answer {
        R::unwrap(self.ask(request.into()).0).unwrap()
    }

    /// Starts a new process after a crash.
    pub fn start(&mut self, id: i32) {
        assert_eq!(self.start_with(id, |_| ()), ErrorCode::NONE);
    }

    pub fn start_with(
        &mut self,
        id: i32,
        change: impl FnOnce(&mut BrokerRegistrationRequest),
    ) -> ErrorCode {
        let mut request = registration(id, Uuid((self.log.len() as u128).to_le_bytes()));
        change(&mut request);
        let response = self.call(request);
        if response.error_code == 0 {
            self.unfence(id, response.broker_epoch);
        }
        ErrorCode(response.error_code)
    }

    pub fn kill(&mut self, ids: &[i32]) {
        for id in ids {
            self.call(BrokerGone {
                broker: BrokerId(*id),
                epoch: self.epoch(*id),
            });
        }
    }

    pub fn epoch(&self, id: i32) -> i64 {
        self.controller.image().broker(BrokerId(id)).unwrap().epoch
    }

    pub fn heartbeat_of(&self, id: i32) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: self.epoch(id),
            current_metadata_offset: self.log.len() as i64 - 1,
            ..Default::default()
        }
    }

    /// Time passes, and the brokers in `alive` send heartbeats.
    pub fn wait(&mut self, seconds: u32, alive: &[i32]) {
        for _ in 0..seconds {
            self.now.mono = self.now.mono.after_ms(1000);
            for id in alive {
                self.call(self.heartbeat_of(*id));
            }
            if self
                .controller
                .deadline(&self.soft)
                .is_some_and(|at| at <= self.now.mono)
            {
                let mut out = Decision::default();
                self.controller.tick(&mut self.soft, self.now, &mut out);
                self.take(out);
            }
        }
    }

    /// Time passes, and no timer fires.
    pub fn pause(&mut self, ms: i64) {
        self.now.mono = self.now.mono.after_ms(ms);
    }

    pub fn create(
        &mut self,
        name: &str,
        num_partitions: i32,
        replication_factor: i16,
    ) -> ErrorCode {
        self.create_topic(CreatableTopic {
            name: name.into(),
            num_partitions,
            replication_factor,
            ..Default::default()
        })
    }

    pub fn create_on(&mut self, replicas: &[i32]) {
        let assignments = vec![CreatableReplicaAssignment {
            partition_index: 0,
            broker_ids: replicas.to_vec(),
        }];
        let topic = CreatableTopic {
            name: "t".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments,
            configs: Vec::new(),
        };
        assert_eq!(self.create_topic(topic), ErrorCode::NONE);
    }

    fn create_topic(&mut self, topic: CreatableTopic) -> ErrorCode {
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        };
        ErrorCode(self.call(request).topics[0].error_code)
    }

    pub fn set(&mut self, resource_type: i8, name: &str, key: &str, value: &str) -> ErrorCode {
        let configs = vec![AlterableConfig {
            name: key.into(),
            config_operation: 0,
            value: Some(value.into()),
        }];
        let resources = vec![AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs,
        }];
        let request = IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        };
        ErrorCode(self.call(request).responses[0].error_code)
    }

    /// A request with today's epochs.
    pub fn isr_request(&self, sender: i32, isr: &[i32]) -> AlterPartitionRequest {
        let member = |id: &i32| BrokerState {
            broker_id: *id,
            broker_epoch: self.epoch(*id),
        };
        let partitions = vec![PartitionData {
            leader_epoch: self.partition().leader_epoch.0,
            partition_epoch: self.partition().partition_epoch.0,
            new_isr_with_epochs: isr.iter().map(member).collect(),
            ..Default::default()
        }];
        let topic_id = self.controller.image().topic("t").unwrap().id;
        AlterPartitionRequest {
            broker_id: sender,
            broker_epoch: self.epoch(sender),
            topics: vec![TopicData {
                topic_id,
                partitions,
            }],
        }
    }

    pub fn send(&mut self, request: AlterPartitionRequest) -> ErrorCode {
        let response = self.call(request);
        let topic = response.topics.first();
        ErrorCode(topic.map_or(response.error_code, |it| it.partitions[0].error_code))
    }

    pub fn alter_isr(&mut self, sender: i32, isr: &[i32]) -> ErrorCode {
        self.send(self.isr_request(sender, isr))
    }

    /// A replica reports its last epoch, its log end and its high watermark.
    pub fn report(&mut self, sender: i32, health: Health, log: (i32, i64, i64)) {
        let (last_epoch, log_end, high_watermark) = log;
        let mut request = self.isr_request(sender, &[]);
        request.topics[0].partitions[0].ottla_log_report = OttlaLogReport {
            health: health as i8,
            last_epoch,
            log_end,
            high_watermark,
        };
        assert_eq!(self.send(request), ErrorCode::NONE);
    }

    /// A replica reports a durable log: the epoch of each record, and how many it knows to be committed.
    pub fn report_log(&mut self, sender: i32, health: Health, records: &[i32], committed: usize) {
        let last = |records: &[i32]| records.last().copied().unwrap_or(-1);
        let starts = (0..records.len()).filter(|at| last(&records[..*at]) != records[*at]);
        let epochs = starts.rev().map(|at| OttlaEpoch {
            epoch: records[at],
            start: at as i64,
        });
        let mut request = self.isr_request(sender, &[]);
        let partition = &mut request.topics[0].partitions[0];
        partition.ottla_log_report = OttlaLogReport {
            health: health as i8,
            last_epoch: last(records),
            log_end: records.len() as i64,
            high_watermark: committed as i64,
        };
        partition.ottla_lineage = OttlaLineage {
            log_start: 0,
            committed_epoch: last(&records[..committed]),
            epochs: epochs.collect(),
        };
        assert_eq!(self.send(request), ErrorCode::NONE);
    }

    pub fn elect(&mut self, election_type: i8) -> ErrorCode {
        let topic_partitions = Some(vec![TopicPartitions {
            topic: "t".into(),
            partitions: vec![0],
        }]);
        let response = self.call(ElectLeadersRequest {
            election_type,
            topic_partitions,
            timeout_ms: 0,
        });
        ErrorCode(response.replica_election_results[0].partition_result[0].error_code)
    }

    /// `None` cancels.
    pub fn reassign(&mut self, target: Option<&[i32]>) -> ErrorCode {
        let partitions = vec![ReassignablePartition {
            partition_index: 0,
            replicas: target.map(<[i32]>::to_vec),
        }];
        let topics = vec![ReassignableTopic {
            name: "t".into(),
            partitions,
        }];
        let response = self.call(AlterPartitionReassignmentsRequest {
            topics,
            ..Default::default()
        });
        ErrorCode(response.responses[0].partitions[0].error_code)
    }

    pub fn partition(&self) -> &PartitionRegistration {
        let topic = self.controller.image().topic("t").unwrap();
        topic.partition(0).unwrap()
    }

    /// The leader, and the sets that are not empty.
    pub fn state(&self) -> String {
        let it = self.partition();
        let sets = [
            ("isr", &it.isr),
            ("elr", &it.elr),
            ("last known", &it.last_known_elr),
            ("adding", &it.adding_replicas),
            ("removing", &it.removing_replicas),
        ];
        let mut parts = vec![format!("leader {}", it.leader)];
        for (name, set) in sets.into_iter().filter(|(_, set)| !set.is_empty()) {
            parts.push(format!("{name} {:?}", numbers(set)));
        }
        parts.join(" ")
    }
}
