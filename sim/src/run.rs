//! Runs a scenario: first with faults, then without, until all clients have finished. Then
//! everything is read back and checked.

use std::collections::BTreeMap;
use std::time::Duration;

use types::coverage::{self, Point};
use types::knobs;
use world::objects::Bucket;
use world::seed::Draw;
use world::{Failure, Fingerprint, TraceOptions, World};

use crate::cluster::{broker_config, bucket_profile, profile, redundancy};
use crate::faults;
use crate::faults::kinds::stay_broken::heal_the_others;
use crate::faults::process::{DiskIn, Server};
use crate::faults::supervisor::Site;
use crate::history::History;
use crate::oracles::bucket::Tiers;
use crate::oracles::bucket_work::BucketWork;
use crate::oracles::elections::deposed_max;
use crate::oracles::{NO_PANIC, Violation, files, liveness};
use crate::panics::{self, Uncaught};
use crate::recording::{Evidence, Recorder, Recording};
use crate::scenario::{Ending, Role, Scenario};
use crate::workloads::start::{add_auditor, add_clients, extra_patience_ms};

const MS: u64 = 1_000_000;
/// How much simulated time passes between two checks for violations.
const SLICE_MS: u64 = 50;
/// The bucket is checked after each so many of them.
const BUCKET_CHECK_SLICES: u64 = 6;
/// The shortest time that clients get to finish, unless something that they need is damaged.
const DRAIN_MS: u64 = 120_000;
/// How long [`run_impatiently`] gives them.
const IMPATIENT_DRAIN_MS: u64 = 8_000;
/// How long after the last fault the cluster must work again.
pub(crate) const RECOVERY_MS: u64 = 30_000;

/// A broken invariant, and the time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunFailure {
    /// The broken invariant.
    pub violation: Violation,
    /// What happened, for people: with the names of topics.
    pub words: String,
    /// The simulated time when it was found.
    pub at_ns: u64,
}

