//! The last metrics that each client has pushed to this node (KIP-714). They are only in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use env::Mutex;
use types::{ErrorCode, Mono, Uuid};

/// Clients choose their ids and their metrics, so their memory needs a limit.
const BYTES_MAX: usize = 16 << 20;
/// What a client counts beside its metrics and its names.
const CLIENT_BYTES: usize = 4 << 10;
/// A push is kept for three intervals, and at least so long that a scrape sees the last one.
const KEPT_MS_MIN: i64 = 60_000;

#[derive(Clone, Debug)]
pub struct Push {
    pub principal: String,
    pub instance: Uuid,
    pub client_id: String,
    /// Name and version.
    pub software: String,
    /// OpenTelemetry's `MetricsData`. Nobody has checked it yet.
    pub metrics: Bytes,
    pub(crate) subscription_id: i32,
    pub(crate) interval_ms: i64,
    /// Whether the client closes.
    pub(crate) is_last: bool,
    pub(crate) arrived: Mono,
}

/// The principal is part of the key, so that no user can replace the metrics of another.
type ByClient = BTreeMap<(String, Uuid), Arc<Push>>;

#[derive(Default)]
pub(crate) struct Pushes(Mutex<ByClient>);

impl Pushes {
    /// # Errors
    /// The client has closed already, pushes too often, or there is no room. In the last two cases it tries again later.
    pub fn add(&self, push: Push) -> Result<(), ErrorCode> {
        let mut all = self.current(push.arrived);
        let key = (push.principal.clone(), push.instance);
        let before = all.get(&key);
        if before.is_some_and(|it| it.is_last) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        // Clients vary the time of the first push after they have asked, from half an interval on.
        let is_early = before.is_some_and(|it| {
            it.subscription_id == push.subscription_id
                && push.arrived < it.arrived.after_ms(it.interval_ms / 2)
        });
        if (is_early && !push.is_last) || !make_room(&mut all, &push) {
            return Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        }
        all.insert(key, Arc::new(push));
        Ok(())
    }

    pub fn read(&self, now: Mono) -> Vec<Arc<Push>> {
        self.current(now).values().cloned().collect()
    }

    fn current(&self, now: Mono) -> MutexGuard<'_, ByClient> {
        let mut all = self.0.lock();
        all.retain(|_, it| now < it.expiry());
        all
    }
}

/// If there is no room for `push`, the principal that has most loses pushes, as long as it has more than the
/// principal of `push` would. So no user can shut the others out. If that is not enough, nobody loses any.
/// Returns whether there is room now.
fn make_room(all: &mut ByClient, push: &Push) -> bool {
    let is_replaced = |it: &Push| it.principal == push.principal && it.instance == push.instance;
    let mut kept: Vec<_> = all.values().filter(|it| !is_replaced(it)).collect();
    let mut used = BTreeMap::from([(&*push.principal, push.bytes())]);
    for it in &kept {
        *used.entry(&*it.principal).or_default() += it.bytes();
    }
    let mut lost = Vec::new();
    while used.values().sum::<usize>() > BYTES_MAX {
        let own = used[&*push.principal];
        let more = (0..kept.len()).filter(|at| used[&*kept[*at].principal] > own);
        let Some(at) = more.max_by_key(|at| (used[&*kept[*at].principal], kept[*at].bytes()))
        else {
            return false;
        };
        let it = kept.swap_remove(at);
        *used.entry(&*it.principal).or_default() -= it.bytes();
        lost.push((it.principal.clone(), it.instance));
    }
    for key in lost {
        all.remove(&key);
    }
    true
}

impl Push {
    fn bytes(&self) -> usize {
        let names = 2 * self.principal.len() + self.client_id.len() + self.software.len();
        CLIENT_BYTES + names + self.metrics.len()
    }

    fn expiry(&self) -> Mono {
        let intervals = if self.is_last { 0 } else { 3 };
        self.arrived
            .after_ms(KEPT_MS_MIN.max(intervals * self.interval_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(user: usize, at_ms: i64, bytes: usize, is_last: bool) -> Push {
        Push {
            principal: format!("User:{user}"),
            instance: Uuid::ZERO,
            client_id: String::new(),
            software: String::new(),
            metrics: vec![0; bytes].into(),
            subscription_id: 1,
            interval_ms: 1000,
            is_last,
            arrived: Mono(0).after_ms(at_ms),
        }
    }

    #[test]
    fn a_client_pushes_once_in_an_interval_and_when_it_closes() {
        let pushes = Pushes::default();
        let add = |at_ms, is_last| pushes.add(push(1, at_ms, 1, is_last)).err();
        assert_eq!(add(0, false), None);
        assert_eq!(add(100, false), Some(ErrorCode::THROTTLING_QUOTA_EXCEEDED));
        assert_eq!([add(1000, false), add(1001, true)], [None, None]);
        assert_eq!(add(5000, false), Some(ErrorCode::INVALID_REQUEST));
    }

    #[test]
    fn a_user_who_takes_all_room_gives_some_to_others() {
        let pushes = Pushes::default();
        let add = |user, instance: u8| {
            let instance = Uuid([instance; 16]);
            let push = push(user, 0, 1 << 20, false);
            pushes.add(Push { instance, ..push }).is_ok()
        };
        let accepted = |user| (0..100).filter(|instance| add(user, *instance)).count();
        assert_eq!([accepted(1), accepted(2)], [15, 7]);
        assert_eq!(pushes.read(Mono(0)).len(), 15);
    }

    #[test]
    fn a_refused_push_takes_no_room_from_others() {
        let pushes = Pushes::default();
        let add = |user, instance: u8, bytes| {
            let instance = Uuid([instance; 16]);
            let push = push(user, 0, bytes, false);
            pushes.add(Push { instance, ..push }).is_ok()
        };
        assert!((0..200).all(|instance| add(0, instance, 8 << 10)));
        assert!((1..8).all(|user| add(user, 0, 2_000_000)));
        // Only user 0 has more than this, and not by enough.
        assert!(!add(8, 0, 2 << 20));
        assert_eq!(pushes.read(Mono(0)).len(), 207);
    }

    #[test]
    fn new_clients_wait_for_room_while_known_ones_go_on() {
        let pushes = Pushes::default();
        let add = |user, at_ms| pushes.add(push(user, at_ms, 1 << 20, false)).is_ok();
        assert_eq!((0..100).filter(|user| add(*user, 0)).count(), 15);
        assert!(add(0, 1000) && !add(99, 1000));
        assert!(add(99, KEPT_MS_MIN));
        assert_eq!(pushes.read(Mono(0).after_ms(KEPT_MS_MIN)).len(), 2);
    }
}
