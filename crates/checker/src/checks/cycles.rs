//! Cycles of dependencies between operations, with Adya's names.
//!
//! Kafka interleaves the writes of transactions and takes no snapshots. So a cycle is an error only
//! if it needs neither the order of writes nor a missed write.

use std::collections::BTreeMap;

use crate::anomaly::Found;
use crate::graph::{Cycle, Graph};
use crate::logs::Logs;
use crate::{Kind, Step};
use Edge::{Process, ReadWrite, Realtime, WriteRead, WriteWrite};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Edge {
    WriteWrite,
    WriteRead,
    ReadWrite,
    Process,
    Realtime,
}

/// In each family, a kind implies the later ones. Only the first that occurs is reported.
const FAMILIES: [&[(Kind, &[Edge])]; 2] = [
    &[
        (Kind::G1c, &[WriteRead]),
        (Kind::G1cProcess, &[WriteRead, Process]),
        (Kind::G1cRealtime, &[WriteRead, Realtime]),
        (Kind::G1cWrites, &[WriteRead, WriteWrite, Realtime]),
    ],
    &[
        (Kind::G0, &[WriteWrite]),
        (Kind::G0Process, &[WriteWrite, Process]),
        (Kind::G0Realtime, &[WriteWrite, Realtime]),
    ],
];

pub(super) fn no_cycles(logs: &Logs<'_>, found: &mut Found) {
    let mut graph = Graph::new(logs.operations.len() + logs.lines + 2);
    link_values(logs, &mut graph);
    link_times(logs, &mut graph);
    for family in FAMILIES {
        let mut searches = family
            .iter()
            .map(|(kind, edges)| (*kind, graph.cycles(edges)));
        if let Some((kind, cycles)) = searches.find(|(_, cycles)| !cycles.is_empty()) {
            for cycle in cycles {
                found.add(kind, || explain(logs, &cycle));
            }
        }
    }
    for cycle in graph.cycles(&[ReadWrite, WriteRead, WriteWrite]) {
        let missed = cycle.iter().filter(|(_, edge)| *edge == ReadWrite).count();
        let kind = if missed == 1 { Kind::GSingle } else { Kind::G2 };
        found.add(kind, || explain(logs, &cycle));
    }
}

fn link_values(logs: &Logs<'_>, graph: &mut Graph<Edge>) {
    let mut link = |from: Option<usize>, to: Option<usize>, edge| {
        if let (Some(from), Some(to)) = (from, to) {
            graph.link(from, to, edge);
        }
    };
    for (key, log) in &logs.keys {
        for pair in log.order.windows(2) {
            link(
                logs.writer(key, pair[0]),
                logs.writer(key, pair[1]),
                WriteWrite,
            );
        }
    }
    for (reader, _, step) in logs.steps() {
        let Step::Poll {
            key,
            records,
            to_end,
        } = step
        else {
            continue;
        };
        for (_, value) in records {
            link(logs.writer(key, *value), Some(reader), WriteRead);
        }
        let next_writer = records.last().filter(|_| *to_end).and_then(|(_, last)| {
            let next = logs.keys[key.as_str()]
                .order
                .get(logs.index(key, *last)? + 1)?;
            logs.writer(key, *next)
        });
        link(Some(reader), next_writer, ReadWrite);
    }
}

/// Each line is a node, too. So the order in time needs a chain, and not an edge for each pair.
fn link_times(logs: &Logs<'_>, graph: &mut Graph<Edge>) {
    let node_of = |line: usize| logs.operations.len() + line;
    for line in 1..=logs.lines {
        graph.link(node_of(line), node_of(line + 1), Realtime);
    }
    let mut last_ok = BTreeMap::new();
    for (number, operation) in logs.operations.iter().enumerate() {
        graph.link(node_of(operation.started), number, Realtime);
        if let Some(last) = last_ok.get(&operation.process) {
            graph.link(*last, number, Process);
        }
        if operation.is_ok() {
            graph.link(number, node_of(operation.ended + 1), Realtime);
            last_ok.insert(&operation.process, number);
        }
    }
}

fn explain(logs: &Logs<'_>, cycle: &Cycle<Edge>) -> String {
    let links = cycle
        .iter()
        .filter_map(|(node, edge)| Some((logs.operations.get(*node)?, edge)));
    let links = links.enumerate().map(|(place, (operation, edge))| {
        let verb = match edge {
            WriteWrite => "wrote before",
            WriteRead => "was read by",
            ReadWrite => "missed a write of",
            Process | Realtime => "ended before",
        };
        let which = if place == 0 { "" } else { ", which" };
        format!("{operation}{which} {verb} ")
    });
    links.chain(["the first".to_owned()]).collect()
}
