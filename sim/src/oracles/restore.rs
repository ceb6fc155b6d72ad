//! Checks what a restore would make of the shared objects, if all disks were lost now (O7).

use std::collections::BTreeMap;

use bytes::Bytes;
use tier::Part;
use tier::format::snapshot;
use tier::format::trailer::Trailer;
use tier::key::Key;
use tier::restore::tails::{Found, Reach, Tails};

use super::about;
use super::bucket::Tiers;
use super::log::show;
use crate::history::Inner;

impl Inner {
    /// A tail has only committed batches, and each committed pointer is restored or goes to a file.
    pub(super) fn check_tails(&mut self, tiers: &Tiers, objects: &BTreeMap<String, Bytes>) {
        if self.catalog.image.heads().all(|it| it.1.floor.is_none()) {
            return;
        }
        let newest = tiers.newest_snapshot(objects, &self.catalog.image);
        let Some((key, Some(image))) = newest.map(|it| (it.0, snapshot::decode(it.1.clone())))
        else {
            return;
        };
        let stamp_min = Tails::stamp_min(&image);
        let own = (objects.iter()).filter(|it| !tiers.custody.written.contains(it.0));
        let found = own.filter_map(|(name, bytes)| match Key::parse(name)? {
            Key::Shared(id) if id.space == key.space && id.stamp >= stamp_min => Some(Found {
                id,
                bytes: bytes.len() as u64,
                trailer: Some(Trailer::decode(bytes)?),
            }),
            _ => None,
        });
        let tails = Tails::of(key, &image, &Vec::from_iter(found), Reach::Newest);
        let is_sound = |inner: &mut Inner, at| {
            inner.catalog.image.head(at).is_some()
                && !inner.harmed(at).any
                && !inner.ledger.has_lost(&at)
        };
        for (&at, tail) in &tails.partitions {
            let start = self.log_start(at);
            if tail.batches.is_empty() || !is_sound(self, at) {
                continue;
            }
            *self.exercised.entry("tail-checked").or_default() += 1;
            let Some(register) = self.registers.get(&at) else {
                continue;
            };
            let wrong = tail.batches.iter().map(|it| *it.header()).find(|it| {
                it.base_offset.0 >= start
                    && register.committed_epoch(it.base_offset.0) != Some(it.leader_epoch.0)
            });
            self.judge.check("O7", wrong.is_none(), || {
                let _about = about::partition(at);
                format!(
                    "a restore gives {} {wrong:?}, which is not committed",
                    show(at)
                )
            });
        }
        for (&(at, offset, epoch), pointer) in &tiers.pointers {
            let (location, object) = (pointer.location, Part::shared(&pointer.location).key);
            let position = u64::from(location.block_position) + u64::from(location.position);
            let register = self.registers.get(&at);
            let is_stored = register.and_then(|it| it.committed_epoch(offset.0)) == Some(epoch.0)
                && location.space == key.space
                && objects.contains_key(&object.to_string());
            let is_kept = (tails.partitions.get(&at)).is_some_and(|it| offset.is_before(it.end))
                || (tails.undecided.iter())
                    .any(|it| it.object == object.id && it.range.contains(&position));
            let holds = is_kept || !is_stored || !is_sound(self, at);
            self.judge.check("O7", holds, || {
                let _about = about::record(at, offset.0);
                format!(
                    "a restore loses {} offset {offset}, which {object} has",
                    show(at)
                )
            });
        }
    }
}
