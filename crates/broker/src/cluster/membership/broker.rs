//! The life of a broker's process, as it tells the controller (KIP-631).
//!
//! ```text
//! register --> apply the own registration --> open the logs --> unfenced --> controlled shutdown
//! ```

use std::convert::Infallible;
use std::sync::Arc;

use env::{Clock, Either3, Env, race, race3, watch};
use flow::wait::{pause, within};
use metadata::{BrokerRegistration, Image};
use protocol::broker_registration_request::{Feature, Listener};
use protocol::{BrokerHeartbeatRequest, BrokerRegistrationRequest, Str};
use quorum::QuorumError;
use shard::Shards;
use types::{ErrorCode, Mono, Uuid, sometimes};

use super::clean_stop;
use crate::cluster::ClusterView;
use crate::cluster::log_dirs::hangs::must_make_way;

const RETRY_MS: i64 = 100;
/// How often a broker with uncertain ends looks at all partitions.
const COMPARED_MS: i64 = 1_000;
/// A late registration of a dead process can replace that of this one. If it happens more often, a
/// copy of this directory is in use.
const REGISTRATIONS_MAX: usize = 4;
/// How long a process waits for the session of another one with its id and its addresses. That is most
/// likely its dead predecessor, and each heartbeat that is still in the network renews the session.
const PREDECESSOR_MS: i64 = 60_000;
/// After its leaders have moved, a broker still answers for so long, to tell clients the new ones.
const LINGER_MS: i64 = 100;

pub(crate) struct Lifecycle<E: Env> {
    pub cluster: Arc<ClusterView<E>>,
    pub shards: Arc<Shards<E::Disk>>,
    pub incarnation_id: Uuid,
    pub log_dirs: Vec<Uuid>,
    pub are_logs_open: watch::Receiver<bool>,
}

/// Waits until no election can still depend on the logs that this broker had when it got `epoch`.
async fn are_logs_compared<E: Env>(cluster: &ClusterView<E>, epoch: i64) {
    let me = cluster.config.node_id;
    let is_awaited = |image: &Image| {
        let mut partitions = image.topics().flat_map(|topic| topic.partitions.iter());
        partitions.any(|(_, it)| it.last_known_elr.contains(&me))
    };
    loop {
        let image = cluster.image();
        // An unfenced broker has all records of its registration.
        let is_admitted = (image.broker(me)).is_some_and(|it| it.epoch == epoch && !it.fenced);
        if is_admitted && !is_awaited(&image) {
            return;
        }
        pause(&cluster.env, COMPARED_MS).await;
    }
}

impl<E: Env> Lifecycle<E> {
    /// Returns only if this process cannot be a member.
    pub async fn run(mut self) -> Result<Infallible, QuorumError> {
        let (me, mut request) = (self.cluster.config.node_id, self.registration().await);
        for _ in 0..REGISTRATIONS_MAX {
            let epoch = self.register(&request).await?;
            request.previous_broker_epoch = -1;
            let (cluster, shards) = (self.cluster.clone(), self.shards.clone());
            let uncertain_ends = async {
                if request.ottla_ends_in_doubt {
                    are_logs_compared(&cluster, epoch).await;
                    shards.logs.forget_uncertain_ends().await;
                }
                std::future::pending::<()>().await;
            };
            race(self.send_heartbeats(epoch), uncertain_ends).await;
            sometimes!(Uncommon: "a running broker loses its registration");
            // The image tells why the epoch has ended.
            let knows = |image: &Arc<Image>| match image.broker(me) {
                Some(broker) => broker.epoch > epoch,
                None => image.position().0.0 > epoch,
            };
            let _ = self.cluster.applied.clone().wait_for(knows).await;
            match self.cluster.applied.borrow().broker(me) {
                None => return Err(QuorumError::Removed(me)),
                Some(other) if !may_be_predecessor(other, &request) => break,
                Some(_) => {}
            }
        }
        Err(QuorumError::IdTaken(me))
    }

