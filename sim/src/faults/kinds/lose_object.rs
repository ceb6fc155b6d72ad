//! The fault `lose-object`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::kind::{Kind, Strike, Subject};

/// An object that a head names vanishes, until the operator brings it back. Without one, nothing happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoseObject {
    /// Chooses the object.
    pub object: usize,
    /// How long it is missing.
    pub ms: u64,
}

impl Kind for LoseObject {
    const NAME: &str = "lose-object";
    const KEEPS_DATA: bool = true;

    fn apply(&self, strike: &mut Strike<'_>) {
        let Some(key) = strike.site.history.lock().lose_object(self.object) else {
            return;
        };
        strike.count();
        strike.site.later(strike.world, self.ms, move |_, site| {
            site.history.lock().bring_back_objects(Some(&key));
        });
    }

    fn subject(&self) -> Subject {
        Subject::Nobody
    }
}

impl Display for LoseObject {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "an object is missing from the bucket for {} ms", self.ms)
    }
}
