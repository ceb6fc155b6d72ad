//! The time from the arrival of a member until all members of its group have their assignments.
//!
//! Members never wait for their heartbeat interval, so the time is that of the coordinator.

mod classic;
mod consumer;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use protocol::Str;

use crate::admin::PATIENCE;
use crate::connection::{Connection, Coordinator};
use crate::peer::Peer;
use crate::rounds::{self, Client};
use crate::rows::{Sample, Times};

/// The session timeout and the rebalance timeout.
const TIMEOUT_MS: i32 = 45_000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    Classic,
    Consumer,
}

/// The topic has one partition for each of the `size` members. The group has its name.
pub(crate) async fn run(
    peer: &Peer,
    topic: &str,
    protocol: Protocol,
    size: i32,
    times: Times,
) -> Result<Sample> {
    let size = usize::try_from(size)?;
    match protocol {
        Protocol::Classic => Group::<classic::Member>::measure(peer, topic, size, times).await,
        Protocol::Consumer => Group::<consumer::Member>::measure(peer, topic, size, times).await,
    }
}

trait Member: Sized {
    async fn new(coordinator: Connection, topic: &Str) -> Result<Self>;
    /// Asks for its share of the partitions.
    async fn step(&mut self, goal: Goal) -> Result<Share>;
    async fn leave(self) -> Result<()>;
}

#[derive(Clone, Copy)]
struct Goal {
    members: usize,
    partitions: usize,
}

struct Share {
    /// The generation or the member epoch.
    epoch: i32,
    partitions: usize,
}

struct Group<'a, M> {
    peer: &'a Peer,
    topic: Str,
    size: usize,
    members: Vec<M>,
}

impl<M: Member> Group<'_, M> {
    async fn measure(peer: &Peer, topic: &str, size: usize, times: Times) -> Result<Sample> {
        let mut group = Group::<M> {
            peer,
            topic: Str::from(topic),
            size,
            members: Vec::new(),
        };
        group.fill().await?;
        let sample = rounds::measure(peer, std::slice::from_mut(&mut group), times).await?;
        try_join_all(group.members.into_iter().map(M::leave)).await?;
        Ok(sample)
    }

    async fn fill(&mut self) -> Result<()> {
        while self.members.len() < self.size {
            let coordinator =
                Connection::to_coordinator(self.peer, Coordinator::Group, &self.topic);
            self.members
                .push(M::new(coordinator.await?, &self.topic).await?);
        }
        self.settle().await
    }

    async fn settle(&mut self) -> Result<()> {
        let started = Instant::now();
        let goal = Goal {
            members: self.members.len(),
            partitions: self.size,
        };
        while !self.members.is_empty() {
            // The newest member starts the rebalance, so it goes first.
            let members = self.members.iter_mut().rev();
            let shares = try_join_all(members.map(|it| it.step(goal))).await?;
            let assigned: usize = shares.iter().map(|it| it.partitions).sum();
            let is_done = |it: &Share| it.epoch == shares[0].epoch && it.partitions > 0;
            if assigned == self.size && shares.iter().all(is_done) {
                break;
            }
            ensure!(
                started.elapsed() < PATIENCE,
                "the group does not become stable"
            );
        }
        Ok(())
    }
}

impl<M: Member> Client for Group<'_, M> {
    async fn round(&mut self) -> Result<Duration> {
        if let Some(member) = self.members.pop() {
            member.leave().await?;
        }
        self.settle().await?;
        let started = Instant::now();
        self.fill().await?;
        Ok(started.elapsed())
    }
}
