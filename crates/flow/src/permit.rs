//! The one kind of permit for a resource that clients compete for.
//!
//! Requests are served in the order of their arrival, so a large one cannot starve.
//!
//! A semaphore can also limit each machine to a part of its permits. A request then waits first for the
//! part of its machine, and then in the queue of all. So one machine cannot use all permits. Several can,
//! but each has at most its part ahead of another machine's request, however many connections it has.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use env::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The node counts as one machine for the work that it does for no single client.
pub const NO_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

pub struct FairSemaphore {
    all: Queue,
    permits: usize,
    /// `None` if it does not tell machines apart.
    machine_permits: Option<u32>,
    /// The machines that have permits, or wait for some.
    machines: Mutex<BTreeMap<IpAddr, Weak<Machine>>>,
}

struct Machine {
    part: Queue,
    address: IpAddr,
    semaphore: Arc<FairSemaphore>,
}

struct Queue {
    permits: Semaphore,
    /// How many tasks wait.
    waiting: AtomicUsize,
}

/// They are free again when this is dropped.
pub struct Permits {
    semaphore: Arc<FairSemaphore>,
    machine: Option<Arc<Machine>>,
    count: u32,
}

impl FairSemaphore {
    /// A semaphore of which each machine gets at most `machine_permits`.
    pub fn new(permits: u32, machine_permits: u32) -> Arc<FairSemaphore> {
        assert!((1..=permits).contains(&machine_permits));
        FairSemaphore::with(permits as usize, Some(machine_permits))
    }

    /// A semaphore with one queue for all clients. It takes no lock to look up a machine.
    pub fn first_come(permits: usize) -> Arc<FairSemaphore> {
        FairSemaphore::with(permits.min(Semaphore::MAX_PERMITS), None)
    }

    fn with(permits: usize, machine_permits: Option<u32>) -> Arc<FairSemaphore> {
        Arc::new(FairSemaphore {
            all: Queue::new(permits),
            permits,
            machine_permits,
            machines: Mutex::default(),
        })
    }

    /// All permits, free or not.
    pub fn permits(&self) -> usize {
        self.permits
    }

    pub fn available(&self) -> usize {
        self.all.permits.available_permits()
    }

    /// The most that a request may ask for.
    pub fn request_max(&self) -> u32 {
        let all = u32::try_from(self.permits).unwrap_or(u32::MAX);
        self.machine_permits.unwrap_or(all)
    }

    pub async fn acquire(self: &Arc<Self>, client: IpAddr, count: u32) -> Permits {
        // A limit of zero is valid, and means to wait.
        assert!(count <= self.request_max().max(1), "it would wait forever");
        let machine = self.machine(client);
        let of_machine = match &machine {
            Some(machine) => Some(machine.part.acquire(count).await),
            None => None,
        };
        self.all.acquire(count).await.forget();
        of_machine.into_iter().for_each(SemaphorePermit::forget);
        self.granted(machine, count)
    }

    pub fn try_acquire(self: &Arc<Self>, client: IpAddr, count: u32) -> Option<Permits> {
        let machine = self.machine(client);
        let of_machine = match &machine {
            Some(machine) => Some(machine.part.try_acquire(count)?),
            None => None,
        };
        self.all.try_acquire(count)?.forget();
        of_machine.into_iter().for_each(SemaphorePermit::forget);
        Some(self.granted(machine, count))
    }

    /// A permit that a request can do without. Half of all permits stay free for others.
    pub fn try_acquire_spare(self: &Arc<Self>, client: IpAddr) -> Option<Permits> {
        (self.available() > self.permits / 2).then(|| self.try_acquire(client, 1))?
    }

    /// Whether a request waits in the queue of all.
    pub fn has_waiters(&self) -> bool {
        self.all.has_waiters()
    }

    /// Whether a request waits, and the permits of this client could serve it.
    pub fn has_waiters_behind(self: &Arc<Self>, client: IpAddr) -> bool {
        self.has_waiters() || self.machine(client).is_some_and(|it| it.part.has_waiters())
    }

    fn granted(self: &Arc<Self>, machine: Option<Arc<Machine>>, count: u32) -> Permits {
        Permits {
            semaphore: self.clone(),
            machine,
            count,
        }
    }

    fn machine(self: &Arc<Self>, client: IpAddr) -> Option<Arc<Machine>> {
        let machine_permits = self.machine_permits?;
        let address = machine_of(client);
        let mut machines = self.machines.lock();
        let known = machines.entry(address).or_default();
        known.upgrade().or_else(|| {
            let machine = Arc::new(Machine {
                part: Queue::new(machine_permits as usize),
                address,
                semaphore: self.clone(),
            });
            *known = Arc::downgrade(&machine);
            Some(machine)
        })
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let mut machines = self.semaphore.machines.lock();
        // Another thread can have replaced the entry already.
        if (machines.get(&self.address)).is_some_and(|it| it.strong_count() == 0) {
            machines.remove(&self.address);
        }
    }
}

