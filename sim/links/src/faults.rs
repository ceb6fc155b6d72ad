//! What happens to the two clusters. Each fault ends by itself, but several can overlap.

use std::time::Duration;

use rand_core::Rng;
use world::{NodeId, World};

use crate::ambush::Ambush;
use crate::board::{Blow, Shared, Stage};
use crate::sites::Sites;
use crate::{Ending, Verdict};

const STEP_MS: u64 = 10;
/// The storm ends then, even if the operator is not done.
const STORM_MS_MAX: u64 = 70_000;
/// Drills take longer, and their blows must still land.
const DRILLS_MS_MAX: u64 = 600_000;
const MS: u64 = 1_000_000;

/// Runs faults until the topics have been switched for some seconds.
pub(crate) fn storm(sites: &mut Sites, board: &Shared) -> Verdict {
    let mut rng = sites.world.stream("faults", 0);
    let mut below = |bound: u64| rng.next_u64() % bound;
    let (mut apart, mut dead, mut down) = (false, Vec::new(), Vec::new());
    let (mut next_ms, rest_ms, mut snapshot) = (4_000, 1_000 << below(4), None);
    let limit_ms = match sites.plan.ending {
        Ending::Drills => DRILLS_MS_MAX,
        _ => STORM_MS_MAX,
    };
    // No ambush comes before the last strike has ended.
    let (ambush, mut struck_until_ms) = (Ambush::default(), next_ms);
    if sites.plan.has_ambushes {
        ambush.watch(&mut sites.world, STEP_MS * MS);
    }
    for now_ms in (0..limit_ms).step_by(STEP_MS as usize) {
        sites.run_for(Duration::from_millis(STEP_MS))?;
        let mut board = board.lock();
        if board.stage == Stage::Quiet || board.violation.is_some() {
            break;
        }
        if std::mem::take(&mut board.has_new_phase) && below(3) == 0 {
            next_ms = now_ms + (below(100) << below(5));
        }
        let blow = board.blow.take();
        drop(board);
        match blow {
            Some(Blow::CutSites) => apart = true,
            Some(Blow::JoinSites) => {
                apart = false;
                each_pair(&sites.source, &sites.target, |from, to| {
                    sites.world.free_link(from, to)
                });
            }
            Some(Blow::KillSource) => dead.clone_from(&sites.source),
            Some(Blow::ReviveSource) => down.extend(dead.drain(..).map(|it| (now_ms, it))),
            Some(Blow::RestartSourceWithoutPower | Blow::SnapshotSource | Blow::RestoreSource) => {
                let (world, node) = (&mut sites.world, sites.source[0]);
                if world.is_running(node) {
                    // After a kill, the clients are back at once.
                    match sites.plan.is_restored {
                        true => world.kill(node),
                        false => world.lose_power(node),
                    }
                    down.push((now_ms + 200, node));
                }
                if blow == Some(Blow::SnapshotSource) {
                    snapshot = Some(world.snapshot_disk(node));
                } else if let Some(restore) = snapshot.take() {
                    restore(world);
                }
            }
            None => {}
        }
        if apart {
            each_pair(&sites.source, &sites.target, |from, to| {
                sites.world.cut_link(from, to)
            });
        }
        for (_, node) in down.extract_if(.., |(until_ms, _)| *until_ms <= now_ms) {
            if !sites.world.is_running(node) {
                sites.world.start(node);
            }
        }
        for node in &dead {
            if sites.world.is_running(*node) {
                sites.world.lose_power(*node);
            }
        }
        // The end of another cut would join the sites for a moment.
        let is_calm = sites.plan.ending == Ending::Deletion
            || sites.plan.is_restored && apart
            || now_ms > 2 * STORM_MS_MAX;
        let held = ambush.take_held();
        if (now_ms >= next_ms || held.is_some()) && !is_calm {
            let ms = 50 + (below(1_000) << below(4));
            let node = held.unwrap_or_else(|| victim(sites, &mut below));
            down.extend(strike(sites, node, ms, &mut below).map(|it| (now_ms + ms, it)));
            struck_until_ms = now_ms + ms;
            next_ms = struck_until_ms + below(rest_ms);
        }
        let exposed = [&sites.target, &sites.source].into_iter();
        let exposed = exposed.take(if spares_source(sites) { 1 } else { 2 });
        let exposed = exposed.filter(|_| now_ms >= struck_until_ms && !is_calm);
        ambush.aim_at(exposed.flatten().copied().collect());
    }
    ambush.aim_at(Vec::new());
    Ok(())
}

fn spares_source(sites: &Sites) -> bool {
    sites.plan.spares_source || sites.plan.is_restored
}

fn victim(sites: &Sites, below: &mut impl FnMut(u64) -> u64) -> NodeId {
    let site = match spares_source(sites) || below(2) == 0 {
        true => &sites.target,
        false => &sites.source,
    };
    site[below(site.len() as u64) as usize]
}

/// Returns the node if it has stopped it.
fn strike(
    sites: &mut Sites,
    node: NodeId,
    ms: u64,
    below: &mut impl FnMut(u64) -> u64,
) -> Option<NodeId> {
    let (own, other) = match sites.target.contains(&node) {
        true => (&sites.target, &sites.source),
        false => (&sites.source, &sites.target),
    };
    let world = &mut sites.world;
    let peers = Vec::from_iter(own.iter().copied().filter(|it| *it != node));
    match below(10) {
        _ if !world.is_running(node) => {}
        0..2 => world.kill(node),
        2..4 => world.lose_power(node),
        4..6 => world.pause(node, ms * MS, below(2) == 0),
        // It still has its clients, but its metadata get old.
        6..8 => cut_for(world, vec![node], peers, ms),
        8 => cut_for(world, vec![node], other.clone(), ms),
        _ => cut_for(world, own.clone(), other.clone(), ms),
    }
    Some(node).filter(|it| !world.is_running(*it))
}

fn cut_for(world: &mut World, some: Vec<NodeId>, others: Vec<NodeId>, ms: u64) {
    each_pair(&some, &others, |from, to| world.cut_link(from, to));
    world.at(world.now_ns() + ms * MS, move |world| {
        each_pair(&some, &others, |from, to| world.free_link(from, to));
    });
}

fn each_pair(some: &[NodeId], others: &[NodeId], mut act: impl FnMut(NodeId, NodeId)) {
    for (a, b) in some
        .iter()
        .flat_map(|a| others.iter().map(move |b| (*a, *b)))
    {
        act(a, b);
        act(b, a);
    }
}
