//! Replication between brokers.
//!
//! | Module | Contents |
//! |---|---|
//! | `leading`, `following` | the two sides of one partition |
//! | `repair` | replaces a replica that has a defect |
//! | `fetchers` | a shard's fetches from the leaders of its partitions |
//! | `exchange` | one such fetch on the wire |
//! | `session` | what one leader knows about these partitions (KIP-227) |
//! | `window` | how many bytes a fetch asks for |
//! | `disk_queue` | how many copied bytes may wait for the disk |
//! | `backlog` | whether old records keep the disk busy, so that replicas join an ISR later |
//! | `contacts` | whether a leader is cut off from the other nodes |
//! | `unanswered` | which leaders a follower cannot reach |
//! | `isr_changes` | sends the ISR changes of all shards to the controller |
//!
//! The crate `partition` makes the decisions. `leading` and `following` connect it to the other
//! modules.

pub(crate) mod following;
pub(crate) mod leading;
pub(crate) mod repair;

mod backlog;
mod disk_queue;
mod exchange;
mod fetchers;
mod session;
mod unanswered;
mod window;

mod contacts;
mod isr_changes;

use std::sync::Arc;

use channel::Dialer;
use env::watch;
use flow::rate::Throttle;
use metadata::Image;
use types::Uuid;

use backlog::Backlog;
use contacts::Contacts;
use disk_queue::CatchUp;
use isr_changes::IsrChanges;
use unanswered::Unanswered;

pub(crate) use disk_queue::Waiting;
pub(crate) use fetchers::{Demand, Fetched, Fetchers, Lane};
pub use isr_changes::send_isr_changes;

/// The settings of a node that concern replication.
pub struct ReplicationConfig {
    /// The name of the listener for other brokers.
    pub listener: String,
    pub dialer: Dialer,
    /// How many log directories the node has.
    pub log_dirs: usize,
}

/// What the shards of a node share for replication.
pub struct Replication {
    /// The name of the listener for other brokers.
    listener: String,
    dialer: Dialer,
    image: watch::Receiver<Arc<Image>>,
    catch_up: Arc<CatchUp>,
    pub(crate) backlog: Backlog,
    pub contacts: Contacts,
    pub unanswered: Unanswered,
    pub(crate) isr_changes: IsrChanges,
    pub leader_throttle: Arc<Throttle>,
    pub follower_throttle: Throttle,
}

impl Replication {
    pub fn new(config: ReplicationConfig, image: watch::Receiver<Arc<Image>>) -> Arc<Replication> {
        Arc::new(Replication {
            listener: config.listener,
            dialer: config.dialer,
            image,
            catch_up: Arc::new(CatchUp {
                log_dirs: config.log_dirs,
            }),
            backlog: Backlog::default(),
            contacts: Contacts::default(),
            unanswered: Unanswered::default(),
            isr_changes: IsrChanges::default(),
            leader_throttle: Arc::default(),
            follower_throttle: Throttle::default(),
        })
    }

    /// The image can be a little older than what the shards were told about their partitions.
    pub fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    pub(crate) fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.image.clone()
    }
}

/// The pause after so many failures in a row. The first pauses are short, because after an election
/// a follower often hears of the new leader before the leader does.
pub(crate) fn backoff_ms(failures: u32, image: &Image) -> i64 {
    let longest = image.broker_config().replica_fetch_backoff_ms;
    types::backoff_ms(2, failures, longest).max(1)
}

/// Groups neighbouring partitions of the same topic.
fn by_topic<P, T>(
    partitions: impl IntoIterator<Item = (Uuid, P)>,
    topic: impl Fn(Uuid, Vec<P>) -> T,
) -> Vec<T> {
    let mut groups: Vec<(Uuid, Vec<P>)> = Vec::new();
    for (id, partition) in partitions {
        match groups.last_mut() {
            Some((last, group)) if *last == id => group.push(partition),
            _ => groups.push((id, vec![partition])),
        }
    }
    groups.into_iter().map(|(id, all)| topic(id, all)).collect()
}
