//! The commits of a member. They are errands, so they go on if their caller is cancelled.

use std::collections::BTreeMap;

use env::Env;
use types::{ErrorCode, Mono, Uuid};

use super::session::SessionLink;
use super::topic_ids::is_topic_gone;
use super::{CommittedOffset, GroupConsumer, GroupMetadata, Phase};
use crate::any_env::AnyEnv;
use crate::cluster::Backoff;
use crate::errands::{Errand, Errands};
use crate::{Cluster, Error, Result, Str, TopicPartition};

pub(crate) type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

impl<E: Env> GroupConsumer<E> {
    /// Commits [`GroupConsumer::positions`].
    ///
    /// # Errors
    /// As [`GroupConsumer::commit`].
    pub async fn commit_positions(&mut self) -> Result<()> {
        self.follow_aborts();
        let positions = self.positions();
        self.commit(&positions).await
    }

    /// Commits offsets. An offset is that of the next record to read. If the call is cancelled, the
    /// commit goes on, and a next call with the same offsets waits for it.
    ///
    /// # Errors
    /// The first error of a partition, or no response from the coordinator. After an error that
    /// [is a rebalance](Error::is_rebalance), continue to poll. The offset of a topic that was deleted since the member
    /// has read it fails with `UNKNOWN_TOPIC_ID`.
    pub async fn commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        self.metadata().check()?;
        let errand = match self.commit.take() {
            Some((started, errand)) if started == *offsets => errand,
            _ => self.start_commit(offsets.clone()),
        };
        let (_, errand) = self.commit.insert((offsets.clone(), errand));
        let result = errand.await;
        self.commit = None;
        self.on_committed(result)
    }

    pub(super) fn commit_when_due(&mut self) {
        let Some(interval) = self.options.auto_commit else {
            return;
        };
        let now = self.now();
        if matches!(self.phase, Phase::Stable | Phase::Member(_)) && now >= self.next_commit {
            self.next_commit = now.after(interval);
            self.commit_quietly();
        }
    }

    /// Commits the positions as the next step of the poll. If that fails, it is tried again later, or the next owner
    /// reads the records again.
    pub(super) fn commit_quietly(&mut self) {
        let positions = self.automatic_positions();
        if positions.is_empty() || self.generation() < 0 {
            return;
        }
        self.ask(self.start_commit(positions), |member, result| {
            if let Err(error) = forgive_deletion(member.on_committed(result)) {
                let group = member.options.group_id.as_str();
                tracing::warn!(group, %error, "positions not committed");
            }
            Ok(())
        });
    }

    /// Leaves out the topics that are known to be deleted, which also protects the offsets where a coordinator takes no
    /// [topic ids](super::topic_ids).
    pub(super) fn automatic_positions(&self) -> Offsets {
        let mut positions = self.positions();
        positions.retain(|at, _| !self.consumer.has_lost_topic(at));
        positions
    }

    pub(super) fn committer(&self) -> Committer {
        Committer {
            member: self.metadata(),
            session: self.session().map(|it| it.link()),
        }
    }

    fn start_commit(&self, offsets: Offsets) -> Errand<()> {
        (self.committer()).start(&self.errands, offsets, self.deadline())
    }

    fn on_committed(&mut self, result: Result<()>) -> Result<()> {
        let Err(error) = result else {
            self.metrics.commits += 1;
            return Ok(());
        };
        self.metrics.failed_commits += 1;
        Err(match self.session() {
            Some(_) => error,
            None => self.on_classic_commit_error(error),
        })
    }

    pub(super) fn on_classic_commit_error(&mut self, error: Error) -> Error {
        match error.code() {
            // A cooperative member reads on while it joins. The response says whether it keeps its partitions.
            Some(ErrorCode::ILLEGAL_GENERATION) if matches!(self.phase, Phase::Joining(_)) => {
                return Error::server(ErrorCode::REBALANCE_IN_PROGRESS);
            }
            Some(ErrorCode::REBALANCE_IN_PROGRESS) => {
                self.classic.rejoin |= matches!(self.phase, Phase::Stable);
            }
            Some(ErrorCode::ILLEGAL_GENERATION) => self.lose(),
            Some(ErrorCode::UNKNOWN_MEMBER_ID) => {
                self.lose();
                self.member_id = Str::new();
            }
            Some(ErrorCode::FENCED_INSTANCE_ID) => return self.fence(error),
            _ => {}
        }
        error
    }
}

/// A member as it was when some offsets were taken from it.
#[derive(Clone)]
pub(super) struct Committer {
    member: GroupMetadata,
    session: Option<SessionLink>,
}

impl Committer {
    pub fn topic_id(&self, at: &TopicPartition) -> Option<Uuid> {
        self.member.topic_ids.of(at)
    }

    fn start(self, errands: &Errands, offsets: Offsets, lasts_until: Mono) -> Errand<()> {
        errands.start_lasting(Some(lasts_until), |cluster| {
            Box::pin(async move { self.commit(cluster, &offsets).await })
        })
    }

    pub async fn commit(mut self, cluster: &mut Cluster<AnyEnv>, offsets: &Offsets) -> Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let deadline = cluster.deadline();
        let mut backoff = Backoff::new(deadline);
        loop {
            if let Some(session) = &self.session {
                self.member.generation = session.epoch();
            }
            self.member.check()?;
            let results = cluster.commit_offsets(&self.member, offsets, deadline);
            let Some(error) = results.await?.into_values().find_map(Result::err) else {
                return Ok(());
            };
            let Some(session) = &self.session else {
                return Err(error);
            };
            // The response tells the new epoch, or ends the session.
            session.beat_now();
            if error.code() != Some(ErrorCode::STALE_MEMBER_EPOCH) {
                return Err(error);
            }
            cluster.pause(&mut backoff, error).await?;
        }
    }
}

/// Nobody reads the records of a deleted topic again. The offsets of the other topics are committed.
pub(super) fn forgive_deletion(committed: Result<()>) -> Result<()> {
    committed.or_else(|error| is_topic_gone(&error).ok_or(error))
}

/// After a rebalance, the next owner reads the records again.
pub(super) fn forgive_rebalance(committed: Result<()>) -> Result<()> {
    match forgive_deletion(committed) {
        Err(error) if error.is_rebalance() => {
            tracing::info!(%error, "a rebalance prevented a commit");
            Ok(())
        }
        result => result,
    }
}
