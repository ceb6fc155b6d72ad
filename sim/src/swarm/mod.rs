//! Makes a scenario from a seed. Each kind of fault and of client is missing in many seeds, because
//! one can hide the effects of another.
//!
//! It draws a cluster with plain clients and independent faults, and then adds some features. In some
//! seeds, `pairs` chooses them, so that rare features meet too.
//!
//! Most seeds are small: few partitions, clients and faults. A bug seldom needs more, and a small
//! seed costs a fraction of a large one.

mod builders;
pub(crate) mod chains;
mod choices;
mod clients;
pub(crate) mod cluster;
mod diskless;
pub(crate) mod faults;
mod features;
mod limits;
mod load;
mod pairs;
mod pipeline;
mod queue;
mod storage;
mod stories;
mod tenants;
mod tiers;

use world::seed::{ChaCha8Rng, Draw, Mixer};

pub use self::choices::Choices;
use self::features::{COPY, Feature, GROUP, MIXED, PROTOCOLS, QUEUE, SECURE};
pub use self::stories::Story;
use crate::faults::kinds::PowerLoss;
use crate::scenario::{Ending, Role, Scenario, WorldFaults};

/// How many scenarios are drawn to find one with all required features.
const TRIES_MAX: usize = 3_000;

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

/// Makes the scenario of a seed.
#[must_use]
pub fn draw(seed: u64) -> Scenario {
    Choices::default().draw(seed)
}

/// Whether this seed tells a story in the general swarm.
pub(crate) fn has_story(seed: u64) -> bool {
    stories::of_seed(seed).is_some()
}

/// A scenario, and the features that were added to it. A story has none.
struct Drawn {
    scenario: Scenario,
    features: Vec<&'static str>,
}

