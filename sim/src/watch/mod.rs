//! Watches the nodes from outside: the messages between them, and their files. Feeds the oracles,
//! and tells waiting faults when their moment has come.

mod decisions;
mod deletions;
mod fetch_loops;
mod fetches_ahead;
pub(crate) mod frames;
mod kept;
mod recovery;
pub(crate) mod rest;
pub(crate) mod retention;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use env::Seen;
use metadata::names::TRANSACTIONS_TOPIC;
use protocol::{
    AlterPartitionRequest, ApiKey, FetchRequest, Message, Reader, VoteRequest,
    decode_request_header, decode_response,
};
use records::Batches;
use types::Uuid;
use world::tap::{ConnectionId, FileId, Route, Tapped};
use world::{NodeId, SeenAt, World};

use self::fetch_loops::FetchLoops;
use self::fetches_ahead::FetchesAhead;
use self::frames::Frames;
use self::recovery::RecoveryFiles;
use crate::damage::{Damage, Marks};
use crate::faults::ambush::{self, Cue, FileKind};
use crate::faults::process::DiskIn;
use crate::faults::supervisor::Site;
use crate::history::METADATA;
use crate::oracles::about;
use crate::oracles::catalog::voters_in;
use crate::oracles::isr_changes::judge_accepted;
use crate::oracles::log::partition_in;
use crate::oracles::quorum::Quorum;
use crate::scenario::{Role, node_id};

const METADATA_DIR: &str = "/data/__cluster_metadata-0";

/// What the checks of a response need of its request.
enum Asked {
    Vote(VoteRequest),
    AlterPartition(AlterPartitionRequest),
    QuorumFetch {
        epoch: i32,
    },
    Fetch(ConnectionId),
    /// It gets no answer.
    Report,
    Other,
}

struct Watcher {
    site: Site,
    roles: Vec<Role>,
    connections: BTreeMap<ConnectionId, Frames<(ApiKey, i16, Asked)>>,
    quorum: Quorum,
    /// The offset of the last change of voters that the leader of an epoch has sent.
    voter_changes: BTreeMap<i32, i64>,
    /// The nodes that have appended to a partition since they last opened their metadata log.
    at_work: BTreeSet<NodeId>,
    recovery: RecoveryFiles,
    starts: retention::Starts,
    fetch_loops: FetchLoops,
    fetches_ahead: FetchesAhead,
    syncs: u64,
}

/// Watches the nodes for the rest of the run.
pub fn start(world: &mut World, site: Site, roles: Vec<Role>) {
    let mut watcher = Watcher {
        site,
        roles,
        connections: BTreeMap::new(),
        quorum: Quorum::default(),
        voter_changes: BTreeMap::new(),
        at_work: BTreeSet::new(),
        recovery: RecoveryFiles::default(),
        starts: retention::Starts::default(),
        fetch_loops: FetchLoops::default(),
        fetches_ahead: FetchesAhead::default(),
        syncs: 0,
    };
    world.tap(watcher.roles.len(), move |world, tapped| {
        crate::recording::note_file(world, &tapped);
        rest::note(world, &watcher.site.history, &tapped);
        match tapped {
            Tapped::Sent(route, bytes) => watcher.sent(world, route, bytes),
            Tapped::Renamed(node, path) => watcher.renamed(world, node, &path),
            Tapped::Removed(node, path) => {
                deletions::judge_segment(world, &watcher.site.history, node, &path)
            }
            Tapped::Syncing(node, file) => watcher.syncing(world, node, file),
            Tapped::Reported(event) => watcher.reported(world, &event),
        }
    });
}

impl Watcher {
    fn sent(&mut self, world: &mut World, route: Route, bytes: Bytes) {
        let mut frames = std::mem::take(self.connections.entry(route.connection).or_default());
        frames.push(route.is_from_server, bytes);
        while let Some(frame) = frames.pop(route.is_from_server) {
            let cue = if route.is_from_server {
                let Some((api, version, asked)) = frames.unanswered.pop_front() else {
                    continue;
                };
                self.response(world, route.from, asked, frame, version)
                    .unwrap_or(Cue::Response(api.0))
            } else {
                let mut reader = Reader::new(frame);
                let Ok(header) = decode_request_header(&mut reader) else {
                    continue;
                };
                let (api, version) = (header.api_key, header.api_version);
                let asked = self.request(world, route, api, &mut reader, version);
                match asked.unwrap_or(Asked::Other) {
                    Asked::Report => {}
                    asked => frames.unanswered.push_back((api, version, asked)),
                }
                Cue::Request(api.0)
            };
            ambush::spring(world, &self.site, cue, route.from, Some(route));
        }
        self.connections.insert(route.connection, frames);
    }

