//! Whether the bucket keeps what it acknowledges. **Diskless batches are acknowledged only while a shared object
//! that this node has written lately was read back.**
//!
//! The proof holds for `ottla.diskless.upload.timeout.ms` from the start of that upload. While uploads go on, it
//! is renewed beside them after half of that time, so none of them waits. The last object before a pause is read
//! back, too. So a store that begins to lose objects is noticed within that time.

use env::Mutex;
use tier::Part;
use tokio::sync::Notify;
use types::Mono;

#[derive(Default)]
pub(super) struct Proof {
    state: Mutex<State>,
    has_unchecked: Notify,
}

#[derive(Default)]
struct State {
    /// When the upload of the last object that was read back has begun.
    since: Option<Mono>,
    /// The newest object that nobody has read back, with the start of its upload.
    unchecked: Option<(Part, Mono)>,
}

impl Proof {
    /// Returns whether an object can do without a check of its own. Then it may be checked later.
    pub fn covers(&self, (part, began): (Part, Mono), now: Mono, valid_ms: i64) -> bool {
        let mut state = self.state.lock();
        let holds = state.since.is_some_and(|it| now < it.after_ms(valid_ms));
        if holds {
            state.unchecked = Some((part, began));
            self.has_unchecked.notify_one();
        }
        holds
    }

    /// Waits for an object to check. Returns when that is due.
    pub async fn next_check(&self, valid_ms: impl Fn() -> i64) -> Mono {
        while self.state.lock().unchecked.is_none() {
            self.has_unchecked.notified().await;
        }
        self.state
            .lock()
            .since
            .map_or(Mono(0), |it| it.after_ms(valid_ms() / 2))
    }

    pub fn take_unchecked(&self) -> Option<(Part, Mono)> {
        self.state.lock().unchecked.take()
    }

    /// The store has not answered, so the check is repeated unless a newer object has come.
    pub fn put_back(&self, unchecked: (Part, Mono)) {
        self.state.lock().unchecked.get_or_insert(unchecked);
    }

    pub fn renew(&self, began: Mono) {
        let since = &mut self.state.lock().since;
        *since = Some(began).max(*since);
    }

    pub fn revoke(&self) {
        *self.state.lock() = State::default();
    }
}
