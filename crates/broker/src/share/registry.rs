//! The share sessions of this node, and the queues of its share partitions.
//!
//! One lock covers both. So no fetch of a session reaches a share partition after the end of that
//! session, and no message reaches a task that has decided to end.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use env::{Clock, Env, Mutex};
use shard::ledger::{Account, Claim, Client, Kind, Wanted};
use share::ShareKey;
use share::session::{Member, Sessions};
use state_machine::Need;
use tokio::sync::{Semaphore, mpsc};
use types::{TopicPartition, Uuid, knob};

use super::delivery::{self, Message};
use crate::share::services::ShareServices;

/// How many share partitions read their logs at one time. A fetch wakes the tasks of all its partitions,
/// but is often full after the first.
const READS_MAX: usize = 8;
/// How much all share partitions together keep of their last reads.
const KEPT_BYTES_MAX: usize = 64 << 20;
/// The memory of a task with its queue, and a few records in flight.
const TASK_BYTES: usize = 8 << 10;

pub(crate) struct Shares {
    registry: Mutex<Registry>,
    pub(super) reads: Arc<Semaphore>,
    /// A read that needs a file changes to these permits, so that backlogs do not delay the other queues.
    pub(super) file_reads: Arc<Semaphore>,
    pub(super) kept_bytes: Arc<Semaphore>,
}

#[derive(Default)]
pub(crate) struct Registry {
    pub sessions: Sessions,
    /// The tasks have ended with the node's metadata, whose last image may still name it as the leader.
    pub is_stopping: bool,
    /// The queues need no limit: each message belongs to a session, or to a request that holds memory.
    tasks: BTreeMap<ShareKey, Task>,
}

/// The task of a share partition. It counts for the client whose fetch has started it, if any.
struct Task {
    queue: mpsc::UnboundedSender<Message>,
    _memory: (Account, Option<Claim>),
}

/// Closes the sessions of a connection when it is dropped.
pub(crate) struct SessionsOfConnection {
    pub shares: Arc<Shares>,
    pub connection: u64,
}

impl Default for Shares {
    fn default() -> Shares {
        Shares {
            registry: Mutex::default(),
            reads: Arc::new(Semaphore::new(knob!("reads of queues at once": READS_MAX))),
            file_reads: Arc::new(Semaphore::new(READS_MAX)),
            kept_bytes: Arc::new(Semaphore::new(KEPT_BYTES_MAX)),
        }
    }
}

impl Shares {
    pub fn lock(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock()
    }
}

impl Registry {
    /// Sends a message to the task of a share partition. Returns the message if there is no task.
    pub fn send(&self, key: &ShareKey, message: Message) -> Option<Message> {
        match self.tasks.get(key) {
            Some(task) => task.queue.send(message).err().map(|unsent| unsent.0),
            None => Some(message),
        }
    }

    /// The same, but starts the task if there is none. If the client has no room for one, the message is dropped.
    pub fn send_or_start<E: Env>(
        &mut self,
        services: &Arc<ShareServices<E>>,
        client: &Client,
        key: ShareKey,
        message: Message,
    ) {
        if let Some(message) = self.send(&key, message) {
            let (ledger, now) = (&services.shards.ledger, services.env.clock().mono());
            if !ledger.admits(
                now,
                client,
                Wanted::of(Kind::Shares, Need::Work, TASK_BYTES),
            ) {
                return;
            }
            let claim = Claim::new(client, Kind::Shares, TASK_BYTES);
            self.start(services, key, message, Some(claim));
        }
    }

    /// The same for the node itself. Returns whether it has started a task.
    pub(super) fn visit<E: Env>(
        &mut self,
        services: &Arc<ShareServices<E>>,
        key: &ShareKey,
        message: Message,
    ) -> bool {
        let Some(message) = self.send(key, message).filter(|_| !self.is_stopping) else {
            return false;
        };
        self.start(services, key.clone(), message, None);
        true
    }

    fn start<E: Env>(
        &mut self,
        services: &Arc<ShareServices<E>>,
        key: ShareKey,
        message: Message,
        claim: Option<Claim>,
    ) {
        let (queue, inbox) = mpsc::unbounded_channel();
        queue.send(message).expect("the queue is open");
        let mut account = services.shards.ledger.account(Kind::Shares);
        account.set(TASK_BYTES);
        let _memory = (account, claim);
        self.tasks.insert(key.clone(), Task { queue, _memory });
        delivery::start(services.clone(), key, inbox);
    }

    pub(super) fn remove(&mut self, key: &ShareKey) {
        self.tasks.remove(key);
    }

    /// Ends a session, and releases the records of its member.
    pub fn close(&mut self, member: &Member) {
        self.sessions.close(member);
        let first = ShareKey {
            group_id: member.group_id.clone(),
            partition: TopicPartition::new(Uuid::ZERO, 0),
        };
        let tasks = self.tasks.range(first..);
        for (_, task) in tasks.take_while(|(key, _)| key.group_id == member.group_id) {
            let _ = task.queue.send(Message::Left(member.member_id.clone()));
        }
    }
}

impl Drop for SessionsOfConnection {
    fn drop(&mut self) {
        let mut registry = self.shares.lock();
        for member in registry.sessions.of_connection(self.connection) {
            registry.close(&member);
        }
    }
}
