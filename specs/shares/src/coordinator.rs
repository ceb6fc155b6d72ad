//! The real share coordinator, with a log that commits at once.

use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use metadata::Image;
use protocol::{MetadataRecord, PartitionRecord, Str, TopicRecord};
use share::coordinator::{Progress, Request, Response, ShareCoordinator, Snapshot, Soft};
use share::{DeliveryState, ShareKey};
use state_machine::{Decision, Kind, StateMachine, Ticket};
use types::{Now, PartitionIndex, TopicPartition, Uuid};

const TOPIC_ID: Uuid = Uuid([7; 16]);

pub(super) const KEY: ShareKey = ShareKey {
    group_id: Str::from_static("g"),
    partition: TopicPartition {
        topic_id: TOPIC_ID,
        partition: PartitionIndex(0),
    },
};

static IMAGE: LazyLock<Arc<Image>> = LazyLock::new(|| {
    let mut image = Image::new(Uuid::ZERO);
    let topic = MetadataRecord::TopicRecord(TopicRecord {
        name: Str::from_static("t"),
        topic_id: TOPIC_ID,
    });
    let partition = MetadataRecord::PartitionRecord(PartitionRecord {
        partition_id: 0,
        topic_id: TOPIC_ID,
        replicas: vec![0],
        isr: vec![0],
        leader_epoch: 0,
        partition_epoch: 0,
        ..Default::default()
    });
    for record in [topic, partition] {
        image.apply(&record).expect("the record is valid");
    }
    Arc::new(image)
});

/// Two are equal if they store the same, however many records that took.
#[derive(Clone)]
pub(super) struct Coordinator(ShareCoordinator);

impl Coordinator {
    pub fn new() -> Coordinator {
        Coordinator(ShareCoordinator::new(IMAGE.clone()))
    }

    pub fn ask<R: Kind<Response> + Into<Request>>(&mut self, request: R) -> R::Answer {
        let (mut out, soft) = (Decision::default(), &mut Soft::default());
        (self.0).handle(soft, Now::default(), Ticket(0), request.into(), &mut out);
        out.records.iter().for_each(|it| self.0.replay(it));
        let answer = out.replies.pop().and_then(|(_, it)| R::unwrap(it));
        answer.expect("each request gets its answer at once")
    }

    pub fn start_offset(&self) -> i64 {
        self.stored().1.start_offset.0
    }

    /// All offsets before the start offset count as archived.
    pub fn state_of(&self, offset: i64) -> DeliveryState {
        let mut batches = self.stored().1.batches.iter();
        match batches.find(|it| (it.first_offset.0..=it.last_offset.0).contains(&offset)) {
            Some(batch) => batch.delivery_state,
            None if offset < self.start_offset() => DeliveryState::Archived,
            None => DeliveryState::Available,
        }
    }

    pub fn given_up(&self) -> i64 {
        self.stored().1.notes.losses.counts().map(|it| it.1).sum()
    }

    fn stored(&self) -> (i32, &Progress) {
        let (_, snapshot) = self.0.partitions().next().expect("it is initialised first");
        let Snapshot {
            state_epoch,
            progress,
            ..
        } = snapshot;
        (*state_epoch, progress)
    }
}

impl PartialEq for Coordinator {
    fn eq(&self, other: &Coordinator) -> bool {
        self.stored() == other.stored()
    }
}

impl Hash for Coordinator {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.stored().hash(hasher);
    }
}

impl std::fmt::Debug for Coordinator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.stored().fmt(f)
    }
}
