//! Maintenance of one log: work that no producer or consumer waits for. `task::chores` gives the logs their turns.
//!
//! | Module | Contents |
//! |---|---|
//! | `retention` | closes and deletes segments, and moves the start of the log |
//! | `holds` | lets retention wait for the dead letters of share groups |
//! | `expiry` | forgets idle producers |
//! | `syncs` | delayed syncs |
//! | `checkpoints` | writes checkpoints for recovery |
//! | `compaction` | starts a pass, and applies its results |
//! | `cleaner` | limits the compaction of the whole node |

pub(crate) mod expiry;
pub(crate) mod holds;
pub(crate) mod retention;
pub(crate) mod syncs;

pub(crate) mod checkpoints;

pub(crate) mod cleaner;
pub(crate) mod compaction;
