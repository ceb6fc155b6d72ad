//! The features that a scenario can have: clients, shapes of the load, patterns of faults, tiny limits.
//!
//! A seed draws each feature independently of the others, and [`super::pairs`] makes sure that the rare
//! ones meet. They are added in the order of the lists, and each has its own random numbers.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use world::seed::{ChaCha8Rng, Draw, Mixer};

use super::pipeline::{self, Focus};
use super::{chains, diskless, limits, load, queue, storage, tenants, tiers};
use crate::cluster::has_full_disk;
use crate::scenario::{Group, Role, Scenario};

/// Something that some scenarios have.
#[derive(Debug)]
pub(crate) struct Feature {
    /// Its name for `--with`.
    pub name: &'static str,
    about: &'static str,
    /// Its chance in percent with a single node, and with a cluster, where everything costs more.
    percent: [u32; 2],
    /// Whether it can be added, after the features before it.
    pub(super) suits: fn(&Scenario) -> bool,
    pub(super) add: fn(&mut ChaCha8Rng, &mut Scenario),
}

impl PartialEq for Feature {
    fn eq(&self, other: &Feature) -> bool {
        self.name == other.name
    }
}

impl Eq for Feature {}

impl Feature {
    /// Whether half of the scenarios that it suits have it.
    pub(super) fn is_common(&self) -> bool {
        self.percent.iter().any(|it| *it >= 50)
    }

    /// Few seeds have it, so each of them must give it much to do.
    pub(super) fn is_rare(&self) -> bool {
        self.percent.iter().all(|it| *it < 10)
    }

    /// Whether this seed wants it.
    pub(super) fn is_drawn(&self, seed: u64, nodes: usize) -> bool {
        let rng = &mut Mixer::new(seed).with("feature").with(self.name).stream();
        rng.chance(self.percent[usize::from(nodes > 1)] * 10_000)
    }
}

pub(super) const COPY: &str = "copy";
pub(super) const GROUP: &str = "transactions";
pub(super) const PROTOCOLS: &str = "protocols";
pub(super) const QUEUE: &str = "queue";
pub(super) const MIXED: &str = "mixed";
pub(super) const SECURE: &str = "secure";

/// The clients, and what they need. A story begins with a scenario that has only these.
pub(super) const BASICS: &[Feature] = &[
    Feature {
        name: "full-disk",
        about: "a single node's disk is full until records are deleted",
        percent: [3, 0],
        suits: |it| is_alone(it) && !it.world.damage && has_producers(it),
        add: storage::fill_the_disk,
    },
    Feature {
        name: GROUP,
        about: "transactional producers, and a group that reads their records",
        percent: [8, 7],
        suits: |_| true,
        add: |rng, it| pipeline::add(rng, it, Focus::Group),
    },
    Feature {
        name: COPY,
        about: "a group copies the records of transactions exactly once",
        percent: [0, 0],
        suits: |_| true,
        add: |rng, it| pipeline::add(rng, it, Focus::Copy),
    },
    Feature {
        name: PROTOCOLS,
        about: "clients speak the protocols of transactions and groups by hand",
        percent: [16, 8],
        suits: |_| true,
        add: |rng, it| pipeline::add(rng, it, Focus::Protocols),
    },
    Feature {
        name: QUEUE,
        about: "a share group",
        percent: [24, 8],
        suits: |it| !has_full_disk(it),
        add: queue::add,
    },
    Feature {
        name: MIXED,
        about: "the other clients stay beside transactions and a share group",
        percent: [25, 15],
        suits: |it| it.pipeline.is_some() || it.queue.is_some(),
        // The clients are removed before the first feature, unless the seed wants this one.
        add: |_, _| {},
    },
    Feature {
        name: "expiry",
        about: "the offsets of groups expire",
        percent: [40, 0],
        // Its checks follow one wall clock. A group that loses its offsets reads again, so not exactly once.
        suits: |it| {
            is_alone(it) && !it.groups.is_empty() && it.pipeline.iter().all(|it| it.group.is_none())
        },
        add: load::expire_offsets,
    },
    Feature {
        name: "busy-logs",
        about: "a single node gets many faults in the middle of its writes",
        percent: [50, 0],
        suits: |it| is_alone(it) && has_producers(it) && !has_full_disk(it),
        add: storage::disturb_writes,
    },
    Feature {
        name: "new-replicas",
        about: "replicas leave and return, and nodes crash while their logs are new",
        percent: [0, 7],
        suits: |it| !is_alone(it) && has_producers(it),
        add: storage::move_replicas,
    },
    Feature {
        name: "storage-faults",
        about: "the faults that a journal or hidden damage allows",
        percent: [100, 100],
        suits: |_| true,
        add: storage::add_faults,
    },
    Feature {
        name: SECURE,
        about: "authentication, ACLs and quotas",
        percent: [8, 7],
        suits: tenants::suits,
        add: tenants::add,
    },
];

