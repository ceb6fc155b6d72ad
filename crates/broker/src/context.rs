//! What every handler of a node may use.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use env::Env;
use env::watch;
use metadata::Image;
use storage::{Logs, ReadAhead};
use tokio::sync::{Semaphore, mpsc};
use types::{ErrorCode, TopicPartition, Uuid};

use crate::backpressure::Credits;
use crate::config::BrokerConfig;
use crate::connection::Handshakes;
use crate::connection::Peer;
use crate::decompressors::Decompressors;
use crate::fair_semaphore::FairSemaphore;
use crate::fetch_session::Slots;
use crate::first_batches::FirstBatches;
use crate::flight::FlightRecorder;
use crate::forward::ControllerHandle;
use crate::guard::{Guard, SaslConfig};
use crate::listener::PerAddress;
use crate::log_dirs::hangs::Withdrawal;
use crate::log_dirs::moves::Moves;
use crate::membership::departures::Departures;
use crate::membership::evidence::Suspects;
use crate::memory::Memory;
use crate::monitor::{Counters, Pushes, Tracer};
use crate::producer_ids::ProducerIds;
use crate::program::Process;
use crate::rejections::Rejections;
use crate::replication::Replication;
use crate::shard::{Produce, ShardMessage};
use crate::shard_map::ShardMap;
use crate::share::dead_letters::DeadLetterSender;
use crate::share::registry::Shares;
use crate::share::state::StateLanes;
use crate::stopping::Stopping;
use crate::surplus::SurplusReports;

/// A node, as its handlers see it. Immutable but for counters and channels.
pub(crate) struct Context<E: Env> {
    pub env: E,
    pub config: BrokerConfig,
    pub process: Process,
    /// Changes with every start.
    pub incarnation_id: Uuid,
    pub guard: Arc<Guard>,
    /// The cluster as of the last committed metadata record that this node has applied.
    pub image: watch::Receiver<Arc<Image>>,
    /// The same, but also while it lacks the registration of this process.
    pub applied: watch::Receiver<Arc<Image>>,
    /// Whether the node was admitted, and serves clients.
    pub is_ready: watch::Receiver<bool>,
    pub withdrawal: Withdrawal,
    pub shard_map: Arc<ShardMap>,
    pub shards: Vec<mpsc::Sender<ShardMessage<E::Disk>>>,
    pub logs: Logs<E::Disk>,
    pub moves: Moves,
    pub replication: Arc<Replication>,
    pub controller: ControllerHandle<E>,
    pub producer_ids: ProducerIds<E>,
    pub shares: Arc<Shares>,
    pub dead_letters: DeadLetterSender<E>,
    pub share_state: StateLanes<E>,
    pub connection_slots: Arc<Semaphore>,
    pub per_address: PerAddress,
    pub credits: Credits,
    /// One permit for each search by time that may run.
    pub searches: Arc<FairSemaphore>,
    /// One permit for each list of all topics that may be made. So half of the threads stay free.
    pub listings: Semaphore,
    /// The same for long lists of named topics. Producers ask for those, and must not wait for the others.
    pub named_listings: Semaphore,
    /// For each of the two: those that found no memory in their turn wait for it one after the other.
    pub starved_listings: [Semaphore; 2],
    /// One permit for each huge batch that may be decompressed.
    pub huge_batches: Arc<FairSemaphore>,
    pub decompressors: Arc<Decompressors>,
    pub handshakes: Handshakes,
    pub first_batches: Arc<FirstBatches>,
    pub fetch_session_slots: Slots,
    /// Memory for requests and answers.
    pub memory: Arc<Memory>,
    /// Connections, sessions and memory that only other nodes get, so that clients cannot starve them.
    pub node_slots: Arc<Semaphore>,
    pub node_session_slots: Slots,
    pub node_memory: Arc<Memory>,
    /// Records that consumers will ask for next.
    pub read_ahead: ReadAhead<E::Disk>,
    /// What was refused, by reason.
    pub rejections: Arc<Rejections>,
    pub counters: Counters,
    pub pushes: Pushes,
    pub tracer: OnceLock<Arc<dyn Tracer>>,
    pub flight_recorder: Option<FlightRecorder>,
    pub surplus_reports: SurplusReports,
    pub suspects: Suspects,
    pub departures: Arc<Departures>,
    pub stopping: Stopping,
    /// Ports that the listeners are bound to, in the order of the configuration.
    pub bound_ports: Vec<u16>,
    pub connection_ids: AtomicU64,
}

impl<E: Env> Context<E> {
    /// The cluster, now.
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    /// The same, but `None` while the node starts and may lack recent changes.
    pub fn image_if_ready(&self) -> Option<Arc<Image>> {
        let is_ready = *self.is_ready.borrow();
        is_ready
            .then(|| self.image())
            .filter(|it| self.guard.has_caught_up(it))
    }

    /// How `peer` has to log in.
    pub fn sasl_of(&self, peer: &Peer) -> Option<&SaslConfig> {
        let name = &self.config.listeners[peer.listener].name;
        self.config.security.listener(name).sasl.as_ref()
    }

    /// Whether no other node is known.
    pub fn is_alone(&self) -> bool {
        let me = self.config.node_id;
        self.config.founds_alone()
            && self
                .applied
                .borrow()
                .brokers()
                .all(|broker| broker.id == me)
            && self
                .controller
                .quorum
                .status
                .borrow()
                .voters
                .iter()
                .all(|voter| voter.id == me)
    }

    /// Whether another node is in the ISR of a partition.
    pub fn has_other_copy(&self, partition: &TopicPartition) -> bool {
        let image = self.image();
        let topic = image.topic_by_id(partition.topic_id);
        let registration = topic.and_then(|topic| topic.partition(partition.partition.0));
        registration.is_some_and(|it| it.isr.iter().any(|id| *id != image.node_id()))
    }

    /// The number of the next connection.
    pub fn next_connection_id(&self) -> u64 {
        self.connection_ids.fetch_add(1, Ordering::Relaxed)
    }

    /// Which shard owns a partition.
    pub fn shard_of(&self, partition: &TopicPartition) -> usize {
        self.shard_map.shard_of(partition)
    }

    /// Refuses the batches if their shard has stopped.
    pub async fn send_batches(&self, shard: usize, batches: Vec<Produce>) {
        match self.shards[shard].reserve().await {
            Ok(place) => place.send(ShardMessage::Produce(batches)),
            Err(_) => {
                for batch in batches {
                    batch.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER);
                }
            }
        }
    }

    /// Splits `items` by the shard that owns each one's partition; shards without items are left out.
    pub fn by_shard<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        partition: impl Fn(&T) -> TopicPartition,
    ) -> Vec<(usize, Vec<T>)> {
        let mut split = ByShard::default();
        for item in items {
            split.add(self.shard_of(&partition(&item)), item);
        }
        split.0
    }
}

/// Items, by the number of their shard.
pub(crate) struct ByShard<T>(pub Vec<(usize, Vec<T>)>);

impl<T> Default for ByShard<T> {
    fn default() -> Self {
        ByShard(Vec::new())
    }
}

impl<T> ByShard<T> {
    pub fn add(&mut self, shard: usize, item: T) {
        // There are as many shards as processors, and most requests concern few of them.
        match self.0.iter_mut().find(|(known, _)| *known == shard) {
            Some((_, items)) => items.push(item),
            None => self.0.push((shard, vec![item])),
        }
    }
}
