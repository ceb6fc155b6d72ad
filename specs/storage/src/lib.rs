//! The models of one log: its compaction (M12), and its write schedule (M13).

mod compaction;
mod writes;

use kit::Models;

#[must_use]
pub fn models() -> Models {
    Models::new(
        env!("CARGO_MANIFEST_DIR"),
        [compaction::scenarios(), writes::scenarios()],
    )
}
