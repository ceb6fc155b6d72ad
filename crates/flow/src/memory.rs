//! Limits the memory that the node uses for its clients: requests, their decoded form, and answers that have not left.
//!
//! Each connection has [`PRIVATE_BYTES`] of its own. Heartbeats, polls and small batches fit into them, so they are served
//! whatever other clients do. Everything larger takes memory from a pool that all connections share.
//!
//! A large request takes memory while its bytes arrive, not when it announces its size. That alone could block everybody:
//! half of several requests has arrived and fills the pool, each of them needs more, and none can finish. So one request at
//! a time may exceed the limit ([`Grown::OverLimit`]). It has to finish soon; otherwise its connection is closed and its
//! memory is free again. The node therefore uses at most the limit, and one request with its answer.
//!
//! While somebody waits for the pool, a connection that uses the pool *blocks others* ([`Account::blocks_others`]). If its
//! client takes answers slowly, the connection is closed. If its fetch waits for records, the fetch is answered at once.
//! A large fetch takes memory only while half of the pool stays free ([`Held::try_grow_modestly`]). All fetches together
//! leave a quarter to other requests ([`Held::grow_for_records`]). Those of one machine leave an eighth more to other machines.

use std::fmt;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use env::{Either, race};

use crate::permit::{FairSemaphore, Permits};

/// How long a request or an answer over the limit may take until it has left.
pub const OVER_LIMIT_MS_MAX: i64 = 30_000;
/// What each connection has to itself. A producer's batch of the default size fits into it.
pub const PRIVATE_BYTES: usize = 32 * 1024;
/// The pool counts memory in units of so many bytes.
const UNIT_BYTES: usize = 64;

/// The memory of a node.
pub struct Memory {
    pool: Arc<FairSemaphore>,
    /// The units of the pool that the records of fetches may still take.
    for_records: Arc<FairSemaphore>,
    /// One request at a time may exceed the limit.
    over_limit: Arc<FairSemaphore>,
}

impl Memory {
    /// A pool of so many bytes.
    pub fn new(bytes: usize) -> Arc<Memory> {
        let pool = FairSemaphore::first_come((bytes / UNIT_BYTES).clamp(1, u32::MAX as usize));
        let units = pool.permits();
        let eighths = |count: u64| (units as u64 * count).div_ceil(8) as u32;
        Arc::new(Memory {
            pool,
            for_records: FairSemaphore::new(eighths(6), eighths(5)),
            over_limit: FairSemaphore::first_come(1),
        })
    }

    /// What is free beyond half of the pool.
    pub fn spare_bytes(&self) -> usize {
        (self.pool.available()).saturating_sub(self.pool.permits() / 2) * UNIT_BYTES
    }

    /// Whether at most a quarter of the pool is in use.
    pub fn is_mostly_free(&self) -> bool {
        self.pool.available() >= self.pool.permits() - self.pool.permits() / 4
    }

    /// Whether a request or an answer waits for the pool.
    pub fn is_short(&self) -> bool {
        self.pool.has_waiters()
    }
}

/// The memory of one connection.
pub struct Account {
    memory: Arc<Memory>,
    /// Replaces `memory` if the connection comes from another node.
    other_pool: OnceLock<Arc<Memory>>,
    client: IpAddr,
    /// Used bytes of [`PRIVATE_BYTES`].
    private: AtomicUsize,
    /// How many of its requests and answers use the pool.
    pooled: AtomicUsize,
    /// How many of those have records.
    with_records: AtomicUsize,
    is_over_limit: AtomicBool,
    is_closed: AtomicBool,
}

impl Account {
    pub fn new(memory: &Arc<Memory>, client: IpAddr) -> Arc<Account> {
        Arc::new(Account {
            memory: memory.clone(),
            other_pool: OnceLock::new(),
            client,
            private: AtomicUsize::new(0),
            pooled: AtomicUsize::new(0),
            with_records: AtomicUsize::new(0),
            is_over_limit: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        })
    }

    /// Takes memory from another pool. Call it while nothing of the first pool is in use.
    pub fn use_pool(&self, memory: &Arc<Memory>) {
        self.other_pool.get_or_init(|| memory.clone());
    }

    pub fn memory(&self) -> &Arc<Memory> {
        self.other_pool.get().unwrap_or(&self.memory)
    }