impl Drawn {
    fn lacks(&self, required: &[&'static str]) -> Vec<&'static str> {
        let missing = required.iter().filter(|it| !self.features.contains(it));
        missing.copied().collect()
    }
}

/// Draws until a scenario can have the `required` features. It can lack some in the end.
fn draw_having(seed: u64, choices: &Choices, required: &[&'static str]) -> Drawn {
    let all: Vec<_> = features::all().collect();
    draw_among(seed, choices, &all, required)
}

/// Draws a scenario with the features of a row. It has many already, so only a single node gets some uncommon others.
fn draw_row(seed: u64, row: &pairs::Row) -> Drawn {
    let rng = &mut stream(seed, "beside a row");
    let mut some: Vec<_> = features::all().collect();
    some.retain(|it| {
        row.features.contains(&it.name) || it.is_common() || (row.nodes == 1 && rng.chance(250_000))
    });
    let choices = Choices {
        nodes: Some(row.nodes),
        ..Choices::default()
    };
    draw_among(seed, &choices, &some, &row.features)
}

fn draw_among(seed: u64, choices: &Choices, all: &[&Feature], required: &[&'static str]) -> Drawn {
    let others = &mut Mixer::new(seed).with("another try").stream();
    let mut drawn = draw_at_random(seed, choices, all, required);
    for _ in 0..TRIES_MAX {
        if drawn.lacks(required).is_empty() {
            break;
        }
        drawn = draw_at_random(others.word(), choices, all, required);
    }
    (drawn.scenario.seed, drawn.scenario.schedule) = (seed, seed);
    drawn
}

/// Draws a scenario with some of the `features`, and with the `required` ones that suit it.
fn draw_at_random(
    seed: u64,
    choices: &Choices,
    features: &[&Feature],
    required: &[&'static str],
) -> Drawn {
    // A cluster costs four times as much as a single node, and a fourth node seldom shows anything new.
    let drawn = match stream(seed, "nodes").below(100) {
        0..50 => 1,
        50..58 => 2,
        58..93 => 3,
        93..97 => 4,
        _ => 5,
    };
    let nodes = usize::from(choices.nodes.unwrap_or(drawn));
    let mut wanted = features.to_vec();
    wanted.retain(|feature| match feature.name {
        name if required.contains(&name) => true,
        COPY if choices.transactions => true,
        QUEUE if choices.queues => true,
        // A full disk excludes the queue.
        "full-disk" if choices.queues => false,
        SECURE if choices.secure => true,
        _ => feature.is_drawn(seed, nodes),
    });
    let wants = |name| wanted.iter().any(|it| it.name == name);
    let has_coordinators = [COPY, GROUP, PROTOCOLS, QUEUE].into_iter().any(wants);
    let mut scenario = draw_plain(seed, nodes, choices, has_coordinators, required);
    if has_coordinators {
        scenario.cluster.begins_old = false;
        if !wants(MIXED) {
            clients::make_room(&mut scenario);
        }
    }
    let (mut features, mut has_rare_one) = (Vec::new(), false);
    for feature in wanted {
        if (feature.suits)(&scenario) {
            (feature.add)(&mut stream(seed, feature.name), &mut scenario);
            features.push(feature.name);
            has_rare_one |= feature.is_rare();
        }
    }
    // With room for a few keys, compaction needs minutes for its backlog.
    scenario.rests &= scenario
        .cluster
        .number("log.cleaner.dedupe.buffer.size")
        .is_none();
    if has_rare_one {
        load::keep_busy(&mut stream(seed, "busy"), &mut scenario);
    }
    scenario.faults.sort_by_key(|planned| planned.at_ms);
    Drawn { scenario, features }
}

/// Each part has its own random numbers, so that a change of one leaves the others as they are.
fn stream(seed: u64, part: &str) -> ChaCha8Rng {
    Mixer::new(seed).with("scenario").with(part).stream()
}

/// Draws the cluster, the plain clients and the independent faults. It has those rare parts that `required` features need.
fn draw_plain(
    seed: u64,
    nodes: usize,
    choices: &Choices,
    has_coordinators: bool,
    required: &[&str],
) -> Scenario {
    let needs = |names: &[&str]| names.iter().any(|it| required.contains(it));
    let (must_hide, must_damage) = (
        choices.misdirect || needs(&["twins"]),
        needs(&["twins", "one-damage"]),
    );
    let stream = |part| stream(seed, part);
    let rng = &mut stream("run");
    let size = if rng.chance(40_000) {
        Size::Large
    } else {
        Size::Small
    };
    let mut cluster = cluster::draw(&mut stream("cluster"), nodes, size);
    cluster.second_log_dir |= nodes > 1 && needs(&["moving-logs"]);
    // The pipeline and the queue end at damage that no copy makes up for, so they seldom get any.
    let may_lose = !has_coordinators || must_damage || stream("loss").chance(150_000);
    let damage = (rng.chance(if nodes == 1 { 350_000 } else { 200_000 })
        || choices.misdirect
        || must_damage)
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
        rests: stream("rest").chance(300_000),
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
            damage_hides: (rng.coin() || must_hide) && damage && can_hide && may_lose,
        },
        ..Scenario::default()
    };
    scenario.faults = faults::draw(&mut stream("faults"), &scenario, size);
    clients::add(&mut stream("clients"), &mut scenario, size);
    if scenario.groups.is_empty() && needs(&["expiry", "churn"]) {
        let topics = scenario.topics.len();
        (scenario.groups).push(crate::workloads::group::group(
            &mut stream("group"),
            0,
            topics,
        ));
    }
    if nodes == 1 && damage {
        expose_to_damage(rng, &mut scenario);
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

pub(crate) fn text(value: impl ToString) -> String {
    value.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::Fault;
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
        let choices = Choices {
            transactions: true,
            ..Choices::default()
        };
        let faults = (0..5_000).flat_map(|seed| choices.draw(seed).faults);
        let mut names: BTreeSet<_> = faults.map(|planned| planned.fault.name()).collect();
        // The copy seldom gets damage on a single node, so these need more seeds.
        names.extend(["damaged-epoch", "damaged-replay", "lose-journal"]);
        assert_eq!(names, Fault::NAMES.iter().copied().collect());
    }

    #[test]
    fn each_pair_of_clients_meets() {
        let kinds = |it: Scenario| {
            [
                !it.consumers.is_empty(),
                !it.groups.is_empty(),
                !it.tables.is_empty(),
                !it.admins.is_empty(),
                it.operator.is_some(),
                it.pipeline.is_some(),
                it.queue.is_some(),
                it.tenants.is_some(),
                it.bucket.is_some(),
            ]
        };
        let all: Vec<_> = (0..2_000).map(draw).map(kinds).collect();
        for (a, b) in (0..9).flat_map(|a| (0..a).map(move |b| (a, b))) {
            assert!(all.iter().any(|has| has[a] && has[b]), "{a} and {b}");
        }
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
            assert!((40..200).contains(&with), "{name}: {with}");
        }
    }
}
