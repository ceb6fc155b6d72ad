//! Turns a scenario into the settings of the nodes and of the simulated environment.

use broker::{BrokerConfig, ClusterConfig, Limits, ListenerConfig, Roles};
use env::OpenMode;
use types::BrokerId;
use world::objects::BucketProfile;
use world::{Damage, Profile, World};

use crate::faults::ambush::Cue;
use crate::faults::kinds::{DiskFull, StallDisk};
use crate::faults::{Fault, Planned, Target};
use crate::history::Redundancy;
use crate::oracles::elections::deposed_max;
use crate::scenario::{Bucket, Cluster, Operation, Role, Scenario, node_id};

const MS: u64 = 1_000_000;
/// The cluster id in the nodes' settings, if they have one.
pub const CLUSTER: &str = "wcHBwcHBwcHBwcHBwcHBwQ";
/// The port for clients and brokers.
pub const PORT: u16 = 9092;
/// The log directories. They are on the same disk.
pub(crate) const LOG_DIRS: [&str; 2] = ["/data", "/more"];
const LISTENER: (&str, u16) = ("PLAINTEXT", PORT);

/// The name of a node's machine.
#[must_use]
pub fn host_of(id: BrokerId) -> String {
    format!("node-{}", id.0)
}

/// The name and the port of the listener that serves the quorum.
pub(crate) fn quorum_listener(cluster: &Cluster) -> (&'static str, u16) {
    if cluster.controller_listener {
        ("CONTROLLER", 9093)
    } else {
        LISTENER
    }
}

/// Whether the disk will be full until records are deleted.
pub(crate) fn has_full_disk(scenario: &Scenario) -> bool {
    scenario.plans(|fault| matches!(fault, Fault::DiskFullForGood(_)))
}

/// The other nodes have time to take over from a disk that hangs for so long.
pub(crate) const HANG_MS: u64 = 24_000;
/// The same for links that are broken.
pub(crate) const BROKEN_MS: u64 = 45_000;
/// Before that, logs can still be opening, or outside their ISRs.
pub(crate) const HANG_FROM_MS: u64 = 3_000;

/// Whether only one broker has faults that last to the end, and they leave enough replicas.
pub(crate) fn has_one_bad_broker(scenario: &Scenario) -> bool {
    let (cluster, world) = (&scenario.cluster, &scenario.world);
    (has_one_bad_disk(scenario) || has_broken_links(scenario))
        && cluster.replicas() > cluster.min_isr()
        && scenario.warm_up_ms >= 10_000
        && scenario.operator.is_none()
        && !(world.network || world.disk_errors || world.disk_slow || world.damage)
}

/// All links break at the same time, and their broker is no voter. A broker may be down until then.
fn has_broken_links(scenario: &Scenario) -> bool {
    let cluster = &scenario.cluster;
    let (kills, cuts): (Vec<_>, Vec<_>) =
        (scenario.faults.iter()).partition(|it| matches!(it.fault, Fault::Kill(_)));
    let Some(first) = cuts.first() else {
        return false;
    };
    let lasts = |it: &Planned| {
        matches!(it.fault, Fault::CutLink(cut) if (BROKEN_MS..=cut.ms).contains(&scenario.storm_ms))
            && (&it.on, it.at_ms) == (&first.on, first.at_ms)
    };
    let is_over = |it: &Planned| {
        matches!(it.fault, Fault::Kill(kill) if kill.down_ms <= first.at_ms) && it.at_ms == 0
    };
    let hits_a_broker = |fault: &Planned| {
        (cluster.nodes.iter().enumerate()).any(|(index, it)| {
            it.role == Role::Broker && fault.on == Target::Nodes(vec![node_id(index).0])
        })
    };
    cuts.iter().copied().all(lasts)
        && kills.len() <= 1
        && kills.into_iter().all(is_over)
        && scenario.faults.iter().all(hits_a_broker)
        && first.at_ms >= HANG_FROM_MS
        && cluster.replicas() >= 3
}

/// The disk is full or hangs.
fn has_one_bad_disk(scenario: &Scenario) -> bool {
    let cluster = &scenario.cluster;
    let [
        Planned {
            on: Target::Leader(_),
            fault,
            at_ms,
        },
    ] = &scenario.faults[..]
    else {
        return false;
    };
    let (ms, ms_min) = match *fault {
        Fault::DiskFull(DiskFull { ms, .. }) => (ms, 10_000),
        Fault::StallDisk(StallDisk { ms })
            if cluster.founders().len() >= 3 && *at_ms >= HANG_FROM_MS =>
        {
            (ms, HANG_MS)
        }
        _ => return false,
    };
    (ms_min..=ms).contains(&scenario.storm_ms)
}

pub(crate) fn removes_voters(scenario: &Scenario) -> bool {
    (scenario.operator.iter().flat_map(|it| &it.operations))
        .any(|it| matches!(it, Operation::ChangeVoters | Operation::ShrinkQuorum))
}

