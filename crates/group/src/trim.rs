//! Deletes the groups that nobody has used since a time that an operator has chosen (`ottla cluster trim`).
//!
//! Each new time starts one pass over the groups. So does a load, because the last coordinator may not have finished.
//! Unlike expiry, a pass also deletes share groups.

use std::ops::Bound;

use metadata::links::ItemKind;
use protocol::Str;
use types::{Mono, Now, TimestampMs};

use crate::coordinator::{GroupCoordinator, Soft};
use crate::requests::{Out, With};
use crate::share;
use crate::stored::StoredGroup;

/// The groups that one tick looks at.
const EXAMINED_MAX: usize = 1_000;
/// Each share group needs a request for each of its partitions, so only a few are deleted at a time.
const SHARE_JOBS_MAX: usize = 8;
const SHARE_JOBS_PAUSE_MS: i64 = 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct TrimPass {
    /// The time of the last pass that has begun.
    before: Option<TimestampMs>,
    /// When that pass goes on, and with which group.
    next: Option<(Mono, Str)>,
}

impl GroupCoordinator {
    pub(crate) fn trim_deadline(&self, soft: &Soft) -> Option<Mono> {
        match soft.trim.before == self.trim_before() {
            true => soft.trim.next.as_ref().map(|(due, _)| *due),
            false => Some(Mono(0)),
        }
    }

    /// Does the next part of the pass, if it is due.
    pub(crate) fn continue_trim(&self, soft: &mut Soft, now: Now, room: &mut usize, out: &mut Out) {
        let before = self.trim_before();
        if soft.trim.before != before {
            let next = before.map(|_| (now.mono, Str::new()));
            soft.trim = TrimPass { before, next };
        }
        let next = soft.trim.next.take_if(|(due, _)| *due <= now.mono);
        let Some((before, (_, from))) = before.zip(next) else {
            return;
        };
        let rest = (self.groups).range::<Str, _>((Bound::Included(&from), Bound::Unbounded));
        for (examined, (group_id, stored)) in rest.enumerate() {
            let pause_ms = if examined == EXAMINED_MAX {
                0
            } else if !self.is_unused(soft, group_id, stored, before) {
                continue;
            } else if stored.share.is_none() {
                match self.write_group_tombstones(group_id, room, out) {
                    true => continue,
                    false => 0,
                }
            } else if soft.share_jobs.len() >= SHARE_JOBS_MAX {
                SHARE_JOBS_PAUSE_MS
            } else {
                let mut with = With {
                    core: self,
                    soft,
                    now,
                    out,
                };
                share::delete_group(&mut with, group_id, None);
                // Its records can fill a batch.
                soft.trim.next = Some((now.mono, format!("{group_id}\0").into()));
                return;
            };
            soft.trim.next = Some((now.mono.after_ms(pause_ms), group_id.clone()));
            return;
        }
    }

    fn trim_before(&self) -> Option<TimestampMs> {
        self.image.broker_config().client_state_trim_before
    }

    fn is_unused(
        &self,
        soft: &Soft,
        group_id: &Str,
        stored: &StoredGroup,
        before: TimestampMs,
    ) -> bool {
        let classic = stored.metadata.as_ref();
        let emptied_at = (stored.incremental().map(|it| it.assigned_at()))
            .or(classic.map(|it| it.current_state_timestamp));
        !soft.groups.contains_key(group_id)
            && !soft.live.contains_key(group_id)
            && self.pending.of_group(group_id).next().is_none()
            && (self.image.links().item(ItemKind::Group, group_id)).is_none()
            && emptied_at.is_none_or(|it| it < before)
            && stored.offsets.last_commit() < before
    }
}
