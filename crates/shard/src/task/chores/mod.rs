//! Decides which log of a shard gets its maintenance next.
//!
//! | Module | Contents |
//! |---|---|
//! | `queue` | which logs wait for a chore, and which have their turn |
//! | `housekeeping` | the periodic check of retention and producers |
//! | `log_starts`, `checkpoints`, `compaction` | one chore each |
//! | `room` | frees space on a disk that lacks it |

pub(crate) mod queue;

pub(crate) mod housekeeping;

mod checkpoints;
pub(crate) mod compaction;
mod log_starts;
pub(crate) mod room;

use env::Env;

use self::queue::Chore;
use crate::Shard;

impl<E: Env> Shard<E> {
    /// The timer of a chore has fired.
    pub(crate) fn maintain(&mut self, chore: Chore) {
        let now = self.work.node.now().mono;
        self.work.maintenance.rang(chore, now);
        match chore {
            // Each round of the shard ends with `move_log_starts`.
            Chore::MoveStart => {}
            Chore::Checkpoint => self.next_checkpoint(),
            Chore::Compaction => self.look_for_dirt(),
        }
    }
}
