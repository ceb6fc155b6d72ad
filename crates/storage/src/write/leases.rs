//! Locks names. Those who wait for a name get it in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use env::Mutex;
use futures_util::FutureExt;
use tokio::sync::oneshot;

type Waiting = VecDeque<oneshot::Sender<Lease>>;

/// The used names, and who waits for each.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leases {
    names: Arc<Mutex<BTreeMap<String, Waiting>>>,
}

/// The right to use a name, until it is dropped.
#[derive(Debug)]
pub(crate) struct Lease {
    name: String,
    leases: Leases,
}

impl Leases {
    /// Waits until the name is free.
    pub(crate) async fn take(&self, name: String) -> Lease {
        let turn = {
            let mut names = self.names.lock();
            match names.get_mut(&name) {
                Some(waiting) => {
                    let (sender, turn) = oneshot::channel();
                    waiting.push_back(sender);
                    Some(turn)
                }
                None => {
                    names.insert(name.clone(), VecDeque::new());
                    None
                }
            }
        };
        match turn {
            Some(turn) => turn
                .await
                .expect("a name is handed on as long as somebody waits"),
            None => Lease {
                name,
                leases: self.clone(),
            },
        }
    }

    /// Takes the name if it is free.
    pub(crate) fn try_take(&self, name: String) -> Option<Lease> {
        self.take(name).now_or_never()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let next = {
            let mut names = self.leases.names.lock();
            let next = names.get_mut(&self.name).and_then(VecDeque::pop_front);
            if next.is_none() {
                names.remove(&self.name);
            }
            next
        };
        if let Some(next) = next {
            let lease = Lease {
                name: std::mem::take(&mut self.name),
                leases: self.leases.clone(),
            };
            // If the next one does not wait any more, the lease is dropped and goes to the one
            // after.
            let _ = next.send(lease);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_handed_on_in_order_and_past_those_who_gave_up() {
        let leases = Leases::default();
        let take = || Box::pin(leases.take("a".to_owned()));
        let first = take().now_or_never().expect("nobody has it");
        assert!(leases.take("b".to_owned()).now_or_never().is_some());
        let (mut second, mut third, mut fourth) = (take(), take(), take());
        for waiting in [&mut second, &mut third, &mut fourth] {
            assert!(waiting.as_mut().now_or_never().is_none());
        }
        drop(second);
        drop(first);
        assert!(fourth.as_mut().now_or_never().is_none());
        let third = third.as_mut().now_or_never().expect("its turn");
        drop(third);
        drop(fourth.as_mut().now_or_never().expect("its turn"));
        assert!(leases.names.lock().is_empty());
    }
}
