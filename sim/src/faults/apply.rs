//! Makes a fault happen.

use std::collections::BTreeMap;

use world::{AfterFailure, NodeId, World};

use super::process::{DiskIn, Server};
use super::supervisor::Site;
use super::{AfterSync, Direction, Fault, Planned, disks, files, links};
use crate::history::partition_of;
use crate::recording::{What, note};

const MS: u64 = 1_000_000;

/// Applies a fault. Faults with an immediate effect are counted here, if there was a running
/// process. Others are counted by the simulated environment when they have an effect.
pub fn apply(world: &mut World, site: &Site, planned: &Planned) {
    let (fault, hit) = (&planned.fault, site.resolve(&planned.on));
    tracing::info!(nodes = ?hit.iter().map(|server| server.id.0).collect::<Vec<_>>(), "{fault:?}");
    record(world, site, fault, &hit);
    let mut others: Vec<_> = site.servers.iter().map(|server| server.machine).collect();
    others.retain(|other| hit.iter().all(|server| server.machine != *other));
    match *fault {
        Fault::KillClient { client, down_ms } => {
            world.kill(site.client(client));
            site.keep_down(world, site.client(client), down_ms);
        }
        Fault::PauseClient { client, ms } => world.pause(site.client(client), ms * MS, true),
        Fault::Partition {
            client,
            ms,
            to_broker,
            from_broker,
        } => {
            let direction = match (to_broker, from_broker) {
                (true, true) => Direction::Both,
                (true, false) => Direction::In,
                (false, true) => Direction::Out,
                (false, false) => return,
            };
            links::cut(
                world,
                site,
                links::between(&hit, &[site.client(client)], direction),
                ms,
            );
        }
        Fault::Isolate {
            ms,
            direction,
            from_clients,
        } => {
            others.extend(site.clients().iter().filter(|_| from_clients));
            links::cut(world, site, links::between(&hit, &others, direction), ms);
        }
        Fault::CutLink {
            ms,
            direction,
            peer,
        } => {
            let peer = others.into_iter().cycle().nth(peer);
            links::cut(
                world,
                site,
                links::between(&hit, peer.as_slice(), direction),
                ms,
            );
        }
        Fault::Flap {
            times,
            down_ms,
            up_ms,
        } => {
            let links = links::between(&hit, &others, Direction::Both);
            links::flap(world, site, links, times, down_ms, up_ms);
        }
        Fault::MuteUntilReplaced => {
            let links = links::between(&hit, &others, Direction::Out);
            links::cut_until_replaced(world, site, links, links::leader_changes(site));
        }
        Fault::Ambush(ref ambush) => return site.lay_ambush(ambush.clone(), &hit),
        Fault::RollingRestart { down_ms } => roll(world, site, hit, down_ms),
        _ => {
            for server in &hit {
                hit_node(world, site, server, fault);
            }
            return;
        }
    }
    site.history.exercised(fault.name());
}

fn record(world: &World, site: &Site, fault: &Fault, hit: &[Server]) {
    let machines = match *fault {
        // It is recorded when its cue comes.
        Fault::Ambush(_) => Vec::new(),
        Fault::Partition {
            to_broker: false,
            from_broker: false,
            ..
        } => Vec::new(),
        Fault::KillClient { client, .. } | Fault::PauseClient { client, .. } => {
            vec![site.client(client)]
        }
        _ => hit.iter().map(|server| server.machine).collect(),
    };
    for machine in machines {
        let what = || What::Fault(fault.name(), fault.to_string());
        note(world.now_ns(), Some(machine.index()), what);
    }
}