    pub fn uses_pool(&self) -> bool {
        self.pooled.load(Ordering::Relaxed) > 0
    }

    pub fn used_pool(&self) -> Option<&Memory> {
        self.uses_pool().then(|| &**self.memory())
    }

    /// Whether others wait for memory that this connection uses.
    pub fn blocks_others(&self) -> bool {
        let has_records = self.with_records.load(Ordering::Relaxed) > 0;
        (self.uses_pool() && self.memory().is_short())
            || (has_records && self.memory().for_records.has_waiters_behind(self.client))
    }

    /// Whether one of its requests or answers exceeds the limit.
    pub fn is_over_limit(&self) -> bool {
        self.is_over_limit.load(Ordering::Relaxed)
    }

    /// The client sends nothing more, and has probably gone.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Whether a fetch of this connection may keep its memory while it waits for records.
    pub fn may_wait(&self) -> bool {
        !self.blocks_others() && !self.is_over_limit() && !self.is_closed()
    }

    /// Takes private memory, if so much is free.
    fn take_private(&self, bytes: usize) -> bool {
        let take = |used: usize| Some(used + bytes).filter(|used| *used <= PRIVATE_BYTES);
        let (set, fetch) = (Ordering::Relaxed, Ordering::Relaxed);
        self.private.try_update(set, fetch, take).is_ok()
    }
}

/// The memory of one request, and then of its answer. It is free again when this is dropped.
pub struct Held {
    account: Arc<Account>,
    private: usize,
    pooled: Option<Pooled>,
}

/// The memory that the batches of a produce request hold until each has its result.
#[derive(Clone)]
pub struct SharedHeld {
    request: Arc<Held>,
    records: Option<Arc<Permits>>,
    over_limit: Option<Arc<OverLimit>>,
}

impl SharedHeld {
    pub fn has_records(&self) -> bool {
        self.records.is_some() || self.over_limit.is_some()
    }

    pub fn uses_pool(&self) -> bool {
        self.request.pooled.is_some()
    }

    /// The batch is written, and only waits for its answer.
    pub fn release_records(&mut self) {
        (self.records, self.over_limit) = (None, None);
    }
}

/// What a request uses of the pool.
struct Pooled {
    account: Arc<Account>,
    units: Option<Permits>,
    for_records: Option<Permits>,
    over_limit: Option<OverLimit>,
}

/// The permission to exceed the limit.
struct OverLimit {
    account: Arc<Account>,
    _permit: Permits,
}

/// How a request got more memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grown {
    AtOnce,
    /// It waited for the pool. Its client could not send meanwhile.
    Waited,
    /// The pool is used up. This request may exceed the limit, and has [`OVER_LIMIT_MS_MAX`].
    OverLimit,
}

impl Held {
    /// Holds no memory yet.
    pub fn new(account: &Arc<Account>) -> Held {
        Held {
            account: account.clone(),
            private: 0,
            pooled: None,
        }
    }

    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Moves all memory out of this value.
    pub fn take(&mut self) -> Held {
        let empty = Held::new(&self.account);
        std::mem::replace(self, empty)
    }

    /// Returns the memory for the answer, and for the batches. Only the batches hold what exceeds
    /// `answer_bytes`, because an answer can wait for its turn for minutes.
    pub fn share(mut self, answer_bytes: usize, was_over_limit: bool) -> (Arc<Held>, SharedHeld) {
        let growth = ((self.bytes() - answer_bytes) / UNIT_BYTES).min(self.units());
        let pooled = self.pooled.as_mut().filter(|_| growth > 0);
        let growth = pooled.and_then(|it| it.units.as_mut()?.split(growth as u32));
        let pooled = self.pooled.as_mut().filter(|_| !was_over_limit);
        let over_limit = pooled.and_then(|it| it.over_limit.take());
        let request = Arc::new(self);
        let shared = SharedHeld {
            request: request.clone(),
            records: growth.map(Arc::new),
            over_limit: over_limit.map(Arc::new),
        };
        (request, shared)
    }

    /// Bytes that are held, rounded up.
    pub fn bytes(&self) -> usize {
        self.private + self.units() * UNIT_BYTES
    }

    pub fn is_over_limit(&self) -> bool {
        let pooled = self.pooled.as_ref();
        pooled.is_some_and(|pooled| pooled.over_limit.is_some())
    }

