//! Creates the topics and the link, and ends it as the plan says. Each command is repeated until it works.

use std::collections::BTreeMap;

use client::admin::NewTopic;
use client::{Isolation, OffsetSpec, TopicPartition};
use metadata::links::{Action, Lockout, Phase};
use protocol::{OttlaAlterLinkRequest, Str};
use types::{ErrorCode, Offset};

use crate::Ending;
use crate::applications::{self, INPUT, TABLE, TOPICS};
use crate::board::{Blow, Board, Stage, User};
use crate::sites::Side;

/// How long the groups and the copies get to read the rest. A fetch from a node that has lost power takes long to fail.
const READING_MS_MAX: u64 = 60_000;
/// How long they get to finish, and the steward to look at the source.
const SETTLING_MS: u64 = 8_000;

pub(crate) async fn run(user: User) {
    let (plan, mut below) = (user.plan, user.dice("operator", 0));
    let topics =
        TOPICS.map(
            |(name, partitions)| match NewTopic::new(name).partitions(partitions) {
                topic if name == TABLE => topic
                    .config("cleanup.policy", "compact")
                    .config("segment.ms", "500")
                    .config("min.cleanable.dirty.ratio", "0"),
                topic => topic,
            },
        );
    user.create_topics(&topics).await;
    applications::start(&user);
    user.sleep(500 + below(4_000)).await;
    let settings = [
        format!("source={}", Side::Source.address(&plan)),
        "topics=.*".to_owned(),
    ];
    user.order(Action::Create, |it| {
        it.settings = settings.iter().map(Str::from).collect()
    })
    .await;
    let partitions: usize = TOPICS.iter().map(|(_, it)| *it as usize).sum();
    user.wait("the copies", |it| it.linked.len() == partitions)
        .await;
    user.sleep(below(4_000)).await;
    if matches!(plan.ending, Ending::Promotion | Ending::Failover) {
        user.wait("the groups to be held", |it| it.groups == 2)
            .await;
    }
    if plan.forwards {
        user.order(Action::Alter, |it| {
            it.settings = vec!["forward=true".into()]
        })
        .await;
        user.board.lock().stage = Stage::Forwarding;
        user.sleep(below(6_000)).await;
    }
    match plan.ending {
        Ending::Promotion => user.promote(&mut below).await,
        Ending::Failover => user.fail_over(&mut below).await,
        Ending::Loss if plan.is_restored => {
            user.strike(Blow::SnapshotSource).await;
            user.sleep(1_500 + below(1_500)).await;
            user.strike(Blow::CutSites).await;
            user.strike(Blow::RestoreSource).await;
            user.sleep(6_000 + below(14_000)).await;
            user.strike(Blow::JoinSites).await;
        }
        Ending::Loss => {
            user.strike(Blow::RestartSourceWithoutPower).await;
            user.sleep(below(5_000)).await;
        }
        Ending::Drills => unreachable!("the drills have their own operator"),
        Ending::Deletion => {
            user.overtake().await;
            user.promote(&mut below).await;
        }
    }
    if plan.ending != Ending::Loss {
        user.board.lock().stage = Stage::Switched;
    }
    user.sleep(1_000 + below(4_000)).await;
    user.board.lock().stage = Stage::Quiet;
    user.wait("the writers", |it| it.writers == 0).await;
    if plan.ending == Ending::Failover && !plan.is_like_kafka {
        let is_locked = |it: &Board| {
            it.linked
                .values()
                .all(|it| it.topic.lockout == Lockout::Seal)
        };
        user.wait("the lockout after the failover", is_locked).await;
    }
    if matches!(plan.ending, Ending::Promotion | Ending::Failover) {
        env::race(user.until(has_read_all), user.sleep(READING_MS_MAX)).await;
    } else if plan.ending == Ending::Loss {
        user.sleep(READING_MS_MAX / 3).await;
    }
    user.sleep(SETTLING_MS).await;
    user.board.lock().is_done = true;
}

fn has_read_all(board: &Board) -> bool {
    board.sent.iter().enumerate().all(|(value, sent)| {
        let is_kept = || {
            sent.side == Side::Target
                || sent.offset < board.linked[&sent.at].progress.end.map(|it| it.0)
        };
        let is_due = sent.at.topic == INPUT && sent.offset.is_some() && is_kept();
        !is_due || board.audited.contains(&value) && board.copied.contains(&value)
    })
}

impl User {
    pub async fn wait(&self, what: &str, is_wanted: impl Fn(&Board) -> bool) {
        what.clone_into(&mut self.board.lock().waits_for);
        self.until(is_wanted).await;
    }

