//! The steps and states of M3 and M4 as they stand in a transcript.
//!
//! A log shows the epoch of each entry. An entry in brackets is not synced.

use kit::Told;
use kit::parts::Bounds;
use raft::{Request, Role};

use super::network::Message;
use super::node::Entry;
use super::{Action, Event, Quorum, Route, State};

#[rustfmt::skip]
const UNBOUNDED: Bounds<Event> = {
    use Event::*;
    const N: u8 = u8::MAX;
    &[
        (N, Propose), (N, Timeout), (N, PowerLoss), (N, Restart), (N, DiskLoss), (N, OldDisk), (N, SlowDisk),
        (N, LateRequest), (N, LateAnswer), (N, Snapshot), (N, AddVoter), (N, RemoveVoter),
    ]
};

impl Told for Quorum {
    fn say(state: &State, action: &Action) -> String {
        let sent = |Route { from, index, to }| {
            let request = kind(&state.nodes[from].outbox[index].1);
            format!("node {from} sends {request} to node {to}")
        };
        match *action {
            Action::On(n, event) => format!("node {n}: {event:?}"),
            Action::Fetch(route) | Action::Call(route) => sent(route),
            Action::Persuade(route) => format!("{}, which has lost its leader", sent(route)),
            Action::Delay(route, event) => format!("{}: {event:?}", sent(route)),
            Action::Sync(n, _) => format!("node {n} syncs"),
            Action::Deliver(at) => match &state.late[at] {
                Message::Request { to, asked } => format!("node {to} gets {} late", kind(&asked.0)),
                Message::Answer { to, request, .. } => {
                    format!("node {to} gets the answer to {} late", kind(request))
                }
            },
        }
    }

    fn show(state: &State) -> Vec<String> {
        let nodes = state.nodes.iter().enumerate().map(|(n, node)| {
            let it = &node.replica;
            let role = match it.role() {
                Role::Leader(_) => "leads".to_owned(),
                Role::Follower { leader, .. } => format!("follows node {leader}"),
                Role::Candidate(_) => "campaigns".to_owned(),
                Role::Prospective { .. } => "runs a pre-vote".to_owned(),
                Role::Unattached | Role::Resigned => "waits".to_owned(),
            };
            let voters = Vec::from_iter(it.voters().latest().iter().map(|it| it.id.to_string()));
            format!(
                "node {n}      {role:17}epoch {}  voters {{{}}}  high watermark {}  log {}",
                it.epoch(),
                voters.join(" "),
                it.high_watermark(),
                log(&node.disk.log, it.durable_end().0 as usize),
            )
        });
        let committed = format!("committed   {}", log(&state.committed.0, usize::MAX));
        nodes.chain([committed]).collect()
    }

    fn unbounded(&self) -> Quorum {
        Quorum {
            bounds: UNBOUNDED,
            ..self.clone()
        }
    }
}

fn kind(request: &Request) -> String {
    match request {
        Request::Vote {
            is_pre_vote: true, ..
        } => "PreVote".to_owned(),
        _ => format!("{request:?}")
            .chars()
            .take_while(char::is_ascii_alphabetic)
            .collect(),
    }
}

fn log(entries: &[Entry], synced: usize) -> String {
    let each = entries
        .iter()
        .enumerate()
        .map(|(at, it)| match at < synced {
            true => format!("e{}", it.epoch),
            false => format!("(e{})", it.epoch),
        });
    match entries {
        [] => "empty".to_owned(),
        _ => Vec::from_iter(each).join(" "),
    }
}
