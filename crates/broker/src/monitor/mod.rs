//! What a node shows about itself. The program makes metrics, probes and the console of it.
//!
//! A monitor has no task and no timer. It asks the shards, the coordinators and the quorum task when
//! somebody looks, and leaves out what does not answer in time.
//!
//! | Module | Contents |
//! |---|---|
//! | `bucket` | the requests to the bucket, and the uploads that wait |
//! | `counters` | what handlers count for each request |
//! | `disks` | what is wrong with the disks, and the logs that are not open yet |
//! | `lag` | how far groups are behind |
//! | `leaders` | asks the leaders of partitions for offsets and timestamps |
//! | `pushes` | the metrics that clients have sent |
//! | `shares` | how far share groups are |
//! | `spans` | what happens to sampled requests |
//! | `survey` | the ends of all partitions and the lag of all groups of the cluster |
//! | `throttled` | the clients that quotas make wait |
//! | `timeline` | when the records of a partition arrived |

mod bucket;
mod counters;
pub(crate) mod disks;
mod lag;
mod leaders;
mod pushes;
mod shares;
pub(crate) mod spans;
mod survey;
pub(crate) mod telemetry;
pub(crate) mod throttled;

pub mod findings;
mod timeline;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Disk, Env, watch};
use flow::wait::within;
use futures_util::future::{FutureExt, join_all, join3};
use futures_util::stream::{FuturesOrdered, StreamExt};
use group::{GroupSamples, SampleGroups};
use metadata::Image;
use metadata::findings::bucket::BucketStatus;
use metadata::findings::client_state::ClientState;
use metadata::findings::{DirTrouble, DiskReport, Trouble};
use metadata::names::OFFSETS_TOPIC;
use protocol::ApiKey;
use protocol::describe_quorum_response::PartitionData;
use shard::flight::FlightRecorder;
use shard::{EpochAnswer, ShardMessage};
use storage::dirs::placement::DataDir;
use tokio::sync::{Mutex, oneshot};
use types::{BrokerId, TopicPartition};

use self::lag::Lags;
use crate::cluster::forward::{describe_request, partition_of};
use crate::config::{BrokerConfig, ListenerConfig, Roles};
use crate::context::Context;
use crate::coordinators::Origin;
use crate::guard::{Access, Cluster, Describe, Group, Identity, Topic};

pub(crate) use self::counters::Producing;
pub use self::counters::{Counts, Latencies, ListenerCounts, TopicCounts};
pub use self::lag::{GroupLag, PartitionLag, unread};
pub(crate) use self::leaders::Leaders;
pub use self::pushes::Push;
pub use self::shares::GivenUp;
pub(crate) use self::spans::Recording;
pub use self::spans::{Header, Phase, Span, SpanPartition, Tracer};
pub use self::survey::Survey;
pub use quorum::{QuorumCounts, QuorumSample};
pub use shard::{LogSample, ReplicaSample};

/// How long a part of this node, or another node, has for an answer.
const ANSWER_MS: i64 = 2_000;
/// How long a coordinator has before the next one is asked.
const TURN_MS: i64 = 2;
/// About so many groups without members are looked at on each node. Short-lived clients can leave millions.
const IDLE_GROUPS_MAX: usize = 50_000;
/// The same for share groups, which never expire. Each needs requests to other brokers.
const IDLE_SHARE_GROUPS_MAX: usize = 500;

/// Looks at a node, from the time when it listens.
pub struct Monitor<E: Env> {
    context: Arc<Context<E>>,
    lags: Mutex<Lags<E>>,
    /// For surveys, so that they delay no scrape.
    leaders: Leaders<E>,
}