impl Queue {
    fn new(permits: usize) -> Queue {
        Queue {
            permits: Semaphore::new(permits),
            waiting: AtomicUsize::new(0),
        }
    }

    async fn acquire(&self, count: u32) -> SemaphorePermit<'_> {
        if let Some(permits) = self.try_acquire(count) {
            return permits;
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        let permits = self.permits.acquire_many(count).await;
        permits.expect("the semaphore is never closed")
    }

    fn try_acquire(&self, count: u32) -> Option<SemaphorePermit<'_>> {
        self.permits.try_acquire_many(count).ok()
    }

    fn has_waiters(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

/// Counts a task as waiting until it has its permits or gives up.
struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Permits {
    pub fn count(&self) -> u32 {
        self.count
    }

    /// `more` must be of the same semaphore and the same machine.
    pub fn merge(&mut self, mut more: Permits) {
        assert!(Arc::ptr_eq(&self.semaphore, &more.semaphore));
        assert!(self.machine.as_ref().map(Arc::as_ptr) == more.machine.as_ref().map(Arc::as_ptr));
        self.count += std::mem::take(&mut more.count);
    }

    /// Takes `count` of the permits away, if there are so many.
    pub fn split(&mut self, count: u32) -> Option<Permits> {
        self.count = self.count.checked_sub(count)?;
        Some(self.semaphore.granted(self.machine.clone(), count))
    }

    /// Frees the permits beyond `count`.
    pub fn shrink_to(&mut self, count: u32) {
        let surplus = self.count.saturating_sub(count);
        self.count -= surplus;
        if surplus > 0 {
            self.semaphore.all.permits.add_permits(surplus as usize);
            if let Some(machine) = &self.machine {
                machine.part.permits.add_permits(surplus as usize);
            }
        }
    }
}

impl Drop for Permits {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// The key of limits for one machine, which can have all addresses of an IPv6 /64.
pub fn machine_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(it) => IpAddr::V6((it.to_bits() >> 64 << 64).into()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn client(number: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, number])
    }

    #[test]
    fn a_large_request_is_not_overtaken() {
        let semaphore = FairSemaphore::first_come(4);
        let mut held = semaphore.try_acquire(client(1), 3).unwrap();
        let mut large = semaphore.acquire(client(1), 4).boxed();
        assert!(large.as_mut().now_or_never().is_none());
        assert!(semaphore.has_waiters());
        assert!(semaphore.try_acquire(client(2), 1).is_none());
        assert!(held.split(4).is_none());
        let part = held.split(1).unwrap();
        drop(held);
        assert!(large.as_mut().now_or_never().is_none());
        drop(part);
        assert_eq!(large.now_or_never().map(|it| it.count()), Some(4));
        assert!(!semaphore.has_waiters());
        assert_eq!(semaphore.available(), 4);
    }

    #[test]
    fn a_machine_that_waits_for_its_part_holds_up_no_other() {
        let semaphore = FairSemaphore::new(6, 4);
        let mut first = semaphore.try_acquire(client(1), 4).unwrap();
        let mut second = semaphore.acquire(client(1), 1).boxed();
        assert!(second.as_mut().now_or_never().is_none());
        let _other = semaphore.try_acquire(client(2), 2).unwrap();
        assert!(semaphore.has_waiters_behind(client(1)));
        assert!(!semaphore.has_waiters_behind(client(2)));
        first.shrink_to(3);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn a_request_waits_for_one_part_of_each_machine() {
        let semaphore = FairSemaphore::new(1, 1);
        let mut held = semaphore.try_acquire(client(1), 1);
        let request = |number| (number, semaphore.acquire(client(number), 1).boxed().fuse());
        let mut requests = [1, 1, 1, 2, 2, 2, 3].map(request);
        let mut served = Vec::new();
        for _ in 0..=requests.len() {
            for (number, request) in &mut requests {
                if let Some(permits) = request.now_or_never() {
                    served.push(*number);
                    held = Some(permits);
                }
            }
            held.take();
        }
        assert_eq!(served, [2, 3, 1, 2, 1, 2, 1]);
    }

    #[test]
    fn nothing_stays_of_requests_that_end_or_give_up() {
        let semaphore = FairSemaphore::new(6, 4);
        let mut held = semaphore.try_acquire(client(1), 1).unwrap();
        held.merge(semaphore.try_acquire(client(1), 3).unwrap());
        assert!(semaphore.try_acquire(client(2), 3).is_none());
        assert!(semaphore.acquire(client(2), 3).now_or_never().is_none());
        assert!(!semaphore.has_waiters_behind(client(3)));
        drop(held);
        assert!(semaphore.machines.lock().is_empty());
        assert_eq!(semaphore.available(), 6);
    }
}
