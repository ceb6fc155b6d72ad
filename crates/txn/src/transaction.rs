//! The state of a transactional id.

use std::collections::BTreeSet;

use protocol::Str;
use state_machine::Producer;
use types::{ErrorCode, ProducerEpoch, ProducerId, TimestampMs};

/// The last epoch that a producer can have. Then it gets a new id.
pub const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

/// Topic names with partition numbers. Kafka's format has no topic ids here.
pub type Partitions = BTreeSet<(Str, i32)>;

/// Groups partitions as Kafka's messages do.
pub fn by_topic<T>(partitions: &Partitions, topic: impl Fn(Str, Vec<i32>) -> T) -> Vec<T> {
    let all: Vec<_> = partitions.iter().collect();
    all.chunk_by(|a, b| a.0 == b.0)
        .map(|same| topic(same[0].0.clone(), same.iter().map(|it| it.1).collect()))
        .collect()
}

/// The numbers are those of Kafka's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    pub const ALL: [State; 6] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::Ongoing => "Ongoing",
            State::PrepareCommit => "PrepareCommit",
            State::PrepareAbort => "PrepareAbort",
            State::CompleteCommit => "CompleteCommit",
            State::CompleteAbort => "CompleteAbort",
        }
    }

    #[must_use]
    pub fn is_prepared(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }

    /// Whether no partition waits for a marker.
    #[must_use]
    pub fn is_idle(self) -> bool {
        self != State::Ongoing && !self.is_prepared()
    }

    pub(crate) fn may_become(self, next: State) -> bool {
        match self {
            State::Ongoing => !next.is_idle(),
            State::PrepareCommit => next == State::CompleteCommit,
            State::PrepareAbort => next == State::CompleteAbort,
            _ => {
                next == self || matches!(next, State::Empty | State::Ongoing | State::PrepareAbort)
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Transaction {
    /// The markers of a prepared transaction have this id and epoch.
    pub producer: Producer,
    /// The id whose epochs were used up before this one.
    pub previous_id: Option<ProducerId>,
    /// The id that takes over when the prepared transaction is complete.
    pub next_id: Option<ProducerId>,
    /// Whether the epoch has just been raised, and no new producer has got it. Then the holder of
    /// the epoch before may ask for it. Stored as transaction version 2.
    pub is_bumped: bool,
    pub timeout_ms: i32,
    pub state: State,
    pub partitions: Partitions,
    pub started: TimestampMs,
    pub updated: TimestampMs,
}

impl Transaction {
    pub(crate) fn new(producer: Producer, timeout_ms: i32) -> Transaction {
        Transaction {
            producer,
            previous_id: None,
            next_id: None,
            is_bumped: false,
            timeout_ms,
            state: State::Empty,
            partitions: Partitions::new(),
            started: TimestampMs::NONE,
            updated: TimestampMs::NONE,
        }
    }

    /// Checks that `producer` is the current one.
    pub(crate) fn check(&self, producer: Producer) -> Result<(), ErrorCode> {
        if Some(producer.id) == self.previous_id {
            Err(ErrorCode::PRODUCER_FENCED)
        } else if producer.id != self.producer.id {
            Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING)
        } else if producer.epoch != self.producer.epoch || producer.epoch > LAST_EPOCH {
            Err(ErrorCode::PRODUCER_FENCED)
        } else {
            Ok(())
        }
    }

    /// Whether `producer` has only missed the last bump: an answer was lost, or its transaction
    /// has timed out.
    pub(crate) fn was_bumped_from(&self, producer: Producer) -> bool {
        let before = match self.producer.epoch.0 {
            ..=0 => self.previous_id.map(|id| Producer {
                id,
                epoch: LAST_EPOCH,
            }),
            epoch => Some(Producer::new(self.producer.id.0, epoch - 1)),
        };
        self.is_bumped && before == Some(producer)
    }

    pub(crate) fn bump(&mut self) {
        self.producer.epoch.0 = self.producer.epoch.0.saturating_add(1);
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.producer.epoch > LAST_EPOCH
    }

    pub(crate) fn change_id(&mut self, id: ProducerId) {
        self.previous_id = Some(self.producer.id);
        self.producer = Producer::new(id.0, 0);
    }
}
