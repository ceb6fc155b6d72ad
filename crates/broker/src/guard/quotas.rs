//! Counts what clients use, and makes them wait (KIP-219).
//!
//! The answer that exceeds a quota is sent at once, and tells how long to wait. The next request of
//! that connection is not handled before then. Other nodes have no quotas.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Clock, Env, Mutex};
use flow::permit::machine_of;
use metadata::Image;
use protocol::{ApiKey, Str};
use security::Principal;
use security::quota::{Buckets, Entity, Kind, Rate};
use types::{ErrorCode, Mono, NextOffset};

use super::Guard;
use crate::cluster::ClusterView;
use crate::monitor::throttled::Throttled;
use crate::net::peer::Peer;

/// An address with more failed logins than this has to wait before each further try.
const FAILED_LOGINS: Rate = Rate::new(20.0).expect("it is above zero");
const FAILED_LOGINS_BURST: Duration = Duration::from_secs(5);
const TOKEN_CHANGES: Rate = Rate::new(5.0).expect("it is above zero");
const TOKEN_CHANGES_BURST: Duration = Duration::from_secs(10);
/// Client ids that differ only later share a bucket.
const CLIENT_ID_CHARS_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct Quotas {
    used: [Mutex<Buckets<Entity>>; Kind::ALL.len()],
    token_changes: Mutex<Buckets<Principal>>,
    accepted: Mutex<Buckets<()>>,
    failed_logins: Mutex<Buckets<IpAddr>>,
    /// By kind: for how many nanoseconds connections were muted.
    muted_ns: [AtomicU64; Kind::ALL.len()],
    pub throttled: Throttled,
}

impl Quotas {
    /// For how long each kind of quota has muted connections, by the key of the quota.
    pub fn muted(&self) -> Vec<(&'static str, Duration)> {
        let muting = Kind::ALL.into_iter().filter(|it| *it != Kind::Connections);
        let nanos = |kind: Kind| self.muted_ns[kind as usize].load(Ordering::Relaxed);
        muting
            .map(|kind| (kind.key(), Duration::from_nanos(nanos(kind))))
            .collect()
    }
}

/// Each method counts something, and returns how many milliseconds to wait.
impl Quotas {
    pub fn count_failed_logins(&self, now: Mono, address: IpAddr, count: u8) -> i32 {
        self.failed_logins.lock().spend(
            now,
            machine_of(address),
            count.into(),
            FAILED_LOGINS,
            FAILED_LOGINS_BURST,
        )
    }

    pub fn count_token_change(&self, now: Mono, principal: &Principal) -> i32 {
        self.token_changes.lock().spend(
            now,
            principal.clone(),
            1.0,
            TOKEN_CHANGES,
            TOKEN_CHANGES_BURST,
        )
    }

    /// For `max.connection.creation.rate`.
    pub fn count_accepted(&self, now: Mono, rate: Rate, count: u8) -> i32 {
        self.accepted
            .lock()
            .spend(now, (), count.into(), rate, Duration::from_secs(1))
    }

    /// A connection that has to wait is refused, so it is not counted.
    pub fn count_connection(&self, now: Mono, image: &Image, address: IpAddr) -> i32 {
        if image.security().quotas.is_empty() {
            return 0;
        }
        self.try_spend(
            now,
            image,
            &Entity::of_address(address),
            Kind::Connections,
            1.0,
        )
    }

    /// Counts nothing if the quota is exceeded already. Only then does it return a wait.
    fn try_spend(&self, now: Mono, image: &Image, entity: &Entity, kind: Kind, amount: f64) -> i32 {
        let wait_ms = self.spend(now, image, entity, kind, 0.0);
        if wait_ms == 0 {
            self.spend(now, image, entity, kind, amount);
        }
        wait_ms
    }

    fn spend(&self, now: Mono, image: &Image, entity: &Entity, kind: Kind, amount: f64) -> i32 {
        resolve(image, entity, kind).map_or(0, |quota| self.spend_of(now, quota, amount))
    }

    fn spend_of(&self, now: Mono, quota: Quota, amount: f64) -> i32 {
        let mut used = self.used[quota.kind as usize].lock();
        used.spend(now, quota.sharers, amount, quota.rate, quota.burst)
    }
}

/// A quota that applies to a client.
#[derive(Clone)]
struct Quota {
    kind: Kind,
    sharers: Entity,
    rate: Rate,
    burst: Duration,
}

