//! Each node keeps a connection to each broker. If that ends and the broker's port refuses a new
//! one, the process is gone, and the active controller need not wait for its session to end.
//!
//! A broker with a wrong address refuses all the time, but sends heartbeats. So a controller reports a
//! process only once, unless it has reached it since.
//!
//! Brokers also send pings on these connections, and keep the results in `neighbours`.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use controller::BrokerGone;
use env::{Clock, Either3, Env, Mutex, race, race3};
use flow::wait::{pause, within};
use futures_util::FutureExt;
use futures_util::stream::FuturesUnordered;
use metadata::{BrokerRegistration, Image};
use peers::{Link, LinkError};
use protocol::{ApiVersionsRequest, DescribeClusterRequest};
use storage::log::driver::next_job;
use types::{BrokerId, Mono, backoff_ms};

use crate::cluster::ClusterView;
use crate::config::Roles;
use crate::net::peer::Peer;

const RETRY_MS_MIN: i64 = 5;
const RETRY_MS_MAX: i64 = 1_000;
const ANSWER_MS: i64 = 5_000;
/// The first version of DescribeCluster that lists fenced brokers.
const PING_VERSION: i16 = 2;
/// If the controller has not fenced a broker after this time, only this node has lost it.
const SUSPECT_MS: i64 = 1_000;

/// A process that dies closes its connections one by one. This node may learn so much later than a client.
const NOTICE_MS: i64 = 10;
/// A connection waits for that only once in this time, because tools ask about one topic after the other.
const NOTICE_INTERVAL_MS: i64 = 250;

/// Brokers whose connection has just ended.
#[derive(Default)]
pub(crate) struct Suspects(Mutex<BTreeMap<BrokerId, Mono>>);

impl Suspects {
    pub fn at(&self, now: Mono) -> Vec<BrokerId> {
        let mut until = self.until();
        until.retain(|_, until| now < *until);
        until.keys().copied().collect()
    }

    fn until(&self) -> MutexGuard<'_, BTreeMap<BrokerId, Mono>> {
        self.0.lock()
    }
}

/// Waits until the partitions of a broker that has just died have new leaders, at most [`SUSPECT_MS`].
/// It waits only for a broker that `matters`.
///
/// A client asks for its leader or coordinator as soon as it loses a connection. If the answer has no
/// new one, librdkafka can take a second to ask again.
pub(crate) async fn await_new_leaders<E: Env>(
    cluster: &ClusterView<E>,
    peer: &mut Peer,
    matters: impl Fn(BrokerId) -> bool,
) {
    if !cluster.image().has_several_brokers() {
        return;
    }
    let (env, mut images) = (&cluster.env, cluster.image.clone());
    let now = env.clock().mono();
    if peer.next_notice <= now {
        peer.next_notice = now.after_ms(NOTICE_INTERVAL_MS);
        pause(env, NOTICE_MS).await;
    }
    let are_fenced = |image: &Arc<Image>| {
        let suspects = cluster.suspects.at(env.clock().mono());
        !suspects
            .iter()
            .any(|id| matters(*id) && image.is_active(*id))
    };
    // A suspicion can also end without a new image.
    let settled = async {
        while within(env, NOTICE_MS, images.wait_for(&are_fenced))
            .await
            .is_none()
        {}
    };
    within(env, SUSPECT_MS, settled).await;
}

pub(crate) async fn watch_brokers<E: Env>(cluster: Arc<ClusterView<E>>) {
    let (mut status, mut images) = (
        cluster.controller.quorum.status.clone(),
        cluster.applied.clone(),
    );
    loop {
        // A controller that becomes active probes all brokers at once.
        let is_active = status.borrow().is_active;
        let (mut epochs, mut watches) = (BTreeMap::new(), FuturesUnordered::new());
        while status.borrow_and_update().is_active == is_active {
            let image = images.borrow_and_update().clone();
            for broker in image
                .brokers()
                .filter(|broker| broker.id != image.node_id())
            {
                if epochs.insert(broker.id, broker.epoch) != Some(broker.epoch) {
                    watches.push(watch_process(cluster.clone(), broker.clone()).boxed());
                }
            }
            let event = race3(status.changed(), images.changed(), next_job(&mut watches)).await;
            if matches!(event, Either3::First(Err(_)) | Either3::Second(Err(_))) {
                return;
            }
        }
    }
}