pub(crate) fn redundancy(scenario: &Scenario) -> Redundancy {
    let cluster = &scenario.cluster;
    // A voter with a new disk is removed before it is added again.
    let replaces_a_voter =
        scenario.world.damage || scenario.plans(|fault| matches!(fault, Fault::ReplaceDisk(_)));
    let voters = if removes_voters(scenario) {
        1
    } else {
        cluster.founders().len() - usize::from(replaces_a_voter)
    };
    Redundancy {
        min_isr: cluster.min_isr(),
        majority: voters / 2 + 1,
        covers_damage: cluster.survives_a_disk(),
        has_log_dirs: cluster.second_log_dir,
        has_journal_copies: cluster.number(crate::scenario::JOURNAL_COPIES) == Some(2),
    }
}

fn cluster_config(cluster: &Cluster, role: Role) -> ClusterConfig {
    if cluster.nodes.len() == 1 {
        return ClusterConfig::default();
    }
    let (name, port) = quorum_listener(cluster);
    let founders = cluster
        .founders()
        .into_iter()
        .map(|id| (id, (host_of(id), port)));
    let mut config = ClusterConfig {
        roles: match role {
            Role::Combined | Role::Joiner => Roles::Combined,
            Role::Controller => Roles::Controller,
            Role::Broker => Roles::Broker,
        },
        controller_listener: cluster.controller_listener.then(|| name.to_owned()),
        ..ClusterConfig::default()
    };
    if role == Role::Joiner {
        config.bootstrap_servers = founders.map(|(_, address)| address).collect();
        config.auto_join = true;
    } else {
        config.voters = founders.collect();
    }
    config
}

pub(crate) fn broker_config(scenario: &Scenario, index: usize) -> BrokerConfig {
    let cluster = &scenario.cluster;
    let (node_id, node) = (node_id(index), &cluster.nodes[index]);
    let mut listeners = Vec::new();
    listeners.extend((node.role != Role::Controller).then_some(LISTENER));
    listeners.extend((node.role != Role::Broker).then(|| quorum_listener(cluster)));
    listeners.dedup();
    let listener = |(name, port): (&str, u16)| ListenerConfig {
        name: name.to_owned(),
        host: "0.0.0.0".to_owned(),
        port,
        advertised: Some((host_of(node_id), port)),
    };
    // A single node can detect the disk of another cluster only if its settings have the id.
    let has_id = (cluster.nodes.len() > 1 && node.role != Role::Joiner)
        || scenario.plans(|fault| matches!(fault, Fault::ForeignDisk(_)));
    let security = scenario.tenants.as_ref().map(|it| it.security(&listeners));
    let usual = Limits::default();
    BrokerConfig {
        observer: None,
        node_id,
        cluster: cluster_config(cluster, node.role),
        rack: node.rack.clone(),
        listeners: listeners.into_iter().map(listener).collect(),
        cluster_id: has_id.then(|| CLUSTER.parse().expect("the text of an id")),
        log_dir: LOG_DIRS[0].into(),
        features: if cluster.begins_old {
            &metadata::features::SUPPORTED[..1]
        } else {
            metadata::features::SUPPORTED
        },
        more_log_dirs: cluster
            .second_log_dir
            .then(|| LOG_DIRS[1].into())
            .into_iter()
            .collect(),
        objects: None,
        shards: cluster.shards,
        security: security.unwrap_or_default(),
        open_mode: if cluster.direct {
            OpenMode::Direct
        } else {
            OpenMode::Buffered
        },
        limits: Limits {
            in_flight_max: cluster.in_flight_max,
            fetch_sessions_max: cluster.fetch_sessions_max,
            queued_request_bytes_max: cluster.queued_bytes_max,
            request_bytes_max: cluster.queued_bytes_max,
            disk_reserve_bytes: if has_full_disk(scenario) {
                512 << 10
            } else {
                1 << 20
            },
            believes_clock: scenario.last_jump_ms != 0,
            journal_bytes: cluster.journal_bytes,
            journal_bytes_max: cluster.journal_bytes_max,
            segment_bytes_max: cluster.segment_bytes_max,
            read_ahead_piece_bytes: 4 << 10,
            fetch_bytes_max: (cluster.number("fetch.max.bytes")).unwrap_or(usual.fetch_bytes_max),
            connection_idle_ms_max: (cluster.number("connections.max.idle.ms"))
                .map_or(usual.connection_idle_ms_max, |ms| ms as i64),
            open_files: broker::OpenFiles {
                connections: 10_000,
                logs: cluster.open_files_max.unwrap_or(10_000),
            },
            ..usual
        },
        static_configs: cluster.configs.clone(),
    }
}

