//! Limits for the compaction of all logs of a node: how many passes run at the same time, and how
//! fast.
//!
//! Kafka calls this the log cleaner, and so do its settings. `storage::upkeep::compaction` runs a pass, and
//! `maintain::compaction` chooses the logs.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, Weak};

use env::{Clock, Env, Mutex, Spawner, race, watch};
use metadata::{CleanerConfig, Image};
use storage::upkeep::compaction::Pace;
use types::Mono;

/// What all compaction passes of a node share.
pub struct Cleaner {
    image: watch::Receiver<Arc<Image>>,
    passes: AtomicUsize,
    /// The shards that wait for a place. They take turns, so a busy one cannot keep it.
    queue: Mutex<VecDeque<Weak<watch::Sender<()>>>>,
    /// When all allowed I/O will be done at the configured rate, in nanoseconds.
    busy_until: AtomicU64,
}

impl Cleaner {
    pub fn new(image: watch::Receiver<Arc<Image>>) -> Arc<Cleaner> {
        Arc::new(Cleaner {
            image,
            passes: AtomicUsize::new(0),
            queue: Mutex::default(),
            busy_until: AtomicU64::new(0),
        })
    }

    /// The current settings.
    pub fn config(&self) -> CleanerConfig {
        self.image.borrow().broker_config().log_cleaner
    }

    fn places(&self) -> usize {
        let config = self.config();
        if config.enable { config.threads } else { 0 }
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<Weak<watch::Sender<()>>>> {
        let mut queue = self.queue.lock();
        queue.retain(|ticket| ticket.strong_count() > 0);
        queue
    }

    /// Joins the queue for a place, unless compaction is off.
    pub(crate) fn line_up(&self) -> Option<Ticket> {
        let (call, called) = (self.places() > 0).then(|| watch::channel(()))?;
        let call = Arc::new(call);
        self.queue().push_back(Arc::downgrade(&call));
        Some(Ticket { call, called })
    }

    /// Allows another pass, if `ticket` is next and not too many are running.
    pub(crate) fn take_place(self: &Arc<Cleaner>, ticket: &Ticket) -> Option<Place> {
        if !self.queue().front()?.ptr_eq(&Arc::downgrade(&ticket.call)) {
            return None;
        }
        let places = self.places();
        let more = |passes| (passes < places).then_some(passes + 1);
        let taken = self
            .passes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, more);
        taken.is_ok().then(|| Place(self.clone()))
    }

    /// How many of `bytes` may be read or written, and when. At most the amount for one second, so
    /// that a new rate takes effect soon.
    fn allow(&self, now: Mono, bytes: usize) -> (usize, Mono) {
        let rate = self.config().io_max_bytes_per_second.get().max(1.0);
        // The conversion saturates, so a rate of 1e308 means no limit.
        let bytes = bytes.min(rate as usize);
        let cost = (bytes as f64 / rate * 1e9) as u64;
        let after = |busy_until: u64| busy_until.max(now.0).saturating_add(cost);
        let busy_until = self
            .busy_until
            .update(Ordering::Relaxed, Ordering::Relaxed, after);
        (bytes, Mono(busy_until.max(now.0)))
    }
}

/// A position in the queue, until it is dropped.
pub(crate) struct Ticket {
    call: Arc<watch::Sender<()>>,
    called: watch::Receiver<()>,
}

impl Ticket {
    /// Returns when a pass ends while this ticket is the first, or when it is dropped.
    pub fn called(&self) -> impl Future<Output = ()> + use<> {
        let mut called = self.called.clone();
        async move {
            let _ = called.changed().await;
        }
    }
}

/// The permission to run a pass, until it is dropped.
pub(crate) struct Place(Arc<Cleaner>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.passes.fetch_sub(1, Ordering::Relaxed);
        let first = self.0.queue().front().and_then(Weak::upgrade);
        if let Some(first) = first {
            first.send_replace(());
        }
    }
}

/// Limits the speed of a pass.
pub(crate) struct PassPace<E: Env> {
    env: E,
    place: Place,
    /// Its sender is dropped when the pass must stop.
    wanted: watch::Receiver<()>,
}

impl<E: Env> PassPace<E> {
    pub fn new(env: E, place: Place, wanted: watch::Receiver<()>) -> PassPace<E> {
        PassPace { env, place, wanted }
    }

    /// Returns when the pass must stop.
    async fn unwanted(&self) {
        let mut wanted = self.wanted.clone();
        while wanted.changed().await.is_ok() {}
    }
}

impl<E: Env> Pace for PassPace<E> {
    async fn allow(&self, bytes: usize) -> bool {
        let clock = self.env.clock();
        let turn = async {
            self.env.spawner().yield_now().await;
            if self.env.buggify("compaction is slow") {
                clock.sleep_until(clock.mono().after_ms(100)).await;
            }
            let mut left = bytes;
            while left > 0 {
                let (allowed, at) = self.place.0.allow(clock.mono(), left);
                left -= allowed;
                if at > clock.mono() {
                    clock.sleep_until(at).await;
                }
            }
        };
        matches!(race(self.unwanted(), turn).await, env::Either::Second(()))
    }

    fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send {
        self.env.spawner().offload("compaction", work)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The default settings allow one pass at a time.
    fn cleaner() -> Arc<Cleaner> {
        Cleaner::new(watch::channel(Arc::new(Image::new(types::Uuid::ZERO))).1)
    }

    fn line_up(cleaner: &Cleaner) -> Ticket {
        cleaner.line_up().expect("compaction is on")
    }

    #[test]
    fn a_busy_shard_lets_a_waiting_one_go_first() {
        let cleaner = cleaner();
        let place = cleaner.take_place(&line_up(&cleaner));
        assert!(place.is_some());
        let waiting = line_up(&cleaner);
        assert!(cleaner.take_place(&waiting).is_none(), "a pass is running");
        drop(place);
        let busy = line_up(&cleaner);
        assert!(cleaner.take_place(&busy).is_none(), "it came later");
        assert!(cleaner.take_place(&waiting).is_some());
    }

    #[test]
    fn a_shard_that_leaves_the_queue_holds_nobody_up() {
        let cleaner = cleaner();
        let (first, second) = (line_up(&cleaner), line_up(&cleaner));
        drop(first);
        assert!(cleaner.take_place(&second).is_some());
    }
}
