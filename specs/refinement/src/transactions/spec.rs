//! The abstract state of a transactional id, and the actions that may change it or answer for it.

use txn::{Partitions, Producer, State, Transaction};
use types::{Mono, Now};

/// No producer gets this epoch. It is left for the marker that fences the epoch before.
const EXHAUSTED: i16 = i16::MAX;

#[derive(Clone, Debug, Default)]
pub(super) struct Id {
    /// Its last record.
    pub logged: Option<Transaction>,
    /// An ongoing transaction times out between these moments. They differ only after a load.
    pub timeout: (Mono, Mono),
    /// The partitions of a prepared transaction that have not confirmed their markers.
    pub unmarked: Partitions,
    /// Whether this coordinator has ordered those markers.
    pub is_ordered: bool,
}

/// An action that writes a record. `by` is the producer that has asked for it.
#[derive(Debug)]
pub(super) enum Action {
    Init {
        by: Option<Producer>,
    },
    /// What the current producer has asked to add.
    Add {
        asked: Partitions,
    },
    End {
        by: Producer,
        commits: bool,
        bumps: bool,
    },
    /// A producer takes over, and aborts the ongoing transaction.
    Fence {
        by: Option<Producer>,
    },
    TimeOut,
    Complete,
    /// The producer gets a new id, because a timeout has used its last epoch.
    Renew,
    Expire {
        after_ms: i64,
    },
}

/// An answer of success, or an order.
#[derive(Debug)]
pub(super) enum Answer<'a> {
    /// `is_new` says that the coordinator did not know the id.
    Initialized {
        by: Option<Producer>,
        given: Producer,
        is_new: bool,
    },
    /// The partitions are in the transaction.
    Included {
        by: Producer,
        partitions: Partitions,
    },
    Ended {
        by: Producer,
        commits: bool,
        bumps: bool,
    },
    OrderMarkers {
        producer: Producer,
        commits: bool,
        partitions: &'a Partitions,
    },
}

impl Id {
    /// Applies an action that writes `new`.
    pub fn apply(
        &mut self,
        action: &Action,
        new: Option<&Transaction>,
        now: Now,
    ) -> Result<(), String> {
        match (&self.logged, new) {
            (Some(old), Some(new)) => self.allows(action, old, new, now)?,
            (None, Some(new)) => {
                guard!(matches!(action, Action::Init { .. }), "the id must exist");
                guard!(
                    new.state == State::Empty,
                    "a new id must have no transaction"
                );
            }
            (Some(old), None) => {
                let Action::Expire { after_ms } = action else {
                    return Err("only expiry deletes an id".to_owned());
                };
                guard!(
                    is_idle(old),
                    "the transaction must have ended, but is {:?}",
                    old.state
                );
                let idle_ms = now.wall.0.saturating_sub(old.updated.0);
                guard!(
                    idle_ms >= *after_ms,
                    "the id has been idle for only {idle_ms} ms"
                );
            }
            (None, None) => {}
        }
        let was_ongoing = self
            .logged
            .as_ref()
            .is_some_and(|it| it.state == State::Ongoing);
        match new {
            Some(new) if new.state == State::Ongoing && !was_ongoing => {
                let end = now.mono.after_ms(new.timeout_ms.into());
                self.timeout = (end, end);
            }
            Some(new) if outcome(new).is_some() && !is_idle(new) => {
                (self.unmarked, self.is_ordered) = (new.partitions.clone(), false);
            }
            _ => {}
        }
        self.logged = new.cloned();
        Ok(())
    }

    fn allows(
        &self,
        action: &Action,
        old: &Transaction,
        new: &Transaction,
        now: Now,
    ) -> Result<(), String> {
        let is_current = |by: Producer| by == old.producer && by.epoch.0 < EXHAUSTED;
        let is_renewed =
            new.producer.id != old.producer.id && new.previous_id == Some(old.producer.id);
        match action {
            Action::Init { by } => {
                guard!(
                    is_idle(old),
                    "the last transaction must have ended, but is {:?}",
                    old.state
                );
                guard!(
                    by.is_none_or(is_current),
                    "the current producer is {:?}",
                    old.producer
                );
                let is_later =
                    new.producer.id == old.producer.id && new.producer.epoch > old.producer.epoch;
                guard!(
                    is_later || is_renewed,
                    "{:?} must fence {:?}",
                    new.producer,
                    old.producer
                );
                guard!(
                    by.is_some() || !new.is_bumped,
                    "a replaced producer must not get the new epoch"
                );
            }
            Action::Add { asked } => {
                guard!(
                    is_idle(old) || old.state == State::Ongoing,
                    "the id is in {:?}",
                    old.state
                );
                guard!(
                    is_current(new.producer),
                    "the producer must stay {:?}",
                    old.producer
                );
                guard!(
                    new.timeout_ms == old.timeout_ms,
                    "the timeout must stay {} ms",
                    old.timeout_ms
                );
                guard!(
                    old.partitions.is_subset(&new.partitions)
                        && new
                            .partitions
                            .difference(&old.partitions)
                            .all(|it| asked.contains(it)),
                    "the transaction has {:?}, and gets {:?}",
                    old.partitions,
                    new.partitions
                );
            }
            Action::End { by, commits, bumps } => {
                guard!(
                    is_current(*by),
                    "the current producer is {:?}",
                    old.producer
                );
                guard!(
                    old.state == State::Ongoing || (is_idle(old) && *bumps && !commits),
                    "a transaction must be ongoing, but the id is in {:?}",
                    old.state
                );
                prepares(old, new, *commits, *bumps)?;
            }
            Action::Fence { by } => {
                guard!(
                    by.is_none_or(is_current),
                    "the current producer is {:?}",
                    old.producer
                );
                guard!(old.state == State::Ongoing, "the id is in {:?}", old.state);
                prepares(old, new, false, true)?;
            }
            Action::TimeOut => {
                guard!(old.state == State::Ongoing, "the id is in {:?}", old.state);
                guard!(
                    now.mono >= self.timeout.0,
                    "{:?} of the timeout of {} ms are left",
                    self.timeout.0.since(now.mono),
                    old.timeout_ms
                );
                prepares(old, new, false, true)?;
            }
            Action::Complete => {
                guard!(
                    !is_idle(old) && outcome(old) == outcome(new),
                    "the log has {:?}",
                    old.state
                );
                guard!(
                    self.unmarked.is_empty(),
                    "{:?} must have their markers",
                    self.unmarked
                );
                guard!(
                    new.producer == old.producer
                        || (old.producer.epoch.0 == EXHAUSTED && is_renewed),
                    "the producer must stay {:?}",
                    old.producer
                );
            }
            Action::Renew => guard_renewal(old, new, is_renewed)?,
            Action::Expire { .. } => return Err("expiry must delete the id".to_owned()),
        }
        Ok(())
    }