pub(crate) fn bucket_profile(world: &World, bucket: &Bucket) -> BucketProfile {
    let mut profile = match bucket.faults {
        true => BucketProfile::swarm(&mut world.stream("bucket profile", 0)),
        false => BucketProfile::calm(),
    };
    // A run has only some hundred requests.
    for ppm in [
        &mut profile.damaged_read_ppm,
        &mut profile.short_read_ppm,
        &mut profile.stale_listing_ppm,
        &mut profile.partial_delete_ppm,
        &mut profile.late_write_ppm,
    ] {
        *ppm = (*ppm * 5).min(100_000);
    }
    profile.latency_ns = bucket.latency_ms.max(1) * MS;
    // A write that is on its way when the faults end must arrive in time for the last sweep.
    profile.delay_ns_max = profile.delay_ns_max.min(8_000 * MS).max(profile.latency_ns);
    profile.page_objects_max = profile.page_objects_max.max(10);
    profile
}

/// The settings of the simulated environment, with the faults that the scenario allows.
pub(crate) fn profile(scenario: &Scenario) -> Profile {
    let allowed = &scenario.world;
    let damage = if allowed.damage {
        Damage::Reported
    } else {
        Damage::None
    };
    let (calm, mut profile) = (Profile::calm(), Profile::stormy(scenario.schedule, damage));
    if allowed.network {
        // A run is short, so very small windows on slow connections would show nothing.
        let network = &mut profile.network;
        network.window.start = network.window.start.max(4_096);
        network.window.end = network.window.end.max(8_192);
        network.stall_ns_max = network.stall_ns_max.min(10_000 * MS);
        network.connect_timeout_ns = network.connect_timeout_ns.min(10_000 * MS);
        network.retransmit_ns = 2_000 * MS..10_000 * MS;
    } else {
        profile.network = calm.network;
    }
    if !allowed.disk_errors {
        let disk = &mut profile.disk;
        for chance in [
            &mut disk.read_error_ppm,
            &mut disk.write_error_ppm,
            &mut disk.sync_error_ppm,
            &mut disk.no_space_ppm,
        ] {
            *chance = 0;
        }
    }
    if !allowed.disk_slow {
        let disk = &mut profile.disk;
        (disk.slow_ppm, disk.stall_ppm) = (0, 0);
    }
    if scenario.pipeline.is_some() {
        // A transaction needs dozens of syncs within a timeout of a second, and each hundredth sync
        // of a healthy disk takes up to 100 times as long (seed 0x1b03f).
        // It needs several times as many if the coordinators' logs roll with each batch (seed 0x5f623b2).
        let segment_bytes = scenario.knobs.get("bytes of an internal segment");
        let rolls = segment_bytes.is_some_and(|bytes| *bytes < 1_000);
        profile.disk.sync_ns = profile.disk.sync_ns.min(if rolls { MS } else { 4 * MS });
    }
    if scenario.plans(|it| matches!(it, Fault::Ambush(it) if matches!(it.cue, Cue::Sync(_)))) {
        // A start needs dozens of syncs, and the node must do some work between its many crashes.
        profile.disk.sync_ns = profile.disk.sync_ns.min(MS);
    }
    if deposed_max(scenario).is_some() {
        // A rare slow sync would make the planned stall longer.
        profile.disk.sync_ns = profile.disk.sync_ns.min(MS);
    }
    // One stalled disk stalls all partitions that it has a replica of.
    profile.disk.stall_ppm /= scenario.cluster.nodes.len() as u32;
    if !allowed.clocks {
        profile.clock_rate_ppm_max = 0;
        profile.wall_offset_ms_max = 0;
    }
    if !scenario.schedule.is_multiple_of(8) {
        // Brokers refuse records from more than an hour ahead, and a run without records shows little.
        profile.wall_offset_ms_max %= 1_000_000;
    }
    if !allowed.scheduling {
        profile.schedule = calm.schedule;
        profile.spurious_poll_ppm = 0;
        profile.poll_cost_ns_max = 0;
        profile.timer_slack_ns_max = 0;
    }
    profile.buggify = allowed.buggify;
    if allowed.quick_disk {
        profile.disk.at_once_ppm = 950_000;
    }
    if !scenario.schedule.is_multiple_of(5) {
        // Each piece of a message costs as much as a message.
        let network = &mut profile.network;
        for chance in [
            &mut network.cut_ppm,
            &mut network.short_read_ppm,
            &mut network.short_write_ppm,
        ] {
            *chance = (*chance).min(10_000);
        }
    }
    let (disk, damage_shows) = (&mut profile.disk, allowed.damage && !allowed.damage_hides);
    // Sectors are rarely written again, so use a high rate.
    disk.tail_garbage_ppm = if damage_shows { 600_000 } else { 0 };
    if damage_shows {
        (disk.misdirect_ppm, disk.stale_ppm) = (0, 0);
    }
    // An unreadable sector counts as damage, and these rates are for all disks.
    if !damage_shows || scenario.cluster.nodes.len() > 1 {
        (disk.read_error_ppm, disk.sticky_error_ppm) = (0, 0);
    }
    profile.disk.capacity_bytes = 8 << 30;
    profile.disk.has_quota = scenario.schedule.is_multiple_of(4);
    profile.limits.polls_max = 1_500_000;
    profile
}
