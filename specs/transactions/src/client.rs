//! A producer that writes one record to each of two partitions and commits. It recovers as Java's does.

use txn::Producer;
use types::{ErrorCode, Sequence};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Step {
    Init,
    Add(usize),
    Produce(usize),
    Commit,
    Abort,
    Done,
}

/// The state of a producer. A copy of it stands for its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Client {
    pub step: Step,
    pub producer: Producer,
    pub sequence: Sequence,
    /// The number of the current transaction. No other producer uses it.
    pub transaction: u8,
    pub transactions_end: u8,
    pub bumps: bool,
}

impl Client {
    pub fn begin(&mut self) {
        self.step = match self.transaction < self.transactions_end {
            true => self.first_step(0),
            false => Step::Done,
        };
    }

    fn first_step(&self, partition: usize) -> Step {
        match self.bumps {
            true => Step::Produce(partition),
            false => Step::Add(partition),
        }
    }

    pub fn answered(&mut self, answer: Result<Producer, ErrorCode>) {
        self.transaction += u8::from(matches!(self.step, Step::Commit | Step::Abort));
        self.step = match (self.step, answer) {
            (Step::Add(partition), Ok(_)) => Step::Produce(partition),
            (Step::Produce(0), Ok(_)) => self.first_step(1),
            (Step::Produce(_), Ok(_)) => Step::Commit,
            (Step::Add(_) | Step::Produce(_), Err(_)) => Step::Abort,
            // Its sequences are uncertain now (KIP-360).
            (Step::Abort, Ok(_)) if !self.bumps => Step::Init,
            (Step::Commit | Step::Abort, Err(_)) => Step::Init,
            (Step::Init, Err(_)) | (Step::Done, _) => Step::Done,
            (Step::Init | Step::Commit | Step::Abort, Ok(next)) => {
                self.sequence = if next == self.producer {
                    self.sequence.plus(1)
                } else {
                    Sequence(0)
                };
                self.producer = next;
                return self.begin();
            }
        };
    }
}
