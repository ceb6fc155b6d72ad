//! Stops an application whose stores and offsets do not belong together.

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
        if let Some(topic) = &found.without_offsets {
            return Err(StreamsError::Start(format!(
                "{topic} has state, but the group has no offsets, so the input would count twice. They have expired, or were deleted with the group or its input. Process all input again after `ottla group reset-streams`, or set the offsets of the inputs and the repartition topics with `ottla group seek`"
            )));
        }
        for &role in &found.roles {
            let Role::Active(id) = role else {
                continue;
            };
            let inputs = lookup::inputs(&self.plan, id, &found.survey.sizes).into_iter();
            let offset = |at| Some(lookup::input_offset(&at, found.committed.get(&at)?));
            let offsets = Vec::from_iter(inputs.filter_map(offset));
            for store in role.stores(&self.plan) {
                let (name, topic, changelog) =
                    (&store.name, &store.topic, found.changelog(store, id));
                // A copy on another cluster has another id, and is no loss.
                let is_replaced =
                    |mark: i64| mark != changelog.mark && mark >> 32 == changelog.mark >> 32;
                let mut marks = offsets.iter().filter_map(|it| it.logged(name));
                let is_lost = marks.any(|it| is_replaced(it) || !changelog.has_records);
                if is_lost && !self.plan.discards(name) {
                    return Err(StreamsError::Start(format!(
                        "the store `{name}` had state, but its changelog {topic} was deleted or replaced. Process all input again after a reset with `ottla group reset-streams`. To go on with what the changelog has, such as a restored backup, call `discard_store(\"{name}\")` on the topology"
                    )));
                }
                let is_new = !offsets.is_empty() && !found.known_stores.contains(name);
                if (is_lost || is_new) && !changelog.has_records {
                    tracing::warn!(store = name, task = %id, "the store starts empty, so it lacks the input that was processed before");
                }
            }
        }
        Ok(())
    }
}
