//! The KRaft quorum: one replica of the metadata log.
//!
//! [`QuorumReplica`] decides who leads in which epoch, at which offsets records are appended, and
//! which records are committed. It does no I/O. It returns effects such as
//! [`Effect::PersistElection`], [`Effect::Append`] and [`Effect::Sync`], and gets an input when
//! they are done.
//!
//! The protocol is Kafka's KRaft: followers fetch (KIP-595), elections start with a pre-vote
//! (KIP-996), and voters change one at a time (KIP-853). `broker` translates the messages into
//! Kafka's requests. The core does not interpret the records; `controller` does.
//!
//! Invariants:
//! * The epoch and vote of a candidate or leader are durable before they count.
//! * Every election uses a higher epoch than all before, also after a restart.
//! * `high_watermark <= log_end` and `durable_end <= log_end`. The high watermark never decreases.
//! * A leader advances the high watermark only beyond the first record of its own epoch.
//! * A replica never removes a record that it knows to be committed. It resigns instead.

mod answers;
mod candidate;
mod comparison;
mod election;
mod follower;
mod founding;
mod leader;
mod message;
mod quorum;
mod voters;

pub use comparison::EPOCHS_SKIPPED_MIN;
pub use election::{Ballot, ElectionState, Leadership, Role};
pub use message::{
    Batch, ChangeRefusal, Effect, Fence, Input, Outcome, Recovered, Refusal, Rejection, Reply,
    Request, SnapshotId, Timer,
};
pub use quorum::{QuorumConfig, QuorumReplica};
pub use voters::{Endpoint, ReplicaKey, VoterChange, VoterHistory, VoterSet};
