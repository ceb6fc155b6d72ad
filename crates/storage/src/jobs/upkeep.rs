//! Runs a round of [`crate::upkeep`] beside plain writes and syncs.

use env::Disk;
use futures_util::future::BoxFuture;
use types::sometimes;

use crate::jobs::Jobs;
use crate::write::failure::Failure;
use crate::write::job::JobOutcome;
use crate::write::round::Completed;
use crate::write::schedule::Health;

/// The result of upkeep. Pass it to [`Jobs::finish_upkeep`].
pub struct UpkeepDone {
    completed: Completed,
    failure: Option<Failure>,
}

impl<D: Disk> Jobs<'_, D> {
    /// Starts the upkeep that is due. Returns `None` if there is none, or if [`Jobs::start_job`]
    /// must do it.
    pub fn start_upkeep(&mut self) -> Option<BoxFuture<'static, UpkeepDone>> {
        if !self.upkeep.is_upkeep_due(self.contents)
            || !self.schedule.may_start_upkeep(&self.facts())
        {
            return None;
        }
        let round = self
            .upkeep
            .plan_upkeep(self.contents, self.contents.durable_end(), 0)?;
        self.schedule.start_upkeep();
        let dir = self.contents.dir.clone();
        Some(Box::pin(async move {
            let _turn = dir.turn().await;
            let mut completed = Completed::default();
            let all = async {
                let names_durable_batches = round.replaces_state() || round.checkpoint.is_some();
                if names_durable_batches {
                    dir.settle().await?;
                }
                round.prepare_gaps(&dir).await?;
                round.run(&dir, &mut completed).await
            };
            let failure = all.await.err();
            UpkeepDone { completed, failure }
        }))
    }

    /// Applies the result of upkeep.
    ///
    /// # Panics
    /// If no upkeep is running.
    pub fn finish_upkeep(&mut self, done: UpkeepDone) -> JobOutcome {
        self.schedule.finish_upkeep();
        self.maintenance().apply_upkeep(done.completed);
        let error = match done.failure {
            Some(failure) if failure.fence => Some(self.go_offline(&failure)),
            // A write may be running, so appends cannot be rolled back here.
            Some(_) if self.contents.health != Health::Offline => {
                sometimes!(Uncommon: "a job repeats upkeep that has failed");
                self.upkeep.round_failed();
                None
            }
            Some(_) | None => None,
        };
        self.outcome(None, error)
    }
}
