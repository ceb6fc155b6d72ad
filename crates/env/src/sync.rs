//! A mutex without poisoning, like the unstable `std::sync::nonpoison::Mutex`.
//!
//! A panic of a node's task ends the node. A panic in a connection, a connector or an operator must
//! end only that one, and a poisoned lock would pass it on to all others that share the lock.

use std::sync::{MutexGuard, PoisonError, TryLockError};

/// A lock for short work. Do not hold it across an `await`: that needs tokio's mutex.
#[derive(Debug, Default)]
pub struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    /// An unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(std::sync::Mutex::new(value))
    }

    /// Blocks until no other thread holds the lock.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` if the lock is held.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        match self.0.try_lock() {
            Ok(guard) => Some(guard),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }
}
