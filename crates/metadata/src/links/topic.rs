//! The phases of a copied topic.
//!
//! ```text
//!          operator           checks pass       lockout is set       all partitions closed
//! Copying ---------> Requested -----------> Holding ----------> Draining -----------> Promoted
//!    ^                   |                     |                    |
//!    +-------------------+                     +--> Cancelling <----+   the time has run out
//!    +--------------- lockout is lifted ----------------+
//!
//! any of these but Promoted -- operator --> FailingOver -- its partitions closed --> FailedOver
//! ```

use protocol::{OttlaLinkedTopicRecord, Str};
use types::{LeaderEpoch, Uuid};

coded! {
    Phase {
        Copying = 0,
        /// The steward checks whether the topic can be promoted.
        Requested = 1,
        /// Producers wait, and the steward locks clients out of the source.
        Holding = 2,
        /// The leaders copy the rest, and close their partitions.
        Draining = 3,
        /// The steward lifts the lockout.
        Cancelling = 4,
        FailingOver = 5,
        Promoted = 6,
        FailedOver = 7,
    }
}

impl Phase {
    /// Whether the topic belongs to this cluster.
    #[must_use]
    pub fn is_switched(self) -> bool {
        matches!(self, Phase::Promoted | Phase::FailedOver)
    }

    #[must_use]
    pub fn holds_producers(self) -> bool {
        self > Phase::Requested && !self.is_switched()
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Phase::Copying => "copying",
            Phase::Requested | Phase::Holding | Phase::Draining => "promoting",
            Phase::Cancelling => "cancelling",
            Phase::FailingOver => "failing-over",
            Phase::Promoted => "promoted",
            Phase::FailedOver => "failed-over",
        }
    }
}

coded! {
    /// What keeps producers away from the source.
    Lockout {
        None = 0,
        /// An ACL that denies Write. It misses super users, and requests that were authorized before.
        Acl = 1,
        /// The same ACL, but it was there before, so it is never lifted.
        FoundAcl = 2,
        /// An entry in [`super::SEALED_BY`]. It is exact.
        Seal = 3,
        /// The ACL, and two that keep the topic open for readers, because it had none.
        OpeningAcl = 4,
    }
}

/// What the operator has said about a promotion or a failover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Terms {
    pub timeout_ms: i32,
    pub is_unfenced: bool,
    /// The source has `allow.everyone.if.no.acl.found`, which the lockout would end for its topic.
    pub allows_everyone: bool,
    pub is_forced: bool,
    /// A failover keeps the commits after the recovery point.
    pub keeps_all: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LinkedTopic {
    pub link: Uuid,
    pub source_id: Uuid,
    /// Lower leader epochs are those of the source.
    pub first_epoch: LeaderEpoch,
    pub phase: Phase,
    /// The topics of one promotion have the same number, and switch together.
    pub attempt: i64,
    pub terms: Terms,
    pub lockout: Lockout,
    /// Why the last promotion has failed, or nothing.
    pub failure: Str,
    /// Whether the source has deleted the topic. The copy keeps its records, and nothing waits for it.
    pub is_gone: bool,
}

impl LinkedTopic {
    #[must_use]
    pub fn new(link: Uuid, source_id: Uuid, first_epoch: LeaderEpoch) -> LinkedTopic {
        LinkedTopic {
            link,
            source_id,
            first_epoch,
            phase: Phase::Copying,
            attempt: 0,
            terms: Terms::default(),
            lockout: Lockout::None,
            failure: Str::new(),
            is_gone: false,
        }
    }

    /// The topic at the start of a promotion or a failover.
    #[must_use]
    pub fn begun(&self, phase: Phase, attempt: i64, terms: Terms) -> LinkedTopic {
        LinkedTopic {
            phase,
            attempt,
            terms,
            // An interrupted promotion can have left a lockout, which the steward must lift.
            lockout: if terms.is_unfenced {
                self.lockout
            } else {
                Lockout::None
            },
            is_gone: self.is_gone,
            ..LinkedTopic::new(self.link, self.source_id, self.first_epoch)
        }
    }

    #[must_use]
    pub fn in_phase(&self, phase: Phase) -> LinkedTopic {
        LinkedTopic {
            phase,
            ..self.clone()
        }
    }

    /// The topic after a step that a steward proposes. `None` if that step is outdated.
    #[must_use]
    pub fn after(&self, proposed: &LinkedTopic) -> Option<LinkedTopic> {
        let follows = match (self.phase, proposed.phase) {
            (Phase::Requested, Phase::Holding | Phase::Copying)
            | (Phase::Holding, Phase::Draining | Phase::Cancelling)
            | (Phase::Draining, Phase::Cancelling)
            | (Phase::Cancelling, Phase::Copying) => true,
            // The source has deleted the topic, or shows it again.
            (Phase::Copying, Phase::Copying) if proposed.is_gone != self.is_gone => {
                let is_gone = proposed.is_gone;
                return Some(LinkedTopic {
                    is_gone,
                    ..self.clone()
                });
            }
            // The operator has had the lockout lifted.
            (old, new) if old == new && old.is_switched() && self.terms.is_unfenced => {
                proposed.lockout == Lockout::None
            }
            // The source has come back, and has got its lockout.
            (Phase::FailedOver, Phase::FailedOver) => self.lockout == Lockout::None,
            _ => false,
        };
        (follows && proposed.attempt == self.attempt).then(|| LinkedTopic {
            lockout: if proposed.phase == Phase::Copying {
                Lockout::None
            } else {
                proposed.lockout
            },
            failure: proposed.failure.clone(),
            ..self.in_phase(proposed.phase)
        })
    }

    /// Its entry in [`super::SEALED_BY`]. A late removal of one attempt cannot lift the seal of the next.
    #[must_use]
    pub fn seal(&self) -> String {
        format!("{}:{}", self.link, self.attempt)
    }

    #[must_use]
    pub fn to_record(&self, topic_id: Uuid) -> OttlaLinkedTopicRecord {
        OttlaLinkedTopicRecord {
            topic_id,
            link_id: self.link,
            source_topic_id: self.source_id,
            first_epoch: self.first_epoch.0,
            phase: self.phase as i8,
            attempt: self.attempt,
            timeout_ms: self.terms.timeout_ms,
            is_unfenced: self.terms.is_unfenced,
            allows_everyone: self.terms.allows_everyone,
            is_forced: self.terms.is_forced,
            fence: self.lockout as i8,
            failure: self.failure.clone(),
            is_gone: self.is_gone,
            keeps_all: self.terms.keeps_all,
        }
    }

    /// # Errors
    /// This version does not know its phase or its lockout.
    pub fn from_record(record: &OttlaLinkedTopicRecord) -> Result<LinkedTopic, String> {
        Ok(LinkedTopic {
            link: record.link_id,
            source_id: record.source_topic_id,
            first_epoch: LeaderEpoch(record.first_epoch),
            phase: record.phase.try_into()?,
            attempt: record.attempt,
            terms: Terms {
                timeout_ms: record.timeout_ms,
                is_unfenced: record.is_unfenced,
                allows_everyone: record.allows_everyone,
                is_forced: record.is_forced,
                keeps_all: record.keeps_all,
            },
            lockout: record.fence.try_into()?,
            failure: record.failure.detached(),
            is_gone: record.is_gone,
        })
    }
}
