//! Makes a scenario from a seed. Each kind of fault and of client is missing in many seeds, because
//! one can hide the effects of another.
//!
//! Most seeds are small: few partitions, clients and faults. A bug seldom needs more, and a small
//! seed costs a fraction of a large one.

mod clients;
pub(crate) mod cluster;
pub(crate) mod faults;
mod pipeline;
mod queue;
mod storage;
mod stories;
mod tenants;
mod tiers;

use world::seed::{ChaCha8Rng, Draw, Mixer};

use self::pipeline::Focus;
pub use self::stories::Story;
use crate::faults::kinds::{DiskFullForGood, PowerLoss, WallJump};
use crate::faults::{Fault, Planned, Target};
use crate::scenario::{Ending, Role, Scenario, WorldFaults};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Size {
    Small,
    Large,
}

impl Size {
    pub fn pick<T>(self, small: T, large: T) -> T {
        if self == Size::Small { small } else { large }
    }
}

/// What the seed does not choose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct Given {
    /// Number of nodes. Without it, each seed chooses 1 to 5.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: Option<u8>,
    /// Run transactions and the groups that read them in every seed.
    #[arg(long)]
    pub transactions: bool,
    /// Run a share group in every seed.
    #[arg(long)]
    pub queues: bool,
    /// Let a disk misdirect writes in every seed that allows it.
    #[arg(long)]
    pub misdirect: bool,
    /// Plan this chain of events in every seed.
    #[arg(long, value_name = "NAME", value_parser = stories::parser(), conflicts_with_all = ["nodes", "transactions", "queues", "misdirect", "secure"])]
    pub story: Option<&'static Story>,
    /// Run with authentication, ACLs and quotas in every seed that allows it.
    #[arg(long)]
    pub secure: bool,
    /// Run with a bucket and tiered topics in every seed that allows it.
    #[arg(long)]
    pub tiered: bool,
}

/// Makes the scenario of a seed.
#[must_use]
pub fn draw(seed: u64) -> Scenario {
    draw_with(seed, Given::default())
}

/// Whether this seed tells a story in the general swarm.
pub(crate) fn has_story(seed: u64) -> bool {
    stories::of_seed(seed).is_some()
}

/// Like [`draw`], with some choices made.
#[must_use]
pub fn draw_with(seed: u64, given: Given) -> Scenario {
    let in_turn = stories::of_seed(seed).filter(|_| given == Given::default());
    let mut scenario = match given.story.or(in_turn) {
        Some(story) => story.draw(seed),
        None => draw_at_random(seed, given),
    };
    if given.tiered && tiers::suits(&scenario) {
        let rng = &mut Mixer::new(seed).with("scenario").with("tiers").stream();
        tiers::add(rng, &mut scenario);
        scenario.faults.sort_by_key(|planned| planned.at_ms);
    }
    scenario
}