    fn request(
        &mut self,
        world: &World,
        route: Route,
        api: ApiKey,
        body: &mut Reader,
        version: i16,
    ) -> Option<Asked> {
        let from = route.from;
        let (id, history) = (node_id(from.index()), &self.site.history);
        match api {
            ApiKey::VOTE => {
                history.judge("K13", self.roles[from.index()] != Role::Broker, || {
                    let _about = about::quorum();
                    format!("node {} is only a broker, and asks for votes", id.0)
                });
                VoteRequest::decode(body, version).ok().map(Asked::Vote)
            }
            ApiKey::ALTER_PARTITION => Message::decode(body, version)
                .ok()
                .map(Asked::AlterPartition),
            ApiKey::WRITE_TXN_MARKERS
                if self.has_sound_files(from, |it| it.of_topic(TRANSACTIONS_TOPIC)) =>
            {
                decisions::judge(world, history, from, &Message::decode(body, version).ok()?);
                None
            }
            ApiKey::FETCH => {
                let request = FetchRequest::decode(body, version).ok()?;
                self.fetches_ahead
                    .asked(history, route.connection, &request);
                if request.ottla_is_report {
                    return Some(Asked::Report);
                }
                let first = request.topics.first();
                if let Some(topic) = first.filter(|it| it.topic_id == Uuid::METADATA_TOPIC) {
                    let epoch = topic.partitions.first()?.current_leader_epoch;
                    return Some(Asked::QuorumFetch { epoch });
                }
                let now_ms = world.now_ns() / 1_000_000;
                (self.fetch_loops).asked(history, route.connection, now_ms, request);
                Some(Asked::Fetch(route.connection))
            }
            _ => None,
        }
    }

    /// Checks a response. Returns a cue if it is a special one.
    fn response(
        &mut self,
        world: &World,
        from: NodeId,
        asked: Asked,
        frame: Bytes,
        version: i16,
    ) -> Option<Cue> {
        match asked {
            Asked::Vote(request) if self.has_sound_files(from, Damage::of_metadata) => {
                let (_, response) = decode_response::<VoteRequest>(frame, version).ok()?;
                response
                    .topics
                    .first()?
                    .partitions
                    .first()
                    .filter(|it| it.vote_granted)?;
                let text = |path: &str| {
                    String::from_utf8_lossy(
                        &world.durable_bytes(from, path.as_ref()).unwrap_or_default(),
                    )
                    .into_owned()
                };
                let stored = text(&format!("{METADATA_DIR}/quorum-state"));
                let identity = text("/data/meta.properties") + &text("/data/quorum-replica");
                let asked = request.topics.first()?.partitions.first()?;
                self.quorum.grants(
                    node_id(from.index()),
                    asked,
                    &stored,
                    &identity,
                    &mut self.site.history.lock().judge,
                );
                None
            }
            Asked::AlterPartition(request) => {
                let (_, response) =
                    decode_response::<AlterPartitionRequest>(frame, version).ok()?;
                let inner = &mut *self.site.history.lock();
                judge_accepted(&request, &response, &inner.catalog, &mut inner.judge);
                None
            }
            Asked::QuorumFetch { epoch } => {
                let (_, mut response) = decode_response::<FetchRequest>(frame, version).ok()?;
                let answer = response.responses.pop()?.partitions.pop()?;
                let batches = Batches::new(answer.records?.into_bytes()).map_while(Result::ok);
                let changes = batches
                    .filter(|it| it.header().leader_epoch.0 == epoch && voters_in(it).is_some());
                let offset = changes.last()?.header().base_offset.0;
                let newest = self.voter_changes.entry(epoch).or_insert(-1);
                (offset > std::mem::replace(newest, offset.max(*newest)))
                    .then_some(Cue::VotersChange)
            }
            Asked::Fetch(on) => {
                self.fetches_ahead.answered(on, frame, version);
                None
            }
            Asked::Vote(_) | Asked::Report | Asked::Other => None,
        }
    }

    fn renamed(&self, world: &mut World, node: NodeId, path: &Path) {
        if let Some(end) = snapshot_end(path)
            && self.has_sound_files(node, Damage::of_metadata)
        {
            let mut batches = Batches::new(world.written_bytes(node, path)).map_while(Result::ok);
            if let Some(voters) = batches.find_map(|it| voters_in(&it)) {
                let inner = &mut *self.site.history.lock();
                inner.catalog.judge_snapshot(end, &voters, &mut inner.judge);
            }
        }
        deletions::judge_segment(world, &self.site.history, node, path);
        deletions::judge_state(world, &self.site.history, node, path);
        if self.has_sound_files(node, |it| it.around(path)) {
            (self.recovery).renamed(world, &self.site.history, node, path);
            // A snapshot that cannot be read counts as damaged.
            let id = self.site.servers[node.index()].id;
            if self
                .site
                .history
                .lock()
                .has_good_files_in(id, path.parent())
            {
                deletions::judge_truncation(world, &self.site.history, node, path);
            }
        } else if self.roles.len() == 1 {
            recovery::judge_stray(world, &self.site.history, node, path);
        }
        let name = path.to_string_lossy();
        let is_directory = path.parent() == Path::new(METADATA_DIR).parent();
        if is_directory
            && name.starts_with(METADATA_DIR)
            && name.ends_with(storage::format::names::STRAY_SUFFIX)
        {
            self.site.history.set_metadata_aside(node_id(node.index()));
        }
        ambush::spring(world, &self.site, Cue::Rename, node, None);
    }

