//! The clients that a quota has made wait lately.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::MutexGuard;

use env::Mutex;
use security::quota::{Entity, Kind, Name};
use serde::{Deserialize, Serialize};
use types::Mono;

use super::spans::shortened;

/// A client is listed for so long after its wait has ended.
const KEPT_MS: i64 = 10_000;
/// Clients choose their ids. Further ones are not listed until there is room.
const CLIENTS_MAX: usize = 256;
/// So many clients with such names fit into the value of a setting.
const LISTED_MAX: usize = 20;
const NAME_BYTES_MAX: usize = 100;

/// A client that a quota has made wait lately.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ThrottledClient {
    pub user: String,
    pub client: String,
    /// The key of the quota.
    pub quota: String,
    /// The length of its last wait.
    pub wait_ms: i64,
}

/// The start and the end of the last wait, by user, client id and quota.
type Waits = BTreeMap<(String, String, Kind), (Mono, Mono)>;

#[derive(Default)]
pub(crate) struct Throttled(Mutex<Waits>);

impl Throttled {
    pub fn add(&self, now: Mono, client: &Entity, kind: Kind, until: Mono) {
        let name = |it: &Option<Name>| {
            let name = it.as_ref().and_then(|it| it.as_deref());
            shortened(name.unwrap_or_default(), NAME_BYTES_MAX)
        };
        let key = (name(&client.user), name(&client.client_id), kind);
        let mut waits = self.lock();
        if !waits.contains_key(&key) {
            waits.retain(|_, (_, until)| is_recent(now, *until));
            if waits.len() == CLIENTS_MAX {
                return;
            }
        }
        waits.insert(key, (now, until));
    }

    /// Those with the longest waits.
    pub fn list(&self, now: Mono) -> Vec<ThrottledClient> {
        let mut clients: Vec<_> = (self.lock().iter())
            .filter(|(_, (_, until))| is_recent(now, *until))
            .map(|((user, client, kind), (from, until))| ThrottledClient {
                user: user.clone(),
                client: client.clone(),
                quota: kind.key().to_owned(),
                wait_ms: until.since(*from).as_millis() as i64,
            })
            .collect();
        clients.sort_by_key(|it| Reverse(it.wait_ms));
        clients.truncate(LISTED_MAX);
        clients
    }

    fn lock(&self) -> MutexGuard<'_, Waits> {
        self.0.lock()
    }
}

fn is_recent(now: Mono, until: Mono) -> bool {
    now < until.after_ms(KEPT_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_ids_take_bounded_room_and_are_forgotten() {
        let (throttled, at) = (Throttled::default(), |ms| Mono(0).after_ms(ms));
        // JSON needs six bytes for this character.
        let long = "\u{1}".repeat(10_000);
        for number in 1..=1_000 {
            let client = Entity::of_client(&long, &format!("{number}{long}"));
            throttled.add(at(0), &client, Kind::Produce, at(number));
        }
        let listed = throttled.list(at(0));
        assert_eq!((listed.len(), listed[0].wait_ms), (20, 256));
        assert!(serde_json::to_string(&listed).unwrap().len() < i16::MAX as usize);

        let late = Entity::of_client("ann", "late");
        throttled.add(at(20_000), &late, Kind::Fetch, at(20_001));
        assert_eq!(throttled.lock().len(), 1);
        assert!(throttled.list(at(40_000)).is_empty());
    }
}
