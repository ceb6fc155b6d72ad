//! Spreads units evenly and moves as few as possible. The assignors of all protocols use it.

use std::collections::BTreeSet;

/// Gives each unit to one of the `candidates`, and moves units until none of them could go to a
/// candidate with a load that is lower by two. Returns whether an owner has changed.
///
/// Members are indexes into `loads`, which already counts the units with an owner. `candidates` is
/// sorted and contains those owners. A member gives up its units with the highest `rank` first.
pub(crate) fn balance(
    owners: &mut [Option<usize>],
    candidates: &[usize],
    loads: &mut [usize],
    rank: impl Fn(usize) -> i32,
) -> bool {
    // With irregular subscriptions, there are thousands of calls, and few move anything.
    let least = candidates.iter().map(|it| loads[*it]).min().unwrap_or(0);
    if (owners.iter()).all(|it| it.is_some_and(|owner| loads[owner] <= least + 1)) {
        return false;
    }
    let mut held = vec![Vec::new(); candidates.len()];
    let mut free = Vec::new();
    for (unit, owner) in owners.iter().enumerate().rev() {
        match owner.and_then(|owner| candidates.binary_search(&owner).ok()) {
            Some(at) => held[at].push(unit),
            None => free.push(unit),
        }
    }
    for units in &mut held {
        units.sort_by_key(|unit| (rank(*unit), *unit));
    }
    let mut takers: BTreeSet<(usize, usize)> = candidates
        .iter()
        .map(|member| loads[*member])
        .zip(0..)
        .collect();
    let mut givers = takers.clone();
    givers.retain(|(_, at)| !held[*at].is_empty());
    let mut has_changed = false;
    while let Some((least, taker)) = takers.pop_first() {
        let unit = if let Some(unit) = free.pop() {
            unit
        } else if let Some((most, giver)) = givers.pop_last().filter(|(most, _)| *most > least + 1)
        {
            takers.remove(&(most, giver));
            takers.insert((most - 1, giver));
            if held[giver].len() > 1 {
                givers.insert((most - 1, giver));
            }
            loads[candidates[giver]] -= 1;
            held[giver].pop().expect("a giver holds a unit")
        } else {
            break;
        };
        givers.remove(&(least, taker));
        givers.insert((least + 1, taker));
        takers.insert((least + 1, taker));
        loads[candidates[taker]] += 1;
        held[taker].push(unit);
        owners[unit] = Some(candidates[taker]);
        has_changed = true;
    }
    has_changed
}
