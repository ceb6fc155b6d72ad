//! Quotas (KIP-13, KIP-124, KIP-546, KIP-599, KIP-612).
//!
//! A client is served first and waits afterwards. So a request of any size passes (Q2), and a quota
//! changes no result (Q3). Only the monotonic clock counts (Q6).

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use protocol::Str;
use types::Mono;

pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Produce,
    Fetch,
    RequestTime,
    Mutations,
    Connections,
}

impl Kind {
    pub const ALL: [Kind; 5] = [
        Kind::Produce,
        Kind::Fetch,
        Kind::RequestTime,
        Kind::Mutations,
        Kind::Connections,
    ];

    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Kind::Produce => "producer_byte_rate",
            Kind::Fetch => "consumer_byte_rate",
            Kind::RequestTime => "request_percentage",
            Kind::Mutations => "controller_mutation_rate",
            Kind::Connections => "connection_creation_rate",
        }
    }

    /// # Errors
    /// The entity has no such quota.
    pub fn of(entity: &Entity, key: &str) -> Result<Kind, String> {
        let fitting =
            (Kind::ALL.into_iter()).filter(|it| (*it == Kind::Connections) == entity.ip.is_some());
        fitting.clone().find(|it| it.key() == key).ok_or_else(|| {
            let keys: Vec<_> = fitting.map(Kind::key).collect();
            format!(
                "Invalid configuration key {key:.100}. This entity has {}.",
                keys.join(", ")
            )
        })
    }
}

/// Units per second. It is finite and above zero.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate(f64);

impl Eq for Rate {}

impl Rate {
    #[must_use]
    pub const fn new(per_second: f64) -> Option<Rate> {
        if per_second.is_finite() && per_second > 0.0 {
            Some(Rate(per_second))
        } else {
            None
        }
    }

    #[must_use]
    pub fn per_second(self) -> f64 {
        self.0
    }
}

/// The name of a user, a client or an address. `None` is the default for all that have no quota of
/// their own.
pub type Name = Option<Str>;

/// Whom a quota is for: an address, a user, a client id, or a user with a client id.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity {
    pub user: Option<Name>,
    pub client_id: Option<Name>,
    pub ip: Option<Name>,
}

impl Entity {
    /// # Errors
    /// The types are unknown or do not go together, or a name is not valid.
    pub fn from_parts<'a>(
        parts: impl IntoIterator<Item = (&'a Str, &'a Name)>,
    ) -> Result<Entity, String> {
        let mut entity = Entity::default();
        for (kind, name) in parts {
            let part = match &**kind {
                USER => &mut entity.user,
                CLIENT_ID => &mut entity.client_id,
                IP => &mut entity.ip,
                other => return Err(format!("Unhandled client quota entity type: {other:.100}")),
            };
            if name.as_deref() == Some("") {
                return Err(format!("Empty {kind} not supported"));
            }
            if part.replace(name.as_ref().map(Str::detached)).is_some() {
                return Err(format!("The entity has the type {kind} twice"));
            }
        }
        if entity.ip.is_some() == (entity.user.is_some() || entity.client_id.is_some()) {
            return Err("A quota is either for an ip, or for a user, a client-id or both".into());
        }
        match &entity.ip {
            Some(Some(name)) => (name.parse().map(Entity::of_address))
                .map_err(|_| format!("{:.100} is not an IP address", &**name)),
            _ => Ok(entity),
        }
    }

    pub fn parts(&self) -> impl Iterator<Item = (Str, Name)> {
        [
            (USER, &self.user),
            (CLIENT_ID, &self.client_id),
            (IP, &self.ip),
        ]
        .into_iter()
        .filter_map(|(kind, name)| Some((Str::from_static(kind), name.clone()?)))
    }

    #[must_use]
    pub fn of_address(address: IpAddr) -> Entity {
        Entity {
            ip: Some(Some(address.to_canonical().to_string().into())),
            ..Entity::default()
        }
    }

    #[must_use]
    pub fn of_client(user: &str, client_id: &str) -> Entity {
        Entity {
            user: Some(Some(user.into())),
            client_id: Some(Some(client_id.into())),
            ip: None,
        }
    }

    /// Finds the most specific quota for this client or address: the user counts before the client
    /// id, and a name before the default. Also returns who shares that quota.
    pub fn resolve(&self, quota_of: impl Fn(&Entity) -> Option<Rate>) -> Option<(Entity, Rate)> {
        let choices = |own: &Option<Name>| {
            [own.clone(), Some(None), None]
                .into_iter()
                .take(if own.is_some() { 3 } else { 1 })
        };
        for user in choices(&self.user) {
            for client_id in choices(&self.client_id) {
                for ip in choices(&self.ip) {
                    let found = Entity {
                        user: user.clone(),
                        client_id: client_id.clone(),
                        ip,
                    };
                    if let Some(rate) = quota_of(&found) {
                        let sharers = Entity {
                            user: found.user.and(self.user.clone()),
                            client_id: found.client_id.and(self.client_id.clone()),
                            ip: self.ip.clone(),
                        };
                        return Some((sharers, rate));
                    }
                }
            }
        }
        None
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(kind, name): (Str, Name)| {
            format!("{kind}={}", name.as_deref().unwrap_or("<default>"))
        };
        f.write_str(&self.parts().map(part).collect::<Vec<_>>().join(" "))
    }
}

/// Leaky buckets: use fills one, and it empties at the rate of its quota.
#[derive(Debug)]
pub struct Buckets<K> {
    /// Keys beyond [`BUCKETS_MAX`] share the bucket `None`, because clients choose their names.
    buckets: BTreeMap<Option<K>, Bucket>,
    next_sweep: Mono,
}

const BUCKETS_MAX: usize = 20_000;
const SWEEP_MS: i64 = 10_000;

#[derive(Debug)]
struct Bucket {
    level: f64,
    at: Mono,
    rate: Rate,
}

impl Bucket {
    fn level(&self, now: Mono) -> f64 {
        (self.level - now.since(self.at).as_secs_f64() * self.rate.0).max(0.0)
    }
}

impl<K> Default for Buckets<K> {
    fn default() -> Self {
        Buckets {
            buckets: BTreeMap::new(),
            next_sweep: Mono(0),
        }
    }
}

impl<K: Ord> Buckets<K> {
    /// Counts `amount`, and returns how many milliseconds `key` has to wait. What the rate allows
    /// in the time `burst` passes without a wait.
    pub fn spend(&mut self, now: Mono, key: K, amount: f64, rate: Rate, burst: Duration) -> i32 {
        if now >= self.next_sweep {
            self.buckets.retain(|_, bucket| bucket.level(now) > 0.0);
            self.next_sweep = now.after_ms(SWEEP_MS);
        }
        let mut key = Some(key);
        if self.buckets.len() >= BUCKETS_MAX && !self.buckets.contains_key(&key) {
            key = None;
        }
        let bucket = self.buckets.entry(key).or_insert(Bucket {
            level: 0.0,
            at: now,
            rate,
        });
        *bucket = Bucket {
            level: bucket.level(now) + amount,
            at: now.max(bucket.at),
            rate,
        };
        let seconds = bucket.level / rate.0 - burst.as_secs_f64();
        (seconds.max(0.0) * 1000.0).ceil() as i32
    }
}
