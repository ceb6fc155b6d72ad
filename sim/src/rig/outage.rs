//! The one long fault of a run. It outlasts a timeout of the service that it hits.
//!
//! Simulated time costs real time, so a run has at most one, and it must not be wasted. It waits
//! until a service has records in hand, and no short fault may end it early.
//!
//! | From | To | When |
//! |---|---|---|
//! | `Unplanned` | `Waiting` | [`Faults`](super::Faults) plans it |
//! | `Waiting` | `Striking` | a service without a short fault gets or sends records |
//! | `Waiting` | `Over` | the seed leaves it out at that moment, or the faults end |
//! | `Striking` | `Over` | its time is up |

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use env::entropy::ChaCha8Rng;
use world::seed::{Draw, Mixer};
use world::{NodeId, World};

use super::faults::SHORT_MS_MAX;
use super::service_faults::{Harm, ServiceFault};
use super::timeouts::{Timeout, Timeouts};
use crate::faults::supervisor::Site;

const MS: u64 = 1_000_000;

/// After a timeout, the other members need a heartbeat and a rebalance to take over the work.
const TAKEOVER_MS: u64 = 12_000;

/// How long the services get no new short faults, so that the outage finds one without any.
const CALM_MS: u64 = SHORT_MS_MAX + 5_000;

/// Clones share it. All its times are simulated milliseconds since the start of the run.
#[derive(Clone, Debug, Default)]
pub(super) struct Outage(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    services: BTreeMap<NodeId, Service>,
    state: State,
    struck: Option<(ServiceFault, Timeout)>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Unplanned,
    Waiting {
        since_ms: u64,
        dice: Box<ChaCha8Rng>,
    },
    Striking(NodeId),
    Over,
}

#[derive(Debug, Default)]
struct Service {
    timeouts: Timeouts,
    /// What the test allows to happen to it.
    harms: Vec<Harm>,
    /// The end of its last short fault.
    disturbed_until_ms: u64,
}

impl Outage {
    /// Says what can happen to a service.
    pub fn allow(&self, service: NodeId, harms: Vec<Harm>) {
        self.inner().services.entry(service).or_default().harms = harms;
    }

    pub fn learn(&self, service: NodeId, learn: impl FnOnce(&mut Timeouts)) {
        learn(&mut self.inner().services.entry(service).or_default().timeouts);
    }

    /// Whether none was planned yet, and a service has a timeout that no short fault reaches.
    pub fn is_needed(&self) -> bool {
        let inner = self.inner();
        matches!(inner.state, State::Unplanned) && inner.services.values().any(Service::needs_it)
    }

    /// Lets it wait for a service with records in hand. `seed` makes all its choices.
    pub fn plan(&self, now_ms: u64, seed: u64) {
        self.inner().state = State::Waiting {
            since_ms: now_ms,
            dice: Box::new(Mixer::new(seed).with("outage").stream()),
        };
    }

    pub fn is_waiting(&self) -> bool {
        matches!(self.inner().state, State::Waiting { .. })
    }

    pub fn is_striking(&self) -> bool {
        matches!(self.inner().state, State::Striking(_))
    }

    /// It stops waiting. If it has struck, it still lasts its time.
    pub fn give_up(&self) {
        if self.is_waiting() {
            self.inner().state = State::Over;
        }
    }

    /// Whether a short fault can disturb these services until `until_ms`. If so, it must follow.
    pub fn admit(&self, services: &[NodeId], now_ms: u64, until_ms: u64) -> bool {
        let mut inner = self.inner();
        let is_admitted = match inner.state {
            State::Waiting { since_ms, .. } => services.is_empty() || now_ms >= since_ms + CALM_MS,
            State::Striking(victim) => !services.contains(&victim),
            State::Unplanned | State::Over => true,
        };
        for service in services.iter().filter(|_| is_admitted) {
            let service = inner.services.entry(*service).or_default();
            service.disturbed_until_ms = service.disturbed_until_ms.max(until_ms);
        }
        is_admitted
    }

