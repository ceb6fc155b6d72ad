//! The models of rules in the crate `metadata`: for the objects of a bucket (M14, M15), and for links (M16).

mod floors;
mod promotion;
mod sweeps;

use kit::Models;

#[must_use]
pub fn models() -> Models {
    Models::new(
        env!("CARGO_MANIFEST_DIR"),
        [
            sweeps::scenarios(),
            floors::scenarios(),
            promotion::scenarios(),
        ],
    )
}
