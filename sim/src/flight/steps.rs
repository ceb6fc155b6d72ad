//! Steps the replicas of one shard through their recorded inputs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use partition::{Effect, Fence, Input, Replica};
use types::Mono;

use super::file::{Entry, MALFORMED, Shard};
use super::words;
use crate::panics;

/// An assertion prints the whole replica, which can have thousands of producers.
const MESSAGE_CHARS_MAX: usize = 400;

#[derive(Default)]
pub(super) struct Stepped {
    pub steps: u64,
    pub partitions: BTreeSet<Rc<str>>,
    pub left_out: BTreeSet<String>,
    /// The last of the steps that were asked for.
    pub tail: VecDeque<Step>,
    pub stop: Option<Stop>,
}

pub(super) struct Step {
    pub number: u64,
    pub at: Mono,
    pub partition: Rc<str>,
    pub input: Input,
    /// As recorded. `None` if the step has panicked on the node.
    pub effects: Option<Vec<Effect>>,
}

/// The first place where the replay or the node did not simply go on.
pub(super) struct Stop {
    pub partition: Rc<str>,
    pub at: Mono,
    /// False if only the node has failed.
    pub is_failure: bool,
    /// What happened, as the rest of a sentence that begins with the step.
    pub what: String,
}

/// Keeps the last `tail` steps of the partition `only`, or of all.
pub(super) fn run(mut shard: Shard, only: Option<&str>, tail: usize) -> Result<Stepped, String> {
    let mut replicas: BTreeMap<Fence, (Rc<str>, Box<Replica>)> = BTreeMap::new();
    let (mut stepped, mut last_at) = (Stepped::default(), Mono::default());
    while stepped.stop.is_none()
        && let Some(entry) = shard.next_entry()?
    {
        match entry {
            Entry::LeftOut(name) => drop(stepped.left_out.insert(name)),
            Entry::State(name, recorded) => {
                let partition = Rc::<str>::from(name);
                if let Some((_, replayed)) = replicas.get(&recorded.fence())
                    && *replayed != recorded
                {
                    stepped.stop = Some(Stop {
                        partition: partition.clone(),
                        at: last_at,
                        is_failure: true,
                        what: state_difference(&recorded, replayed),
                    });
                }
                stepped.partitions.insert(partition.clone());
                replicas.insert(recorded.fence(), (partition, recorded));
            }
            Entry::Step {
                fence,
                at,
                input,
                effects,
            } => {
                let (partition, replica) = replicas.get_mut(&fence).ok_or(MALFORMED)?;
                (stepped.steps, last_at) = (stepped.steps + 1, at);
                let step = Step {
                    number: stepped.steps,
                    at,
                    partition: partition.clone(),
                    input,
                    effects,
                };
                stepped.stop = compare(replica, &step);
                if only.is_none_or(|name| *name == **partition) {
                    stepped.tail.push_back(step);
                    if stepped.tail.len() > tail {
                        stepped.tail.pop_front();
                    }
                }
            }
        }
    }
    Ok(stepped)
}

fn compare(replica: &mut Replica, step: &Step) -> Option<Stop> {
    let mut effects = Vec::new();
    let stepping = || replica.step(step.at, step.input.clone(), &mut effects);
    let panic = catch_unwind(AssertUnwindSafe(stepping)).err().map(|panic| {
        let message = world::panic_message(&*panic);
        let cut = message.char_indices().nth(MESSAGE_CHARS_MAX);
        let message = cut.map_or(message.clone(), |(at, _)| format!("{} ...", &message[..at]));
        message + &panics::place()
    });
    let replayed = || words::effects(&effects);
    let (is_failure, what) = match (&panic, &step.effects) {
        (None, Some(recorded)) if *recorded == effects => return None,
        (None, Some(recorded)) => {
            let (mut recorded_words, mut replayed) = (words::effects(recorded), replayed());
            // The words leave some fields out.
            if recorded_words == replayed {
                (recorded_words, replayed) = (format!("{recorded:?}"), format!("{effects:?}"));
            }
            let both = format!("  on the node: {recorded_words}\n  here:        {replayed}");
            (true, format!("has other effects than on the node\n{both}"))
        }
        (Some(panic), None) => (
            true,
            format!("fails an assertion, here and on the node\n  {panic}"),
        ),
        (Some(panic), Some(_)) => (
            true,
            format!("fails an assertion here, but did not on the node\n  {panic}"),
        ),
        (None, None) => (
            false,
            format!(
                "failed an assertion on the node, but does not here\n  here: {}\n  \
                 Either this program has a fix, or the memory of the node was damaged.",
                replayed()
            ),
        ),
    };
    Some(Stop {
        partition: step.partition.clone(),
        at: step.at,
        is_failure,
        what,
    })
}

/// Shows the first line in which the printed states differ, and the fields around it.
fn state_difference(recorded: &Replica, replayed: &Replica) -> String {
    let (recorded, replayed) = (format!("{recorded:#?}"), format!("{replayed:#?}"));
    let mut path = Vec::new();
    let mut lines = recorded.lines().zip(replayed.lines());
    let different = lines.find(|(node, here)| {
        let (depth, line) = (node.len() - node.trim_start().len(), node.trim_start());
        path.retain(|(outer, _)| *outer < depth);
        path.extend(line.split_once(": ").map(|(name, _)| (depth, name)));
        node != here
    });
    let (node, here) = different.unwrap_or_default();
    let path: Vec<_> = path.iter().map(|(_, name)| *name).collect();
    format!(
        "is followed by another state than on the node, in {}\n  on the node: {}\n  here:        {}",
        path.join("."),
        node.trim(),
        here.trim()
    )
}