    /// The service has records in hand. If the outage waits, it strikes within a few milliseconds.
    pub fn offer(&self, world: &mut World, site: &Site, machine: NodeId) {
        let inner = &mut *self.inner();
        let (State::Waiting { dice, .. }, Some(service)) =
            (&mut inner.state, inner.services.get(&machine))
        else {
            return;
        };
        if !service.needs_it() || world.now_ns() / MS <= service.disturbed_until_ms {
            return;
        }
        // Each timeout is half as likely as the next shorter one. That keeps the average run short,
        // and a longer fault can hide a bug: it also aborts the transaction of a zombie.
        let Some((timeout_ms, timeout)) = service.reachable().into_iter().find(|_| dice.coin())
        else {
            inner.state = State::Over;
            return;
        };
        let harms = service.harms_for(timeout);
        let at_ns = world.now_ns() + dice.magnitude(MS / 2, 16 * MS);
        let fault = ServiceFault {
            at_ms: at_ns / MS,
            machine,
            harm: harms[dice.index(harms.len())],
            ms: timeout_ms + TAKEOVER_MS,
        };
        inner.state = State::Striking(machine);
        let (outage, site) = (self.clone(), site.clone());
        world.at(at_ns, move |world| {
            outage.strike(world, site, fault, timeout)
        });
    }

    /// The longest time for which a dead service can keep the others from working.
    pub fn blocking_ms(&self) -> u64 {
        let inner = self.inner();
        let timeouts = inner.services.values().flat_map(|it| it.timeouts.iter());
        let blocking = timeouts.filter(|(timeout, _)| timeout.blocks_others());
        blocking.map(|(_, ms)| ms).max().unwrap_or(0)
    }

    /// Its time and its description, if it has struck.
    pub fn words(&self, world: &World) -> Option<(u64, String)> {
        let (fault, timeout) = self.inner().struck?;
        let words = format!(
            "{}, to outlast its {}",
            fault.words(world, 0),
            timeout.name()
        );
        Some((fault.at_ms, words))
    }

    fn strike(self, world: &mut World, site: Site, fault: ServiceFault, timeout: Timeout) {
        self.inner().struck = Some((fault, timeout));
        fault.begin(world, &site);
        world.at(world.now_ns() + fault.ms * MS, move |world| {
            // The producer's requests have timed out, so it has shown the deadline of its records.
            let mut more_ms = 0;
            if timeout == Timeout::Delivery {
                let inner = &mut *self.inner();
                let wakes_ms = inner.services[&fault.machine].timeouts.producer_wakes_ms;
                more_ms = (wakes_ms + 1_000).saturating_sub(world.now_ns() / MS);
                let ms = fault.ms + more_ms;
                inner.struck = Some((ServiceFault { ms, ..fault }, timeout));
            }
            world.at(world.now_ns() + more_ms * MS, move |world| {
                fault.end(world, &site);
                self.inner().state = State::Over;
            });
        });
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service {
    fn needs_it(&self) -> bool {
        let is_long = |(timeout, ms)| ms > SHORT_MS_MAX && !self.harms_for(timeout).is_empty();
        self.timeouts.iter().any(is_long)
    }

    /// The timeouts that an allowed fault can make expire, with the shortest first.
    fn reachable(&self) -> Vec<(u64, Timeout)> {
        let timeouts = self.timeouts.iter().map(|(timeout, ms)| (ms, timeout));
        let mut reachable: Vec<_> = timeouts.collect();
        reachable.retain(|(_, timeout)| !self.harms_for(*timeout).is_empty());
        reachable.sort_unstable();
        reachable
    }

    /// A kill is not among them: the timeouts of a dead process expire however soon the next starts.
    fn harms_for(&self, timeout: Timeout) -> Vec<Harm> {
        let fitting: &[Harm] = match timeout {
            Timeout::Session | Timeout::RecordLock | Timeout::Transaction => {
                &[Harm::Pause, Harm::CutOff]
            }
            Timeout::Delivery => &[Harm::CutOff],
            Timeout::Poll => &[Harm::Pause, Harm::StalledDisk],
        };
        let allowed = fitting.iter().filter(|it| self.harms.contains(it));
        allowed.copied().collect()
    }
}
