//! Decides when an empty log may take the place of one that is gone.
//!
//! If another replica may have a copy, this one resigns and copies that (`partition::Defect`). The last copy waits:
//!
//! ```text
//! Missing --> Unreported --- the controller removes the leader ---> Awaited --- an unclean election ---> empty log
//! ```
//!
//! The node's report of its directories tells the controller. It also tells it when a start finds the log again.

use env::Env;
use partition::{Defect, Remedy};
use storage::dirs::known::Presence;
use types::sometimes;

use super::Node;
use crate::message::Install;

impl<E: Env> Node<E> {
    /// Reports the defect of a log that cannot be opened. Returns whether to replace the log by an empty one.
    pub fn treat_offline(&self, install: &Install, defect: Defect) -> bool {
        let (id, registration) = (install.partition, &*install.registration);
        let is_due = self.treat(id, registration, defect) == Remedy::Repair;
        if !self.is_gone(install, defect) {
            return is_due;
        }
        let (known, image) = (self.logs.known(), self.config.replication.image());
        let lacks_directory = image.lacks_directory(registration, self.config.me);
        if self.membership(registration).has_other_copy {
            // The other copies may be missing, too. Then the new, empty log must not count as one in an election.
            let is_unreported = is_due && known.is_lost(id) && !lacks_directory;
            if is_unreported {
                known.set(id, Presence::Unreported);
            }
            return is_due && !is_unreported;
        }
        let has_leader = registration.has_leader();
        match known.presence(id) {
            // The log was about to be created in a directory that is absent.
            None if defect != Defect::Lost => true,
            Some(presence)
                if has_leader
                    && (presence == Presence::Awaited
                        || install.config.unclean_leader_election_enable) =>
            {
                sometimes!(Rare: "an empty log takes the place of the last copy");
                tracing::warn!(
                    event = "log_given_up",
                    topic = &*install.topic,
                    partition = id.partition.0,
                    "an unclean election has accepted the loss of a missing log: the partition goes on without its records"
                );
                true
            }
            // An empty directory would be in the way of the log's return.
            _ if registration.replicas.len() == 1 && lacks_directory && !has_leader => {
                known.set(id, Presence::Awaited);
                false
            }
            Some(Presence::Missing | Presence::Unreported) if !lacks_directory => {
                known.set(id, Presence::Unreported);
                false
            }
            // An unclean election among several replicas compares their logs, so it needs an empty one.
            _ => is_due,
        }
    }

    /// Whether the files of an offline log are gone, as opposed to damaged.
    pub fn is_gone(&self, install: &Install, defect: Defect) -> bool {
        defect == Defect::Lost || self.logs.placement().home_of(install.partition).is_absent()
    }

    /// Tells the operator of a log whose directory is missing or empty.
    pub fn log_missing(&self, install: &Install, dir: &std::path::Path) {
        let (topic, partition, dir) = (
            &*install.topic,
            install.partition.partition.0,
            dir.display(),
        );
        if self.membership(&install.registration).has_other_copy {
            tracing::error!(event = "log_missing", topic, partition, %dir,
                "the log of a replica is missing: it is copied from another replica");
        } else {
            tracing::error!(event = "log_missing", topic, partition, %dir,
                "the log of a partition is missing, and no other replica has it, so the partition is offline: bring \
                 its directory or its disk back and restart the node, or accept the loss of its records with {}",
                text::escape::command!("ottla cluster partitions elect {} --unclean", topic));
        }
    }
}
