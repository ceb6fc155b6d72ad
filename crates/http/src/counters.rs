//! What a server has done since its start.

use env::Mutex;

#[derive(Debug, Default)]
pub struct Counters(Mutex<Counts>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub connections_open: u64,
    pub connections_accepted: u64,
    /// Connections that were closed to make room for a new one.
    pub connections_displaced: u64,
    /// Connections that were closed in the middle of a handshake, a request or a response, because that took too long.
    pub connections_timed_out: u64,
    /// By the class of the status, from 1xx to 5xx. The refusal of a malformed head is not counted.
    pub responses: [u64; 5],
}

impl Counters {
    pub fn read(&self) -> Counts {
        *self.0.lock()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.0.lock());
    }
}
