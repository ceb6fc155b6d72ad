//! Gives members partitions that have a replica in their rack (KIP-881), so that reads stay there.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use protocol::Str;
use types::Uuid;

type Racks<'a> = BTreeSet<&'a Str>;

/// Bounds the search for partners in a cluster with very many racks.
const COMPARISONS_MAX: usize = 1_000_000;

pub(super) fn of_partition(image: &Image, (topic_id, index): (Uuid, i32)) -> Racks<'_> {
    let partition = image
        .topic_by_id(topic_id)
        .and_then(|topic| topic.partition(index));
    let replicas = partition
        .into_iter()
        .flat_map(|partition| partition.replicas.iter());
    replicas
        .filter_map(|id| image.broker(*id)?.rack.as_ref())
        .collect()
}

/// Swaps the owners of two partitions as long as that makes more partitions local. Swaps keep the
/// balance. Each owner must be subscribed to all of these partitions.
pub(super) fn localise(
    image: &Image,
    partitions: &[(Uuid, i32)],
    owners: &mut [usize],
    member_racks: &[Option<&Str>],
) {
    let racks: Vec<Racks<'_>> = partitions
        .iter()
        .map(|it| of_partition(image, *it))
        .collect();
    let is_local =
        |racks: &Racks<'_>, rack: Option<&Str>| rack.is_some_and(|rack| racks.contains(rack));
    // Partitions by the rack of their owner, and then by the racks of their replicas.
    let mut places: BTreeMap<Option<&Str>, BTreeMap<&Racks<'_>, BTreeSet<usize>>> = BTreeMap::new();
    for (unit, owner) in owners.iter().enumerate() {
        places
            .entry(member_racks[*owner])
            .or_default()
            .entry(&racks[unit])
            .or_default()
            .insert(unit);
    }
    let (mut has_changed, mut comparisons) = (true, 0);
    while std::mem::take(&mut has_changed) {
        for unit in 0..owners.len() {
            let here = member_racks[owners[unit]];
            if is_local(&racks[unit], here) || comparisons > COMPARISONS_MAX {
                continue;
            }
            let partners = racks[unit].iter().flat_map(|rack| {
                let there = Some(*rack);
                places
                    .get(&there)
                    .into_iter()
                    .flatten()
                    .filter_map(move |(racks, units)| {
                        let gain =
                            i8::from(is_local(racks, here)) - i8::from(is_local(racks, there));
                        Some((gain, *units.first()?, there))
                    })
            });
            if let Some((0.., partner, there)) = partners.inspect(|_| comparisons += 1).max() {
                for (unit, from, to) in [(unit, here, there), (partner, there, here)] {
                    places
                        .entry(from)
                        .or_default()
                        .entry(&racks[unit])
                        .or_default()
                        .remove(&unit);
                    places
                        .entry(to)
                        .or_default()
                        .entry(&racks[unit])
                        .or_default()
                        .insert(unit);
                }
                owners.swap(unit, partner);
                has_changed = true;
            }
        }
    }
}