fn draw_at_random(seed: u64, given: Given) -> Scenario {
    // Each part has its own random numbers, so that a change of one leaves the others as they are.
    let stream = |part: &str| Mixer::new(seed).with("scenario").with(part).stream();
    let rng = &mut stream("run");
    let mut nodes = [1, 1, 1, 1, 1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5][rng.index(16)];
    // Queues and the protocols by hand mostly try the rules of a coordinator, and one node has those.
    if seed % 4 == 3 && stream("alone").chance(600_000) {
        nodes = 1;
    }
    let nodes = usize::from(given.nodes.unwrap_or(nodes));
    let has_pipeline = given.transactions || ((seed % 8 == 7 || seed % 16 == 5) && !given.queues);
    // A queue costs little on a single node.
    let is_queue_due = seed % 8 == 3 || (nodes == 1 && stream("more queues").chance(150_000));
    let has_queue = given.queues || (is_queue_due && !has_pipeline);
    let size = if rng.chance(40_000) {
        Size::Large
    } else {
        Size::Small
    };
    let cluster = cluster::draw(&mut stream("cluster"), nodes, size);
    // The pipeline and the queue end at damage that no copy makes up for, so they seldom get any.
    let may_lose = !(has_pipeline || has_queue) || stream("loss").chance(150_000);
    let damage = (rng.chance(if nodes == 1 { 350_000 } else { 200_000 }) || given.misdirect)
        && ((nodes == 1 && may_lose) || cluster.survives_a_disk());
    // No quorum is safe if a voter loses a write and cannot know it.
    let can_hide = nodes == 1 || cluster.nodes[cluster.fragile].role == Role::Broker;
    let mut scenario = Scenario {
        seed,
        schedule: seed,
        warm_up_ms: if rng.chance(800_000) { 10_000 } else { 0 },
        storm_ms: rng.between(
            if nodes == 1 { 1_500 } else { 3_000 },
            size.pick(5_000, 8_000),
        ),
        // With damage, some clients may never finish.
        drain_ms: if damage { 8_000 } else { 120_000 },
        ending: [
            Ending::Nothing,
            Ending::CleanRestart,
            Ending::Kill,
            Ending::PowerLoss,
        ][rng.index(4)],
        last_jump_ms: 0,
        cluster,
        world: WorldFaults {
            network: rng.chance(400_000),
            disk_errors: rng.chance(150_000),
            disk_slow: rng.chance(300_000),
            quick_disk: rng.chance(800_000),
            clocks: rng.coin(),
            scheduling: rng.coin(),
            buggify: rng.coin(),
            damage,
            damage_hides: (rng.coin() || given.misdirect) && damage && can_hide && may_lose,
        },
        ..Scenario::default()
    };
    scenario.faults = faults::draw(&mut stream("faults"), &scenario, size);
    clients::add(&mut stream("clients"), &mut scenario, size);
    if nodes == 1 && damage {
        expose_to_damage(rng, &mut scenario);
    }
    if has_pipeline {
        if nodes == 1 && !damage && rng.chance(25_000) {
            fill_the_disk(rng, &mut scenario);
        }
        let focus = match seed % 8 {
            _ if given.transactions => Focus::Copy,
            7 => Focus::Protocols,
            _ => Focus::Group,
        };
        pipeline::add(&mut stream("pipeline"), &mut scenario, focus);
    }
    if has_queue {
        queue::add(&mut stream("queue"), &mut scenario);
    }
    // The checks of these two follow one wall clock and one disk.
    if nodes == 1 && !scenario.groups.is_empty() && rng.chance(400_000) {
        expire_offsets(rng, &mut scenario);
    }
    if nodes == 1 && !damage && !has_pipeline && !has_queue && rng.chance(25_000) {
        fill_the_disk(rng, &mut scenario);
    }
    let has_plain_brokers = scenario
        .cluster
        .nodes
        .iter()
        .any(|it| it.role == Role::Broker);
    if has_plain_brokers && !damage && rng.chance(200_000) {
        scenario.ending = Ending::AllDisksButOne;
    } else if has_plain_brokers && !damage && stream("founding").chance(150_000) {
        scenario.ending = Ending::FoundedAgain;
    }
    if !has_pipeline && !has_queue {
        storage::add(&mut stream("storage"), &mut scenario);
    }
    storage::add_faults(&mut stream("storage faults"), &mut scenario);
    // A prime, so that some of these seeds have transactions.
    if given.secure || seed % 19 == 18 {
        tenants::add(&mut stream("tenants"), &mut scenario);
    }
    scenario.faults.sort_by_key(|planned| planned.at_ms);
    scenario
}

/// Gives damage something to hit.
fn expose_to_damage(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    let (cluster, hides) = (&mut scenario.cluster, scenario.world.damage_hides);
    if hides {
        // Logs with similar offsets, and several batches in a sector.
        scenario.topics[scenario.producers[0].topic].partitions = 2;
    } else {
        // Closed segments, with their indexes and snapshots.
        cluster.segment_bytes_max = cluster
            .segment_bytes_max
            .min(rng.between(2_000, 6_000) as u32);
        scenario
            .faults
            .push(faults::at_an_append(rng, PowerLoss { down_ms: 10 }.into()));
    }
    for producer in &mut scenario.producers {
        producer.records = producer.records.max(60);
        producer.pause_ms_max = producer.pause_ms_max.min(50);
        producer.value_bytes_max = if hides {
            200
        } else {
            u64::from(cluster.segment_bytes_max) / 5
        };
    }
}