/// What changes the clients, the faults or the limits of any scenario.
pub(super) const VARIATIONS: &[Feature] = &[
    Feature {
        name: "calm",
        about: "no faults but those of the other features",
        percent: [25, 35],
        suits: |it| !has_full_disk(it) && !it.cluster.begins_old,
        add: chains::calm_down,
    },
    Feature {
        name: "dwindle",
        about: "the brokers stop one by one, and the last one loses something",
        percent: [0, 25],
        suits: |it| it.cluster.replicas() > 1 && it.cluster.founders().len() != 2,
        add: chains::dwindle,
    },
    Feature {
        name: "wide",
        about: "a topic has many partitions",
        percent: [20, 4],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: load::widen,
    },
    Feature {
        name: "flood",
        about: "a producer writes hundreds of small records",
        percent: [18, 2],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: load::flood,
    },
    Feature {
        name: "crowd",
        about: "many slow producers send their batches again",
        percent: [20, 10],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: load::add_crowd,
    },
    Feature {
        name: "readers",
        about: "consumers with small limits read again, or follow each acknowledgement",
        percent: [20, 6],
        suits: has_producers,
        add: load::add_readers,
    },
    Feature {
        name: "twins",
        about: "two topics get batches of the same size, under damage that hides",
        percent: [50, 50],
        suits: |it| has_producers(it) && it.world.damage_hides,
        add: load::add_twins,
    },
    Feature {
        name: "dense",
        about: "producers write many records between two pauses, in large batches",
        percent: [12, 6],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: load::condense,
    },
    Feature {
        name: "churn",
        about: "the members of groups often leave or fall silent",
        percent: [35, 25],
        suits: |it| !it.groups.is_empty() || !it.teams.is_empty(),
        add: load::churn,
    },
    Feature {
        name: "purger",
        about: "a client deletes records while its transactions are open",
        percent: [20, 20],
        suits: |it| it.pipeline.is_some() && !has_full_disk(it),
        add: |_, it| it.pipeline.iter_mut().for_each(|it| it.purger = true),
    },
    Feature {
        name: "compaction",
        about: "a table is compacted all the time",
        percent: [10, 7],
        suits: load::may_have_a_table,
        add: load::compact_often,
    },
    Feature {
        name: "tiny-segments",
        about: "a segment holds a few batches",
        percent: [12, 5],
        suits: |it| !has_full_disk(it) && it.tables.is_empty(),
        add: load::shrink_segments,
    },
    Feature {
        name: "retention",
        about: "retention deletes segments all the time",
        percent: [6, 4],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: load::retain_little,
    },
    Feature {
        name: "idle-producers",
        about: "producers expire, and return",
        percent: [2, 2],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: load::expire_producers,
    },
    Feature {
        name: "clerk",
        about: "a tool commits, deletes and lists the offsets of groups without members",
        percent: [6, 4],
        suits: |it| !has_full_disk(it),
        add: |_, it| it.groups.push(Group::without_members()),
    },
    Feature {
        name: "reloads",
        about: "coordinators restart often, and load logs that are compacted all the time",
        percent: [8, 4],
        suits: |it| !has_full_disk(it),
        add: load::reload_coordinators,
    },
    Feature {
        name: "busy-journal",
        about: "many logs share a small journal, and some are opened again while their writes wait",
        percent: [12, 3],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: storage::crowd_the_journal,
    },
    Feature {
        name: "busy-admin",
        about: "topics are created, changed and deleted all the time",
        percent: [8, 8],
        suits: |it| has_producers(it) && !has_full_disk(it),
        add: load::add_busy_admin,
    },
    Feature {
        name: "busy-operator",
        about: "an operator repeats one or two operations quickly",
        percent: [15, 25],
        suits: |it| !has_full_disk(it) && !it.cluster.begins_old,
        add: load::operate_quickly,
    },
    Feature {
        name: "moving-logs",
        about: "replicas move between two directories all the time",
        percent: [0, 25],
        suits: |it| it.cluster.second_log_dir && !it.cluster.begins_old,
        add: load::move_logs,
    },
    Feature {
        name: "unclean",
        about: "topics allow unclean elections",
        percent: [0, 15],
        suits: |it| {
            it.cluster.replicas() > 1
                && it.cluster.nodes[0].role == Role::Controller
                && has_producers(it)
        },
        add: chains::allow_unclean_elections,
    },
    Feature {
        name: "absences",
        about: "nodes are away for about a session, and get a fault when they return",
        percent: [0, 30],
        suits: |it| !is_alone(it),
        add: chains::add_absences,
    },
    Feature {
        name: "absent-dir",
        about: "a node restarts without a directory, and gets it back later",
        percent: [10, 20],
        suits: |it| !has_full_disk(it) && (is_alone(it) || it.cluster.survives_a_disk()),
        add: storage::add_absent_directories,
    },
    Feature {
        name: "late-messages",
        about: "many messages of a few APIs between the nodes are late",
        percent: [0, 30],
        suits: |it| !is_alone(it),
        add: chains::delay_messages,
    },
    Feature {
        name: "one-damage",
        about: "all damage is of one kind, so little is excused",
        percent: [60, 50],
        suits: |it| it.world.damage,
        add: chains::keep_one_kind_of_damage,
    },
    Feature {
        name: "points",
        about: "faults wait for marked branches of the code",
        percent: [60, 55],
        suits: |it| !has_full_disk(it),
        add: chains::await_points,
    },
    Feature {
        name: "tiered",
        about: "a bucket, its faults, and tiered topics",
        percent: [9, 9],
        suits: tiers::suits,
        add: tiers::add,
    },
    Feature {
        name: "diskless",
        about: "most tiered topics are diskless",
        percent: [40, 40],
        suits: diskless::suits,
        add: diskless::add,
    },
    Feature {
        name: "settings",
        about: "some limits and timeouts are tiny",
        percent: [50, 50],
        suits: |it| !has_full_disk(it),
        add: limits::shrink_settings,
    },
    Feature {
        name: "knobs",
        about: "some constants that split work into batches are tiny",
        percent: [50, 50],
        suits: |_| true,
        add: limits::shrink_knobs,
    },
    Feature {
        name: "timeouts",
        about: "clients have other timeouts, mostly longer ones",
        percent: [25, 25],
        suits: |_| true,
        add: |rng, it| limits::draw_for_clients(rng, it, "timeout"),
    },
    Feature {
        name: "versions",
        about: "clients lack the newest versions of some requests",
        percent: [20, 20],
        suits: |_| true,
        add: |rng, it| limits::draw_for_clients(rng, it, "version"),
    },
];

pub(super) fn all() -> impl Iterator<Item = &'static Feature> {
    BASICS.iter().chain(VARIATIONS)
}

/// Reads the name of a feature.
pub(super) fn parser() -> impl TypedValueParser<Value = &'static str> {
    PossibleValuesParser::new(all().map(|it| PossibleValue::new(it.name).help(it.about)))
        .map(|name| all().find(|it| it.name == name).expect("it is listed").name)
}

pub(super) fn is_alone(scenario: &Scenario) -> bool {
    scenario.cluster.nodes.len() == 1
}

fn has_producers(scenario: &Scenario) -> bool {
    !scenario.producers.is_empty()
}
