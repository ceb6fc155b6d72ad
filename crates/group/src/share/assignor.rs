//! Gives each member a partition and each partition a member, evenly, and moves few of them.
//!
//! As with Kafka's `SimpleAssignor`, all partitions with the same subscribers have equally many
//! members: the number of those subscribers divided by the number of partitions, rounded up.

use std::collections::BTreeMap;

use metadata::Image;
use types::Uuid;

use super::Share;
use crate::incremental::balance::balance;
use crate::incremental::{Group, Targets, Units};

pub(crate) const ASSIGNOR: &str = "simple";

type Unit = (Uuid, i32);

pub(super) fn assign(group: &Group<Share>, image: &Image) -> Targets<Share> {
    let mut subscribers = BTreeMap::<_, Vec<usize>>::new();
    for (index, member) in group.members.values().enumerate() {
        for name in &member.subscribed_topic_names {
            subscribers.entry(name).or_default().push(index);
        }
    }
    let (topics, mut classes) = (group.state_topics(), BTreeMap::<_, Vec<Unit>>::new());
    for (name, members) in subscribers {
        if let Some(topic) = image.topic(name) {
            let units = topics.initialized(topic.id).map(|index| (topic.id, index));
            classes.entry(members).or_default().extend(units);
        }
    }
    let old: Vec<_> = group.members.keys().map(|id| group.target(id)).collect();
    let mut new = vec![Units::<Share>::new(); old.len()];
    for (members, mut units) in classes {
        units.sort_unstable();
        let held = |member: &usize| {
            let known = old[*member].iter();
            known
                .filter_map(|unit| units.binary_search(unit).ok())
                .collect()
        };
        let held: Vec<Vec<usize>> = members.iter().map(held).collect();
        let pairs = match units.len() {
            0 => continue,
            count if members.len() <= count => one_member_each(&held, count),
            count => several_members_each(&held, count),
        };
        for (member, unit) in pairs {
            new[members[member]].insert(units[unit]);
        }
    }
    group.members.keys().cloned().zip(new).collect()
}

/// `held` has the partitions of each member so far. Returns pairs of a member and a partition.
fn one_member_each(held: &[Vec<usize>], partitions: usize) -> Vec<(usize, usize)> {
    let mut owners = vec![None; partitions];
    for (member, units) in held.iter().enumerate() {
        units.iter().for_each(|unit| owners[*unit] = Some(member));
    }
    spread(owners, held.len()).into_iter().zip(0..).collect()
}

/// Each member gets a partition. Then those with too few members get one more, so that all are read
/// equally fast.
fn several_members_each(held: &[Vec<usize>], partitions: usize) -> Vec<(usize, usize)> {
    let firsts = spread(
        held.iter().map(|it| it.first().copied()).collect(),
        partitions,
    );
    let mut sizes = vec![0; partitions];
    firsts.iter().for_each(|unit| sizes[*unit] += 1);
    let mut pairs: Vec<_> = firsts.iter().copied().enumerate().collect();
    let mut has_second = vec![false; held.len()];
    for unit in (0..partitions).filter(|it| sizes[*it] < held.len().div_ceil(partitions)) {
        let free = (0..held.len()).filter(|it| !has_second[*it] && firsts[*it] != unit);
        if let Some(member) = free.min_by_key(|it| (!held[*it].contains(&unit), held[*it].len())) {
            has_second[member] = true;
            pairs.push((member, unit));
        }
    }
    pairs
}

/// Puts each item into one of `places`, evenly. It stays in its old place if possible.
fn spread(mut items: Vec<Option<usize>>, places: usize) -> Vec<usize> {
    let mut loads = vec![0; places];
    items.iter().flatten().for_each(|place| loads[*place] += 1);
    balance(&mut items, &Vec::from_iter(0..places), &mut loads, |_| 0);
    items.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_that_grows_and_shrinks_stays_even_and_moves_little() {
        for partitions in 1..12 {
            let mut held: Vec<Vec<usize>> = Vec::new();
            for members in (1..30).chain((1..29).rev()) {
                held.resize(members, Vec::new());
                let pairs = match members <= partitions {
                    true => one_member_each(&held, partitions),
                    false => several_members_each(&held, partitions),
                };
                let mut new = vec![Vec::new(); members];
                pairs
                    .iter()
                    .for_each(|(member, unit)| new[*member].push(*unit));
                new.iter_mut().for_each(|units| units.sort_unstable());
                for unit in 0..partitions {
                    let readers = new.iter().filter(|it| it.contains(&unit)).count();
                    assert_eq!(readers, members.div_ceil(partitions), "{new:?}");
                }
                let sizes = || new.iter().map(Vec::len);
                assert!(sizes().min() >= Some(1), "{new:?}");
                assert!(
                    sizes().max().unwrap() - sizes().min().unwrap() <= 1,
                    "{new:?}"
                );
                let is_moved =
                    |(old, new): (&Vec<_>, &Vec<_>)| !old.iter().any(|it| new.contains(it));
                let moved = held.iter().zip(&new).filter(|it| is_moved(*it)).count();
                assert!(moved <= 1 + partitions / 2, "{held:?} {new:?}");
                held = new;
            }
        }
    }
}
