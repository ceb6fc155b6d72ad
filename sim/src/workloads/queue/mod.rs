//! A task queue: a dispatcher writes tasks, and the workers of a share group take them.
//!
//! Workers accept, release, reject and renew tasks, let locks end, and are killed. Everybody tells the
//! [oracle](crate::oracles::queue) what they do. The run ends when the group has passed all tasks.

mod dispatcher;
mod worker;

mod audit;

use client::{Cluster, CoordinatorKind, Error, Repeat, Result, TopicPartition};
use env::entropy::ChaCha8Rng;
use protocol::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::{DescribeShareGroupOffsetsRequest, Str};
use serde::{Deserialize, Serialize};
use world::SimEnv;

use super::Client;
use super::pipeline::is_excused;
use crate::oracles::{self, Judge};

const GROUP: Str = Str::from_static("workers");
const TASKS: &str = "tasks";
const LETTERS: &str = "dlq.tasks";
const RETRY_MS: u64 = 150;
/// Counts once the group has its settings, and the topics exist.
const PREPARED: &str = "queue-prepared";

/// A share group and its topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Queue {
    /// The number of partitions.
    pub partitions: i32,
    /// The number of workers.
    pub workers: u32,
    /// `share.delivery.count.limit`.
    pub delivery_limit: i16,
    /// `share.record.lock.duration.ms`.
    pub lock_ms: u64,
    /// `ottla.share.backoff.ms`.
    pub backoff_ms: u64,
    /// Whether the group orders by key.
    pub by_key: bool,
    /// Whether it has a dead-letter topic.
    pub dead_letters: bool,
    /// Whether that topic is created only after the last fault.
    pub letters_wait: bool,
    /// Whether the dispatcher deletes records.
    pub deletes: bool,
    /// The longest pause between two batches of tasks, in ms.
    pub pause_ms_max: u64,
    /// The chance for each task, in millionths, that a worker does not simply accept it.
    pub mischief_ppm: u32,
}

/// What a client of the queue does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Writes tasks.
    Dispatcher,
    /// Takes them.
    Worker,
    /// Reads the start offsets and the dead letters at the end.
    Auditor,
}

impl Queue {
    /// The clients that run during the faults, with their names.
    pub fn clients(&self) -> impl Iterator<Item = (String, Role)> + use<> {
        let workers = (0..self.workers).map(|it| (format!("worker-{it}"), Role::Worker));
        workers.chain([("dispatcher".to_owned(), Role::Dispatcher)])
    }
}

/// Plays a role to its end, or until the cluster has lost more than it promises to survive.
pub async fn run(client: &Client, role: Role) {
    let Some(spec) = &client.scenario.queue else {
        return;
    };
    let actor = Actor {
        client,
        spec,
        dice: client.dice(),
        cluster: Cluster::new(&client.env, client.options()),
    };
    let work = async {
        match role {
            Role::Dispatcher => dispatcher::run(actor).await,
            Role::Worker => worker::run(actor).await,
            Role::Auditor => audit::run(actor).await,
        }
    };
    let give_up = async {
        while !is_excused(client) {
            client.sleep_ms(1_000).await;
        }
        client.history.exercised("queue-given-up");
    };
    env::race(give_up, Box::pin(work)).await;
}

struct Actor<'a> {
    client: &'a Client,
    spec: &'a Queue,
    dice: ChaCha8Rng,
    cluster: Cluster<SimEnv>,
}

impl Actor<'_> {
    fn note<T>(&self, note: impl FnOnce(&mut oracles::queue::Queue, &mut Judge) -> T) -> T {
        let is_excused = is_excused(self.client);
        let inner = &mut *self.client.history.lock();
        match is_excused {
            true => note(&mut inner.queue, &mut Judge::default()),
            false => note(&mut inner.queue, &mut inner.judge),
        }
    }

    async fn back_off(&self, error: &Error) {
        self.client.judge(error);
        self.client.sleep_ms(RETRY_MS).await;
    }

    /// The start offset of the group in each partition, or -1.
    async fn start_offsets(&mut self) -> Result<Vec<i64>> {
        let request = |_| DescribeShareGroupOffsetsRequest {
            groups: vec![DescribeShareGroupOffsetsRequestGroup {
                group_id: GROUP,
                topics: None,
            }],
        };
        let (deadline, group) = (self.cluster.deadline(), GROUP);
        let response = self.cluster.call_coordinator(
            CoordinatorKind::Group,
            &group,
            Repeat::Never,
            deadline,
            request,
            |it| Error::check(it.groups[0].error_code, None),
        );
        let mut starts = vec![-1; self.spec.partitions as usize];
        for topic in &response.await?.groups[0].topics {
            for it in &topic.partitions {
                Error::check(it.error_code, None)?;
                starts[it.partition_index as usize] = it.start_offset;
            }
        }
        Ok(starts)
    }
}

fn tasks(partition: i32) -> TopicPartition {
    TopicPartition::new(TASKS, partition)
}
