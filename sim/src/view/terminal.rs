//! Shows a run as text, for a terminal or the log of a CI job.

use std::fmt::Write as _;

use types::TopicPartition;

use super::View;
use crate::recording::{Entry, Replicas, What};

/// How many steps of a story are shown.
const STEPS_MAX: usize = 40;
/// How many leader epochs of a log are shown.
const EPOCHS_MAX: usize = 4;

impl View {
    /// The violation, what led to it, and the logs of the replicas at the end. With `all`, every
    /// entry is shown.
    ///
    /// Each line has a column for each node, with its state in the partition of the violation.
    #[must_use]
    pub fn text(&self, all: bool) -> String {
        let (story, recording) = (self.story(), &self.recording);
        let at = story.partition.unwrap_or(crate::history::METADATA);
        let last = recording.replicas();
        let nodes: Vec<usize> = last
            .all
            .keys()
            .filter(|it| it.0 == at)
            .map(|it| it.1)
            .collect();
        // Writing to a String cannot fail.
        let mut text = match self.invariant() {
            Some((name, about)) => format!("FAIL {name}  seed {:#x}\n{about}\n", self.seed),
            None => format!("passed  seed {:#x}\n", self.seed),
        };
        let name = recording.name_of(at);
        let _ = write!(
            text,
            "\nThe columns show {name}: L leads, f follows, - is down; then the log end offset.\n\n{:>10} ",
            "time"
        );
        for node in &nodes {
            let _ = write!(text, " {:<8}", recording.machines[*node]);
        }
        text.push('\n');
        let (left_out, steps) =
            (story.entries).split_at(story.entries.len().saturating_sub(STEPS_MAX));
        if !all && !left_out.is_empty() {
            let _ = writeln!(text, "({} earlier steps: see `--all`)", left_out.len());
        }
        let mut replicas = Replicas::new(recording);
        for (index, entry) in recording.entries.iter().enumerate() {
            replicas.apply(entry);
            if all || steps.binary_search(&index).is_ok() {
                let _ = write!(text, "{:>10.6} ", entry.at_ns as f64 / 1e9);
                for node in &nodes {
                    let _ = write!(text, " {:<8}", cell(&replicas, at, *node));
                }
                let _ = writeln!(text, " {}", self.line(entry));
            }
        }
        if !all {
            text.push_str(
                "(`--all` adds the requests of clients and operators, and all appends)\n",
            );
        }
        let _ = writeln!(text, "\nThe replicas of {name} at the end:");
        for node in nodes {
            let replica = &last.all[&(at, node)];
            let _ = write!(
                text,
                "  {:<8} end {:<5} synced {:<5} high watermark {:<5}",
                recording.machines[node], replica.end, replica.synced, replica.high_watermark
            );
            let older = replica.epochs.len().saturating_sub(EPOCHS_MAX);
            for (epoch, offsets) in &replica.epochs[older..] {
                let _ = write!(text, " [{offsets:?} epoch {epoch}]");
            }
            text.push('\n');
        }
        text
    }

    fn line(&self, entry: &Entry) -> String {
        let machine = entry.machine.map_or("", |it| &self.recording.machines[it]);
        let text = self.describe(&entry.what);
        let line = match &entry.what {
            What::Message(message) => {
                let fields = message.fields_with_batches().unwrap_or_default();
                let fields = self.recording.brief(&fields);
                let fate = message.arrived_ns.map_or(" (does not arrive)", |_| "");
                format!("{machine} {text}{fate}: {fields}")
            }
            What::Disk(call) if call.has_failed => format!("{machine} {text}: fails"),
            What::Disk(call) if call.returned_ns.is_none() => {
                format!("{machine} {text} (does not return)")
            }
            What::Fault(..) => format!("FAULT {machine} {text}"),
            What::Violation => format!("VIOLATION {text}"),
            What::Log(site, _) => format!("{machine} {} {text}", site.level()),
            _ => format!("{machine} {text}"),
        };
        line.trim().to_owned()
    }
}

fn cell(replicas: &Replicas, at: TopicPartition, node: usize) -> String {
    match replicas.all.get(&(at, node)) {
        None => String::new(),
        Some(replica) if !replica.is_open => format!("- {}", replica.end),
        Some(replica) if replica.leads.is_some() => format!("L {}", replica.end),
        Some(replica) => format!("f {}", replica.end),
    }
}
