//! Incremental fetch sessions (KIP-227): a client names its partitions once, and then only what changed.
//!
//! A session belongs to the connection that opened it. A client that reconnects is told that its session
//! is unknown and opens a new one, as after an eviction; so no session outlives its client, and no state
//! is shared between connections but the number of sessions, and of partitions in them.
//!
//! A fetch must not cost more because its session has thousands of quiet partitions. So a partition *rests* when
//! its reader has everything, and fetches leave it out. It is awake again when the client names it, when its
//! shard has news, and when the metadata change (docs/internals/replication.md).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};

use env::Mutex;
use protocol::Str;
use shard::{News, Requester};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use types::{ErrorCode, Mono, NextOffset, Uuid};

/// Sessions of one connection. Clients have one; whoever opens more loses the one that was not used for longest, and
/// cannot have those of all others.
const SESSIONS_MAX: usize = 8;
/// Partitions that a session has forgotten still remember it. That memory counts nowhere, so after this many more than
/// it has, the session gets new [`News`].
const FORGOTTEN_MAX: usize = 1_000;
/// Each resting partition is asked once in this time anyway, a few with each fetch.
const REST_MS: u128 = 5_000;

/// What a request says of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    /// Its number in the session or the fetch, if it can rest. Numbers are not used again.
    pub number: Option<u64>,
    pub topic: Str,
    pub topic_id: Uuid,
    pub partition: i32,
    pub fetch_offset: i64,
    pub bytes_max: i32,
    pub current_leader_epoch: i32,
    pub last_fetched_epoch: i32,
    /// The log start and the high watermark of a follower.
    pub log_start: i64,
    pub high_watermark: i64,
    /// How far a follower holds its log.
    pub held_offset: i64,
    /// The log start in the last answer of the session, or -1.
    pub told_log_start: i64,
}

/// A partition's identity within a session: by id or by name, whichever the client speaks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    topic: Str,
    topic_id: Uuid,
    partition: i32,
}

impl Key {
    fn of(wanted: &Wanted) -> Key {
        Key {
            topic: wanted.topic.clone(),
            topic_id: wanted.topic_id,
            partition: wanted.partition,
        }
    }
}

#[derive(Debug)]
struct Cached {
    wanted: Wanted,
    /// Grows with every change of place: partitions are served in this order, and one that returned
    /// data goes to the end, so that all get their turn under a byte limit.
    turn: u64,
    high_watermark: i64,
    log_start: i64,
}

/// One session.
#[derive(Debug)]
pub(crate) struct Session {
    id: i32,
    /// The epoch that the next request must carry.
    epoch: i32,
    uses_topic_ids: bool,
    numbers: BTreeMap<Key, u64>,
    partitions: BTreeMap<u64, Cached>,
    next_turn: u64,
    pub news: Arc<News>,
    /// How many partitions it has forgotten since it got `news`.
    forgotten: usize,
    /// What the answers of the resting partitions depend on.
    view: Option<View>,
    /// When resting partitions were last asked anyway, and the number of the next one.
    round: (Mono, u64),
    /// One permit for each partition.
    places: OwnedSemaphorePermit,
    _slot: OwnedSemaphorePermit,
}

/// Who reads, and with which metadata.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct View {
    pub metadata: NextOffset,
    pub requester: Requester,
    pub counts_as_copied: bool,
}

/// Limits for the sessions of all connections together.
#[derive(Clone)]
pub(crate) struct Slots {
    sessions: Arc<Semaphore>,
    partitions: Arc<Semaphore>,
}

impl Slots {
    /// At most so many sessions, with as many partitions as fit into `bytes` of memory.
    pub fn new(sessions: usize, bytes: usize) -> Slots {
        const PARTITION_BYTES: usize = size_of::<Cached>() + size_of::<Key>() + 96;
        let semaphore = |permits: usize| Arc::new(Semaphore::new(permits.min(u32::MAX as usize)));
        Slots {
            sessions: semaphore(sessions),
            partitions: semaphore(bytes / PARTITION_BYTES),
        }
    }
}

/// The sessions of one connection.
pub(crate) struct Sessions {
    slots: Slots,
    /// By id, the one that was used last at the end.
    open: Vec<(i32, Arc<Mutex<Session>>)>,
    /// Dropping this ends the wait of the connection's last fetch, if a follower has sent it.
    pub parked: Option<oneshot::Sender<()>>,
    /// It ends when the shards have the positions of the follower's last fetch.
    pub asked: Option<oneshot::Receiver<()>>,
}

