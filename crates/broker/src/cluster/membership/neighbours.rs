//! What the other brokers have answered to the pings of this one (docs/internals/replication.md).
//!
//! Fetches show only whether a broker reaches its leaders. Pings show that for all brokers, and
//! whether the cluster has gone on without this one. `evidence` sends them.

use std::collections::BTreeMap;

use env::Mutex;
use metadata::{BrokerRegistration, Image};
use shard::Replication;
use types::{BrokerId, Mono};

#[derive(Default)]
pub(crate) struct Neighbours(Mutex<BTreeMap<BrokerId, Neighbour>>);

#[derive(Clone, Copy, Default)]
struct Neighbour {
    epoch: i64,
    /// When the first ping without an answer began.
    asked_at: Option<Mono>,
    /// Its machine has refused the last connection, so its process is gone.
    is_refused: bool,
    /// Its last answer has listed this broker as fenced.
    has_fenced_me: bool,
}

impl Neighbour {
    fn is_silent(&self, now: Mono, image: &Image) -> bool {
        let patience_ms = image.broker_config().broker_session_timeout_ms / 4;
        (self.asked_at).is_some_and(|at| now >= at.after_ms(patience_ms))
    }
}

impl Neighbours {
    /// The active brokers that do not answer. For a leader of this broker, the fetches decide.
    pub fn silent(&self, replication: &Replication, now: Mono, image: &Image) -> Vec<i32> {
        let mut silent = replication.unanswered.silent_leaders(now, image);
        for (id, neighbour) in self.active(image) {
            if neighbour.is_silent(now, image) && !replication.unanswered.fetches_from(id) {
                silent.push(id.0);
            }
        }
        silent
    }

    /// Whether a broker that answers knows that this one is fenced.
    pub fn have_fenced_me(&self, now: Mono, image: &Image) -> bool {
        (self.active(image).values()).any(|it| it.has_fenced_me && !it.is_silent(now, image))
    }

    /// Whether no other broker answers, although some may be running.
    pub fn are_out_of_reach(&self, now: Mono, image: &Image) -> bool {
        let all = self.active(image);
        all.values().all(|it| it.is_silent(now, image)) && all.values().any(|it| !it.is_refused)
    }

    pub(super) fn note_ping(&self, broker: &BrokerRegistration, now: Mono) {
        self.update(broker, |it| it.asked_at = it.asked_at.or(Some(now)));
    }

    pub(super) fn note_answer(&self, broker: &BrokerRegistration, has_fenced_me: bool) {
        self.update(broker, |it| {
            (it.asked_at, it.is_refused, it.has_fenced_me) = (None, false, has_fenced_me);
        });
    }

    pub(super) fn note_failure(&self, broker: &BrokerRegistration, is_refused: bool) {
        self.update(broker, |it| it.is_refused = is_refused);
    }

    /// Nobody tries to reach a fenced broker, so its silence means nothing when it returns.
    pub(super) fn forget(&self, id: BrokerId) {
        self.0.lock().remove(&id);
    }

    fn update(&self, broker: &BrokerRegistration, change: impl FnOnce(&mut Neighbour)) {
        let mut all = self.0.lock();
        let neighbour = all.entry(broker.id).or_default();
        if neighbour.epoch < broker.epoch {
            *neighbour = Neighbour {
                epoch: broker.epoch,
                ..Neighbour::default()
            };
        }
        if neighbour.epoch == broker.epoch {
            change(neighbour);
        }
    }

    fn active(&self, image: &Image) -> BTreeMap<BrokerId, Neighbour> {
        let mut all = self.0.lock().clone();
        all.retain(|id, known| {
            (image.broker(*id)).is_some_and(|it| it.is_active() && it.epoch == known.epoch)
        });
        all
    }
}