    /// Checks an answer. `passed` are the records that the id has had during the step.
    pub fn answer(&mut self, answer: &Answer<'_>, passed: &[&Transaction]) -> Result<(), String> {
        let has = |fits: &dyn Fn(&Transaction) -> bool| passed.iter().any(|it| fits(it));
        match *answer {
            Answer::Initialized { by, given, is_new } => {
                guard!(
                    given.epoch.0 < EXHAUSTED,
                    "no producer may get the last epoch"
                );
                let may_ask = |by| has(&|it| it.producer == by || follows(it, by));
                guard!(
                    is_new || by.is_none_or(may_ask),
                    "the producer was replaced: the log has {passed:?}"
                );
            }
            Answer::Included { by, ref partitions } => {
                guard!(
                    partitions.is_empty()
                        || has(&|it| it.state == State::Ongoing
                            && it.producer == by
                            && partitions.is_subset(&it.partitions)),
                    "an ongoing transaction of this producer must have them, but the log has {passed:?}"
                );
            }
            Answer::Ended { by, commits, bumps } => {
                let is_own = |it: &Transaction| {
                    if bumps {
                        follows(it, by)
                    } else {
                        it.producer == by
                    }
                };
                guard!(
                    has(&|it| outcome(it) == Some(commits) && is_own(it)),
                    "the log must have this outcome for this producer, but has {passed:?}"
                );
            }
            Answer::OrderMarkers {
                producer,
                commits,
                partitions,
            } => {
                guard!(
                    self.logged.as_ref().is_some_and(|it| !is_idle(it)
                        && outcome(it) == Some(commits)
                        && it.producer == producer),
                    "the log must have prepared this outcome, but has {:?}",
                    self.logged
                );
                guard!(
                    self.unmarked.is_subset(partitions),
                    "{:?} lack their markers",
                    self.unmarked
                );
                self.is_ordered = true;
            }
        }
        Ok(())
    }
}

fn guard_renewal(old: &Transaction, new: &Transaction, is_renewed: bool) -> Result<(), String> {
    guard!(
        is_idle(old) && new.state == old.state,
        "the id is in {:?}",
        old.state
    );
    guard!(
        old.producer.epoch.0 == EXHAUSTED && is_renewed,
        "{:?} has epochs left",
        old.producer
    );
    Ok(())
}

fn prepares(
    old: &Transaction,
    new: &Transaction,
    commits: bool,
    bumps: bool,
) -> Result<(), String> {
    guard!(
        outcome(new) == Some(commits),
        "the record has the other outcome"
    );
    guard!(
        new.partitions == old.partitions,
        "the partitions must stay {:?}",
        old.partitions
    );
    let epoch = old.producer.epoch.0.saturating_add(bumps.into());
    guard!(
        new.producer == Producer::new(old.producer.id.0, epoch),
        "the markers must have epoch {epoch}, but have {:?}",
        new.producer
    );
    Ok(())
}

/// Whether the epoch was raised for `by`, and no other producer has got it.
fn follows(it: &Transaction, by: Producer) -> bool {
    let is_next = it.producer == Producer::new(by.id.0, by.epoch.0.saturating_add(1));
    it.is_bumped && (is_next || (it.previous_id == Some(by.id) && it.producer.epoch.0 == 0))
}

pub(super) fn is_idle(it: &Transaction) -> bool {
    matches!(
        it.state,
        State::Empty | State::CompleteCommit | State::CompleteAbort
    )
}

/// Whether it commits, if that is decided.
fn outcome(it: &Transaction) -> Option<bool> {
    match it.state {
        State::Empty | State::Ongoing => None,
        State::PrepareCommit | State::CompleteCommit => Some(true),
        State::PrepareAbort | State::CompleteAbort => Some(false),
    }
}