fn resolve(image: &Image, entity: &Entity, kind: Kind) -> Option<Quota> {
    let quotas = &image.security().quotas;
    let (mut sharers, rate) = entity.resolve(|it| quotas.get(&(it.clone(), kind)).copied())?;
    if let Some(Some(id)) = &mut sharers.client_id {
        *id = String::from_iter(id.chars().take(CLIENT_ID_CHARS_MAX)).into();
    }
    Some(Quota {
        kind,
        sharers,
        rate,
        burst: burst(image, kind),
    })
}

/// The quotas of a client, by kind, at one position of the metadata.
struct Resolved {
    position: NextOffset,
    client: Entity,
    quotas: [Option<Quota>; Kind::ALL.len()],
}

impl Resolved {
    fn new(image: &Image, user: &str, client_id: &str) -> Resolved {
        let client = Entity::of_client(user, client_id);
        Resolved {
            position: image.position().0,
            quotas: Kind::ALL.map(|kind| resolve(image, &client, kind)),
            client,
        }
    }

    fn is_for(&self, image: &Image, user: &str, client_id: &str) -> bool {
        let is = |name: &Option<Option<Str>>, text: &str| matches!(name, Some(Some(it)) if **it == *text);
        self.position == image.position().0
            && is(&self.client.user, user)
            && is(&self.client.client_id, client_id)
    }
}

fn burst(image: &Image, kind: Kind) -> Duration {
    let settings = image.broker_config();
    let seconds = match kind {
        Kind::Mutations => settings.controller_quota_burst_seconds,
        _ => settings.quota_burst_seconds,
    };
    Duration::from_secs(seconds.unsigned_abs())
}

/// What a connection remembers about quotas.
#[derive(Default)]
pub(crate) struct Throttle {
    muted_until: Option<Arc<AtomicU64>>,
    /// Of its last request.
    resolved: Option<Arc<Resolved>>,
    /// By kind: whether it has taken over the wait that its client had before.
    has_inherited: [bool; Kind::ALL.len()],
}

impl Throttle {
    /// Whether an answer can tell the wait that this request takes over. Older consumers do not wait by
    /// themselves (KIP-219).
    pub fn can_announce(&self, api: ApiKey, version: i16) -> bool {
        api == ApiKey::FETCH && version >= 8 && !self.has_inherited[Kind::Fetch as usize]
    }
}

/// The quotas of the sender of one request. It is empty if the cluster has no quotas.
#[derive(Clone)]
pub(crate) struct Meter<E: Env>(Option<Arc<Metered<E>>>);

struct Metered<E: Env> {
    guard: Arc<Guard>,
    cluster: Arc<ClusterView<E>>,
    resolved: Arc<Resolved>,
    muted_until: Arc<AtomicU64>,
}

impl<E: Env> Meter<E> {
    pub const NONE: Meter<E> = Meter(None);

    pub fn applies(cluster: &ClusterView<E>, peer: &Peer) -> bool {
        !peer.is_node && peer.is_logged_in() && !cluster.image.borrow().security().quotas.is_empty()
    }

    pub fn new(
        guard: &Arc<Guard>,
        cluster: &Arc<ClusterView<E>>,
        peer: &mut Peer,
        api: ApiKey,
        client_id: &str,
    ) -> Meter<E> {
        let (throttle, user) = (&mut peer.throttle, peer.identity.principal.name());
        let image = cluster.image();
        throttle
            .resolved
            .take_if(|it| !it.is_for(&image, user, client_id));
        let resolve = || Arc::new(Resolved::new(&image, user, client_id));
        let meter = Meter(Some(Arc::new(Metered {
            guard: guard.clone(),
            cluster: cluster.clone(),
            resolved: throttle.resolved.get_or_insert_with(resolve).clone(),
            muted_until: throttle.muted_until.get_or_insert_default().clone(),
        })));
        // A client must not escape its wait by connecting again.
        let kinds: &[Kind] = match api {
            ApiKey::PRODUCE => &[Kind::RequestTime, Kind::Produce],
            ApiKey::FETCH | ApiKey::SHARE_FETCH => &[Kind::RequestTime, Kind::Fetch],
            _ => &[Kind::RequestTime],
        };
        for kind in kinds {
            if !std::mem::replace(&mut throttle.has_inherited[*kind as usize], true) {
                meter.spend(*kind, 0.0);
            }
        }
        meter
    }

    /// `None` if the connection is not muted now.
    pub fn muted_until(&self) -> Option<Mono> {
        let it = self.0.as_ref()?;
        Some(Mono(it.muted_until.load(Ordering::Relaxed)))
            .filter(|until| *until > it.cluster.env.clock().mono())
    }

