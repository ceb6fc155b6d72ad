//! What a change would do, as a dialog shows it.
//!
//! `GET CALL/plan` answers with the plan of `POST CALL`. The change takes the same arguments, and the plan's `effect`
//! as `shown`. It makes the plan again. If that goes beyond `shown`, it changes nothing and answers 409 with the new
//! plan. A change that is mostly harmless has no `GET`: the dialog gets its plan from that answer.

use std::fmt::Display;

use admin::effect::{Effect, Excess};
use admin::exit::Failure;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Answer, Call};
use crate::problem::Problem;

#[derive(Default, Serialize)]
pub(super) struct Plan {
    pub effect: Effect,
    /// Sentences for the user.
    pub lines: Vec<String>,
    /// For a table.
    pub rows: Value,
}

impl Plan {
    pub fn answer(&self) -> Answer {
        Ok(json!(self))
    }
}

impl Call<'_> {
    /// Fails unless the user was shown all that `plan` does. With `accepts_more`, its counts may have grown.
    pub(super) fn check_shown(&self, plan: &Plan) -> Result<(), Problem> {
        let shown: Option<Effect> = self.take("shown")?;
        let accepts_more =
            shown.is_some() && self.take::<Option<bool>>("accepts_more")? == Some(true);
        let Some(excess) = plan.effect.beyond(&shown.unwrap_or_default()) else {
            return Ok(());
        };
        let has_grown = matches!(excess, Excess::More(_));
        if has_grown && accepts_more {
            return Ok(());
        }
        let mut stakes = json!(plan);
        stakes["has_grown"] = has_grown.into();
        Err(Problem::from(Failure::from(excess)).with_stakes(stakes))
    }

    /// For a form that replaces a value. `was` is the one that it has shown.
    pub(super) fn check_was<T>(&self, what: &str, now: Option<T>) -> Result<(), Problem>
    where
        T: DeserializeOwned + Display + PartialEq,
    {
        let was: Option<T> = self.take("was")?;
        if was == now {
            return Ok(());
        }
        let why = match (was, now) {
            (_, None) => format!("{what} was removed meanwhile"),
            (None, Some(now)) => format!("{what} is set to {now} already"),
            (Some(_), Some(now)) => format!("{what} was set to {now} meanwhile"),
        };
        Err(Problem::from(Failure::from(Excess::Other(why)))
            .next("close this dialog, and change it in the list"))
    }
}