fn hit_node(world: &mut World, site: &Site, server: &Server, fault: &Fault) {
    let (machine, mut name) = (server.machine, fault.name());
    let was_running = world.is_running(machine);
    match *fault {
        Fault::Kill { down_ms } => site.crash(world, server, false, down_ms),
        Fault::PowerLoss { down_ms } => site.crash(world, server, true, down_ms),
        Fault::LostSectors { down_ms } => {
            files::lose_power_and_some_sectors(world, machine);
            site.crash(world, server, true, down_ms);
        }
        Fault::LostNames { down_ms } => {
            world.lose_power_keeping(machine, |it| !matches!(it, world::Piece::Name { .. }));
            site.crash(world, server, true, down_ms);
        }
        Fault::SlowBoot {
            down_ms,
            factor,
            ms,
        } => {
            site.crash(world, server, true, down_ms);
            world.slow_disk(machine, factor, (down_ms + ms) * MS);
        }
        Fault::CrashLoop {
            times,
            up_ms,
            power,
        } => return crash_loop(world, site, server.clone(), times, up_ms, power),
        Fault::CleanRestart {
            down_ms,
            patience_ms,
        } => site.stop_cleanly(world, server, patience_ms, down_ms),
        Fault::Pause { ms, clock_goes_on } => world.pause(machine, ms * MS, clock_goes_on),
        Fault::HoldBack { ms } => world.hold_back(machine, ms * MS),
        // A cluster needs all its nodes once: to be founded, and to place replicas.
        Fault::ReplaceDisk { .. } | Fault::LoseNode
            if !site.servers.iter().all(|it| it.state().has_served) =>
        {
            return;
        }
        Fault::ReplaceDisk { down_ms } => site.replace_disk(world, server, down_ms),
        Fault::LoseLog { down_ms, log } => {
            site.crash(world, server, false, down_ms);
            return lose_log(world, site, server, log);
        }
        Fault::LoseNode => {
            site.replace_disk(world, server, 0);
            server.state().is_lost = true;
        }
        Fault::WallJump { by_ms } => {
            name = if by_ms < 0 {
                "wall-jump-back"
            } else {
                "wall-jump-forward"
            };
            site.jump_wall(world, server, by_ms);
        }
        Fault::ClockRate { ppm } => return world.set_clock_rate(machine, ppm),
        _ => return hit_disk(world, site, server, fault),
    }
    if was_running {
        site.history.exercised(name);
    }
}

fn hit_disk(world: &mut World, site: &Site, server: &Server, fault: &Fault) {
    match fault {
        Fault::SlowDisk { .. } | Fault::StallDisk { .. } => {}
        Fault::NoSpace { .. }
        | Fault::NoSpaceIn { .. }
        | Fault::DiskFull { .. }
        | Fault::DiskFullForGood { .. } => site.history.disk_may_be_full(server.id),
        _ => site.history.disk_may_fail(server.id),
    }
    let machine = server.machine;
    match *fault {
        Fault::ForeignDisk { ms, .. } | Fault::EmptyDisk { ms } => {
            disks::put_in(world, site, server, fault, ms)
        }
        Fault::FailSync { after } => {
            let after = match after {
                AfterSync::Dropped => AfterFailure::Dropped,
                AfterSync::Kept => AfterFailure::KeptUntilEvicted,
                AfterSync::Dirty => AfterFailure::Dirty,
            };
            world.fail_next_sync(machine, after);
        }
        Fault::IoErrors { reads, writes } => world.fail_next_calls(machine, reads, writes),
        Fault::NoSpace { calls } => world.deny_space(machine, calls),
        Fault::DiskFull { ms, bytes_left } => {
            world.set_free_bytes(machine, bytes_left);
            let server = server.clone();
            world.at(world.now_ns() + ms * MS, move |world| {
                // The full disk may be in another machine now.
                for machine in server.state().spare.into_iter().chain([machine]) {
                    world.set_free_bytes(machine, 8 << 30);
                }
            });
        }
        Fault::DiskFullForGood { bytes_left } => fill_for_good(world, site, machine, bytes_left),
        Fault::SlowDisk { factor, ms } => world.slow_disk(machine, factor, ms * MS),
        Fault::StallDisk { ms } => world.stall_disk(machine, ms * MS),
        Fault::BitRot => {
            let harm = world.rot_a_bit(machine);
            tracing::info!(?harm);
        }
        Fault::LatentSector => {
            let harm = world.lose_a_sector(machine);
            tracing::info!(?harm);
        }
        Fault::Misdirect => world.misdirect_next_write(machine),
        Fault::StaleReads => world.stale_reads_after_next_write(machine),
        Fault::NoSpaceIn { ref topic } => world.deny_space_in(machine, [topic, ".log"]),
        _ => damage_files(world, site, server, fault),
    }
}