/// Offsets expire so soon that a clock jump is enough.
fn expire_offsets(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // Expired groups are deleted, and their generations start again.
    scenario.teams.clear();
    let minutes = rng.magnitude(1, 10);
    let configs = &mut scenario.cluster.configs;
    configs.insert("offsets.retention.minutes".to_owned(), text(minutes));
    configs.insert(
        "offsets.retention.check.interval.ms".to_owned(),
        text(rng.magnitude(50, 2_000)),
    );
    for group in &mut scenario.groups {
        // Only offsets of groups without members expire.
        group.leave_ppm = group.leave_ppm.max(rng.magnitude(20_000, 300_000) as u32);
    }
    for _ in 0..1 + rng.below(4) {
        let by_ms = (minutes * 60_000 * rng.between(30, 130) / 100) as i64;
        scenario.faults.push(Planned {
            on: Target::All,
            at_ms: rng.below(scenario.storm_ms),
            fault: WallJump { by_ms }.into(),
        });
    }

    // The groups have no members then.
    scenario.last_jump_ms = (minutes * 60_000 * rng.between(50, 120) / 100) as i64;
}

fn fill_the_disk(rng: &mut ChaCha8Rng, scenario: &mut Scenario) {
    // The disk stays full until something is deleted. So there must be enough small segments to
    // delete, and no other fault may free space.
    scenario.faults.retain(|planned| {
        !matches!(
            planned.fault,
            Fault::DiskFull(_) | Fault::EmptyDisk(_) | Fault::ForeignDisk(_)
        )
    });
    scenario.cluster.segment_bytes_max = rng.magnitude(20_000, 60_000) as u32;
    scenario.storm_ms = scenario.storm_ms.max(5_000);
    for topic in &mut scenario.topics {
        topic.configs.remove("preallocate");
        if rng.coin() {
            topic
                .configs
                .insert("retention.bytes".to_owned(), text(100_000));
        }
    }
    for producer in &mut scenario.producers {
        producer.records = producer.records.max(rng.between(300, 600) as u32);
        producer.value_bytes_max = rng.magnitude(10_000, 40_000);
        producer.pause_ms_max = rng.magnitude(1, 10);
    }
    let at_ms = rng.below(scenario.storm_ms / 2);
    let bytes_left = rng.magnitude(1, 200_000) - 1;
    scenario.faults.push(Planned {
        on: Target::All,
        at_ms,
        fault: DiskFullForGood { bytes_left }.into(),
    });
}

pub(crate) fn text(value: impl ToString) -> String {
    value.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn scenarios_are_data() {
        for scenario in (0..200).map(draw) {
            assert_eq!(Scenario::from_toml(&scenario.to_toml()), Ok(scenario));
        }
    }

    #[test]
    fn every_fault_and_size_is_drawn() {
        // A campaign of this size must exercise all faults.
        let all: Vec<Scenario> = (0..10_000).map(draw).collect();
        let mut names = BTreeSet::new();
        for planned in all.iter().flat_map(|it| &it.faults) {
            let chain = std::iter::successors(Some(&planned.fault), |fault| match fault {
                Fault::Ambush(ambush) => ambush.fault.as_deref(),
                _ => None,
            });
            names.extend(chain.map(Fault::name));
        }
        assert_eq!(names, Fault::NAMES.iter().copied().collect());
        let sizes: BTreeSet<_> = all.iter().map(|it| it.cluster.nodes.len()).collect();
        assert_eq!(sizes, (1..=5).collect());
    }

    #[test]
    fn the_exactly_once_copy_meets_every_fault() {
        let given = Given {
            transactions: true,
            ..Given::default()
        };
        let faults = (0..5_000).flat_map(|seed| draw_with(seed, given).faults);
        let mut names: BTreeSet<_> = faults.map(|planned| planned.fault.name()).collect();
        // Only a story plans these.
        names.extend([
            "damaged-epoch",
            "damaged-replay",
            "lose-journal",
            "lost-names",
            "misplaced-state",
            "slow-links",
        ]);
        assert_eq!(names, Fault::NAMES.iter().copied().collect());
    }

    #[test]
    fn damage_that_hides_comes_without_damage_that_shows() {
        for scenario in (0..2_000).map(draw) {
            let hides = scenario.plans(|it| matches!(it, Fault::Misdirect | Fault::StaleReads));
            let shows = scenario.plans(|it| {
                matches!(
                    it,
                    Fault::BitRot | Fault::LatentSector | Fault::DamagedEnd(_)
                )
            });
            assert!(!(hides && shows), "{}", scenario.seed);
        }
    }

    #[test]
    fn common_faults_are_off_in_most_seeds() {
        for name in ["kill", "power-loss", "pause", "partition"] {
            let with = (0..400)
                .map(draw)
                .filter(|it| it.plans(|fault| fault.name() == name))
                .count();
            assert!((80..200).contains(&with), "{name}: {with}");
        }
    }
}
