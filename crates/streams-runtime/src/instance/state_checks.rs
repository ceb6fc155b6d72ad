//! Stops an application that would go on with an empty store where it had state.

use env::Env;

use super::Instance;
use crate::error::{Result, StreamsError};
use crate::lookup::{self, Found, Role};

impl<E: Env> Instance<E> {
    /// It runs before any local state is cleared, because that may be the last copy.
    pub(super) fn check_state(&self, found: &Found) -> Result<()> {
        if let Some(why) = self.plan.renamed_store(&found.known_stores) {
            return Err(StreamsError::Start(why));
        }
        for &role in &found.roles {
            let Role::Active(id) = role else {
                continue;
            };
            let inputs = lookup::inputs(&self.plan, id, &found.survey.sizes).into_iter();
            let offset = |at| Some(lookup::input_offset(&at, found.committed.get(&at)?));
            let offsets = Vec::from_iter(inputs.filter_map(offset));
            for store in role
                .stores(&self.plan)
                .filter(|it| !found.has_records(it, id))
            {
                let (name, topic) = (&store.name, &store.topic);
                let is_lost = offsets.iter().any(|it| it.has_logged(name));
                if is_lost && !self.plan.discards(name) {
                    return Err(StreamsError::Start(format!(
                        "the store `{name}` had state, but partition {} of its changelog {topic} is empty. Restore that topic, or process all input again after `ottla group reset-streams {}`. To go on with an empty store, call `discard_store(\"{name}\")` on the topology",
                        id.partition,
                        self.plan.application()
                    )));
                }
                if is_lost || !(offsets.is_empty() || found.known_stores.contains(name)) {
                    tracing::warn!(store = name, task = %id, "the store starts empty, so it lacks the input that was processed before");
                }
            }
        }
        Ok(())
    }
}
