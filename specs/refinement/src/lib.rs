//! Specifications of replication, the quorum, groups and transactions. They judge each step of the real
//! cores in the simulator. The first two also run in the models.
//!
//! Each specification has two parts. `spec` has an abstract state, and actions with their guards. It
//! calls no code of the core. `mapping.rs` names the actions that a step of the core has taken, and
//! applies them. The step is allowed if all guards hold, and the core is then in the same state as the
//! specification. A step without an action must change nothing.
//!
//! The specifications say what a replica *may* do. They do not say that it makes progress, except that a
//! coordinator must have a timer for each deadline. Invariants stay with the oracles and the models. See docs/internals/simulator.md.

/// Refuses the action unless the condition holds. The text says what the guard demands.
macro_rules! guard {
    ($holds:expr, $($text:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(format!($($text)+));
        }
    };
}

#[cfg(feature = "coordinators")]
mod coordinator;
#[cfg(feature = "coordinators")]
pub mod groups;
#[cfg(any(feature = "quorum", feature = "replication"))]
mod log;
#[cfg(feature = "quorum")]
pub mod quorum;
#[cfg(feature = "replication")]
pub mod replication;
#[cfg(feature = "coordinators")]
pub mod transactions;

use std::fmt::{self, Debug};

#[cfg(feature = "coordinators")]
pub use coordinator::Breach;

/// An action of the environment. It breaks a guard, so the host must confirm that it has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A replica has lost durable state: its disk was damaged or replaced, or the replica was deleted.
    LoseDurableState,
    /// An election passes over the ISR and the ELR: an operator allows it, or their last log is gone.
    ElectUncleanly,
    /// A leader acts on a decision that the host has not seen, because the metadata log was damaged.
    HideDecision,
}

/// Says whether a fault can have happened. It is asked only when nothing else explains a step.
pub type Environment<'a> = &'a mut dyn FnMut(Fault) -> bool;

/// Why a step is not allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    Guard { action: String, guard: String },
    Unexplained { expected: String, found: String },
}

impl Refusal {
    fn of(action: &impl Debug, guard: String) -> Refusal {
        let action = format!("{action:?}");
        Refusal::Guard { action, guard }
    }

    fn unless_equal<T: Debug + PartialEq>(expected: &T, found: &T) -> Result<(), Refusal> {
        if expected == found {
            return Ok(());
        }
        let (expected, found) = (format!("{expected:?}"), format!("{found:?}"));
        Err(Refusal::Unexplained { expected, found })
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::Guard { action, guard } => {
                write!(f, "the action {action} is not allowed: {guard}")
            }
            Refusal::Unexplained { expected, found } => write!(
                f,
                "no action explains a step: the replica has {found}, but the specification has {expected}"
            ),
        }
    }
}