/// The state of a node. Its parts are not from exactly the same moment.
pub struct Sample {
    pub image: Arc<Image>,
    pub replicas: Replicas,
    /// The groups that this node coordinates.
    pub groups: Vec<GroupLag>,
    /// How many more it has. They have no members, and were used least recently.
    pub groups_omitted: usize,
    /// For each topic of the share groups among them, those with members first.
    pub given_up: Vec<GivenUp>,
    pub quorum: Option<QuorumSample>,
    pub dirs: Vec<DirSample>,
    /// How far the wall clock has jumped ahead within the last hour.
    pub clock_lead_ms: i64,
    pub counts: Counts,
    pub pushes: Vec<Arc<Push>>,
    pub rejections: Vec<(&'static str, u64)>,
    /// For how long each kind of quota has made connections wait.
    pub throttled: Vec<(&'static str, Duration)>,
    pub client_state: ClientState,
    /// `None` on a node without a bucket.
    pub bucket: Option<BucketStatus>,
    pub links: Vec<protocol::ottla_describe_links_response::LinkReport>,
    /// Whether all shards, coordinators and the quorum task have answered, and no lag is unknown.
    pub is_complete: bool,
}

/// Sorted by partition.
pub type Replicas = Vec<(TopicPartition, ReplicaSample)>;

/// A log directory.
pub struct DirSample {
    pub path: PathBuf,
    pub is_online: bool,
    /// Whether it refuses records.
    pub is_full: bool,
    /// Whether it has committed records that their leader lacks.
    pub has_kept_records: bool,
    pub trouble: Option<Trouble>,
    pub preallocated_bytes: u64,
    pub free_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    pub journal: storage::write::journal::Sample,
}

impl<E: Env> Monitor<E> {
    pub(crate) fn new(context: &Arc<Context<E>>) -> Monitor<E> {
        context
            .telemetry
            .counters
            .start(context.config.listeners.len());
        Monitor {
            context: context.clone(),
            lags: Mutex::new(Lags::new(Leaders::new(context))),
            leaders: Leaders::new(context),
        }
    }

    /// Gives the spans of requests to `tracer`. A node keeps its first one.
    pub fn trace(&self, tracer: Arc<dyn Tracer>) {
        self.context.telemetry.tracer.get_or_init(|| tracer);
    }

    /// `None` unless `ottla.flight.recorder.bytes` is set.
    #[must_use]
    pub fn flight_recorder(&self) -> Option<FlightRecorder> {
        self.context.telemetry.flight_recorder.clone()
    }

    #[must_use]
    pub fn config(&self) -> &BrokerConfig {
        &self.context.config
    }

    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.context.image()
    }

    /// Tells of each new image. A slow reader gets only the newest.
    #[must_use]
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.context.cluster.image.clone()
    }

    /// The ports that the listeners are bound to, in the order of the configuration.
    #[must_use]
    pub fn ports(&self) -> &[u16] {
        &self.context.cluster.bound_ports
    }

    pub async fn sample(&self) -> Sample {
        let context = &self.context;
        let quorum = within(
            &context.env,
            ANSWER_MS,
            context.cluster.controller.quorum.sample(),
        );
        let (groups, quorum, dirs) = join3(groups(context), quorum, self.dirs()).await;
        let quorum = quorum.and_then(Result::ok);
        let is_complete = quorum.is_some() && groups.iter().all(Option::is_some);
        let omitted: usize = groups.iter().flatten().map(|it| it.omitted).sum();
        let mut groups = Vec::from_iter(groups.into_iter().flatten().flat_map(|it| it.groups));
        let shares = shares::add_offsets(context, &mut groups).await;
        let mut lags = self.lags.lock().await;
        let (replicas, image) = (self.replicas().await, context.image());
        let is_complete = is_complete && replicas.is_some();
        let replicas = replicas.unwrap_or_default();
        let groups = lags.measure(&image, groups, &shares, &replicas).await;
        drop(lags);
        let has_all_lags = shares.is_complete && lag::are_all_known(&image, &groups);
        Sample {
            groups,
            groups_omitted: omitted + shares.omitted,
            given_up: shares.given_up,
            replicas,
            quorum,
            dirs,
            clock_lead_ms: disks::clock_lead_ms(context),
            counts: context.telemetry.counters.read(),
            pushes: context.telemetry.pushes.read(context.env.clock().mono()),
            rejections: context.telemetry.rejections.all().collect(),
            throttled: context.guard.quotas.muted(),
            client_state: context.shards.ledger.report(),
            bucket: bucket::status(context),
            links: context.links.report().links,
            image,
            is_complete: is_complete && has_all_lags,
        }
    }

