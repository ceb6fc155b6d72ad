//! The copies that this broker leads. Each has a task, and all share the connections to the source.
//!
//! | Module | Contents |
//! |---|---|
//! | `partition` | the task of one copy |
//! | `batches` | checks the batches of the source, and makes those that fill a gap |
//! | `seam` | compares the last batch of a copy with the source's |
//! | `closing` | how a copy ends, in a promotion and in a failover |
//! | `commits` | the markers that commit a transaction |
//! | `forward` | the batches that producers send to a copy |
//! | `status` | how far a copy is |
//! | `wire` | the leaders at the source, and a lane to each for every kind of request |
//! | `fetches`, `ends`, `sends` | those lanes |

mod partition;

mod batches;
mod closing;
pub(crate) mod commits;
mod forward;
mod seam;
mod status;

mod wire;

mod ends;
mod fetches;
mod sends;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use metadata::links::Phase;
use metadata::{Image, TopicImage};
use protocol::MetadataRecord;
use protocol::ottla_describe_links_response::LinkReport;
use protocol::ottla_inspect_link_request::InspectedRange;
use protocol::ottla_inspect_link_response::RangeResult;
use tokio::sync::mpsc;
use types::{LeaderEpoch, TopicPartition, Uuid};

use self::forward::Forwarder;
use self::partition::Leader;
pub(crate) use self::status::OPEN_MAX;
use self::status::Status;
use self::wire::{Lanes, Wire};
use crate::site::{Owned, Site};

/// The most notes in one request to the controller.
const NOTES_MAX: usize = 2_000;

pub(crate) struct Copier {
    shared: Arc<Shared>,
    copies: BTreeMap<TopicPartition, Running>,
    _tasks: [Owned; 2],
}

/// What the copies of one link share.
struct Shared {
    wire: Arc<Wire>,
    fetches: Lanes<fetches::Want>,
    ends: Lanes<ends::Question>,
    sends: Lanes<sends::Outgoing>,
    notes: mpsc::UnboundedSender<MetadataRecord>,
}

/// One copied partition.
struct Copy {
    shared: Arc<Shared>,
    id: TopicPartition,
    /// The same partition at the source, and the id of its topic there.
    at: client::TopicPartition,
    source_id: Uuid,
    status: Status,
    /// How many batches of producers wait for their response.
    forwarding: AtomicUsize,
}

struct Running {
    copy: Arc<Copy>,
    forwarder: Forwarder,
    /// The task starts again in a new leader epoch, and when a failover begins.
    leader: Option<((LeaderEpoch, bool), Owned)>,
}

impl Copier {
    pub fn start(site: &Site) -> Copier {
        let (wire, routing) = Wire::start(site);
        let (notes, queued) = mpsc::unbounded_channel();
        let shared = Shared {
            fetches: Lanes::new(&wire, |line, inbox| Box::pin(fetches::run(line, inbox))),
            ends: Lanes::new(&wire, |line, inbox| Box::pin(ends::run(line, inbox))),
            sends: Lanes::new(&wire, |line, inbox| Box::pin(sends::run(line, inbox))),
            wire,
            notes,
        };
        Copier {
            shared: Arc::new(shared),
            copies: BTreeMap::new(),
            _tasks: [
                routing,
                site.spawn("link-notes", send_notes(site.clone(), queued)),
            ],
        }
    }

    /// Starts and ends the tasks of the copies.
    pub fn follow(&mut self, image: &Image) {
        let (mut before, site) = (std::mem::take(&mut self.copies), &self.shared.wire.site);
        for (topic, linked) in image
            .topics_of_link(site.link)
            .filter(|(_, it)| !it.phase.is_switched())
        {
            let led = topic
                .partitions
                .iter()
                .filter(|(_, it)| it.leader == image.node_id());
            for (index, partition) in led {
                let id = topic.id_of(*index);
                let new = || Running::new(&self.shared, topic, id, linked.source_id);
                let mut running = before.remove(&id).unwrap_or_else(new);
                let term = (partition.leader_epoch, linked.phase == Phase::FailingOver);
                if running
                    .leader
                    .as_ref()
                    .is_none_or(|(known, _)| *known != term)
                {
                    let leader = Leader::new(running.copy.clone(), partition.leader_epoch);
                    running.leader = Some((term, site.spawn("link-copy", leader.run())));
                }
                self.copies.insert(id, running);
            }
        }
    }

    pub fn forwarder(&self, id: TopicPartition) -> Option<&Forwarder> {
        self.copies.get(&id).map(|it| &it.forwarder)
    }

    /// The commits in this range, if the leader remembers them all.
    pub fn recall(&self, range: &InspectedRange) -> Option<RangeResult> {
        let id = TopicPartition::new(range.topic_id, range.partition);
        self.copies.get(&id)?.copy.status.commits().recall(range)
    }

    pub fn report(&self) -> LinkReport {
        let (wire, image) = (&self.shared.wire, self.shared.wire.site.host.image());
        let partitions = self.copies.values().filter_map(|it| {
            let (id, registration) = (it.copy.id, image.registration(it.copy.id)?);
            Some(it.copy.status.report(
                id,
                registration.leader_epoch,
                registration.copy()?,
                image.settled_end(id),
            ))
        });
        LinkReport {
            link_id: wire.site.link,
            problem: wire
                .problem()
                .filter(|_| !self.copies.is_empty())
                .unwrap_or_default()
                .into(),
            copied_bytes: wire.copied_bytes.get() as i64,
            forwarded_bytes: wire.forwarded_bytes.get() as i64,
            is_throttled: wire.is_throttled(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    }
}

impl Running {
    fn new(
        shared: &Arc<Shared>,
        topic: &TopicImage,
        id: TopicPartition,
        source_id: Uuid,
    ) -> Running {
        let copy = Arc::new(Copy {
            shared: shared.clone(),
            id,
            at: client::TopicPartition::new(topic.name.clone(), id.partition.0),
            source_id,
            status: Status::new(shared.wire.site.clone()),
            forwarding: AtomicUsize::new(0),
        });
        Running {
            forwarder: Forwarder::start(&copy),
            copy,
            leader: None,
        }
    }
}

impl Copy {
    fn site(&self) -> &Site {
        &self.shared.wire.site
    }
}

/// The leaders learn the result from the metadata, and propose again what is missing there.
async fn send_notes(site: Site, mut queued: mpsc::UnboundedReceiver<MetadataRecord>) {
    let mut notes = Vec::new();
    while queued.recv_many(&mut notes, NOTES_MAX).await > 0 {
        if site.propose(&std::mem::take(&mut notes)).await.is_err() {
            while queued.try_recv().is_ok() {}
        }
    }
}
