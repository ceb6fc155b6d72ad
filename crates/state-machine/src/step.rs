//! Shows the steps of a core to the simulator, which compares them with a specification.

use types::{Now, ProducerId};

use crate::{Decision, StateMachine, Ticket};

/// A decision follows a load or a request at once. Any other decision comes from a timer.
pub enum Step<'a, M: StateMachine> {
    /// The core has replayed its whole log.
    Loaded(&'a M),
    Asked(Ticket, &'a M::Request),
    /// The records of the decision are appended and replayed.
    Decided {
        core: &'a M,
        soft: &'a M::Soft,
        now: Now,
        decision: &'a Decision<M::Record, M::Response>,
    },
    /// The core has applied the marker of this producer.
    Marked(&'a M, ProducerId),
}
