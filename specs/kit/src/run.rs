//! Searches a model: every state, or random runs.

use std::cell::{Cell, RefCell};
use std::fmt::Debug;
use std::hash::Hash;
use std::panic::{AssertUnwindSafe, catch_unwind};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use stateright::{Checker, Expectation, HasDiscoveries, Model, Property};

use crate::transcript::{Running, Words};

/// The property that a panic of a core breaks.
pub const CORE_CHECKS: &str = "the core's own checks hold";

/// Without this, the compiler leaves out the search without a limit, and the explorer.
pub(crate) const ALL_SEARCHES: bool = cfg!(feature = "all-searches");

/// A search gives up after so many steps, before it runs out of memory.
const STEPS_MAX: usize = 10_000_000;
const WALK_STEPS: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Clean,
    Broken {
        property: &'static str,
        /// The names of the steps, one in each line.
        script: String,
    },
    /// The model should reach this situation.
    NeverSeen(&'static str),
    /// The bounds are too large to visit every state.
    GaveUp,
}

#[derive(Clone, Debug)]
pub struct Outcome {
    /// Different states. For random runs: steps.
    pub states: usize,
    pub depth: usize,
    pub verdict: Verdict,
}

/// Visits all states breadth first, so the way to a broken property is short.
/// Without a limit it goes depth first, which needs less memory, and uses all cores.
pub(crate) fn check<M>(
    model: M,
    words: &Words<M>,
    has_limit: bool,
    depth_max: Option<usize>,
) -> Outcome
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Hash + PartialEq + Debug + Send + Sync,
    M::Action: Clone + PartialEq + Debug + Send + Sync,
{
    let mut builder = model.checker().finish_when(HasDiscoveries::AnyFailures);
    if let Some(steps) = depth_max {
        // The start has depth 1, and states at this depth are left out.
        builder = builder.target_max_depth(steps + 2);
    }
    if has_limit || !ALL_SEARCHES {
        judge(
            &builder.target_state_count(STEPS_MAX).spawn_bfs().join(),
            words,
            STEPS_MAX,
        )
    } else {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        judge(
            &builder.threads(cores).spawn_dfs().join(),
            words,
            usize::MAX,
        )
    }
}

fn judge<M>(checker: &impl Checker<M>, words: &Words<M>, steps_max: usize) -> Outcome
where
    M: Model<State: Clone + PartialEq, Action: Clone + PartialEq + Debug>,
{
    let (always, sometimes) = properties(checker.model());
    let mut found = checker.discoveries();
    let failures = always
        .iter()
        .filter_map(|it| Some((it.name, found.remove(it.name)?.into_actions())));
    let verdict = match failures.min_by_key(|(_, actions)| actions.len()) {
        Some((property, actions)) => broken(checker.model(), words, property, &actions),
        None if checker.state_count() >= steps_max => Verdict::GaveUp,
        None => {
            let missing = sometimes.iter().find(|it| !found.contains_key(it.name));
            missing.map_or(Verdict::Clean, |it| Verdict::NeverSeen(it.name))
        }
    };
    Outcome {
        states: checker.unique_state_count(),
        depth: checker.max_depth(),
        verdict,
    }
}

/// Makes random runs, the same ones each time.
///
/// Each run gives each kind of action its own weight. With equal weights, all faults would happen in
/// the first steps, and no message would ever be very late.
pub(crate) fn walk<M: Model>(model: &M, words: &Words<M>, walks: u64) -> Outcome
where
    M::State: PartialEq,
    M::Action: Clone + PartialEq,
{
    let (always, mut unseen) = properties(model);
    let (mut states, mut depth) = (0, 0);
    for seed in 0..walks {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut weights = std::collections::HashMap::new();
        let mut state = model.init_states().swap_remove(0);
        let (mut taken, mut actions) = (Vec::new(), Vec::new());
        model.actions(&state, &mut actions);
        while taken.len() < WALK_STEPS && !actions.is_empty() {
            let lot = |at: &usize| {
                let weight = weights.entry(std::mem::discriminant(&actions[*at]));
                let weight = *weight.or_insert_with(|| random.next_u32() % 8);
                random.next_u32() >> weight
            };
            let chosen = (0..actions.len()).min_by_key(lot);
            let action = actions.swap_remove(chosen.expect("there are actions"));
            let Some(next) = model
                .next_state(&state, action.clone())
                .filter(|it| *it != state)
            else {
                continue;
            };
            taken.push(action);
            (state, states, depth) = (next, states + 1, depth.max(taken.len()));
            if let Some(property) = always.iter().find(|it| !(it.condition)(model, &state)) {
                return Outcome {
                    states,
                    depth,
                    verdict: broken(model, words, property.name, &taken),
                };
            }
            unseen.retain(|it| !(it.condition)(model, &state));
            actions.clear();
            model.actions(&state, &mut actions);
        }
    }
    let verdict = unseen
        .first()
        .map_or(Verdict::Clean, |it| Verdict::NeverSeen(it.name));
    Outcome {
        states,
        depth,
        verdict,
    }
}

/// What must always hold, and what must be reached.
fn properties<M: Model>(model: &M) -> (Vec<Property<M>>, Vec<Property<M>>) {
    let all = model.properties().into_iter();
    all.partition(|it| it.expectation != Expectation::Sometimes)
}

fn broken<M>(model: &M, words: &Words<M>, property: &'static str, path: &[M::Action]) -> Verdict
where
    M: Model<Action: PartialEq>,
{
    let script = Running::new(model, words).name(path);
    Verdict::Broken { property, script }
}

thread_local! {
    static IS_IN_CORE: Cell<bool> = const { Cell::new(false) };
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a step of a core. Returns false if it panics.
pub fn survives(step: impl FnOnce()) -> bool {
    let was_in_core = IS_IN_CORE.replace(true);
    let survives = catch_unwind(AssertUnwindSafe(step)).is_ok();
    IS_IN_CORE.set(was_in_core);
    survives
}

/// A search meets the same panic of a core many times. It belongs below the last step of the counterexample.
pub(crate) fn keep_panics_for_transcripts() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match IS_IN_CORE.get() {
        true => LAST_PANIC.set(Some(panic.to_string())),
        false => print(panic),
    }));
}

pub(crate) fn take_panic() -> Option<String> {
    LAST_PANIC.take()
}
