//! A leader that is cut off from the other nodes, and may have a successor
//! (docs/internals/replication.md).
//!
//! It still serves its committed records. But it takes no batches, and answers no question about the end of the log.

use env::{Clock, Env};

use super::{Node, PartitionState};

impl<E: Env> Node<E> {
    pub fn lacks_controller(&self) -> bool {
        let contacts = &self.config.replication.contacts;
        contacts.lacks_controller(self.env.clock().mono())
    }

    pub fn has_lost_session(&self) -> bool {
        let replication = &self.config.replication;
        self.lacks_controller()
            && (replication.contacts)
                .has_lost_session(self.env.clock().mono(), &replication.image())
    }
}

impl<E: Env> PartitionState<E> {
    pub fn is_cut_off(&self) -> bool {
        let contacts = &self.node.config.replication.contacts;
        self.registration.replicas.len() > 1
            && self.replica.is_leader()
            && contacts.may_be_replaced(self.node.env.clock().mono(), &self.registration)
    }

    /// Whether this leader has been cut off for a whole session. Its coordinator then rests, or it would
    /// confirm members that its successor has removed.
    pub fn may_have_successor(&self) -> bool {
        self.is_cut_off() && self.node.has_lost_session()
    }

    /// Whether this follower may serve consumers. Without a session, it would not learn that it has left the ISR.
    pub fn is_known_in_sync(&self) -> bool {
        self.registration.isr.contains(&self.node.config.me) && !self.node.has_lost_session()
    }
}