    /// `None` if a shard does not answer.
    pub async fn replicas(&self) -> Option<Replicas> {
        replicas(&self.context).await
    }

    pub async fn dirs(&self) -> Vec<DirSample> {
        join_all(
            self.context
                .shards
                .logs
                .placement()
                .dirs()
                .iter()
                .map(|dir| self.dir(dir)),
        )
        .await
    }

    /// The log directories whose disks have a trouble.
    #[must_use]
    pub fn disk_troubles(&self) -> Vec<DirTrouble> {
        disks::troubles(&self.context)
    }

    pub async fn disk_report(&self) -> DiskReport {
        disks::report(&self.context).await
    }

    /// Becomes true when the node has tried to open each log that it had at its start.
    #[must_use]
    pub fn are_logs_open(&self) -> watch::Receiver<bool> {
        self.context.telemetry.are_logs_open.clone()
    }

    /// The quorum as the active controller sees it.
    pub async fn quorum(&self) -> Option<PartitionData> {
        let asked = self.context.cluster.controller.ask(describe_request());
        let response = within(&self.context.env, ANSWER_MS, asked).await?.ok()?;
        partition_of(&response)
            .filter(|it| it.error_code == 0)
            .cloned()
    }

    /// Whether all shards answer. They never wait for a disk or for another node.
    pub async fn is_alive(&self) -> bool {
        ask_shards(&self.context, nothing::<E>).await.is_some()
    }

    /// Whether the node was admitted to its cluster.
    #[must_use]
    pub fn has_started(&self) -> bool {
        *self.context.cluster.is_ready.borrow()
    }

    /// Whether the node refuses clients because its disk hangs.
    #[must_use]
    pub fn is_withdrawn(&self) -> bool {
        self.context.cluster.withdrawal.is_withdrawn()
    }

    /// Whether no heartbeat of this broker has succeeded for a whole session.
    #[must_use]
    pub fn has_lost_session(&self) -> bool {
        let now = self.context.env.clock().mono();
        (self.context.shards.replication.contacts).has_lost_session(now, &self.image())
    }

    /// Whether the cluster may have gone on without this broker. If only the controllers are down, the
    /// other brokers answer, or their ports refuse connections.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        let (now, image) = (self.context.env.clock().mono(), self.image());
        let neighbours = &self.context.cluster.neighbours;
        self.has_lost_session()
            && (neighbours.have_fenced_me(now, &image) || neighbours.are_out_of_reach(now, &image))
    }

    /// Whether the node knows a leader of the quorum. Otherwise its metadata may be old.
    #[must_use]
    pub fn knows_controller(&self) -> bool {
        self.controller().is_some()
    }

    /// The leader of the quorum, as far as this node knows.
    #[must_use]
    pub fn controller(&self) -> Option<BrokerId> {
        let status = self.context.cluster.controller.quorum.status.borrow();
        status.leader.as_ref().map(|it| it.id)
    }

    /// Whether a client at `address` could describe the cluster, all topics and `groups` without a login.
    ///
    /// If one listener for clients has a login, the answer is no. An open listener beside it is usually meant for the nodes.
    #[must_use]
    pub fn is_visible_to(&self, address: IpAddr, groups: &[protocol::Str]) -> bool {
        let config = self.config();
        let has_login = |it: &ListenerConfig| {
            (config.serves_clients(it) || config.cluster.roles == Roles::Controller)
                && config.security.listener(&it.name).authenticates()
        };
        if config.listeners.iter().any(has_login) {
            return false;
        }
        if config.security.authorizer.is_none() {
            return true;
        }
        let stranger = Arc::new(Identity {
            address,
            ..Identity::NOBODY
        });
        let needs = &[(Describe, Cluster), (Describe, Topic), (Describe, Group)];
        let access = Access::new(
            &self.context.guard,
            &self.context.cluster,
            &stranger,
            ApiKey::METADATA,
            needs,
        );
        access.allows_cluster(Describe)
            && (self.image().topics()).all(|topic| access.allows(Describe, Topic, &topic.name))
            && (groups.iter()).all(|group| access.allows(Describe, Group, group))
    }

    async fn dir(&self, dir: &DataDir) -> DirSample {
        let (env, path) = (&self.context.env, &dir.path);
        let space = async {
            let disk = dir.is_online().then(|| env.disk())?;
            Some((
                disk.free_bytes(path).await.ok()?,
                disk.total_bytes(path).await.ok()?,
            ))
        };
        let (free_bytes, total_bytes) = within(env, ANSWER_MS, space).await.flatten().unzip();
        DirSample {
            path: path.clone(),
            is_online: dir.is_online(),
            is_full: dir.is_full(),
            has_kept_records: self.context.shards.logs.kept.are_in(path),
            trouble: disks::trouble(dir),
            preallocated_bytes: dir.space.preallocated_bytes(),
            free_bytes,
            total_bytes,
            journal: self.context.shards.logs.journal_sample(dir),
        }
    }
}