    async fn registration(&self) -> BrokerRegistrationRequest {
        let ClusterView {
            env,
            config,
            bound_ports,
            ..
        } = &*self.cluster;
        let mut listeners: Vec<_> = (config.listeners.iter().zip(bound_ports))
            .filter(|(listener, _)| config.serves_clients(listener))
            .filter_map(|(listener, port)| {
                let (host, port) = config.advertised(listener, *port)?;
                Some(Listener {
                    name: Str::from(&listener.name),
                    host: host.into(),
                    port,
                    security_protocol: config.security.listener(&listener.name).protocol().number(),
                })
            })
            .collect();
        // The active controller watches the first one.
        listeners.sort_by_key(|listener| *listener.name != *config.inter_broker_listener());
        let features = config.features.iter().map(|feature| Feature {
            name: Str::from(feature.name),
            min_supported_version: feature.level_min,
            max_supported_version: feature.level_max,
        });
        let registry = self.cluster.process.schemas.as_ref().map(|_| Feature {
            name: Str::from_static(metadata::features::RUNS_REGISTRY),
            min_supported_version: 0,
            max_supported_version: 0,
        });
        BrokerRegistrationRequest {
            broker_id: config.node_id.0,
            cluster_id: Str::from(self.cluster.image().cluster_id().as_str()),
            incarnation_id: self.incarnation_id,
            listeners,
            features: features.chain(registry).collect(),
            rack: config.rack.as_ref().map(Str::from),
            log_dirs: self.log_dirs.clone(),
            previous_broker_epoch: clean_stop::load(env.disk(), &config.log_dir)
                .await
                .unwrap_or(-1),
            ottla_ends_in_doubt: self.shards.logs.has_uncertain_ends().await,
            ..Default::default()
        }
    }

    /// Returns the broker epoch. Waits for a controller, and for the end of an earlier session.
    async fn register(&self, request: &BrokerRegistrationRequest) -> Result<i64, QuorumError> {
        let ClusterView {
            env,
            controller,
            config,
            ..
        } = &*self.cluster;
        // Each new controller gives the earlier process a new session.
        let mut refused = None;
        loop {
            let asked_at = env.clock().mono();
            if let Ok(response) = controller.ask(request.clone()).await {
                match ErrorCode(response.error_code) {
                    ErrorCode::NONE => {
                        self.note_contact(asked_at);
                        return Ok(response.broker_epoch);
                    }
                    ErrorCode::DUPLICATE_BROKER_REGISTRATION => {}
                    ErrorCode::UNSUPPORTED_VERSION => return Err(QuorumError::LacksFeature),
                    error => return Err(QuorumError::Registration(error)),
                }
                sometimes!(Common: "a broker waits for the session of its predecessor");
                let leader = controller.quorum.status.borrow().leader.clone();
                refused.take_if(|(by, _)| *by != leader);
                let patience_ms = self.patience_ms(request);
                let (_, since) = refused.get_or_insert_with(|| {
                    self.warn_of_duplicate(patience_ms / 1_000);
                    (leader, env.clock().mono())
                });
                if asked_at > since.after_ms(patience_ms) {
                    return Err(QuorumError::IdTaken(config.node_id));
                }
            }
            pause(env, RETRY_MS).await;
        }
    }

    fn note_contact(&self, asked_at: Mono) {
        let contacts = &self.shards.replication.contacts;
        contacts.controller_answered(asked_at, &self.cluster.image());
        self.cluster.confirmation.session_renewed(asked_at);
    }

    /// How long the id may be refused before it counts as taken.
    fn patience_ms(&self, request: &BrokerRegistrationRequest) -> i64 {
        let image = self.cluster.applied.borrow();
        let sessions_ms = image.broker_config().broker_session_timeout_ms * 3 / 2;
        match image.broker(image.node_id()) {
            Some(other) if !has_same_addresses(other, request) => sessions_ms,
            _ => sessions_ms.max(PREDECESSOR_MS),
        }
    }

    fn warn_of_duplicate(&self, seconds: i64) {
        let image = self.cluster.applied.borrow().clone();
        let endpoint = image
            .broker(image.node_id())
            .and_then(|it| it.endpoints.first());
        let address = endpoint.map(|it| format!("{}:{}", it.host, it.port));
        tracing::warn!(
            event = "duplicate_node_id",
            address,
            "another process has this node.id: if it goes on running, this node gives up within \
             {seconds} s and needs another id"
        );
    }