    fn units(&self) -> usize {
        let units = self.pooled.as_ref().and_then(|it| it.units.as_ref());
        units.map_or(0, |it| it.count() as usize)
    }

    /// Grows to `bytes` in all, if so much is free now. Never shrinks.
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        if self.try_grow_without_pool(bytes) {
            return true;
        }
        let missing = self.missing_units(bytes);
        if missing == 0 {
            return true;
        }
        let units = (self.account.memory().pool).try_acquire(self.account.client, missing);
        units.map(|units| self.pooled().add(units)).is_some()
    }

    fn try_grow_without_pool(&mut self, bytes: usize) -> bool {
        if bytes > self.private
            && self.pooled.is_none()
            && self.account.take_private(bytes - self.private)
        {
            self.private = bytes;
        }
        bytes <= self.private || self.is_over_limit()
    }

    /// As [`Held::try_grow`], but only if half of the pool stays free.
    pub fn try_grow_modestly(&mut self, bytes: usize) -> bool {
        let missing = self.missing_units(bytes) as usize * UNIT_BYTES;
        missing <= self.account.memory().spare_bytes() && self.try_grow(bytes)
    }

    /// Grows to `bytes` in all; waits if the pool is used up. Never shrinks.
    pub async fn grow(&mut self, bytes: usize) -> Grown {
        if self.try_grow(bytes) {
            return Grown::AtOnce;
        }
        let (memory, client) = (self.account.memory().clone(), self.account.client);
        let units = memory.pool.acquire(client, self.missing_units(bytes));
        match race(units, memory.over_limit.acquire(client, 1)).await {
            Either::First(units) => {
                self.pooled().add(units);
                Grown::Waited
            }
            Either::Second(permit) => {
                self.account.is_over_limit.store(true, Ordering::Relaxed);
                self.pooled().over_limit = Some(OverLimit {
                    account: self.account.clone(),
                    _permit: permit,
                });
                Grown::OverLimit
            }
        }
    }

    /// As [`Held::grow`], for the records of a fetch. A client can leave those unread, so fetches wait for
    /// their share of the pool in a queue of their own. To wait, a fetch gives its share back. So it must
    /// have no records yet.
    pub async fn grow_for_records(&mut self, bytes: usize) {
        if !self.try_grow_for_records(bytes) {
            // Otherwise two fetches could each wait for the permits of the other.
            if let Some(permits) = self.record_permits() {
                permits.shrink_to(0);
            }
            let (count, account) = (self.missing_record_permits(bytes), &self.account);
            let permits = (account.memory().for_records)
                .acquire(account.client, count)
                .await;
            self.pooled().add_for_records(permits);
        }
        self.grow(bytes).await;
    }

    /// As [`Held::try_grow`], within the share of fetches.
    pub fn try_grow_for_records(&mut self, bytes: usize) -> bool {
        if self.try_grow_without_pool(bytes) {
            return true;
        }
        let (count, account) = (self.missing_record_permits(bytes), &self.account);
        let permits = (account.memory().for_records).try_acquire(account.client, count);
        let Some(permits) = permits.filter(|_| self.try_grow(bytes)) else {
            return false;
        };
        self.pooled().add_for_records(permits);
        true
    }

    fn record_permits(&mut self) -> Option<&mut Permits> {
        self.pooled.as_mut()?.for_records.as_mut()
    }

    /// A fetch that is larger than the part of its machine needs that whole part.
    fn missing_record_permits(&mut self, bytes: usize) -> u32 {
        let units = self.units() as u32 + self.missing_units(bytes);
        let wanted = units.min(self.account.memory().for_records.request_max());
        wanted.saturating_sub(self.record_permits().map_or(0, |it| it.count()))
    }

    /// Grows or shrinks to `bytes`; waits if it needs more and the pool is used up.
    pub async fn resize(&mut self, bytes: usize) {
        if bytes <= self.private {
            let surplus = self.private - bytes;
            self.account.private.fetch_sub(surplus, Ordering::Relaxed);
        } else if !self.account.take_private(bytes - self.private) {
            self.grow(bytes).await;
            if let Some(surplus) = self.bytes().checked_sub(bytes)
                && let Some(pooled) = &mut self.pooled
            {
                pooled.release(surplus / UNIT_BYTES);
                pooled.over_limit = None;
            }
            return;
        }
        (self.private, self.pooled) = (bytes, None);
    }

    /// Units that are missing to hold `bytes` in all. A request that is larger than the pool needs the whole pool.
    fn missing_units(&self, bytes: usize) -> u32 {
        let wanted = bytes.saturating_sub(self.private).div_ceil(UNIT_BYTES);
        let missing = wanted
            .min(self.account.memory().pool.permits())
            .saturating_sub(self.units());
        u32::try_from(missing).expect("the pool has fewer units")
    }

    fn pooled(&mut self) -> &mut Pooled {
        let account = &self.account;
        self.pooled.get_or_insert_with(|| {
            account.pooled.fetch_add(1, Ordering::Relaxed);
            Pooled {
                account: account.clone(),
                units: None,
                for_records: None,
                over_limit: None,
            }
        })
    }
}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Held({} bytes)", self.bytes())
    }
}