impl RunFailure {
    /// Whether the run has waited two simulated minutes for a client that does not finish.
    pub(crate) fn is_a_hang(&self) -> bool {
        self.violation.invariant == "V1" && self.at_ns >= DRAIN_MS * MS
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The first violation, if any.
    pub failure: Option<RunFailure>,
    /// The data to compare this run with another.
    pub fingerprint: Fingerprint,
    /// How often each fault or event occurred.
    pub exercised: BTreeMap<&'static str, u64>,
    /// How often each invariant was checked.
    pub evaluations: BTreeMap<&'static str, u64>,
    /// The points of `sometimes!` that were reached.
    pub reached: Vec<&'static Point>,
    /// The number of events.
    pub events: u64,
    /// The simulated time in nanoseconds.
    pub simulated_ns: u64,
    /// The last events, if requested.
    pub tail: Vec<String>,
}

/// Runs a scenario.
#[must_use]
pub fn run_scenario(scenario: &Scenario, trace: TraceOptions) -> (Outcome, World) {
    run(new_world(scenario, trace), scenario, &History::default())
}

/// Runs a scenario, but gives up early on clients that do not finish. So V1 can break without a bug.
pub(crate) fn run_impatiently(scenario: &Scenario) -> Outcome {
    let history = History::default();
    history.lock().is_impatient = true;
    run(
        new_world(scenario, TraceOptions::default()),
        scenario,
        &history,
    )
    .0
}

/// Runs a scenario, and writes down what happens. The run is the same as without that.
#[must_use]
pub fn record(scenario: &Scenario) -> (Outcome, Recording) {
    let (outcome, recording, _) = record_with(scenario, Recorder::start);
    (outcome, recording)
}

/// Runs a scenario, and shows each event to `listener`.
pub(crate) fn run_listened(
    scenario: &Scenario,
    listener: impl FnMut(world::listen::Heard<'_>) + Send + 'static,
) -> Outcome {
    let mut world = new_world(scenario, TraceOptions::default());
    world.listen(listener);
    run(world, scenario, &History::default()).0
}

pub(crate) fn record_with(
    scenario: &Scenario,
    start: fn(&mut World) -> Recorder,
) -> (Outcome, Recording, Evidence) {
    let (mut world, history) = (
        new_world(scenario, TraceOptions::default()),
        History::default(),
    );
    let recorder = start(&mut world);
    let (outcome, world) = run(world, scenario, &history);
    let evidence = Recorder::take_evidence();
    let mut recording = recorder.finish(&world, outcome.failure.is_some());
    recording.topics = topic_names(&history);
    (outcome, recording, evidence)
}

pub(crate) fn topic_names(history: &History) -> BTreeMap<types::Uuid, String> {
    let load = history.topics().into_iter().map(|it| (it.id, it.name));
    let image = &history.lock().catalog.image;
    let all = image.topics().map(|it| (it.id, it.name.to_string()));
    load.chain(all).collect()
}

/// Whether a run passes with exactly these events. It stops early if it does not.
#[must_use]
pub fn runs_like(scenario: &Scenario, expected: &Fingerprint) -> bool {
    let history = History::default();
    history.lock().expected = Some(expected.clone());
    let (outcome, _) = run(
        new_world(scenario, TraceOptions::default()),
        scenario,
        &history,
    );
    outcome.failure.is_none() && outcome.fingerprint == *expected
}

/// The library for regular expressions looks names up in a hash map. Its order is never seen, but the
/// first map of a thread asks the operating system for keys, and a task must not do that.
pub(crate) fn draw_hash_keys() {
    std::hint::black_box(std::hash::RandomState::new());
}

fn new_world(scenario: &Scenario, trace: TraceOptions) -> World {
    draw_hash_keys();
    World::traced(scenario.schedule, profile(scenario), trace)
}

fn run(mut world: World, scenario: &Scenario, history: &History) -> (Outcome, World) {
    let _uncaught = Uncaught(Some(scenario.seed));
    coverage::watch();
    knobs::set(|name| scenario.knobs.get(name).copied());
    let end = drive(&mut world, scenario, history);
    knobs::set(|_| None);
    if let Err(failure) = end {
        judge_failure(&failure, history);
    }
    let failure = history.violation().map(|violation| {
        let names = Recording {
            topics: topic_names(history),
            ..Recording::default()
        };
        RunFailure {
            words: names.in_words(&violation),
            violation,
            at_ns: world.now_ns(),
        }
    });
    let inner = history.lock();
    let outcome = Outcome {
        failure,
        fingerprint: world.fingerprint(),
        exercised: BTreeMap::new(),
        evaluations: inner.judge.evaluations.clone(),
        reached: coverage::reached(),
        events: world.events(),
        simulated_ns: world.now_ns(),
        tail: world.with_trace(|trace| trace.tail().map(str::to_owned).collect()),
    };
    drop(inner);
    let mut exercised = history.exercises();
    exercised.extend(world.strikes());
    exercised.extend(history.bucket().iter().flat_map(Bucket::strikes));
    (
        Outcome {
            exercised,
            ..outcome
        },
        world,
    )
}

/// If the simulated environment could not continue, this is a violation, too.
pub(crate) fn judge_failure(failure: &Failure, history: &History) {
    let invariant = match failure {
        // It is already recorded.
        Failure::Violation(_) if history.violation().is_some() => return,
        Failure::Panic { .. } | Failure::Tripwire { .. } | Failure::Violation(_) => NO_PANIC,
        Failure::Hangs { .. }
        | Failure::Deadlock { .. }
        | Failure::TimedOut
        | Failure::Stopped(_) => "V1",
    };
    history.violated(invariant, format!("{failure}{}", panics::place()));
}

/// Adds all machines. The nodes come first, so a node and its machine have the same index.
fn build(world: &mut World, scenario: &Scenario, history: &History) -> Result<Site, Failure> {
    let cluster = &scenario.cluster;
    history.lock().scenario = Some(scenario.clone().into());
    history.lock().redundancy = redundancy(scenario);
    history.lock().elections.deposed_max = deposed_max(scenario);
    if let Some(spec) = &scenario.bucket {
        let bucket = Bucket::new(world, 0, bucket_profile(world, spec));
        history.lock().tiers = Some(Tiers::new(bucket));
    }
    let mut servers = Vec::new();
    for index in 0..cluster.nodes.len() {
        let server = Server::add(world, broker_config(scenario, index), history);
        if index == cluster.fragile {
            history.follow_damage(server.id, world.harm_log(server.machine));
        } else {
            world.protect_disk(server.machine);
        }
        history.follow_errors(server.id, world.harm_log(server.machine));
        if scenario.world.disk_errors {
            history.disk_may_fail(server.id);
        }
        servers.push(server);
    }
    if let Some(minutes) = cluster.number("offsets.retention.minutes") {
        history.offsets_expire_after(minutes as i64 * 60_000);
    }
    let clients = add_clients(world, scenario, history);
    let spares = faults::prepare_disks(world, &scenario.faults)?;
    let site = Site::new(servers, cluster.fragile, clients, spares, history);
    let roles = cluster.nodes.iter().map(|it| it.role).collect();
    judge_nodes(world, &site, roles);
    Ok(site)
}

/// From now on, the checks get the events, the messages and the files of the nodes.
pub(crate) fn judge_nodes(world: &mut World, site: &Site, roles: Vec<Role>) {
    let (servers, history) = (site.servers.clone(), site.history.clone());
    world.observe(move |event: &world::SeenAt| {
        tracing::debug!("{:?}", event.seen);
        let mut state = servers[event.node.index()].state();
        match event.seen {
            env::Seen::WentOffline { partition } => state.offline.insert(partition, event.now_ns),
            env::Seen::LogOpened { partition, .. } => state.offline.remove(&partition),
            _ => None,
        };
        if history.lock().judge.is_suspended {
            Ok(())
        } else if state.disk_in == DiskIn::Empty {
            history.seen_on_an_empty_disk(event)
        } else {
            history.seen(event)
        }
    });
    faults::points::watch(world, site.clone());
    crate::watch::start(world, site.clone(), roles);
}

fn drive(world: &mut World, scenario: &Scenario, history: &History) -> Result<(), Failure> {
    let site = build(world, scenario, history)?;
    site.supervise(world);
    turn(world, history, scenario.warm_up_ms, |history| {
        history.lock().topics_are_there(scenario.topics.len())
    })?;
    for planned in scenario.faults.iter().cloned() {
        site.later(world, planned.at_ms, move |world, site| {
            faults::apply(world, site, &planned)
        });
    }
    turn(world, history, scenario.storm_ms, |_| false)?;
    work_without_minority(world, scenario, &site)?;
    site.heal(world);
    history.drain();
    // A patient client can wait so much longer for an answer that was lost.
    let recovery_ms = RECOVERY_MS + extra_patience_ms();
    turn(world, history, recovery_ms, |history| {
        history.recovering().is_empty()
    })?;
    let (waiting, down) = (history.recovering(), site.not_serving());
    let about = history.about_waiting_clients();
    liveness::judge(
        "V5",
        &waiting,
        recovery_ms,
        &down,
        &mut history.lock().judge,
    );
    drop(about);
    verdict(history)?;
    finish(world, scenario, &site)?;
    await_none(world, &site, "V14", files::leftovers)?;
    await_none(world, &site, "C11", |_, site| {
        site.history.lock().outdated_settings()
    })?;
    let check_ms = scenario.cluster.number("log.retention.check.interval.ms");
    if check_ms.is_some_and(|ms| ms as u64 <= RECOVERY_MS / 2) {
        await_none_within(world, &site, "V24", |world, site| {
            use crate::watch::retention::{hold_ms, overdue_segments};
            let bound_ms = RECOVERY_MS + hold_ms(&site.history);
            (overdue_segments(world, site), bound_ms)
        })?;
        await_none(world, &site, "V21", files::outdated_segments)?;
    }
    if let Some(bucket) = &scenario.bucket {
        let mut work = BucketWork::new(bucket.latency_ms);
        await_none_within(world, &site, "O8", |_, site| {
            let mut inner = site.history.lock();
            (inner.bucket_backlog(), RECOVERY_MS + work.time_ms(&inner))
        })?;
        if check_ms.is_some_and(|ms| ms as u64 <= RECOVERY_MS / 2) {
            await_none(world, &site, "O13", |world, site| {
                let clocks = site.servers.iter().map(|it| world.wall_ms(it.machine));
                (site.history.lock()).overdue_chunks(clocks.min().unwrap_or(0))
            })?;
        }
    }
    if scenario.rests && !history.lock().has_lasting_damage() {
        await_none(world, &site, "V26", |world, site| {
            site.history.lock().unrest(world.now_ns())
        })?;
        history.lock().rest = None;
    }
    end(world, scenario, &site)?;
    let auditor = add_auditor(world, scenario, history);
    world.start(auditor);
    finish(world, scenario, &site)?;
    if site.servers.len() > 1 {
        files::compare(world, &site);
        files::compare_tables(world, &site, scenario);
    }
    if scenario.ending == Ending::FoundedAgain {
        verdict(history)?;
        faults::found_again(world, &site, &scenario.cluster)?;
    }
    verdict(history)
}

/// If some nodes stay broken, the others must get to work without them.
fn work_without_minority(
    world: &mut World,
    scenario: &Scenario,
    site: &Site,
) -> Result<(), Failure> {
    let history = &site.history;
    if site.is_founded() && history.lock().minority.can_be_spared(scenario) {
        heal_the_others(world, site);
        history.lock().demand_records();
        await_none(world, site, "V25", |_, site| {
            site.history.lock().stuck_beside_minority()
        })?;
        history.lock().minority.unwritten.clear();
    }
    let until_ns = history.lock().minority.hangs_until_ns();
    let hang_ms = until_ns.saturating_sub(world.now_ns()) / MS;
    turn(world, history, hang_ms, |_| false)
}

/// Nothing that `find` lists may stay.
fn await_none(
    world: &mut World,
    site: &Site,
    invariant: &'static str,
    find: fn(&World, &Site) -> Vec<String>,
) -> Result<(), Failure> {
    await_none_within(world, site, invariant, |world, site| {
        (find(world, site), RECOVERY_MS)
    })
}

/// The same, but `find` also returns how many milliseconds the whole wait may take.
fn await_none_within(
    world: &mut World,
    site: &Site,
    invariant: &'static str,
    mut find: impl FnMut(&World, &Site) -> (Vec<String>, u64),
) -> Result<(), Failure> {
    let since = world.now_ns();
    let (mut left, mut bound_ms) = find(world, site);
    while !left.is_empty() && world.now_ns() < since + bound_ms * MS {
        turn(world, &site.history, 200, |_| false)?;
        (left, bound_ms) = find(world, site);
    }
    liveness::judge(
        invariant,
        &left,
        bound_ms,
        &[],
        &mut site.history.lock().judge,
    );
    verdict(&site.history)
}

/// Destroys the disks of all brokers but one that is in every ISR. Voters keep theirs.
fn destroy_disks(world: &mut World, scenario: &Scenario, site: &Site) {
    let survivor = {
        let inner = site.history.lock();
        scenario.surviving_brokers().into_iter().find(|id| {
            inner
                .catalog
                .partitions()
                .all(|it| it.isr.contains(id) && !it.is_reassigning())
        })
    };
    let Some(survivor) = survivor else { return };
    let mut dice = world.stream("ending", 0);
    for (server, node) in site.servers.iter().zip(&scenario.cluster.nodes) {
        if server.id == survivor {
            // The empty ones may be back before the only good copy.
            if dice.coin() {
                site.stop_cleanly(world, server, 5_000, dice.magnitude(1, 5_000));
            }
        } else if node.role == Role::Broker {
            site.replace_disk(world, server, dice.magnitude(1, 2_000));
        }
    }
    site.history.lock().survivor = Some(survivor);
    site.history.exercised("all-disks-but-one");
}

/// Applies the ending of the scenario to all nodes at once.
fn end(world: &mut World, scenario: &Scenario, site: &Site) -> Result<(), Failure> {
    if scenario.last_jump_ms != 0 {
        for server in site.servers.iter() {
            site.jump_wall(world, server, scenario.last_jump_ms);
        }
        turn(world, &site.history, 500, |_| false)?;
    }
    if scenario.ending == Ending::AllDisksButOne {
        destroy_disks(world, scenario, site);
    }
    for server in site.servers.iter() {
        match scenario.ending {
            Ending::Nothing | Ending::AllDisksButOne | Ending::FoundedAgain => {}
            Ending::CleanRestart => site.stop_cleanly(world, server, 5_000, 10),
            Ending::Kill => site.crash(world, server, false, 10),
            Ending::PowerLoss => site.crash(world, server, true, 10),
        }
    }
    // A single node may be unable to start from a damaged disk.
    if site.servers.len() == 1 && site.history.lock().has_damage() {
        return turn(world, &site.history, 100, |_| false);
    }
    turn(world, &site.history, RECOVERY_MS, |_| {
        site.not_serving().is_empty()
    })?;
    let down = site.not_serving();
    liveness::judge(
        "V5",
        &down,
        RECOVERY_MS,
        &[],
        &mut site.history.lock().judge,
    );
    verdict(&site.history)
}

fn verdict(history: &History) -> Result<(), Failure> {
    history.violation().map_or(Ok(()), |violation| {
        Err(Failure::Violation(violation.to_string()))
    })
}

/// Runs until `done`, for this time, or until there is a violation.
fn turn(
    world: &mut World,
    history: &History,
    ms: u64,
    done: impl Fn(&History) -> bool,
) -> Result<(), Failure> {
    let until = world.now_ns() + ms * MS;
    while world.now_ns() < until && !done(history) {
        let slice = (until - world.now_ns()).min(SLICE_MS * MS);
        world.run_for(Duration::from_nanos(slice))?;
        if (world.now_ns() / (SLICE_MS * MS)).is_multiple_of(BUCKET_CHECK_SLICES) {
            history.lock().check_bucket();
        }
        if history
            .lock()
            .expected
            .as_ref()
            .is_some_and(|it| !it.checkpoints.starts_with(&world.fingerprint().checkpoints))
        {
            return Err(Failure::Violation(
                "the events differ from the expected ones".to_owned(),
            ));
        }
        verdict(history)?;
    }
    Ok(())
}

/// All clients must finish in time.
fn finish(world: &mut World, scenario: &Scenario, site: &Site) -> Result<(), Failure> {
    let history = &site.history;
    let (drain_ms, bound_ms) = match history.lock().is_impatient {
        true => (
            scenario.drain_ms.min(IMPATIENT_DRAIN_MS),
            IMPATIENT_DRAIN_MS,
        ),
        false => (scenario.drain_ms, scenario.drain_ms.max(DRAIN_MS)),
    };
    turn(world, history, drain_ms, |history| {
        history.unfinished().is_empty()
    })?;
    // Clients that need damaged data may never finish. The others get more time.
    turn(world, history, bound_ms - drain_ms, |history| {
        history.late().is_empty()
    })?;
    let unfinished = history.unfinished();
    if !unfinished.is_empty() && history.late().is_empty() {
        for client in unfinished {
            history.exercised("damage-stops-a-client");
            history.finish(&client);
        }
        return Ok(());
    }
    let _about = history.about_waiting_clients();
    let because = history.unfinished_because();
    let down = site.not_serving();
    liveness::judge("V1", &because, bound_ms, &down, &mut history.lock().judge);
    verdict(history)
}
