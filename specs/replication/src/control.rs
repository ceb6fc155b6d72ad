//! The controller's side: the registrations of the brokers, and the metadata of the partition.

use controller::partition::{Awaited, Broker, Brokers, Change, IsrRequest, Rules, Status};
use kit::parts::{Shared, id};
use metadata::{Durability, PartitionRegistration};
use partition::{Assignment, IsrChange, Membership, Report};
use types::{BrokerId, ErrorCode, Uuid};

use super::{NODES, Replication};

/// One partition of AlterPartition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Request {
    Isr(IsrRequest),
    Report(BrokerId, Report),
}

impl Request {
    pub fn sender(&self) -> BrokerId {
        match self {
            Request::Isr(request) => request.sender,
            Request::Report(sender, _) => *sender,
        }
    }

    fn apply(&self, change: &mut Change<'_>) -> Result<(), ErrorCode> {
        match self {
            Request::Isr(request) => change.alter_isr(request),
            Request::Report(sender, report) => change.hear(*sender, *report),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Metadata {
    pub partition: PartitionRegistration,
    pub rules: Rules,
    brokers: Brokers,
}

impl Metadata {
    pub fn is_fenced(&self, n: usize) -> bool {
        self.brokers.status(id(n)) == Status::Fenced
    }

    pub fn epoch(&self, n: usize) -> i64 {
        self.brokers.0[&id(n)].epoch
    }

    pub fn assignment(&self) -> Assignment<'_> {
        let it = &self.partition;
        Assignment {
            leader: it.leader,
            leader_epoch: it.leader_epoch,
            partition_epoch: it.partition_epoch,
            replicas: &it.replicas,
            adding_replicas: &it.adding_replicas,
            isr: &it.isr,
            elr: &it.elr,
            last_known_elr: &it.last_known_elr,
            uncompared: &it.uncompared,
        }
    }

    pub fn membership(&self, n: usize) -> Membership {
        let is_active = |id| self.brokers.status(id) != Status::Fenced;
        // Only a lost log asks who may have another, and the model loses whole disks.
        self.assignment().membership(id(n), is_active, |_| true)
    }

    fn broker(&mut self, n: usize) -> &mut Broker {
        self.brokers.0.get_mut(&id(n)).expect("all are registered")
    }

    fn change(&self) -> Change<'_> {
        Change::new(&self.partition, self.rules, &self.brokers)
    }

    /// Whether the controller will refuse this request for ever.
    fn has_outdated(&self, request: &Request) -> bool {
        let result = request.apply(&mut self.change());
        matches!(
            result,
            Err(ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::INVALID_UPDATE_VERSION)
        )
    }
}

#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) struct Control {
    pub metadata: Shared<Metadata>,
    /// Requests on their way, sorted.
    pub requests: Vec<Request>,
    pub was_unclean: bool,
    /// How often a replica may have lost committed records.
    pub lost_copies: usize,
    pub lowest_min_isr: usize,
}

impl Control {
    pub fn new(model: &Replication) -> Control {
        let disk = Uuid([1; 16]);
        let broker = Broker {
            epoch: 0,
            status: Status::Active,
            log_dirs: vec![disk],
            has_uncertain_ends: false,
        };
        let first = |count| (0..count).map(id).collect();
        let metadata = Metadata {
            partition: PartitionRegistration::new(
                first(NODES),
                vec![disk; NODES],
                first(model.isr),
            ),
            rules: Rules {
                min_insync_replicas: model.min_isr,
                durability: match model.durability {
                    partition::Durability::Synced => Durability::Synced,
                    partition::Durability::Replicated => Durability::Replicated,
                },
                allows_unclean_election: false,
            },
            brokers: Brokers((0..NODES).map(|n| (id(n), broker.clone())).collect()),
        };
        Control {
            metadata: Shared::new(metadata),
            requests: Vec::new(),
            was_unclean: false,
            lost_copies: 0,
            lowest_min_isr: model.min_isr.min(model.isr),
        }
    }

