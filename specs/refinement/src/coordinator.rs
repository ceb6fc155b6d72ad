//! What the specifications of both coordinators share.
//!
//! All times are those of the coordinator's own clock, so neither drift nor a pause needs an excuse. A
//! deadline is kept if nothing happens before it, and the core always has a timer that is not later.

use std::fmt::{self, Debug};

use protocol::Str;
use state_machine::Ticket;
use types::Mono;

use crate::Refusal;

/// Why a coordinator has decided.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Cause {
    Load,
    Request(Ticket),
    #[default]
    Timer,
}

/// A step of a coordinator that is not allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breach {
    /// The group id or the transactional id.
    pub subject: Str,
    /// Whether the step leaves a deadline without a timer. Otherwise it breaks a guard.
    pub is_late: bool,
    text: String,
}

impl Breach {
    pub(crate) fn of(subject: &Str, action: &impl Debug, guard: String) -> Breach {
        Breach {
            subject: subject.clone(),
            is_late: false,
            text: Refusal::of(action, guard).to_string(),
        }
    }

    /// Refuses a step after which the first timer is later than `due`.
    pub(crate) fn unless_timed(
        subject: &Str,
        what: fmt::Arguments<'_>,
        due: Mono,
        timer: Option<Mono>,
    ) -> Result<(), Breach> {
        let text = match timer {
            Some(at) if at <= due => return Ok(()),
            Some(at) => format!("the next timer fires {:?} after {what}", at.since(due)),
            None => format!("no timer is set for {what}"),
        };
        Err(Breach {
            subject: subject.clone(),
            is_late: true,
            text,
        })
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
