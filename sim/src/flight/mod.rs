//! Replays what the flight recorder of a real node has written (`broker::flight`).
//!
//! Each replica starts from its recorded state, and gets its recorded inputs. The replay of a shard
//! ends at the first failed assertion, and at the first effect or state that is not the recorded one.

mod file;
mod steps;
mod words;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

use bytes::Bytes;
use types::Mono;

use self::file::File;
pub use self::file::is_recording;
use self::steps::{Step, Stepped};

/// The result of a replay.
#[derive(Clone, Debug)]
pub struct Flight {
    /// Which node has written the recording, when, and why.
    pub description: String,
    /// Number of steps that were replayed.
    pub steps: u64,
    /// Number of partitions that have steps.
    pub partitions: usize,
    /// The last steps, as lines of a table.
    pub tail: Vec<String>,
    /// What else the reader must know.
    pub notes: Vec<String>,
    /// What went wrong, and in which step.
    pub failure: Option<String>,
}

/// Replays a recording. Shows the last `tail` steps of `partition`; without one, those of the partition
/// or the shard that has failed, or else of all.
///
/// # Errors
/// The file cannot be read by this program, or does not have the partition.
pub fn replay(file: &Bytes, partition: Option<&str>, tail: usize) -> Result<Flight, String> {
    let file = File::read(file)?;
    let all = (file.shards.iter()).map(|shard| steps::run(*shard, partition, tail));
    let mut shards = all.collect::<Result<Vec<Stepped>, _>>()?;
    let names: BTreeSet<_> = shards.iter().flat_map(|it| it.partitions.clone()).collect();
    if let Some(name) = partition.filter(|name| !names.contains(*name)) {
        return Err(format!(
            "it has no steps of {name}; `--trace` shows the names of partitions, such as orders-0"
        ));
    }
    let mut flight = Flight {
        description: file.description.clone(),
        steps: shards.iter().map(|shard| shard.steps).sum(),
        partitions: names.len(),
        tail: Vec::new(),
        notes: left_out(&shards).into_iter().collect(),
        failure: None,
    };
    let stops = shards.iter().enumerate();
    let stops = stops.filter_map(|(index, shard)| Some((index, shard.stop.as_ref()?)));
    let first = stops.min_by_key(|(_, stop)| (!stop.is_failure, stop.at));
    let panicked = file.shards.iter().position(|shard| shard.has_panicked);
    let mut focus = None;
    if let Some((index, stop)) = first {
        let own = steps::run(file.shards[index], Some(&stop.partition), tail.max(1))?;
        let number = own.tail.back().map_or(0, |step| step.number);
        let (name, what) = (&stop.partition, &stop.what);
        let text = format!("step {number} of shard {index} ({name}) {what}");
        match stop.is_failure {
            true => flight.failure = Some(text),
            false => flight.notes.push(text),
        }
        if partition.is_none() {
            (shards[index].tail, focus) = (own.tail, Some(index));
        }
    } else if let Some(index) = panicked {
        flight.notes.push(format!(
            "shard {index} has panicked, but not in a step of a recorded replica: the log of the node says where"
        ));
        focus = partition.is_none().then_some(index);
    }
    let shown = shards.iter().enumerate();
    let shown = shown.filter(|(index, _)| focus.is_none_or(|it| it == *index));
    let mut steps: Vec<_> = shown
        .flat_map(|(index, shard)| shard.tail.iter().map(move |step| (index, step)))
        .collect();
    steps.sort_by_key(|(_, step)| step.at);
    flight.tail = table(&steps[steps.len().saturating_sub(tail)..], file.written_at);
    Ok(flight)
}

fn left_out(shards: &[Stepped]) -> Option<String> {
    let names: BTreeSet<_> = shards.iter().flat_map(|shard| &shard.left_out).collect();
    let more = match names.len() {
        0 | 1 => String::new(),
        count => format!(" and {} other partitions", count - 1),
    };
    Some(format!(
        "steps of {}{more} are missing, because there was no room for the state: raise ottla.flight.recorder.bytes",
        names.first()?
    ))
}

fn table(steps: &[(usize, &Step)], written_at: Mono) -> Vec<String> {
    let widths = steps.iter().map(|(_, step)| step.partition.len());
    let Some(width) = widths.max().map(|it| it.max("partition".len())) else {
        return Vec::new();
    };
    let head = format!(
        "shard    step     seconds  {:width$}  input -> effects",
        "partition"
    );
    let lines = steps.iter().map(|(shard, step)| {
        let ago = -written_at.since(step.at).as_secs_f64();
        let (number, name, input) = (step.number, &step.partition, words::input(&step.input));
        let mut line = format!("{shard:>5} {number:>7} {ago:>11.6}  {name:width$}  {input}");
        let _ = match step.effects.as_deref() {
            None => write!(line, " -> PANIC"),
            Some([]) => Ok(()),
            Some(effects) => write!(line, " -> {}", words::effects(effects)),
        };
        line
    });
    std::iter::once(head).chain(lines).collect()
}

impl fmt::Display for Flight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.description)?;
        self.tail
            .iter()
            .try_for_each(|line| writeln!(f, "{line}"))?;
        (self.notes.iter()).try_for_each(|note| writeln!(f, "note: {note}"))?;
        match &self.failure {
            Some(failure) => writeln!(f, "FAIL {failure}"),
            None => writeln!(
                f,
                "passed: {} steps of {} partitions",
                self.steps, self.partitions
            ),
        }
    }
}
