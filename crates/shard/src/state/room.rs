//! What a partition may still write while its disk lacks room.

use env::Env;
use records::BatchHeader;
use storage::Pressure;

use super::PartitionState;

impl<E: Env> PartitionState<E> {
    /// Whether the disk is too full for this partition. That of a coordinator has room for longer.
    pub fn lacks_room(&self) -> bool {
        self.driver.log.pressure() != Pressure::None
            && (!metadata::names::is_internal(&self.topic) || self.would_use_reserve(None))
    }

    /// Whether a batch would take from the part of the reserve that is kept for deletions. No batch may do
    /// that, not even a marker.
    pub fn would_use_reserve(&self, batch: Option<&BatchHeader>) -> bool {
        let log = &self.driver.log;
        match log.pressure() {
            Pressure::None | Pressure::Full => false,
            Pressure::Exhausted => true,
            // An empty segment has no file yet.
            Pressure::NoInodes => {
                !log.can_roll() || batch.is_some_and(|it| log.must_roll(it, self.node.now().wall))
            }
        }
    }
}