/// How a fetch is to be answered.
pub(crate) enum Kind {
    /// These partitions, no session.
    Full(Vec<Wanted>),
    /// All partitions, and the session is opened.
    Opened(Arc<Mutex<Session>>),
    /// Only what changed.
    Incremental(Arc<Mutex<Session>>),
}

impl Kind {
    pub fn session(&self) -> Option<MutexGuard<'_, Session>> {
        match self {
            Kind::Full(_) => None,
            Kind::Opened(session) | Kind::Incremental(session) => Some(session.lock()),
        }
    }
}

/// What a partition's answer must be compared by.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answered {
    pub error: ErrorCode,
    pub has_records: bool,
    /// Whether it tells the reader to do something else: to truncate, or to ask another replica.
    pub redirects: bool,
    /// See [`shard::FetchAnswer::may_rest`].
    pub may_rest: bool,
    pub high_watermark: i64,
    pub log_start: i64,
}

impl Sessions {
    /// No sessions yet.
    pub fn new(slots: Slots) -> Sessions {
        Sessions {
            slots,
            open: Vec::new(),
            parked: None,
            asked: None,
        }
    }

    /// The number of partitions of a session, 0 if there is no such session.
    pub fn partitions(&self, id: i32) -> usize {
        let found = self.open.iter().find(|(open, _)| *open == id);
        found.map_or(0, |(_, session)| session.lock().partitions.len())
    }

    /// Takes a session out.
    fn take(&mut self, id: i32) -> Option<Arc<Mutex<Session>>> {
        let at = self.open.iter().position(|(open, _)| *open == id)?;
        Some(self.open.remove(at).1)
    }

    /// Finds or opens the session that a request asks for, and brings it up to date.
    ///
    /// # Errors
    /// 70 for an unknown session, 71 for one at another epoch, 106 when the client changes between
    /// topic names and topic ids.
    pub fn begin(
        &mut self,
        session_id: i32,
        epoch: i32,
        uses_topic_ids: bool,
        wanted: Vec<Wanted>,
        forgotten: Vec<(Str, Uuid, i32)>,
        fresh_id: impl FnOnce() -> i32,
    ) -> Result<Kind, ErrorCode> {
        if epoch <= 0 {
            // -1 closes a session and 0 opens one; both replace the one named.
            self.take(session_id);
            if epoch < 0 {
                return Ok(Kind::Full(wanted));
            }
            if self.open.len() >= SESSIONS_MAX {
                self.open.remove(0);
            }
            let (sessions, partitions) = (&self.slots.sessions, &self.slots.partitions);
            let places = u32::try_from(wanted.len()).unwrap_or(u32::MAX);
            let (Ok(slot), Ok(places)) = (
                sessions.clone().try_acquire_owned(),
                partitions.clone().try_acquire_many_owned(places),
            ) else {
                return Ok(Kind::Full(wanted));
            };
            let mut id = fresh_id();
            while id <= 0 || self.open.iter().any(|(open, _)| *open == id) {
                id = id.wrapping_add(1).max(1);
            }
            let mut session = Session {
                id,
                epoch: 1,
                uses_topic_ids,
                numbers: BTreeMap::new(),
                partitions: BTreeMap::new(),
                next_turn: 0,
                news: Arc::default(),
                forgotten: 0,
                view: None,
                round: (Mono(0), 0),
                places,
                _slot: slot,
            };
            for wanted in wanted {
                session.want(wanted);
            }
            let session = Arc::new(Mutex::new(session));
            self.open.push((id, session.clone()));
            return Ok(Kind::Opened(session));
        }
        let session = self
            .take(session_id)
            .ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        self.open.push((session_id, session.clone()));
        {
            let mut session = session.lock();
            if session.epoch != epoch {
                return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
            }
            if session.uses_topic_ids != uses_topic_ids {
                return Err(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR);
            }
            session.epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
            for (topic, topic_id, partition) in forgotten {
                session.forget(&Key {
                    topic,
                    topic_id,
                    partition,
                });
            }
            for wanted in wanted {
                session.want(wanted);
            }
            if !session.take_places(&self.slots.partitions) {
                // The session ends. The client opens another one or fetches without a session.
                self.open.pop();
                return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
            }
        }
        Ok(Kind::Incremental(session))
    }
}

