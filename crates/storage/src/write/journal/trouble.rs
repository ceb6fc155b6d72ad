//! What an operator must know about a journal, for the health of the cluster and for its doctor.

use crate::write::journal::Journal;
use crate::write::journal::loss::Cause;
use crate::write::journal::watch::Bypass;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub what: String,
    pub next: String,
    /// Other replicas make up for it, so it matters only on a single node.
    pub needs_replicas: bool,
}

impl Journal {
    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        let (state, dir) = (self.state.lock(), self.dir().display());
        let mut troubles = Vec::new();
        let mut add = |what: String, next: &str, needs_replicas| {
            troubles.push(Trouble {
                what,
                next: next.to_owned(),
                needs_replicas,
            });
        };
        if !state.held.is_empty() {
            let (cause, count) = (&state.held_for, state.held.len());
            let what = format!(
                "{count} of the logs in {dir} may lack their newest records and stay closed, because {cause}"
            );
            add(what, &self.advice(), false);
        }
        for loss in state
            .new_losses
            .iter()
            .filter(|it| it.cause == Cause::UncertainEnd)
        {
            let next = "check the disk, and whether the topics have the records from just before the \
                        crash; a restart of the node ends this finding";
            add(loss.to_string(), next, true);
        }
        if let Some(fault) = self.home.fault() {
            let what = format!("no journal, so small batches are slow: {}", fault.cause);
            add(what, &fault.next, false);
        }
        let next = "check the space, the health and the mount of its disk; the node uses it again by itself";
        match &state.bypass {
            Some(Bypass::Slow) => {
                let what =
                    format!("the disk of the journal of {dir} is slow, so the logs do without it");
                add(what, next, false);
            }
            Some(Bypass::Failing(cause)) => {
                let what = format!(
                    "the journal of {dir} cannot be written, so small batches are slow: {cause}"
                );
                add(what, next, false);
            }
            None => {}
        }
        troubles
    }
}
