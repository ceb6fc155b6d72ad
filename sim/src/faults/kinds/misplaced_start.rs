//! The fault `misplaced-start`.

use std::fmt::{self, Display, Formatter};

use crate::faults::files;
use crate::faults::kind::{Kind, Strike};

/// The first sectors of a segment land in the segment with the same name in another log. Their
/// batches have valid checksums and the expected offsets. A log that has synced nothing gets the
/// start of the metadata log.
#[derive(Clone, Copy, Debug)]
pub struct MisplacedStart;

impl Kind for MisplacedStart {
    const NAME: &str = "misplaced-start";
    const KEEPS_DATA: bool = false;

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.damage(|_, _, _| {}, files::misplace_start);
    }
}

impl Display for MisplacedStart {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("has the start of one log land in another")
    }
}