    /// Returns when the controller no longer accepts the epoch.
    async fn send_heartbeats(&mut self, broker_epoch: i64) {
        let ClusterView {
            env,
            controller,
            config,
            ..
        } = &*self.cluster;
        let replication = &self.shards.replication;
        let mut images = self.cluster.image.clone();
        loop {
            let image = images.borrow_and_update().clone();
            let dirs = self.shards.logs.placement().dirs().iter();
            let offline = dirs.filter(|dir| !dir.is_online()).filter_map(|dir| dir.id);
            // A single broker serves each partition as soon as its log is open.
            let is_opening = !*self.are_logs_open.borrow()
                && image.has_several_brokers()
                && !image.is_active(config.node_id);
            let is_unprepared =
                self.shards.logs.known().is_unprepared() && !image.is_active(config.node_id);
            let asked_at = env.clock().mono();
            let makes_way = must_make_way(&self.cluster, &self.shards.logs);
            let request = BrokerHeartbeatRequest {
                broker_id: config.node_id.0,
                broker_epoch,
                current_metadata_offset: image.position().0.0 - 1,
                offline_log_dirs: offline.collect(),
                want_fence: is_opening || is_unprepared || makes_way,
                ottla_silent_leaders: (self.cluster.neighbours).silent(
                    replication,
                    asked_at,
                    &image,
                ),
                ..Default::default()
            };
            let hangs = || must_make_way(&self.cluster, &self.shards.logs);
            let response = match makes_way {
                true => controller.ask_while_hung(request, hangs).await,
                false => controller.ask(request).await,
            };
            // Clients leave after the fencing, so that they find new leaders. They return when the metadata are current.
            let hangs = must_make_way(&self.cluster, &self.shards.logs);
            let may_be_fenced = response.as_ref().map_or(makes_way, |it| it.is_fenced);
            if hangs || !may_be_fenced {
                self.cluster.withdrawal.set(hangs);
            }
            let Ok(response) = response else {
                pause(env, RETRY_MS).await;
                continue;
            };
            if response.error_code == ErrorCode::STALE_BROKER_EPOCH.0 {
                return;
            }
            // A broker that has yet to read of its fencing still acts as a leader.
            if response.error_code == 0 && !(response.is_fenced && image.is_active(config.node_id))
            {
                self.note_contact(asked_at);
            }
            // A fenced broker reports progress at once.
            let is_news = |new: &Arc<Image>| {
                new.position() != image.position() && !new.is_active(config.node_id)
            };
            let news = race3(
                race(
                    self.cluster.withdrawal.is_due.notified(),
                    self.cluster.confirmation.wants_heartbeat.notified(),
                ),
                images.wait_for(is_news),
                self.are_logs_open
                    .wait_for(|are_open| is_opening && *are_open),
            );
            let interval_ms = image.broker_config().broker_heartbeat_interval_ms.max(1);
            let news = within(env, interval_ms, news).await;
            // The metadata of a node that has failed end, which is no reason to hurry.
            if let Some(Either3::Second(Err(_)) | Either3::Third(Err(_))) = news {
                pause(env, interval_ms).await;
            }
        }
    }
}

/// A node can get another disk or another address between two starts.
fn may_be_predecessor(other: &BrokerRegistration, own: &BrokerRegistrationRequest) -> bool {
    other.log_dirs.first() == own.log_dirs.first() || has_same_addresses(other, own)
}

fn has_same_addresses(other: &BrokerRegistration, own: &BrokerRegistrationRequest) -> bool {
    let theirs = other.endpoints.iter().map(|it| (&*it.host, it.port));
    theirs.eq(own.listeners.iter().map(|it| (&*it.host, it.port)))
}

/// Asks the controller to move the leaders away, and waits until this node knows the new ones.
pub(crate) async fn shut_down<E: Env>(cluster: &ClusterView<E>, broker_epoch: i64) {
    let me = cluster.config.node_id;
    let request = BrokerHeartbeatRequest {
        broker_id: me.0,
        broker_epoch,
        want_shut_down: true,
        ..Default::default()
    };
    let response = cluster.controller.insist(&request).await;
    if response.should_shut_down {
        let _ = cluster
            .image
            .clone()
            .wait_for(|image| !image.is_active(me))
            .await;
        pause(&cluster.env, LINGER_MS).await;
    }
}
