//! Tells the members whose records a producer processes that one of its transactions has not committed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use env::Mutex;

/// A member's end. It is raised until the member takes it.
#[derive(Clone, Debug, Default)]
pub(crate) struct AbortSignal(Arc<AtomicBool>);

impl AbortSignal {
    pub fn is_raised(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    pub fn take(&self) -> bool {
        self.0.swap(false, Ordering::AcqRel)
    }
}

impl PartialEq for AbortSignal {
    fn eq(&self, other: &AbortSignal) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for AbortSignal {}

/// A producer's end.
#[derive(Debug, Default)]
pub(super) struct Aborts(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    members: Vec<Weak<AtomicBool>>,
    has_aborted: bool,
}

impl Aborts {
    /// A member that is new here also learns of earlier aborts, because they can have had its records.
    pub fn attach(&self, signal: &AbortSignal) {
        let (mut state, member) = (self.0.lock(), Arc::downgrade(&signal.0));
        if !state.members.iter().any(|it| it.ptr_eq(&member)) {
            state.members.retain(|it| it.strong_count() > 0);
            state.members.push(member);
            signal.0.fetch_or(state.has_aborted, Ordering::AcqRel);
        }
    }

    pub fn raise(&self) {
        let mut state = self.0.lock();
        state.has_aborted = true;
        for member in state.members.iter().filter_map(Weak::upgrade) {
            member.store(true, Ordering::Release);
        }
    }
}
