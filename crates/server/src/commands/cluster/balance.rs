//! Spreads the replicas and the leaders of a topic evenly over the running nodes.

use std::collections::BTreeMap;

use super::placement::Broker;

/// A replica moves if that makes its topic more even, or the cluster without making the topic less
/// so. No partition ends up in fewer racks.
pub(super) fn balance(partitions: &mut [Vec<i32>], brokers: &mut [Broker]) {
    let held = |broker: &Broker| {
        partitions
            .iter()
            .filter(|it| it.contains(&broker.id))
            .count()
    };
    let mut held: Vec<usize> = brokers.iter().map(held).collect();
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for replicas in &mut *partitions {
            let Some((from, to)) = best_move(replicas, brokers, &held) else {
                continue;
            };
            replicas.retain(|id| *id != brokers[from].id);
            replicas.push(brokers[to].id);
            held[from] -= 1;
            held[to] += 1;
            brokers[from].replicas = brokers[from].replicas.saturating_sub(1);
            brokers[to].replicas += 1;
            has_changed = true;
        }
    }
    spread_leaders(partitions);
}

/// Two places in `brokers`. `held` counts their replicas of this topic.
fn best_move(replicas: &[i32], brokers: &[Broker], held: &[usize]) -> Option<(usize, usize)> {
    let (inside, outside): (Vec<_>, Vec<_>) =
        (0..brokers.len()).partition(|at| replicas.contains(&brokers[*at].id));
    let load = |at: usize| (held[at], brokers[at].replicas);
    let is_better = |&(from, to): &(usize, usize)| {
        let shares_rack = |at: usize| {
            inside
                .iter()
                .any(|it| *it != from && brokers[*it].rack == brokers[at].rack)
        };
        brokers[from].is_able
            && brokers[to].is_able
            && (held[to] + 1, brokers[to].replicas + 1) < load(from)
            && (shares_rack(from) || !shares_rack(to))
    };
    let moves = inside
        .iter()
        .flat_map(|from| outside.iter().map(|to| (*from, *to)));
    moves
        .filter(is_better)
        .max_by_key(|(from, to)| (load(*from), std::cmp::Reverse(load(*to))))
}

/// The first replica of a partition is its preferred leader.
fn spread_leaders(partitions: &mut [Vec<i32>]) {
    let mut leads: BTreeMap<i32, usize> = BTreeMap::new();
    for (at, id) in partitions.iter().flat_map(|it| it.iter().enumerate()) {
        *leads.entry(*id).or_default() += usize::from(at == 0);
    }
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for replicas in &mut *partitions {
            let best = (0..replicas.len()).min_by_key(|at| leads[&replicas[*at]]);
            if let Some(best) = best.filter(|at| leads[&replicas[*at]] + 1 < leads[&replicas[0]]) {
                *leads.entry(replicas[0]).or_default() -= 1;
                *leads.entry(replicas[best]).or_default() += 1;
                replicas.swap(0, best);
                has_changed = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas and leaders of each node, after a fourth has joined three.
    fn grown(racks: [&str; 4]) -> [(usize, usize); 4] {
        let broker = |(id, rack): (i32, &str)| Broker {
            id,
            rack: Some(rack.to_owned()),
            is_able: true,
            replicas: if id == 4 { 0 } else { 12 },
        };
        let mut brokers: Vec<_> = (1..).zip(racks).map(broker).collect();
        let mut partitions = vec![vec![1, 2, 3]; 12];
        balance(&mut partitions, &mut brokers);
        let mut again = partitions.clone();
        balance(&mut again, &mut brokers);
        assert_eq!(again, partitions);
        [1, 2, 3, 4].map(|id| {
            let own = partitions.iter().filter(|it| it.contains(&id));
            (own.clone().count(), own.filter(|it| it[0] == id).count())
        })
    }

    #[test]
    fn a_new_node_gets_its_share_within_the_racks() {
        assert_eq!(grown(["a"; 4]), [(9, 3); 4]);
        assert_eq!(grown(["a", "b", "c", "c"]).map(|it| it.0), [12, 12, 6, 6]);
    }
}
