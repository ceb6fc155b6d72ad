//! Runs the controller on the metadata log.

use controller::{Controller, Response};
use env::Env;
use raft::Input;
use rand_core::Rng;
use state_machine::{Host, Proposal, Refused, Standing, Step, Unavailable};
use types::{BrokerId, ErrorCode, LogPosition, NextOffset, Offset};

use super::handle::Reply;
use super::log::MetadataLog;
use super::replay::{READ_BYTES, read};
use super::{Job, Quorum};

impl<E: Env> Quorum<E> {
    pub(crate) fn voter_ids(&self) -> impl Iterator<Item = BrokerId> {
        let voters = self
            .log
            .iter()
            .flat_map(|log| log.replica.voters().latest().iter());
        voters.map(|voter| voter.id)
    }
}

impl<E: Env> Host<Controller> for Quorum<E> {
    type Waiter = Reply<Response>;

    fn standing(&self) -> Standing {
        let (applied, _) = self.replay.image.position();
        let since = self.log.as_ref().and_then(|log| log.leads_since);
        Standing {
            // The controller needs all records that were committed before it became the leader.
            leads: since.is_some_and(|since| since <= applied),
            position: (self.log.as_ref()).map_or(LogPosition::default(), MetadataLog::position),
            // Answers wait until the decision is published to this node, so that the client can use
            // the result.
            high_watermark: self.replay.published,
        }
    }

    fn is_replicated(&self) -> bool {
        self.voter_ids().nth(1).is_some()
    }

    fn begin(&mut self) -> (Controller, Offset) {
        let mut seed = [0; 32];
        self.random.fill_bytes(&mut seed);
        let image = self.replay.image.clone();
        let (end, _) = image.position();
        let mut controller = Controller::new(image, seed);
        controller.set_voters(self.voter_ids());
        controller.set_features(self.features);
        controller.set_secrets(self.secrets.clone());
        controller.set_follows_files(self.has_file);
        (controller, end.position())
    }

    fn read(&mut self, load: u64, from: Offset) {
        if let Some(log) = self.log.as_mut().and_then(|log| log.store.log()) {
            let read = read(log, from, log.log_end_offset(), READ_BYTES);
            self.jobs.push(Box::pin(async move {
                let batches = read.await.map_err(|error| error.to_string());
                Job::Replay { load, batches }
            }));
        }
    }

    fn append(&mut self, proposal: Proposal) -> Result<NextOffset, Refused> {
        if proposal.at != self.standing().position {
            return Err(Refused);
        }
        let input = Input::Propose {
            token: 0,
            records: proposal.records,
            epoch: proposal.at.leader_epoch,
        };
        self.step_with(input, &proposal.batch);
        let Standing {
            leads, position, ..
        } = self.standing();
        let is_appended = leads && position.log_end > proposal.at.log_end;
        is_appended.then_some(position.log_end).ok_or(Refused)
    }

    fn observe(&self, step: Step<'_, Controller>) {
        if let Some(observer) = self.observer.as_ref().filter(|_| E::SIM) {
            observer.controller_stepped(step);
        }
    }

    fn answer(&mut self, waiter: Self::Waiter, answer: Result<Response, Unavailable>) {
        // The caller may have gone.
        let _ = waiter.send(answer.map_err(|_| ErrorCode::NOT_CONTROLLER));
    }
}
