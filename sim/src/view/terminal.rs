//! Shows a run as text, for a terminal or the log of a CI job.

use std::fmt::Write as _;

use types::TopicPartition;

use super::{Explanation, View};
use crate::recording::{Entry, Replicas, What};

/// How many leader epochs of a log are shown.
const EPOCHS_MAX: usize = 4;

impl View {
    pub(super) fn history(&self, explanation: &Explanation) -> String {
        let mut text = format!("{}:\n", explanation.heading);
        for (number, (index, sentence)) in explanation.lines.iter().enumerate() {
            let entry = &self.recording.entries[*index];
            let (seconds, line) = (
                entry.at_ns as f64 / 1e9,
                self.line(entry, sentence.as_deref()),
            );
            let _ = writeln!(text, "{:>4} {seconds:>9.4}s  {line}", number + 1);
        }
        text
    }

    pub(super) fn text_with(&self, explanation: &Explanation, all: bool) -> String {
        let (recording, last) = (&self.recording, self.recording.replicas());
        let is_subject =
            |at: &TopicPartition| Some(recording.name_of(*at)) == explanation.partition;
        // A topic that was created again has the same name, so the last entry decides.
        let at = recording
            .entries
            .iter()
            .rev()
            .find_map(|entry| match entry.what {
                What::Replica(at, _) => Some(at).filter(is_subject),
                _ => None,
            });
        let at = at.unwrap_or(crate::history::METADATA);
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
            "\n{}. The columns show {name}: L leads, f follows, - is down; then the log end offset.\n\n{:>10} ",
            explanation.heading, "time"
        );
        for node in &nodes {
            let _ = write!(text, " {:<8}", recording.machines[*node]);
        }
        text.push('\n');
        let mut replicas = Replicas::new(recording);
        for (index, entry) in recording.entries.iter().enumerate() {
            replicas.apply(entry);
            let step = explanation.lines.get(&index);
            if all || step.is_some() {
                let _ = write!(text, "{:>10.6} ", entry.at_ns as f64 / 1e9);
                for node in &nodes {
                    let _ = write!(text, " {:<8}", cell(&replicas, at, *node));
                }
                let sentence = step.and_then(|it| it.as_deref()).filter(|_| !all);
                let _ = writeln!(text, " {}", self.line(entry, sentence));
            }
        }
        if !all {
            text.push_str("(`--all` prints every message, log line and event of a replica)\n");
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

    /// Without a `sentence`, a message gets all its fields.
    fn line(&self, entry: &Entry, sentence: Option<&str>) -> String {
        let machine = entry.machine.map_or("", |it| &self.recording.machines[it]);
        let text = sentence.map_or_else(|| self.describe(&entry.what), str::to_owned);
        let line = match &entry.what {
            What::Message(message) if sentence.is_none() => {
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
            What::Log(site, _) if site.target() != crate::recording::STORAGE => {
                format!("{machine} {} {text}", site.level())
            }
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
