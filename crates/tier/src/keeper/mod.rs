//! What the active controller does in the bucket.
//!
//! | Module | Contents |
//! |---|---|
//! | `heartbeats` | uploads heartbeats and snapshots of the metadata, stores doubts, and adopts earlier spaces |
//! | `neighbours` | who else has written to the cluster's spaces, and for how long nobody has |
//! | [`sweep`](crate::sweep) | deletes the objects that nothing needs, with a fresh [`Clearance`] |

mod heartbeats;
mod neighbours;

use std::sync::{Arc, MutexGuard};

use env::{Entropy, Env, Mutex};
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::custody::Note;
use rand_core::Rng;

pub(crate) use self::neighbours::Clearance;
use self::neighbours::Term;
use crate::Bucket;

/// The controller of this node.
pub trait Controller: Send + Sync {
    /// The committed metadata, if this node is the active controller.
    fn image(&self) -> Option<Arc<Image>>;

    /// Returns when the metadata or the role of the node may have changed.
    fn changed(&self) -> BoxFuture<'_, ()>;

    /// Returns whether the note is committed, and in [`Controller::image`].
    fn note(&self, note: Note) -> BoxFuture<'_, bool>;

    /// By how much jumps of the node's wall clock lengthen a time limit.
    fn clock_lead_ms(&self, _limit_ms: i64) -> i64 {
        0
    }
}

pub struct Keeper<E> {
    pub(crate) env: E,
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) controller: Box<dyn Controller>,
    /// All heartbeats and snapshots of this process have it.
    nonce: u64,
    term: Mutex<Term>,
    /// One heartbeat is written at a time.
    turn: tokio::sync::Mutex<()>,
}

impl<E: Env> Keeper<E> {
    pub fn new(env: E, bucket: Arc<Bucket>, controller: Box<dyn Controller>) -> Keeper<E> {
        Keeper {
            nonce: env.entropy().stream("snapshots", 0).next_u64(),
            env,
            bucket,
            controller,
            term: Mutex::default(),
            turn: tokio::sync::Mutex::new(()),
        }
    }

    /// Runs until the task is aborted. A long sweep delays no heartbeat.
    pub async fn run(&self) {
        let heartbeats: BoxFuture<'_, ()> = Box::pin(self.beat_often());
        let sweeps: BoxFuture<'_, ()> = Box::pin(self.sweep_often());
        futures_util::future::join(heartbeats, sweeps).await;
    }

    /// `None` unless this node is the active controller of a cluster with a space.
    pub(crate) fn image(&self) -> Option<Arc<Image>> {
        self.controller.image().filter(|it| it.spaces().is_some())
    }

    /// What an earlier controller in this process has seen does not count.
    fn term(&self, image: &Image) -> MutexGuard<'_, Term> {
        let mut term = self.term.lock();
        let epoch = Some(image.position().1);
        if term.epoch < epoch {
            *term = Term::default();
            term.epoch = epoch;
        }
        term
    }
}