    pub async fn strike(&self, blow: Blow) {
        self.board.lock().blow = Some(blow);
        self.sleep(20).await;
    }

    pub async fn create_topics(&self, topics: &[NewTopic]) {
        loop {
            let created = self
                .client(Side::Source)
                .admin()
                .create_topics(topics, false)
                .await;
            let is_there = |error: Option<&client::Error>| {
                error.is_none_or(|it| it.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS))
            };
            if created.is_ok_and(|it| it.iter().all(|(_, it)| is_there(it.as_ref().err()))) {
                return;
            }
            self.sleep(200).await;
        }
    }

    async fn order(&self, action: Action, fill: impl FnOnce(&mut OttlaAlterLinkRequest)) {
        let mut request = OttlaAlterLinkRequest {
            name: "old".into(),
            action: action as i8,
            allows_everyone: true,
            ..Default::default()
        };
        fill(&mut request);
        while let Err(error) = self.client(Side::Target).admin().alter_link(&request).await {
            self.board.lock().waits_for = format!("{action:?}: {error}");
            self.sleep(300).await;
        }
    }

    /// Some of the promotions have too little time, and are cancelled.
    async fn promote(&self, below: &mut impl FnMut(u64) -> u64) {
        self.board.lock().stage = Stage::Switching;
        while !self
            .board
            .lock()
            .linked
            .values()
            .all(|it| it.topic.phase.is_switched())
        {
            let (count, timeout_ms) = (
                below(3),
                if below(3) == 0 {
                    1 + below(2_500)
                } else {
                    10_000
                },
            );
            let topics = Vec::from_iter((0..count).map(|_| Str::from(TOPICS[below(4) as usize].0)));
            self.order(Action::Promote, |it| {
                (it.items, it.timeout_ms, it.is_forced) =
                    (topics, timeout_ms as i32, self.plan.has_stragglers);
            })
            .await;
            self.sleep(200).await;
            let failure = self
                .board
                .lock()
                .linked
                .values()
                .map(|it| it.topic.failure.to_string())
                .max();
            let has_ended = |it: &Board| {
                it.linked
                    .values()
                    .all(|it| matches!(it.topic.phase, Phase::Copying | Phase::Promoted))
            };
            self.wait(&format!("a promotion, after {failure:?}"), has_ended)
                .await;
        }
    }

    /// The source can die in the middle of a promotion.
    async fn fail_over(&self, below: &mut impl FnMut(u64) -> u64) {
        self.board.lock().stage = Stage::Switching;
        if below(3) == 0 {
            self.order(Action::Promote, |it| {
                (it.timeout_ms, it.is_forced) = (10_000, true)
            })
            .await;
            self.sleep(below(300) << below(4)).await;
        }
        self.strike(if below(2) == 0 {
            Blow::KillSource
        } else {
            Blow::CutSites
        })
        .await;
        self.sleep(below(3_000)).await;
        self.order(Action::FailOver, |_| {}).await;
        self.wait("the failover", |it| {
            it.linked.values().all(|it| it.topic.phase.is_switched())
        })
        .await;
    }

    /// Deletes records at the source while the target cannot reach it.
    async fn overtake(&self) {
        self.wait("current copies", |it| {
            it.linked.values().all(|it| !it.progress.may_skip)
        })
        .await;
        self.strike(Blow::CutSites).await;
        self.sleep(3_000).await;
        let at = TopicPartition::new(INPUT, 0);
        let (copied, start) = (
            self.end_of(Side::Target, &at).await,
            self.end_of(Side::Source, &at).await,
        );
        let deleted = self
            .client(Side::Source)
            .admin()
            .delete_records(BTreeMap::from([(at.clone(), Some(start))]))
            .await;
        assert!(
            deleted.values().all(Result::is_ok),
            "this ending has no other faults"
        );
        self.strike(Blow::JoinSites).await;
        if copied >= start {
            return;
        }
        while self.board.lock().linked[&at].progress.stopped.is_empty() {
            if self.end_of(Side::Target, &at).await > start {
                let what = format!("{at} goes on without the offsets from {copied} to {start}");
                self.board.lock().violation = Some(("LK1", what));
                return;
            }
            self.sleep(500).await;
        }
        self.order(Action::Resume, |_| {}).await;
    }

    async fn end_of(&self, side: Side, at: &TopicPartition) -> Offset {
        let places = BTreeMap::from([(at.clone(), OffsetSpec::Latest)]);
        let mut found = self
            .client(side)
            .admin()
            .list_offsets(places, Isolation::ReadUncommitted)
            .await;
        found
            .remove(at)
            .and_then(|it| it.ok()?.offset)
            .expect("this ending has no other faults")
    }
}
