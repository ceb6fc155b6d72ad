//! Parts that the models of several nodes have in common.

use std::fmt::{self, Debug, Display};
use std::hash::{BuildHasher, Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use foldhash::quality::FixedState;
use types::{BrokerId, NextOffset};

pub const AS_SPECIFIED: &str = "R20, K23: the specification allows each step";

/// A part of a state. A step copies and hashes only the parts that it changes.
#[derive(Clone)]
pub struct Shared<T>(Arc<(T, OnceLock<u64>)>);

impl<T> Shared<T> {
    pub fn new(value: T) -> Shared<T> {
        Shared(Arc::new((value, OnceLock::new())))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        let (value, hash) = Arc::make_mut(&mut self.0);
        hash.take();
        value
    }
}

impl<T: Hash> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let (value, hash) = &*self.0;
        hasher.write_u64(*hash.get_or_init(|| FixedState::default().hash_one(value)));
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || **self == **other
    }
}

impl<T: Debug> Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

/// A specification that judges each step, if the scenario has one.
///
/// It remembers the past, so it takes no part in the identity of a state: that would multiply the states. Each
/// transition is judged once, after the first path that has led to it.
#[derive(Clone, Debug)]
pub struct Refinement<T>(Option<Arc<T>>);

impl<T: Clone + Default> Refinement<T> {
    pub fn new(is_on: bool) -> Refinement<T> {
        Refinement(is_on.then(Arc::default))
    }

    /// A refusal panics, which ends the transition and prints the guard.
    pub fn judge<E: Display>(
        &mut self,
        broken: &mut Broken,
        step: impl FnOnce(&mut T) -> Result<(), E>,
    ) {
        if let Some(Err(refusal)) = self.0.as_mut().map(|it| step(Arc::make_mut(it))) {
            broken.unless(false, AS_SPECIFIED);
            panic!("{refusal}");
        }
    }
}

impl<T> PartialEq for Refinement<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Hash for Refinement<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// How often each event can happen in one run. The bounds limit faults and load, never recovery.
pub type Bounds<E> = &'static [(u8, E)];

/// How often each event of the bounds has happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub struct Spent([u8; 20]);

impl Spent {
    /// The events that can still happen.
    pub fn left<E: Copy>(self, bounds: Bounds<E>) -> impl Iterator<Item = E> {
        let left = bounds
            .iter()
            .zip(self.0)
            .filter(|((max, _), spent)| spent < max);
        left.map(|((_, event), _)| *event)
    }

    pub fn spend<E: PartialEq>(&mut self, bounds: Bounds<E>, event: E) {
        let place = bounds.iter().position(|(_, it)| *it == event);
        self.0[place.expect("the event is within the bounds")] += 1;
    }
}

pub fn describe<E: Debug>(bounds: Bounds<E>) -> String {
    let each = bounds.iter().map(|(max, event)| format!("{max} {event:?}"));
    each.collect::<Vec<_>>().join(", ")
}

/// The first invariant that a run has broken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub struct Broken(pub Option<&'static str>);

impl Broken {
    pub fn unless(&mut self, holds: bool, invariant: &'static str) {
        self.0 = self.0.or((!holds).then_some(invariant));
    }
}

/// A property for each invariant, for a state with the field `broken`.
#[macro_export]
macro_rules! invariants {
    ($($name:expr),* $(,)?) => {
        vec![$(stateright::Property::<Self>::always($name, |_, it| it.broken.0 != Some($name))),*]
    };
}
pub use invariants;

/// The id of a node is its index.
pub fn id(node: usize) -> BrokerId {
    BrokerId(node as i32)
}

pub fn end(records: usize) -> NextOffset {
    NextOffset(records as i64)
}

/// Whether one log is the beginning of the other.
pub fn agree<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    one.iter().zip(other).all(|(a, b)| a == b)
}