/// For tests that need no connection.
impl Default for Held {
    fn default() -> Held {
        Held::new(&Account::new(&Memory::new(0), [0; 4].into()))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.account
            .private
            .fetch_sub(self.private, Ordering::Relaxed);
    }
}

impl Pooled {
    fn add(&mut self, more: Permits) {
        match &mut self.units {
            Some(units) => units.merge(more),
            None => self.units = Some(more),
        }
    }

    fn add_for_records(&mut self, more: Permits) {
        match &mut self.for_records {
            Some(permits) => permits.merge(more),
            None => {
                self.account.with_records.fetch_add(1, Ordering::Relaxed);
                self.for_records = Some(more);
            }
        }
    }

    fn release(&mut self, count: usize) {
        if let Some(units) = &mut self.units {
            drop(units.split(count as u32));
            if let Some(permits) = &mut self.for_records {
                permits.shrink_to(units.count());
            }
        }
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        self.account.pooled.fetch_sub(1, Ordering::Relaxed);
        if self.for_records.is_some() {
            self.account.with_records.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for OverLimit {
    fn drop(&mut self) {
        self.account.is_over_limit.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const PRIVATE: usize = PRIVATE_BYTES;
    const POOL: usize = 10 * PRIVATE;

    fn account(memory: &Arc<Memory>) -> Arc<Account> {
        Account::new(memory, [10, 0, 0, 1].into())
    }

    fn held(memory: &Arc<Memory>) -> Held {
        Held::new(&account(memory))
    }

    fn grow(held: &mut Held, bytes: usize) -> Option<Grown> {
        held.grow(bytes).now_or_never()
    }

    #[test]
    fn the_growth_of_batches_is_free_before_their_answer_leaves() {
        let memory = Memory::new(1 << 20);
        let mut held = Held::new(&account(&memory));
        assert!(held.try_grow(1 << 20));
        let (answer, batches) = held.share(1 << 18, false);
        assert_eq!(memory.pool.available(), 0);
        let mut other = Held::new(&account(&memory));
        let grown = futures_util::FutureExt::now_or_never(other.grow(1 << 20));
        assert_eq!(grown, Some(Grown::OverLimit));
        let (_answer, over_limit) = other.share(0, false);
        drop((batches, over_limit));
        assert_eq!(memory.over_limit.available(), 1);
        assert_eq!(memory.pool.available() * UNIT_BYTES, 3 << 18);
        assert_eq!(answer.bytes(), 1 << 18);
    }

    #[test]
    fn half_requests_that_fill_the_pool_do_not_block_each_other() {
        let memory = Memory::new(POOL);
        let (mut a, mut b) = (held(&memory), held(&memory));
        assert_eq!(grow(&mut a, POOL / 2), Some(Grown::AtOnce));
        assert_eq!(grow(&mut b, POOL / 2), Some(Grown::AtOnce));
        assert_eq!(grow(&mut a, POOL), Some(Grown::OverLimit));
        assert_eq!(grow(&mut a, 2 * POOL), Some(Grown::AtOnce));
        assert!(a.account().is_over_limit());
        assert_eq!(grow(&mut b, POOL), None, "one at a time");
        // The request was answered, or its connection was closed.
        drop(a);
        assert_eq!(grow(&mut b, POOL), Some(Grown::AtOnce));
    }

    #[test]
    fn private_memory_is_there_when_the_pool_is_used_up() {
        let memory = Memory::new(POOL);
        let (mut greedy, mut more) = (held(&memory), held(&memory));
        assert_eq!(grow(&mut greedy, 1 << 20), Some(Grown::AtOnce), "all of it");
        assert_eq!(grow(&mut more, 1 << 20), Some(Grown::OverLimit));
        let account = account(&memory);
        let (mut first, mut second) = (Held::new(&account), Held::new(&account));
        assert_eq!(grow(&mut first, PRIVATE / 2), Some(Grown::AtOnce));
        assert_eq!(grow(&mut second, PRIVATE / 2), Some(Grown::AtOnce));
        assert_eq!(grow(&mut second, PRIVATE / 2 + 1), None, "it has a limit");
        drop(first);
        assert_eq!(grow(&mut second, PRIVATE), Some(Grown::AtOnce));
    }

    #[test]
    fn connections_that_use_the_pool_block_those_that_wait_for_it() {
        let memory = Memory::new(POOL);
        let [mut small, mut large, mut over_limit, mut waits] = [(); 4].map(|()| held(&memory));
        assert_eq!(grow(&mut small, PRIVATE), Some(Grown::AtOnce));
        assert_eq!(grow(&mut large, PRIVATE + POOL), Some(Grown::AtOnce));
        assert_eq!(grow(&mut over_limit, 2 * PRIVATE), Some(Grown::OverLimit));
        assert!(!large.account().blocks_others(), "nobody waits");
        let mut waiting = std::pin::pin!(waits.grow(2 * PRIVATE));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(large.account().blocks_others());
        assert!(over_limit.account().blocks_others());
        assert!(!small.account().blocks_others());
        drop(large);
        assert_eq!(waiting.now_or_never(), Some(Grown::Waited));
        assert!(!memory.is_short());
    }

    /// That is how a share fetch fills its basket.
    #[test]
    fn records_that_come_in_steps_get_five_eighths() {
        let memory = Memory::new(8 * POOL);
        let (mut a, mut b) = (held(&memory), held(&memory));
        assert!(a.try_grow_for_records(POOL) && a.try_grow_for_records(3 * POOL));
        assert!(b.try_grow_for_records(2 * POOL));
        assert!(!b.try_grow_for_records(2 * POOL + 1));
        a.resize(2 * POOL).now_or_never().expect("less");
        assert!(b.try_grow_for_records(3 * POOL));
        assert!(held(&memory).try_grow(3 * POOL));
    }

    #[test]
    fn fetches_that_both_need_more_do_not_block_each_other() {
        let memory = Memory::new(8 * POOL);
        let (mut a, mut b) = (held(&memory), held(&memory));
        assert!(a.try_grow_for_records(2 * POOL) && b.try_grow_for_records(2 * POOL));
        let [mut a, mut b] = [&mut a, &mut b].map(|it| it.grow_for_records(4 * POOL).boxed());
        assert!(a.as_mut().now_or_never().is_none());
        assert!(b.as_mut().now_or_never().is_none());
        assert!(a.now_or_never().is_some());
    }

    #[test]
    fn an_answer_takes_the_place_of_its_request() {
        let memory = Memory::new(POOL);
        let free = || memory.pool.available();
        let all = free();
        let mut held = held(&memory);
        assert_eq!(grow(&mut held, 5 * PRIVATE), Some(Grown::AtOnce));
        assert_eq!(free(), all - 5 * PRIVATE / UNIT_BYTES);
        held.resize(2 * PRIVATE).now_or_never().expect("less");
        assert_eq!(free(), all - 2 * PRIVATE / UNIT_BYTES);
        held.resize(6 * PRIVATE).now_or_never().expect("room");
        assert_eq!(free(), all - 6 * PRIVATE / UNIT_BYTES);
        held.resize(PRIVATE).now_or_never().expect("less");
        assert_eq!(free(), all, "it fits into private memory");
        let mut other = Held::new(&held.account);
        assert_eq!(grow(&mut other, 1 << 20), Some(Grown::AtOnce));
        assert_eq!(grow(&mut held, 2 * PRIVATE), Some(Grown::OverLimit));
        held.resize(PRIVATE).now_or_never().expect("less");
        assert!(!held.account().is_over_limit());
        drop((held, other));
        assert_eq!(free(), all);
    }
}
