//! Faults that wait for a step of a protocol. A fault at a random time almost never hits the
//! millisecond between a request and its answer.

use protocol::ApiKey;
use serde::{Deserialize, Serialize};
use storage::format::names;
use world::seed::mix;
use world::tap::Route;
use world::{NodeId, World};

use super::kind::{Kind, Strike, Subject};
use super::kinds::{KillClient, PauseClient};
pub use super::points::Mark;
use super::supervisor::Site;
use super::{Fault, Planned, Target, apply};
use crate::recording::{What, note};
use crate::scenario::node_id;

const AT_A_POINT: &str = "ambush-at-a-point";

/// A fault that waits for a cue. Only the nodes in [`Planned::on`] give the cue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ambush {
    /// What it waits for.
    pub cue: Cue,
    /// How many cues pass first.
    pub skip: u32,
    /// If the cue is a message: how long that is held back, in ms.
    pub hold_ms: u64,
    /// How long after the cue the fault comes, in ms.
    #[serde(default)]
    pub delay_ms: u64,
    /// Whom the fault hits.
    pub victim: Victim,
    /// The fault. Only the fragile node may lose durable data by it.
    pub fault: Option<Box<Fault>>,
}

impl Kind for Ambush {
    const NAME: &str = "ambush";
    /// [`Fault::keeps_data`] also asks the fault that it brings.
    const KEEPS_DATA: bool = true;
    const EFFECTS: &[&str] = &[Self::NAME, AT_A_POINT];

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.site.lay_ambush(self.clone(), strike.hit);
    }

    /// It is shown when its cue comes.
    fn subject(&self) -> Subject {
        Subject::Nobody
    }
}

/// Something that a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cue {
    /// It sends another node a request with this API key.
    Request(i16),
    /// It answers such a request.
    Response(i16),
    /// It is the first to send a new set of voters.
    VotersChange,
    /// It appends to a partition.
    Append,
    /// It appends to the metadata log.
    MetadataAppend,
    /// It begins to truncate a log.
    Truncation,
    /// It becomes a leader.
    Election,
    /// It renames a file.
    Rename,
    /// It begins to sync records of a partition. The many syncs of a start do not count, and only the
    /// oldest ambush counts each sync, so that the node gets back to work between two faults.
    Sync(FileKind),
    /// It reports that a log starts at a higher offset.
    LogStart,
    /// It opens an empty log of a partition.
    EmptyLog,
    /// It reaches this point of `sometimes!`. The points of clients count, too, if the fault is one of a
    /// client, which then hits that client, or if the victim is the controller or all nodes.
    Point(Mark),
    /// It reaches one of the points that this number chooses. Each step of a run has about the same
    /// chance, however often it is repeated, and points that few runs reach have more.
    AnyPoint(u32),
    /// It sends one of the kinds of requests and responses that this number chooses: a quarter of all
    /// but fetches, which are too frequent.
    AnyMessage(u32),
}

impl Cue {
    /// Whether a fault that waits for this cue takes `given`. For a point, `nth` counts its visits.
    pub(super) fn takes(self, given: Cue, nth: u64) -> bool {
        let is_chosen = |salt: u32, api: i16, side: u64| {
            ![ApiKey::FETCH, ApiKey::API_VERSIONS].contains(&ApiKey(api))
                && mix(mix(salt.into(), api as u64), side).is_multiple_of(4)
        };
        match (self, given) {
            (Cue::AnyPoint(salt), Cue::Point(mark)) => mark.is_chosen(salt, nth),
            (Cue::AnyMessage(salt), Cue::Request(api)) => is_chosen(salt, api, 0),
            (Cue::AnyMessage(salt), Cue::Response(api)) => is_chosen(salt, api, 1),
            _ => self == given,
        }
    }
}

impl Ambush {
    /// Whether it has a victim if a client gives the cue.
    pub(super) fn hears_clients(&self) -> bool {
        let is_of_a_client =
            |it: &Fault| matches!(it, Fault::KillClient(_) | Fault::PauseClient(_));
        matches!(self.victim, Victim::Controller | Victim::All)
            || self.fault.as_deref().is_some_and(is_of_a_client)
    }
}

/// The files whose syncs are cues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileKind {
    /// A segment of a log.
    Segment,
    /// The claims of a log.
    Claims,
    /// The journal of a log directory.
    Journal,
    /// `meta.properties`, which a node syncs each second to probe its further log directories.
    Probe,
}

impl FileKind {
    /// `None` for all other files.
    #[must_use]
    pub fn of(path: &str) -> Option<FileKind> {
        match path.rsplit('/').next()? {
            names::CLAIMS => Some(FileKind::Claims),
            "meta.properties" => Some(FileKind::Probe),
            name if name.ends_with(".log") => Some(FileKind::Segment),
            name if name.starts_with(names::JOURNAL_PREFIX) => Some(FileKind::Journal),
            _ => None,
        }
    }
}

/// Whom an ambush hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Victim {
    /// The node that gives the cue.
    Actor,
    /// The receiver of the message.
    Receiver,
    /// The other nodes that have a replica outside its ISR.
    Laggards,
    /// The leader of the quorum.
    Controller,
    /// All nodes.
    All,
}

/// Starts the faults that wait for this cue of `actor`.
pub fn spring(world: &mut World, site: &Site, cue: Cue, actor: NodeId, route: Option<Route>) {
    let id = |machine: NodeId| node_id(machine.index()).0;
    let ids = |target: &Target| site.resolve(target).iter().map(|it| it.id.0).collect();
    for ambush in site.take_ambushes(cue, actor) {
        site.history.exercised("ambush");
        if let Some(route) = route {
            world.hold(route, ambush.hold_ms * 1_000_000);
            if ambush.hold_ms > 0 {
                note(world.now_ns(), Some(actor.index()), || {
                    let (ms, to) = (ambush.hold_ms, id(route.to));
                    let message = match cue {
                        Cue::Request(api) | Cue::Response(api) => ApiKey(api).name(),
                        _ => "new voters",
                    };
                    let text = format!("has a message to node-{to} ({message}) held for {ms} ms");
                    What::Fault("ambush", text)
                });
            }
        }
        let Some(mut fault) = ambush.fault else {
            continue;
        };
        if let Cue::Point(mark) = cue {
            site.history.exercised(AT_A_POINT);
            tracing::info!(point = mark.name(), "a fault has waited for this");
            note(world.now_ns(), Some(actor.index()), || {
                What::Fault(
                    "ambush",
                    format!("reaches \"{}\", where a fault waits", mark.name()),
                )
            });
        }
        if let Fault::KillClient(KillClient { client, .. })
        | Fault::PauseClient(PauseClient { client, .. }) = &mut *fault
            && let Some(index) = site.clients().iter().position(|it| *it == actor)
        {
            *client = index;
        }
        let on = Target::Nodes(match ambush.victim {
            Victim::Actor => vec![id(actor)],
            Victim::Receiver => vec![id(route.map_or(actor, |it| it.to))],
            Victim::Controller => ids(&Target::Controller),
            Victim::All => ids(&Target::All),
            Victim::Laggards => {
                let inner = site.history.lock();
                let all = inner
                    .catalog
                    .partitions()
                    .flat_map(|it| it.replicas.iter().filter(|id| !it.isr.contains(id)));
                all.map(|it| it.0).filter(|it| *it != id(actor)).collect()
            }
        });
        // The oracles first get the other events of this poll.
        site.later(world, ambush.delay_ms, move |world, site| {
            apply(
                world,
                site,
                &Planned {
                    at_ms: 0,
                    on,
                    fault: *fault,
                },
            )
        });
    }
}