    /// For a fetch. An earlier one can mute the connection after this one was read.
    pub async fn wait(&self) {
        if let Some((it, until)) = self.0.as_ref().zip(self.muted_until()) {
            Box::pin(it.cluster.env.clock().sleep_until(until)).await;
        }
    }

    /// Counts `amount`, mutes the connection if that exceeds the quota, and returns `throttle_time_ms`.
    pub fn spend(&self, kind: Kind, amount: f64) -> i32 {
        let Some(Metered {
            guard,
            cluster,
            resolved,
            muted_until,
        }) = self.0.as_deref()
        else {
            return 0;
        };
        let now = cluster.env.clock().mono();
        let (quotas, quota) = (&guard.quotas, resolved.quotas[kind as usize].clone());
        let wait_ms = quota.map_or(0, |quota| quotas.spend_of(now, quota, amount));
        // A muted connection does not notice that its client is gone.
        let until =
            now.after_ms(i64::from(wait_ms).min(cluster.config.limits.connection_idle_ms_max));
        let before = Mono(muted_until.fetch_max(until.0, Ordering::Relaxed)).max(now);
        if until > before {
            quotas.throttled.add(now, &resolved.client, kind, until);
            let muted_ns = &quotas.muted_ns[kind as usize];
            muted_ns.fetch_add(until.since(before).as_nanos() as u64, Ordering::Relaxed);
        }
        i32::try_from(until.max(before).since(now).as_millis()).unwrap_or(i32::MAX)
    }

    /// Mutes the connection for the time that earlier requests took, and returns `throttle_time_ms`.
    /// The time of a request is known only when its answer is made, so the next answer tells it.
    pub fn settle_request_time(&self) -> i32 {
        self.spend(Kind::RequestTime, 0.0)
    }

    /// Counts partitions that are created or deleted (KIP-599). While the quota is exceeded, a client
    /// that knows the error is refused, and another one is muted.
    pub fn mutate(
        &self,
        partitions: usize,
        knows_error: bool,
        throttle_time_ms: &mut i32,
    ) -> Result<(), ErrorCode> {
        let Some(Metered {
            guard,
            cluster,
            resolved,
            ..
        }) = self.0.as_deref().filter(|_| partitions > 0)
        else {
            return Ok(());
        };
        let (now, kind, amount) = (
            cluster.env.clock().mono(),
            Kind::Mutations,
            partitions as f64,
        );
        *throttle_time_ms = match knows_error {
            true => guard
                .quotas
                .try_spend(now, &cluster.image(), &resolved.client, kind, amount),
            false => self.spend(kind, amount),
        };
        match knows_error && *throttle_time_ms > 0 {
            true => Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED),
            false => Ok(()),
        }
    }

    /// What the quota allows in a second, so that waits stay short. The first batch may be larger.
    pub fn fetch_bytes_max(&self) -> usize {
        let quota =
            (self.0.as_ref()).and_then(|it| it.resolved.quotas[Kind::Fetch as usize].as_ref());
        quota.map_or(usize::MAX, |it| it.rate.per_second() as usize)
    }

    /// Runs `work`, and counts the time for which it keeps a thread (KIP-124).
    pub async fn timed<T>(&self, mut work: Pin<&mut impl Future<Output = T>>) -> T {
        let quota = |it: &Metered<E>| it.resolved.quotas[Kind::RequestTime as usize].clone();
        let Some((it, quota)) = self.0.as_deref().and_then(|it| Some((it, quota(it)?))) else {
            return work.await;
        };
        let (clock, mut busy) = (it.cluster.env.clock(), Duration::ZERO);
        let result = std::future::poll_fn(|cx| {
            let began = clock.mono();
            let polled = work.as_mut().poll(cx);
            busy += clock.mono().since(began);
            polled
        })
        .await;
        let percent = busy.as_secs_f64() * 100.0;
        (it.guard.quotas).spend_of(clock.mono(), quota, percent);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_does_not_guess_faster_with_more_addresses() {
        let quotas = Quotas::default();
        let fail = |from: &str| quotas.count_failed_logins(Mono(0), from.parse().unwrap(), 100);
        let addresses = [
            "2001:db8::1",
            "2001:db8::2",
            "2001:db8:0:1::1",
            "10.0.0.1",
            "::ffff:10.0.0.1",
        ];
        assert_eq!(addresses.map(fail), [0, 5_000, 0, 0, 5_000]);
    }
}
