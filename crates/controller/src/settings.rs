//! What follows from a change of settings.
//!
//! The ELR is safe only if the controller and the leader use the same `min.insync.replicas`. So with
//! several brokers, the [`metadata::configs::AGREED_KEYS`] come from the metadata log alone. The module
//! `files` copies them there.

use metadata::Delta;

use crate::Controller;
use crate::defaults::{has_min_isr, store_min_isr_defaults};
use crate::draft::Draft;
use crate::partition::Rules;

impl Controller {
    /// Completes a draft that may have changed settings, or the number of brokers.
    pub(crate) fn follow_settings(&self, draft: &mut Draft) {
        if draft.image().has_several_brokers() {
            draft.extend(self.share_values(draft.image()));
        }
        if has_min_isr(&self.image) != has_min_isr(draft.image()) {
            store_min_isr_defaults(draft);
        }
        for (old, new) in Delta::between(&self.image, draft.image()).changed {
            let old = Rules::of(&old.config);
            if old != Rules::of(&new.config) {
                draft.change_topic(&new, |_| true, |change| change.rules_changed(old));
            }
        }
        for id in self.image.brokers().map(|broker| broker.id) {
            match (self.image.is_drained(id), draft.image().is_drained(id)) {
                (false, true) => draft.change_all(|it| it.leader == id, |_| ()),
                (true, false) => {
                    // A replica that is not in sync waits for the next rebalance.
                    draft.change_all(
                        |it| it.replicas[0] == id,
                        |change| _ = change.elect_preferred(),
                    );
                    // It also relieves leaders that are still drained.
                    draft.change_replicas_of(id, |_| ());
                }
                _ => {}
            }
        }
    }
}