/// The answer of each coordinator.
pub(crate) async fn groups<E: Env>(context: &Context<E>) -> Vec<Option<GroupSamples>> {
    groups_up_to(context, IDLE_GROUPS_MAX).await
}

/// The same with about `idle_max` groups without members.
pub(crate) async fn groups_up_to<E: Env>(
    context: &Context<E>,
    idle_max: usize,
) -> Vec<Option<GroupSamples>> {
    let env = &context.env;
    let (mut asked, mut answers) = (FuturesOrdered::new(), Vec::new());
    let partitions = context.coordinators.led_partitions(OFFSETS_TOPIC);
    let idle_max = idle_max.div_ceil(partitions.len().max(1));
    for partition in partitions {
        let request = SampleGroups { idle_max };
        let asking = context
            .coordinators
            .ask_group(Ok(partition), Origin::default(), request);
        asked.push_back(within(env, ANSWER_MS, asking.flatten()));
        // One at a time, or commits and transactions would wait behind all of them. An answer
        // that takes longer probably waits for a commit.
        let answered = async {
            while let Some(answer) = asked.next().await {
                answers.push(answer);
            }
        };
        within(env, TURN_MS, answered).await;
    }
    answers.extend(asked.collect::<Vec<_>>().await);
    answers.into_iter().map(|it| it?.ok()).collect()
}

/// `None` if a shard does not answer.
pub(crate) async fn replicas<E: Env>(context: &Context<E>) -> Option<Replicas> {
    let mut all = ask_shards(context, ShardMessage::Sample).await?.concat();
    all.sort_unstable_by_key(|(id, _)| *id);
    Some(all)
}

/// A question that costs a shard nothing.
fn nothing<E: Env>(reply: oneshot::Sender<Vec<EpochAnswer>>) -> ShardMessage<E::Disk> {
    ShardMessage::EpochEnds(Vec::new(), reply)
}

async fn ask_shards<E: Env, T>(
    context: &Context<E>,
    message: fn(oneshot::Sender<T>) -> ShardMessage<E::Disk>,
) -> Option<Vec<T>> {
    let asked = (0..context.shards.queues.len()).map(|shard| ask_shard(context, shard, message));
    join_all(asked).await.into_iter().collect()
}

async fn ask_shard<E: Env, T>(
    context: &Context<E>,
    shard: usize,
    message: impl FnOnce(oneshot::Sender<T>) -> ShardMessage<E::Disk>,
) -> Option<T> {
    let (reply, answer) = oneshot::channel();
    let asked = async {
        context.shards.queues[shard]
            .send(message(reply))
            .await
            .ok()?;
        answer.await.ok()
    };
    within(&context.env, ANSWER_MS, asked).await?
}
