//! Share groups (KIP-932).
//!
//! | Module | Contents |
//! |---|---|
//! | `group_work` | initialises and deletes state for the group coordinator |
//! | `state` | requests to share coordinators, on this node or another |
//! | `state_wire` | these requests as Kafka's messages |

pub(crate) mod group_work;
pub(crate) mod state;
pub(crate) mod state_wire;