fn damage_files(world: &mut World, site: &Site, server: &Server, fault: &Fault) {
    match *fault {
        Fault::DamagedEnd { power, down_ms, .. } => site.crash(world, server, power, down_ms),
        Fault::DamagedEpoch { down_ms } => {
            world.lose_power_keeping(server.machine, |_| true);
            site.crash(world, server, true, down_ms);
        }
        Fault::DamagedFile { down_ms, .. } | Fault::DamagedReplay { down_ms, .. } => {
            site.crash(world, server, false, down_ms)
        }
        Fault::MisplacedBlock { down_ms } => site.crash(world, server, true, down_ms),
        _ => {}
    }
    if server.state().disk_in != DiskIn::Own {
        return;
    }
    let machine = server.machine;
    let has_hit = match *fault {
        Fault::DamagedEnd {
            unreadable,
            log,
            back,
            ..
        } => files::damage_end(world, machine, (log, back), unreadable),
        Fault::DamagedFile {
            ref ending,
            unreadable,
            ..
        } => files::damage_newest(world, machine, ending, unreadable),
        Fault::DamagedEpoch { .. } => files::damage_epoch(world, machine),
        Fault::DamagedReplay { unreadable, .. } => files::damage_replay(world, machine, unreadable),
        Fault::MisplacedBlock { .. } => files::misplace_block(world, machine),
        Fault::MisplacedStart => files::misplace_start(world, machine),
        Fault::MisplacedState => files::misplace_state(world, machine),
        _ => unreachable!("{fault:?} is not a fault of a disk"),
    };
    if has_hit {
        site.history.exercised(fault.name());
    }
}

/// Restarts the nodes that are `left`, each when all nodes serve.
fn roll(world: &mut World, site: &Site, mut left: Vec<Server>, down_ms: u64) {
    if site.not_serving().is_empty() {
        let Some(server) = left.pop() else { return };
        site.stop_cleanly(world, &server, 5_000, down_ms);
    }
    site.later(world, 50, move |world, site| {
        roll(world, site, left, down_ms)
    });
}

fn lose_log(world: &mut World, site: &Site, server: &Server, log: usize) {
    let load = site.history.topics().into_iter();
    let mut topics: Vec<_> = load.map(|it| (it.name, it.id, it.partitions)).collect();
    for name in crate::workloads::pipeline::TARGETS {
        let id = site
            .history
            .lock()
            .catalog
            .image
            .topic(name)
            .map(|it| it.id);
        topics.extend(id.map(|id| (name.to_owned(), id, 1)));
    }
    let all = topics
        .iter()
        .flat_map(|(name, id, count)| (0..*count).map(move |index| (name, *id, index)));
    if let Some((name, id, index)) = all.cycle().nth(log)
        && world.lose_directory(server.machine, format!("/data/{name}-{index}").as_ref())
    {
        site.history.wiped(server.id, Some(partition_of(id, index)));
        site.history.exercised("lose-log");
    }
}

/// The smallest amount of data that clients must be able to delete before the disk is filled, in
/// bytes. It must be more than the reserve.
const DELETABLE_MIN: u64 = 1 << 20;

/// Fills the disk as soon as the closed segments of the load are large enough.
fn fill_for_good(world: &mut World, site: &Site, machine: NodeId, bytes_left: u64) {
    let segments: BTreeMap<String, u64> = (world.files(machine).into_iter())
        .filter(|(path, _)| path.starts_with("/data/load-") && path.ends_with(".log"))
        .collect();
    let dir_of = |path: &str| path.rsplit_once('/').map(|(dir, _)| dir.to_owned());
    let closed = segments.iter().zip(segments.keys().skip(1));
    // The last segment of each directory is still being written.
    let deletable: u64 = closed
        .filter(|((path, _), next)| dir_of(path) == dir_of(next))
        .map(|((_, bytes), _)| bytes)
        .sum();
    if deletable >= DELETABLE_MIN {
        site.history.exercised("disk-full-for-good");
        world.set_free_bytes(machine, bytes_left);
        return;
    }
    site.later(world, 50, move |world, site| {
        fill_for_good(world, site, machine, bytes_left)
    });
}

/// Crashes the node now, and again soon after each start. It counts as a crash loop from the
/// second crash on.
fn crash_loop(world: &mut World, site: &Site, server: Server, times: u32, up_ms: u64, power: bool) {
    let machine = server.machine;
    site.crash(world, &server, power, 1);
    // A service manager restarts a program at once, unlike the supervisor.
    site.later(world, 1, move |world, site| {
        site.start_if_due(world, machine)
    });
    if times > 1 {
        site.later(world, 1 + up_ms, move |world, site| {
            if world.is_running(machine) {
                site.history.exercised("crash-loop");
            }
            crash_loop(world, site, server, times - 1, up_ms, power);
        });
    }
}
