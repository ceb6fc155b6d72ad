//! Has the source write wrong rows again, deletes extra rows, and compares the repaired tables once more.
//!
//! The rows take their usual way through the topics, so they cannot overwrite a newer change.

use env::Env;

use super::Run;
use super::api::Row;
use super::pair::{Pair, Strategy};
use crate::{Error, Offsets, Result};

const DELETED_TOGETHER_MAX: u64 = 1024;

impl<E: Env> Run<'_, E> {
    /// Deletes rows that are confirmed to be extra, unless the sink has written them since.
    pub async fn remove(&mut self, at: usize, mut rows: &[Row]) -> Result<()> {
        let pair = &mut self.pairs[at];
        if !self.options.repairs || rows.is_empty() {
            return Ok(());
        }
        if !pair.follows_deletes {
            let note =
                "The extra rows stay, because the connectors are set not to follow all deletes.";
            pair.outcome.note(note.to_owned());
            return Ok(());
        }
        let (replica, table) = (&mut self.ends.replica, &pair.copy.selection.table);
        while !rows.is_empty() {
            let step = self.pace.step(async |size| {
                let count = rows.len().min(size.min(DELETED_TOGETHER_MAX) as usize);
                replica.remove(table, &rows[..count]).await?;
                Ok((count, count as u64))
            });
            let count = step.await?;
            rows = &rows[count..];
        }
        Ok(())
    }

    pub async fn repair(&mut self, pairs: &mut [Pair]) -> Result<()> {
        let wrong = pairs.iter_mut();
        let mut wrong = Vec::from_iter(wrong.filter(|it| it.is_sound() && it.outcome.wrong() > 0));
        for pair in &mut wrong {
            if let Err(error) = self.copy_again(pair).await {
                pair.fail(&error.context("cannot repair it"));
            }
        }
        wrong.retain(|it| it.is_sound());
        self.options.repairs = false;
        let routes = self.routes_of(wrong.iter().map(|it| &**it)).await?;
        for again in self.compare(routes).await? {
            let is_it = |it: &&mut &mut Pair| it.outcome.copy == again.outcome.copy;
            let Some(pair) = wrong.iter_mut().find(is_it) else {
                continue;
            };
            let (outcome, again) = (&mut pair.outcome, again.outcome);
            outcome.is_repaired = again.wrong() + again.unconfirmed == 0 && again.error.is_none();
            match (again.wrong(), again.unconfirmed) {
                (0, 0) => {}
                (0, _) => outcome.note("The repair goes on. Compare the table again later.".to_owned()),
                (count, _) => outcome.note(format!(
                    "Differences that remain after the repair: {count}. A trigger or a type of the copy can change \
                     values, and the sink's status names rows that it has skipped."
                )),
            }
            outcome.error = again.error;
        }
        Ok(())
    }

    async fn copy_again(&mut self, pair: &Pair) -> Result<()> {
        let keys = pair.wrong_keys.as_deref();
        if keys.is_some_and(<[_]>::is_empty) {
            return Ok(());
        }
        if !pair.upserts && pair.strategy != Strategy::Absent {
            return Err(Error::fatal(
                "the sink does not upsert, so it would repeat or skip the rows. Set its insert.mode to upsert",
            ));
        }
        let mut requests = Offsets::default();
        for source in &pair.sources {
            requests.merge(self.ends.original.request(&source.selection, keys).await?);
        }
        let name = self.ends.source.context.name();
        self.brokers.add_offsets(name, &requests).await
    }
}
