//! Writes the page: the files of this folder, and the recording as compressed JSON.

use std::collections::BTreeMap;
use std::io::BufWriter;

use base64::Engine as _;
use env::Seen;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;

use super::pack::{Event, Packed};
use super::{Explanation, ROUTINE, View};
use crate::recording::{DiskCall, Entry, Message, Replicas, What};

const SCRIPTS: [&str; 12] = [
    include_str!("unpack.js"),
    include_str!("model.js"),
    include_str!("causes.js"),
    include_str!("search.js"),
    include_str!("clients.js"),
    include_str!("lanes.js"),
    include_str!("tracks.js"),
    include_str!("panels.js"),
    include_str!("state.js"),
    include_str!("compare.js"),
    include_str!("export.js"),
    include_str!("main.js"),
];

/// What `unpack.js` reads. Times are in microseconds.
#[derive(Serialize)]
struct Run<'a> {
    seed: String,
    commit: String,
    command: &'a str,
    scenario: Option<&'a str>,
    invariant: Option<(String, &'static str)>,
    end: u64,
    machines: &'a [String],
    /// The wall clock of each machine at the end, in milliseconds.
    clocks: &'a [i64],
    partition: Option<&'a str>,
    offset: Option<i64>,
    heading: &'a str,
    /// The events of the history, each with its sentence.
    story: Vec<(&'a usize, &'a Option<String>)>,
    events: Packed,
}

impl View {
    pub(super) fn page_with(&self, explanation: &Explanation) -> String {
        let recording = &self.recording;
        let run = Run {
            seed: format!("{:#x}", self.seed),
            commit: crate::program::commit(),
            command: &self.command,
            scenario: self.scenario.as_deref(),
            invariant: self.invariant(),
            end: recording.end_ns / 1_000,
            machines: &recording.machines,
            clocks: &recording.wall_ms,
            partition: explanation.partition.as_deref(),
            offset: explanation.offset,
            heading: &explanation.heading,
            story: explanation.lines.iter().collect(),
            events: Packed::of(self.events()),
        };
        let mut packer = GzEncoder::new(Vec::new(), Compression::default());
        serde_json::to_writer(BufWriter::new(&mut packer), &run).expect("it writes to memory");
        let packed = packer.finish().expect("it writes to memory");
        include_str!("page.html")
            .replace("/*STYLE*/", include_str!("page.css"))
            .replace("/*SCRIPTS*/", &SCRIPTS.join("\n"))
            .replace("/*RUN*/", &base64::prelude::BASE64_STANDARD.encode(packed))
    }

    fn events(&self) -> Vec<Event> {
        let mut replicas = Replicas::new(&self.recording);
        let mut events: Vec<Event> = Vec::new();
        for entry in &self.recording.entries {
            replicas.apply(entry);
            let mut event = Event {
                t: entry.at_ns / 1_000,
                family: entry.what.kind(),
                values: BTreeMap::new(),
            };
            event.set("machine", entry.machine);
            event.set("kind", entry.what.kind());
            event.set("text", self.describe(&entry.what));
            match &entry.what {
                What::Message(message) => self.add_message(&mut event, message, &mut events),
                What::Replica(..) => self.add_replica(&mut event, entry, &replicas),
                What::Disk(call) => self.add_call(&mut event, call),
                What::ClockJump(ms) => event.set("jump", *ms),
                What::ClockRate(ppm) => event.set("rate", *ppm),
                What::Stopped(world::Stop::PowerLost) => event.set("isPowerLoss", true),
                What::Link { to, .. } => event.set("to", *to),
                What::Fault(name, _) => event.set("name", *name),
                What::Log(site, _) => {
                    event.set("level", site.level().as_str().to_lowercase());
                    event.set("site", site.name().trim_start_matches("event "));
                }
                _ => {}
            }
            events.push(event);
        }
        events
    }

    fn add_message(&self, event: &mut Event, message: &Message, earlier: &mut [Event]) {
        let fields = message
            .fields_with_batches()
            .unwrap_or_else(|| "cannot be decoded".to_owned());
        let errors: Vec<_> = Message::errors_in(&fields)
            .iter()
            .map(|it| it.name())
            .collect();
        let brief = self.recording.brief(&fields);
        let has_news = brief.contains("records: ") || brief.contains("diverging_epoch");
        if let Some(request) = message.request
            && ROUTINE.contains(&message.api)
            && errors.is_empty()
            && !has_news
        {
            event.set("routine", true);
            earlier[request].set("routine", true);
        }
        event.family = message.api.name();
        event.set("to", message.to);
        event.set("took", self.took(event, message.arrived_ns));
        event.set("api", message.api.name());
        event.set("version", message.version);
        event.set("back", message.request.map(|it| earlier.len() - it));
        event.set("bytes", message.frame.len());
        event.set("error", (!errors.is_empty()).then(|| errors.join(", ")));
        event.set("fields", brief);
    }

    fn add_call(&self, event: &mut Event, call: &DiskCall) {
        event.set("call", call.name);
        event.set("file", call.file);
        event.set("took", self.took(event, call.returned_ns));
        // Nodes often remove files that may not exist.
        let is_error = call.has_failed && call.name != "remove-file";
        event.set("error", is_error.then_some("fails"));
    }

    /// How long a message or a disk call took, unless the recording ends before.
    fn took(&self, event: &Event, end_ns: Option<u64>) -> Option<u64> {
        let end_ns = end_ns.filter(|it| *it <= self.recording.end_ns)?;
        Some(end_ns / 1_000 - event.t)
    }

    /// The event gets the state of its replica, so that the page need not know the rules.
    fn add_replica(&self, event: &mut Event, entry: &Entry, replicas: &Replicas) {
        let (What::Replica(at, seen), Some(machine)) = (&entry.what, entry.machine) else {
            return;
        };
        let replica = &replicas.all[&(*at, machine)];
        event.set("partition", self.recording.name_of(*at));
        event.set("end", replica.end);
        event.set("synced", replica.synced);
        event.set("hw", replica.high_watermark);
        event.set("leads", replica.leads);
        match *seen {
            Seen::Appended {
                leader_epoch,
                base_offset,
                crc,
                ..
            } => {
                event.set("epoch", leader_epoch.0);
                event.set("offset", base_offset.0);
                event.set("crc", crc);
            }
            Seen::BecameLeader { leader_epoch, .. } => event.set("epoch", leader_epoch.0),
            Seen::Assigned { isr, .. } => event.set("isr", format!("{isr:?}")),
            Seen::LogOpened { log_start, .. } | Seen::LogStart { log_start, .. } => {
                event.set("start", log_start.0);
            }
            _ => {}
        }
    }
}