impl Session {
    /// The session's id.
    pub fn id(&self) -> i32 {
        self.id
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    fn want(&mut self, mut wanted: Wanted) {
        let known = self.numbers.get(&Key::of(&wanted)).copied();
        let number = known.unwrap_or(self.next_turn);
        wanted.number = Some(number);
        self.news.awake.lock().insert(number);
        if let Some(cached) = self.partitions.get_mut(&number) {
            wanted.topic = cached.wanted.topic.clone();
            if wanted.current_leader_epoch != cached.wanted.current_leader_epoch {
                (cached.high_watermark, cached.log_start) = (-1, -1);
            }
            if wanted.log_start != cached.wanted.log_start {
                // A follower drops an answer that meets a new start of its log.
                cached.log_start = -1;
            }
            cached.wanted = wanted;
            return;
        }
        // The name lies in the request's frame, which would stay as long as the session.
        wanted.topic = wanted.topic.detached();
        self.next_turn += 1;
        self.numbers.insert(Key::of(&wanted), number);
        let cached = Cached {
            wanted,
            turn: number,
            high_watermark: -1,
            log_start: -1,
        };
        self.partitions.insert(number, cached);
    }

    /// Takes or returns permits, so that there is one for each partition. Returns whether there were enough.
    fn take_places(&mut self, partitions: &Arc<Semaphore>) -> bool {
        let (have, wanted) = (self.places.num_permits(), self.partitions.len());
        if wanted <= have {
            drop(self.places.split(have - wanted));
            return true;
        }
        let more = u32::try_from(wanted - have).unwrap_or(u32::MAX);
        let more = partitions.clone().try_acquire_many_owned(more);
        more.map(|more| self.places.merge(more)).is_ok()
    }

    fn forget(&mut self, key: &Key) {
        if let Some(number) = self.numbers.remove(key) {
            self.partitions.remove(&number);
            self.news.awake.lock().remove(&number);
            self.forgotten += 1;
        }
    }

    /// The partitions that a fetch asks first, in the order to serve them. They rest from now on, unless
    /// their shard or [`Session::must_answer`] says otherwise.
    pub fn take_awake(&mut self, mut view: View, now: Mono) -> Vec<Wanted> {
        let count = self.partitions.len();
        if self.forgotten > count + FORGOTTEN_MAX {
            (self.news, self.forgotten, self.view) = (Arc::default(), 0, None);
        }
        let mut awake = std::mem::take(&mut *self.news.awake.lock());
        let (last, next) = self.round;
        let mut due = count as u128 * now.since(last).as_millis() / REST_MS;
        if self.view.as_ref() != Some(&view) {
            if let Requester::Consumer { rack, .. } = &mut view.requester {
                *rack = rack.detached();
            }
            (self.view, due) = (Some(view), u128::MAX);
        }
        let in_turn = (self.partitions.range(next..)).chain(self.partitions.range(..next));
        for (number, _) in in_turn.take(usize::try_from(due).unwrap_or(count)) {
            awake.insert(*number);
            self.round = (now, number + 1);
        }
        self.in_order(&awake)
    }

    /// The partitions that have news since [`Session::take_awake`], and are not among `asked`. They stay awake,
    /// because a follower's position counts only when a fetch asks first.
    pub fn woken(&self, asked: &[Wanted]) -> Vec<Wanted> {
        let mut woken = self.news.awake.lock().clone();
        for number in asked.iter().flat_map(|it| it.number) {
            woken.remove(&number);
        }
        self.in_order(&woken)
    }

    fn in_order(&self, numbers: &BTreeSet<u64>) -> Vec<Wanted> {
        let mut found: Vec<_> = numbers
            .iter()
            .flat_map(|it| self.partitions.get(it))
            .collect();
        found.sort_unstable_by_key(|cached| cached.turn);
        let wanted = |cached: &Cached| Wanted {
            told_log_start: cached.log_start,
            ..cached.wanted.clone()
        };
        found.into_iter().map(wanted).collect()
    }

    /// Whether a partition's answer belongs into an incremental response, and remembers it.
    pub fn must_answer(&mut self, wanted: &Wanted, answered: Answered) -> bool {
        let Some(cached) = wanted.number.and_then(|it| self.partitions.get_mut(&it)) else {
            return false;
        };
        let mut must = answered.has_records;
        must |= cached.high_watermark != answered.high_watermark;
        // A follower is told the offsets until it has taken them over.
        must |= wanted.high_watermark < answered.high_watermark;
        must |= (0..answered.log_start).contains(&wanted.log_start);
        must |= cached.log_start != answered.log_start;
        cached.high_watermark = answered.high_watermark;
        cached.log_start = answered.log_start;
        if !answered.error.is_none() || answered.redirects {
            // So that the first good answer after the error is sent, whatever it says.
            (cached.high_watermark, cached.log_start) = (-1, -1);
            must = true;
        }
        if answered.has_records {
            cached.turn = self.next_turn;
            self.next_turn += 1;
        }
        if must || !answered.may_rest {
            self.news.awake.lock().extend(wanted.number);
        }
        must
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(partition: i32, fetch_offset: i64) -> Wanted {
        Wanted {
            number: None,
            topic: Str::from("t"),
            topic_id: Uuid::ZERO,
            partition,
            fetch_offset,
            bytes_max: 100,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start: -1,
            high_watermark: i64::MAX,
            held_offset: fetch_offset,
            told_log_start: -1,
        }
    }

    fn quiet(high_watermark: i64) -> Answered {
        Answered {
            error: ErrorCode::NONE,
            has_records: false,
            redirects: false,
            may_rest: true,
            high_watermark,
            log_start: 0,
        }
    }

    fn partitions(order: &[Wanted]) -> Vec<i32> {
        order.iter().map(|wanted| wanted.partition).collect()
    }

    /// What a fetch asks first.
    fn awake(kind: &Kind, metadata: i64, ms: i64) -> Vec<Wanted> {
        let requester = Requester::Consumer {
            isolation: shard::Isolation::Committed,
            rack: Str::new(),
        };
        let view = View {
            metadata: NextOffset(metadata),
            requester,
            counts_as_copied: false,
        };
        kind.session()
            .unwrap()
            .take_awake(view, Mono(0).after_ms(ms))
    }

    fn opened(count: i32) -> (Sessions, Kind) {
        let mut sessions = Sessions::new(Slots::new(1, 1 << 20));
        let all = (0..count).map(|it| wanted(it, 0)).collect();
        let kind = sessions.begin(0, 0, false, all, vec![], || 42).unwrap();
        (sessions, kind)
    }

    #[test]
    fn only_changes_are_answered_and_the_served_go_last() {
        let (mut sessions, kind) = opened(3);
        let order = awake(&kind, 0, 0);
        assert_eq!(partitions(&order), [0, 1, 2]);
        {
            let mut session = kind.session().unwrap();
            assert!(session.must_answer(&order[0], quiet(5)));
            assert!(!session.must_answer(&order[0], quiet(5)));
            assert!(session.must_answer(&order[0], quiet(6)));
            let served = Answered {
                has_records: true,
                ..quiet(6)
            };
            assert!(session.must_answer(&order[0], served));
        }
        let forgotten = vec![(Str::from("t"), Uuid::ZERO, 2)];
        let kind = sessions.begin(42, 1, false, vec![wanted(1, 9)], forgotten, || 0);
        let order = awake(&kind.unwrap(), 0, 0);
        assert_eq!(partitions(&order), [1, 0]);
        assert_eq!(order[0].fetch_offset, 9);
    }

    #[test]
    fn quiet_partitions_rest() {
        let (_sessions, kind) = opened(1_000);
        let fetch = |metadata, ms| {
            let asked = awake(&kind, metadata, ms);
            for wanted in &asked {
                let answered = Answered {
                    may_rest: wanted.partition != 7,
                    ..quiet(0)
                };
                kind.session().unwrap().must_answer(wanted, answered);
            }
            partitions(&asked)
        };
        assert_eq!((fetch(0, 0).len(), fetch(0, 0).len()), (1_000, 1_000));
        assert_eq!(fetch(0, 1), [7]);
        assert_eq!(fetch(0, 10), [0, 1, 7]);
        assert_eq!(fetch(0, 15), [2, 7]);

        let asked = awake(&kind, 0, 15);
        kind.session().unwrap().news.awake.lock().extend([7, 500]);
        assert_eq!(partitions(&kind.session().unwrap().woken(&asked)), [500]);
        assert_eq!(fetch(0, 15), [7, 500]);
        assert_eq!(fetch(1, 15).len(), 1_000, "the metadata have changed");
        assert_eq!(fetch(1, 15), [7]);
    }

    #[test]
    fn forgotten_partitions_lose_their_link_to_the_session() {
        let (mut sessions, kind) = opened(2_000);
        awake(&kind, 0, 0);
        let link = Arc::downgrade(&kind.session().unwrap().news);
        let forgotten = (2..2_000).map(|it| (Str::from("t"), Uuid::ZERO, it));
        let kind = sessions.begin(42, 1, false, vec![], forgotten.collect(), || 0);
        // The others must get the new link.
        assert_eq!(partitions(&awake(&kind.unwrap(), 0, 0)), [0, 1]);
        assert_eq!(link.strong_count(), 0);
    }

    #[test]
    fn a_session_keeps_no_frame() {
        let frame = bytes::Bytes::from(vec![b't'; 100]);
        let topic = || Str::from_utf8(frame.slice(..1)).unwrap();
        let of_frame = |fetch_offset| Wanted {
            topic: topic(),
            ..wanted(0, fetch_offset)
        };
        let mut sessions = Sessions::new(Slots::new(1, 1 << 20));
        let opened = sessions.begin(0, 0, false, vec![of_frame(0)], vec![], || 1);
        assert!(opened.is_ok());
        drop(opened);
        let kind = sessions.begin(1, 1, false, vec![of_frame(5)], vec![], || 0);
        let order = awake(&kind.unwrap(), 0, 0);
        assert_eq!(order[0].fetch_offset, 5);
        assert!(frame.is_unique(), "the session holds its frame");
    }

    #[test]
    fn a_connection_has_a_few_sessions() {
        let slots = Slots::new(100, 1 << 20);
        let mut sessions = Sessions::new(slots.clone());
        for id in 1..=50 {
            let opened = sessions.begin(0, 0, false, vec![wanted(0, 0)], vec![], || id);
            assert!(matches!(opened, Ok(Kind::Opened(_))));
            // The first is in use all the time.
            assert!(sessions.begin(1, id, false, vec![], vec![], || 0).is_ok());
        }
        let free = slots.sessions.available_permits();
        assert_eq!(free, 100 - SESSIONS_MAX);
        let known =
            (2..=50).filter(|id| sessions.begin(*id, 1, false, vec![], vec![], || 0).is_ok());
        assert_eq!(known.count(), SESSIONS_MAX - 1);
    }

    #[test]
    fn all_sessions_have_a_bounded_number_of_partitions() {
        let slots = Slots {
            partitions: Arc::new(Semaphore::new(10)),
            ..Slots::new(5, 0)
        };
        let named = |partitions: std::ops::Range<i32>| partitions.map(|it| wanted(it, 0)).collect();
        let mut sessions = Sessions::new(slots.clone());
        let opened = sessions.begin(0, 0, false, named(0..11), vec![], || 1);
        assert!(matches!(opened, Ok(Kind::Full(wanted)) if wanted.len() == 11));
        let opened = sessions.begin(0, 0, false, named(0..6), vec![], || 1);
        assert!(matches!(opened, Ok(Kind::Opened(_))));
        drop(opened);
        assert_eq!(slots.partitions.available_permits(), 4);
        let forgotten = vec![(Str::from("t"), Uuid::ZERO, 0)];
        let smaller = sessions.begin(1, 1, false, named(2..4), forgotten, || 0);
        assert!(smaller.is_ok());
        drop(smaller);
        assert_eq!(slots.partitions.available_permits(), 5);
        let larger = sessions.begin(1, 2, false, named(10..20), vec![], || 0);
        assert_eq!(larger.err(), Some(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
        assert_eq!(slots.partitions.available_permits(), 10);
    }

    #[test]
    fn an_error_is_answered_and_so_is_what_follows_it() {
        let (_sessions, kind) = opened(1);
        let only = &awake(&kind, 0, 0)[0];
        let mut session = kind.session().unwrap();
        assert!(session.must_answer(only, quiet(5)));
        let failed = Answered {
            error: ErrorCode::NOT_LEADER_OR_FOLLOWER,
            ..quiet(5)
        };
        assert!(session.must_answer(only, failed));
        assert!(session.must_answer(only, quiet(5)));
        assert!(!session.must_answer(only, quiet(5)));
    }

    #[test]
    fn wrong_sessions_are_refused() {
        let mut sessions = Sessions::new(Slots::new(1, 1 << 20));
        let refused = |result: Result<Kind, ErrorCode>| result.err();
        assert_eq!(
            refused(sessions.begin(9, 3, false, vec![], vec![], || 1)),
            Some(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)
        );
        assert!(
            sessions
                .begin(0, 0, false, vec![wanted(0, 0)], vec![], || 9)
                .is_ok()
        );
        assert_eq!(
            refused(sessions.begin(9, 3, false, vec![], vec![], || 1)),
            Some(ErrorCode::INVALID_FETCH_SESSION_EPOCH)
        );
        assert_eq!(
            refused(sessions.begin(9, 1, true, vec![], vec![], || 1)),
            Some(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR)
        );
        // The one slot is taken: the client is served without a session.
        assert!(matches!(
            sessions.begin(0, 0, false, vec![wanted(0, 0)], vec![], || 10),
            Ok(Kind::Full(_))
        ));
    }
}
