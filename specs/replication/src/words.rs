//! The steps and states of M1 and M2 as they stand in a transcript.
//!
//! A log shows the epoch of each record. A record in brackets is not synced.

use kit::Told;
use kit::parts::Bounds;
use partition::{Health, Role};
use types::BrokerId;

use super::control::Request;
use super::node::{Node, Record};
use super::{Action, Event, Message, Replication, State};

#[rustfmt::skip]
const UNBOUNDED: Bounds<Event> = {
    use Event::*;
    const N: u8 = u8::MAX;
    &[
        (N, Produce), (N, Elect), (N, Lag), (N, Timeout), (N, Fence), (N, Unreachable), (N, PowerLoss), (N, DiskLoss), (N, OldDisk),
        (N, Damage), (N, WriteError), (N, SlowDisk), (N, LateFetch), (N, LateAnswer), (N, LateMetadata), (N, MinIsr), (N, Reassign),
    ]
};

impl Told for Replication {
    fn say(state: &State, action: &Action) -> String {
        match *action {
            Action::On(n, event) => happening(n, event),
            Action::Fetch(n) => format!("node {n} fetches"),
            Action::Sync(n) => format!("node {n} syncs"),
            Action::Learn(n) => format!("node {n} gets the metadata"),
            Action::Unfence(n) => format!("the controller unfences node {n}"),
            Action::Report(n) => format!("node {n} reports its log"),
            Action::Decide(at) => format!(
                "the controller gets {}",
                request(&state.control.requests[at])
            ),
            Action::Deliver(at) => format!("{} arrives", message(&state.late[at])),
        }
    }

    fn show(state: &State) -> Vec<String> {
        let metadata = &state.control.metadata;
        let it = &metadata.partition;
        let mut controller = format!(
            "controller  {:16}epoch {}  ISR {}  min {}",
            leader(it.leader),
            it.leader_epoch,
            set(&it.isr),
            metadata.rules.min_insync_replicas
        );
        let fenced = Vec::from_iter(
            it.replicas
                .iter()
                .copied()
                .filter(|it| metadata.is_fenced(it.0 as usize)),
        );
        for (name, ids) in [
            ("ELR", &it.elr),
            ("last known ELR", &it.last_known_elr),
            ("uncompared", &it.uncompared),
            ("fenced", &fenced),
        ] {
            controller.extend((!ids.is_empty()).then(|| format!("  {name} {}", set(ids))));
        }
        controller.extend(
            state
                .control
                .was_unclean
                .then_some("  after an unclean election"),
        );
        let mut lines = vec![controller];
        lines.extend(state.nodes.iter().enumerate().map(replica));
        lines.push(format!("committed   {}", log(&state.committed, usize::MAX)));
        let under_way =
            (state.control.requests.iter().map(request)).chain(state.late.iter().map(message));
        lines.extend(under_way.map(|it| format!("under way   {it}")));
        lines
    }

    fn unbounded(&self) -> Replication {
        Replication {
            bounds: UNBOUNDED,
            ..self.clone()
        }
    }
}

fn happening(n: usize, event: Event) -> String {
    match event {
        Event::Produce => format!("node {n} gets a record"),
        Event::Elect => format!("the controller elects node {n}"),
        Event::Lag => format!("node {n} checks who lags"),
        Event::Timeout => format!("the request of node {n} times out"),
        Event::Fence => format!("the controller fences node {n}"),
        Event::Unreachable => format!("nobody reaches node {n}"),
        Event::PowerLoss => format!("node {n} loses power"),
        Event::DiskLoss => format!("node {n} loses its disk"),
        Event::OldDisk => format!("node {n} returns with an old disk"),
        Event::Damage => format!("node {n} finds damage"),
        Event::WriteError => format!("node {n} cannot write"),
        Event::SlowDisk => format!("the disk of node {n} gets slow"),
        Event::LateFetch => format!("node {n} fetches, and the fetch is late"),
        Event::LateAnswer => format!("node {n} fetches, and the answer is late"),
        Event::LateMetadata => format!("a copy of the metadata of node {n} is late"),
        Event::MinIsr => "min.insync.replicas changes".to_owned(),
        Event::Reassign => format!("a reassignment adds or removes node {n}"),
    }
}

fn replica((n, node): (usize, &impl std::ops::Deref<Target = Node>)) -> String {
    let replica = &node.replica;
    let role = match *replica.role() {
        Role::Leader => "leads".to_owned(),
        Role::Follower {
            leader: BrokerId::NONE,
        } => "waits".to_owned(),
        Role::Follower { leader } => format!("follows node {leader}"),
        Role::Idle | Role::Cutting | Role::Offline { .. } => "has no role".to_owned(),
    };
    format!(
        "node {n}      {role:16}epoch {}  ISR {:9}high watermark {}  log {}{}",
        replica.leader_epoch(),
        set(&node.metadata.partition.isr),
        replica.high_watermark(),
        log(&node.log, node.synced),
        if node.is_damaged { "  damaged" } else { "" },
    )
}

fn log(records: &[Record], synced: usize) -> String {
    let each = records
        .iter()
        .enumerate()
        .map(|(at, it)| match at < synced {
            true => format!("e{}", it.epoch),
            false => format!("(e{})", it.epoch),
        });
    match records {
        [] => "empty".to_owned(),
        _ => Vec::from_iter(each).join(" "),
    }
}

fn request(request: &Request) -> String {
    match request {
        Request::Isr(it) => {
            let isr = Vec::from_iter(it.isr.iter().map(|(id, _)| *id));
            format!(
                "the request of node {} for the ISR {}",
                it.sender,
                set(&isr)
            )
        }
        Request::Report(sender, report) => {
            let health = match report.health {
                Health::Sound => "is sound",
                Health::Unusable => "cannot be written",
                Health::Damaged => "is damaged",
                Health::Lost => "is lost",
                Health::Diverged => "differs from the leader's",
            };
            format!("the report that the log of node {sender} {health}")
        }
    }
}

fn message(message: &Message) -> String {
    match message {
        Message::Fetch { from, at, .. } => format!(
            "the fetch of node {from} at offset {} in epoch {}",
            at.log_end, at.leader_epoch
        ),
        Message::Answer { to, asked, .. } => format!(
            "the answer for node {to} at offset {} in epoch {}",
            asked.log_end, asked.leader_epoch
        ),
        Message::Metadata { to, metadata, .. } => format!(
            "the metadata of epoch {} for node {to}",
            metadata.partition.leader_epoch
        ),
    }
}

fn leader(id: BrokerId) -> String {
    match id {
        BrokerId::NONE => "no leader".to_owned(),
        _ => format!("leader {id}"),
    }
}

fn set(ids: &[BrokerId]) -> String {
    let mut ids = Vec::from_iter(ids.iter().map(BrokerId::to_string));
    ids.sort();
    format!("{{{}}}", ids.join(" "))
}