/// Returns when the registration has ended.
async fn watch_process<E: Env>(cluster: Arc<ClusterView<E>>, broker: Arc<BrokerRegistration>) {
    let has_ended = |image: &Arc<Image>| {
        image
            .broker(broker.id)
            .is_none_or(|it| it.epoch != broker.epoch)
    };
    race(
        cluster.applied.clone().wait_for(has_ended),
        probe(&cluster, &broker),
    )
    .await;
}

async fn probe<E: Env>(cluster: &ClusterView<E>, broker: &BrokerRegistration) {
    let Some(endpoint) = broker.endpoints.first() else {
        return;
    };
    let (env, mut images) = (&cluster.env, cluster.applied.clone());
    let is_active = || cluster.controller.quorum.status.borrow().is_active;
    let (mut is_reported, mut retries) = (false, 0);
    while images
        .wait_for(|image| image.is_active(broker.id))
        .await
        .is_ok()
    {
        cluster.neighbours.note_ping(broker, env.clock().mono());
        match Link::connect(
            env,
            &cluster.config.security.to_brokers,
            &endpoint.host,
            endpoint.port,
        )
        .await
        {
            Ok(mut link) => {
                // The request shows the broker that this is a node, and not a client.
                let deadline = env.clock().mono().after_ms(ANSWER_MS);
                if link
                    .call(&ApiVersionsRequest::default(), 0, deadline)
                    .await
                    .is_ok()
                {
                    (is_reported, retries) = (false, 0);
                    cluster.suspects.until().remove(&broker.id);
                    if !matches!(ping(cluster, broker, link).await, LinkError::TimedOut) {
                        let until = env.clock().mono().after_ms(SUSPECT_MS);
                        cluster.suspects.until().insert(broker.id, until);
                    }
                }
            }
            Err(error) => {
                cluster.neighbours.note_failure(broker, error.is_refused());
                if error.is_refused() && !is_reported && is_active() {
                    let gone = BrokerGone {
                        broker: broker.id,
                        epoch: broker.epoch,
                    };
                    is_reported = cluster.controller.quorum.decide(gone).await.is_ok();
                }
            }
        }
        pause(env, backoff_ms(RETRY_MS_MIN, retries, RETRY_MS_MAX)).await;
        retries += 1;
        if !images.borrow().is_active(broker.id) {
            cluster.neighbours.forget(broker.id);
        }
    }
}

/// Asks the broker once in each heartbeat interval whether this one is fenced. Returns why the link has ended.
async fn ping<E: Env>(
    cluster: &ClusterView<E>,
    broker: &BrokerRegistration,
    mut link: Link<E>,
) -> LinkError {
    let (env, config) = (&cluster.env, &cluster.config);
    if config.cluster.roles == Roles::Controller {
        return link.closed().await;
    }
    let request = DescribeClusterRequest {
        include_fenced_brokers: true,
        ..Default::default()
    };
    loop {
        let now = env.clock().mono();
        cluster.neighbours.note_ping(broker, now);
        let brokers = match link
            .call(&request, PING_VERSION, now.after_ms(ANSWER_MS))
            .await
        {
            Ok(response) => response.brokers,
            Err(error) => return error,
        };
        let is_fenced = (brokers.iter()).any(|it| it.broker_id == config.node_id.0 && it.is_fenced);
        cluster.neighbours.note_answer(broker, is_fenced);
        let interval_ms = cluster.image().broker_config().broker_heartbeat_interval_ms;
        if let Some(error) = within(env, interval_ms.max(1), link.closed()).await {
            return error;
        }
    }
}