    pub fn send(&mut self, n: usize, change: IsrChange) {
        let staying = change.staying.into_iter().map(|id| (id, -1));
        let request = IsrRequest {
            sender: id(n),
            leader_epoch: change.leader_epoch,
            partition_epoch: change.partition_epoch,
            isr: staying.chain(change.joining).collect(),
        };
        self.post(Request::Isr(request));
    }

    pub fn post(&mut self, request: Request) {
        if let Err(place) = self.requests.binary_search(&request)
            && !self.metadata.has_outdated(&request)
        {
            self.requests.insert(place, request);
        }
    }

    /// A request that is refused stays on its way: it could arrive twice.
    pub fn decide(&mut self, index: usize) {
        let request = self.requests[index].clone();
        if request.apply(&mut self.metadata.change()).is_ok() {
            self.requests.remove(index);
            self.change(|it| request.apply(it).expect("it was just tried"));
        }
    }

    /// `reports` arrive in this order. The controller remembers those that are not stale.
    pub fn hear(&mut self, reports: &[(BrokerId, Report)]) {
        let mut heard = Vec::new();
        for (sender, report) in reports.iter().copied() {
            self.change(|change| {
                change.recall(
                    heard.iter().copied(),
                    Awaited::Running {
                        starting: Vec::new(),
                    },
                );
                if change.hear(sender, report).is_ok() {
                    heard.push((sender, report));
                }
            });
        }
    }

    pub fn set_fenced(&mut self, n: usize, is_fenced: bool) {
        self.metadata.broker(n).status = if is_fenced {
            Status::Fenced
        } else {
            Status::Active
        };
        self.change(|_| ());
    }

    /// A new process registers after a crash.
    pub fn register(&mut self, n: usize, has_its_disk: bool) {
        let broker = self.metadata.broker(n);
        broker.epoch += 1;
        broker.status = Status::Fenced;
        broker.log_dirs[0].0[0] += u8::from(!has_its_disk);
        let is_synced = self.metadata.rules.durability == Durability::Synced;
        self.lost_copies += usize::from(!has_its_disk || !is_synced);
        // They have a stale broker epoch now.
        self.requests.retain(|it| it.sender() != id(n));
        self.change(|change| {
            change.restarted(id(n), false);
            if !has_its_disk {
                change.lost_a_directory(id(n));
            }
        });
    }

    pub fn elect(&mut self, n: usize) {
        let mut target = self.target_without(n);
        target.insert(0, id(n));
        self.change(|change| {
            change.reassign(&target);
            change.elect_preferred().expect("it is in the ISR");
        });
    }

    pub fn replace_leader(&mut self) {
        self.change(|change| change.leader_is_unreachable());
    }

    pub fn add_or_remove(&mut self, n: usize) {
        let mut target = self.target_without(n);
        if target.len() == self.metadata.partition.target_replicas().count() {
            target.push(id(n));
        }
        self.change(|change| change.reassign(&target));
    }

    pub fn change_min_isr(&mut self) {
        let old = self.metadata.rules;
        self.metadata.rules.min_insync_replicas = if old.min_insync_replicas == 1 { 2 } else { 1 };
        self.change(|change| change.rules_changed(old));
    }

    fn target_without(&self, n: usize) -> Vec<BrokerId> {
        let mut target: Vec<_> = self.metadata.partition.target_replicas().collect();
        target.retain(|it| *it != id(n));
        target.sort_unstable();
        target
    }

    fn change(&mut self, event: impl FnOnce(&mut Change<'_>)) {
        let mut change = self.metadata.change();
        event(&mut change);
        if let Some(outcome) = change.finish() {
            let merged = self.metadata.partition.merge(&outcome.record);
            self.metadata.partition = merged.expect("the record is consistent");
            self.was_unclean |= outcome.is_unclean;
            self.requests.retain(|it| !self.metadata.has_outdated(it));
        }
        let Metadata {
            partition, rules, ..
        } = &*self.metadata;
        let min_isr = rules
            .min_insync_replicas
            .min(partition.replication_factor());
        self.lowest_min_isr = self.lowest_min_isr.min(min_isr);
    }
}
