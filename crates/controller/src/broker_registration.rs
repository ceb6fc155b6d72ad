//! BrokerRegistration (key 62): registers a process of a broker.
//!
//! Each process has its own incarnation id and epoch, and starts fenced. The earlier process leaves
//! every ISR, so the new one never leads in an epoch of the old one.
//!
//! Difference from Kafka 4.3.1: a process with a directory of the earlier one need not wait until the
//! old session ends. It holds the lock of that directory, so the earlier process is dead.

use std::collections::BTreeSet;

use metadata::{BrokerEndpoint, BrokerRegistration, Durability, topic};
use protocol::{BrokerRegistrationRequest, BrokerRegistrationResponse, PartitionChangeRecord};
use types::{BrokerId, ErrorCode, Mono, sometimes};

use crate::Controller;
use crate::decided::is_small;
use crate::draft::Draft;
use crate::sessions::Sessions;

impl Controller {
    pub(crate) fn register_broker(
        &self,
        request: &BrokerRegistrationRequest,
        draft: &mut Draft,
        sessions: &mut Sessions,
        now: Mono,
    ) -> BrokerRegistrationResponse {
        let id = BrokerId(request.broker_id);
        let registered = self.register(request, draft, sessions.is_alive(id));
        if registered.is_ok() {
            self.renew_session(sessions, id, now);
        }
        BrokerRegistrationResponse {
            throttle_time_ms: 0,
            error_code: registered.err().unwrap_or(ErrorCode::NONE).0,
            broker_epoch: registered.unwrap_or(-1),
        }
    }

    /// Returns the broker epoch.
    fn register(
        &self,
        request: &BrokerRegistrationRequest,
        draft: &mut Draft,
        has_session: bool,
    ) -> Result<i64, ErrorCode> {
        let new = self.registration_of(request)?;
        let old = self.image.broker(new.id);
        if let Some(old) = old {
            if old.incarnation_id == new.incarnation_id {
                sometimes!(Common: "a registration is repeated");
                return Ok(old.epoch);
            }
            // At another address it may be a copy of the directory. The controller's own node is no copy.
            let is_successor = old.log_dirs.iter().any(|dir| new.log_dirs.contains(dir))
                && (old.endpoints == new.endpoints || new.id == self.image.node_id());
            if has_session && !is_successor {
                sometimes!(Common: "a registration meets the session of another process");
                return Err(ErrorCode::DUPLICATE_BROKER_REGISTRATION);
            }
        }
        sometimes!(Common: "a broker registers again before it was fenced"
            if old.is_some_and(|it| !it.fenced));
        let record = new.to_record().into();
        let is_wildcard = |it: &BrokerEndpoint| matches!(&*it.host, "" | "0.0.0.0" | "::");
        if !is_small(&record) || new.endpoints.iter().any(is_wildcard) {
            return Err(ErrorCode::INVALID_REGISTRATION);
        }
        draft.push(record);
        match old {
            Some(old) => {
                self.replace_process(old, &new, request.previous_broker_epoch == old.epoch, draft)
            }
            None => self.follow_settings(draft),
        }
        Ok(new.epoch)
    }

    fn replace_process(
        &self,
        old: &BrokerRegistration,
        new: &BrokerRegistration,
        was_clean: bool,
        draft: &mut Draft,
    ) {
        let has_all_directories = old.log_dirs.iter().all(|dir| new.log_dirs.contains(dir));
        if has_all_directories && new.log_dirs.len() > old.log_dirs.len() {
            sometimes!(Uncommon: "a broker comes back with another log directory more");
            draft.change_all(
                |it| !it.has_leader(),
                |change| change.regained_a_directory(new.id),
            );
        }
        sometimes!(Common: "a broker comes back without one of its directories"
            if !has_all_directories);
        if has_all_directories && self.is_single_node(new.id) {
            return self.restart_single_node(new, draft);
        }
        draft.change_replicas_of(new.id, |change| {
            change.restarted(new.id, was_clean);
            if !has_all_directories {
                change.lost_a_directory(new.id);
            }
        });
    }

    /// A single node goes on leading, and a start writes nothing for most partitions. A new leader
    /// epoch is needed only where somebody may have seen records that a crash took.
    fn restart_single_node(&self, new: &BrokerRegistration, draft: &mut Draft) {
        let id = new.id;
        for topic in self.image.topics() {
            let is_synced =
                topic.config.durability() == Durability::Synced && !new.has_uncertain_ends;
            for (index, partition) in topic.partitions.iter() {
                if partition.leader == id && !(is_synced && partition.replicas == [id]) {
                    let record = PartitionChangeRecord {
                        topic_id: topic.id,
                        partition_id: *index,
                        leader: id.0,
                        ..Default::default()
                    };
                    draft.push(record.into());
                }
            }
        }
    }

    fn registration_of(
        &self,
        request: &BrokerRegistrationRequest,
    ) -> Result<BrokerRegistration, ErrorCode> {
        if *request.cluster_id != *self.image.cluster_id().as_str() {
            return Err(ErrorCode::INCONSISTENT_CLUSTER_ID);
        }
        if request.broker_id < 0 || request.is_migrating_zk_broker {
            return Err(ErrorCode::BROKER_ID_NOT_REGISTERED);
        }
        let id = BrokerId(request.broker_id);
        self.check_directories(id, request)?;
        self.check_features(request)?;
        let endpoints = (request.listeners.iter())
            .map(BrokerEndpoint::try_from)
            .collect::<Result<_, _>>()
            .map_err(|_| ErrorCode::INVALID_REGISTRATION)?;
        Ok(BrokerRegistration {
            id,
            epoch: self.next_broker_epoch(),
            incarnation_id: request.incarnation_id,
            endpoints,
            features: request.features.iter().map(Into::into).collect(),
            rack: request.rack.as_ref().map(protocol::Str::detached),
            fenced: true,
            in_controlled_shutdown: false,
            log_dirs: request.log_dirs.clone(),
            cordoned_log_dirs: Vec::new(),
            has_uncertain_ends: request.ottla_ends_in_doubt,
        })
    }

    /// A new broker epoch. Like Kafka's, which is the offset of the record, it grows with the log.
    fn next_broker_epoch(&self) -> i64 {
        let last = self
            .image
            .brokers()
            .map(|broker| broker.epoch)
            .max()
            .unwrap_or(-1);
        self.next_offset().max(last.saturating_add(1))
    }

    fn check_directories(
        &self,
        id: BrokerId,
        request: &BrokerRegistrationRequest,
    ) -> Result<(), ErrorCode> {
        let given: BTreeSet<_> = request.log_dirs.iter().collect();
        let of_others = (self.image.brokers())
            .filter(|broker| broker.id != id)
            .any(|broker| broker.log_dirs.iter().any(|dir| given.contains(dir)));
        if given.is_empty()
            || given.len() != request.log_dirs.len()
            || given.iter().any(|dir| topic::is_reserved_directory(**dir))
            || of_others
        {
            return Err(ErrorCode::INVALID_REGISTRATION);
        }
        Ok(())
    }

    /// A broker must support all finalised features.
    fn check_features(&self, request: &BrokerRegistrationRequest) -> Result<(), ErrorCode> {
        let able = |(name, level): (&protocol::Str, &i16)| {
            (request.features.iter()).any(|f| {
                f.name == *name
                    && (f.min_supported_version..=f.max_supported_version).contains(level)
            })
        };
        if self.image.features().iter().all(able) {
            Ok(())
        } else {
            Err(ErrorCode::UNSUPPORTED_VERSION)
        }
    }
}