    fn syncing(&mut self, world: &mut World, node: NodeId, file: FileId) {
        // It takes long to find the path of a file, so only some syncs are checked.
        self.syncs += 1;
        if self.syncs.is_multiple_of(7)
            && let Some(path) = world.path_of(node, file)
            && self.has_sound_files(node, |it| it.around(path.as_ref()))
        {
            let (history, file) = (&self.site.history, path.as_ref());
            match FileKind::of(&path) {
                Some(FileKind::Claims) => self.recovery.claiming(world, history, node, file),
                Some(FileKind::Journal) => recovery::judge_journal(world, history, node, file),
                _ => {}
            }
        }
        if self.site.awaits_a_sync()
            && let Some(path) = world.path_of(node, file)
            && !path.starts_with(METADATA_DIR)
            && let Some(kind) = FileKind::of(&path)
            && (self.at_work.contains(&node) || kind == FileKind::Probe)
        {
            ambush::spring(world, &self.site, Cue::Sync(kind), node, None);
        }
    }

    fn reported(&mut self, world: &mut World, event: &SeenAt) {
        let server = &self.site.servers[event.node.index()];
        let Some(at) = partition_in(&event.seen).filter(|_| server.state().disk_in == DiskIn::Own)
        else {
            return;
        };
        let is_fragile = event.node == self.site.fragile().machine;
        // Damage to an index excuses nothing else, but it needs a scan.
        let is_sound = || !is_fragile || world.harms(event.node).is_empty();
        (self.recovery).reported(world, &self.site.history, at, event, is_sound);
        kept::judge(world, &self.site.history, at, event);
        self.starts.reported(world, &self.site.history, at, event);
        let cue = match event.seen {
            Seen::HighWatermark { .. } if at == METADATA => {
                return self.read_metadata(world, event.node);
            }
            Seen::Appended { .. } if at == METADATA => Cue::MetadataAppend,
            Seen::Appended { .. } => {
                self.at_work.insert(event.node);
                Cue::Append
            }
            Seen::LogOpened { .. } if at == METADATA => {
                self.at_work.remove(&event.node);
                return;
            }
            Seen::Truncated { .. } => Cue::Truncation,
            Seen::BecameLeader { .. } => Cue::Election,
            Seen::LogStart { .. } if at != METADATA => Cue::LogStart,
            Seen::LogOpened { log_end, .. } if log_end.0 == 0 => Cue::EmptyLog,
            _ => return,
        };
        ambush::spring(world, &self.site, cue, event.node, None);
    }

    /// Gives the catalog the batches that were just committed. A majority has them on its disks.
    fn read_metadata(&self, world: &World, first: NodeId) {
        let (history, dir) = (&self.site.history, Path::new(METADATA_DIR));
        for node in [first]
            .into_iter()
            .chain(self.site.servers.iter().map(|it| it.machine))
        {
            let end = history.lock().catalog.end();
            if end >= history.committed_end(METADATA) {
                return;
            }
            let mut names = world.list(node, dir);
            names.retain(|name| name.ends_with(".log"));
            let wanted = storage::format::names::segment_file(end, "log");
            for name in &names[names
                .partition_point(|name| *name <= wanted)
                .saturating_sub(1)..]
            {
                let batches =
                    Batches::new(world.written_bytes(node, &dir.join(name))).map_while(Result::ok);
                for batch in batches.filter(|it| it.header().base_offset.0 >= end) {
                    history.found_metadata(&batch);
                }
            }
        }
    }

    /// Whether the node has its own disk, without damage in the files that `part` selects.
    fn has_sound_files(&self, node: NodeId, part: impl FnOnce(&Damage) -> Marks) -> bool {
        let fragile = self.site.fragile();
        node != fragile.machine
            || (fragile.state().disk_in == DiskIn::Own
                && !self.site.history.lock().is_damaged(part))
    }
}

fn snapshot_end(path: &Path) -> Option<i64> {
    let name = path.file_name()?.to_str()?.strip_suffix(".checkpoint")?;
    name.split_once('-')?.0.parse().ok()
}
