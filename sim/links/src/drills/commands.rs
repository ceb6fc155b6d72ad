//! The operator's commands. Each is repeated until it works.

use std::sync::Arc;

use client::admin::TopicRef;
use metadata::links::{Action, ItemKind, ItemState, LinkedTopic, Phase};
use metadata::{Image, TopicImage};
use protocol::ottla_alter_link_request::ReversedTopic;
use protocol::{OttlaAlterLinkRequest, Str};
use types::ErrorCode;

use super::oracles::rules;
use super::programs::{GROUPS, TOPICS};
use crate::board::User;
use crate::sites::Side::{self, Source as Primary, Target as Standby};

/// The link of the standby, and that of the primary during a failback.
pub(super) const FORTH: &str = "primary";
pub(super) const BACK: &str = "primary-back";

pub(super) fn topics<'a>(
    image: &'a Image,
    link: &str,
) -> impl Iterator<Item = (&'a Arc<TopicImage>, &'a LinkedTopic)> + use<'a> {
    (image.links().named(link).into_iter()).flat_map(|it| image.topics_of_link(it.id))
}

pub(super) fn groups<'a>(
    image: &'a Image,
    link: &str,
) -> impl Iterator<Item = (&'a str, ItemState)> + use<'a> {
    let items = (image.links().named(link).into_iter())
        .flat_map(|it| image.links().items_of(it.id, ItemKind::Group));
    items.map(|(name, state)| (&**name, state))
}

impl User {
    /// Waits for metadata that are as wanted.
    pub(super) async fn see(
        &self,
        side: Side,
        what: &str,
        is_wanted: impl Fn(&Image) -> bool,
    ) -> Arc<Image> {
        self.wait(what, |it| {
            it.drills.images[side as usize]
                .as_deref()
                .is_some_and(&is_wanted)
        })
        .await;
        let image = self.board.lock().drills.images[side as usize].clone();
        image.expect("the wait has ended")
    }

    pub(super) async fn retry<T, E: std::fmt::Debug, F: Future<Output = Result<T, E>>>(
        &self,
        what: &str,
        attempt: impl Fn() -> F,
    ) -> T {
        loop {
            match attempt().await {
                Ok(result) => return result,
                Err(error) => self.board.lock().waits_for = format!("{what}: {error:?}"),
            }
            self.sleep(300).await;
        }
    }

    pub(super) async fn order_link(
        &self,
        side: Side,
        name: &str,
        action: Action,
        fill: impl FnOnce(&mut OttlaAlterLinkRequest),
    ) {
        let mut request = OttlaAlterLinkRequest {
            name: name.into(),
            action: action as i8,
            ..Default::default()
        };
        fill(&mut request);
        tracing::info!("the operator orders {action:?} for {name}");
        let send = || async {
            match self.client(side).admin().alter_link(&request).await {
                Err(error)
                    if action != Action::Delete
                        || error.code() != Some(ErrorCode::RESOURCE_NOT_FOUND) =>
                {
                    Err(error)
                }
                _ => Ok(()),
            }
        };
        self.retry(&format!("{action:?}"), send).await;
    }

    pub(super) async fn grant(&self) {
        self.retry("the ACLs", || async {
            self.client(Primary).admin().create_acls(&rules()).await
        })
        .await;
    }

    fn settings(&self, source: Side) -> Vec<Str> {
        vec![
            format!("source={}", source.address(&self.plan)).into(),
            "topics=.*".into(),
        ]
    }

    /// Creates the link, and waits until it protects everything.
    pub(super) async fn protect(&self) {
        self.order_link(Standby, FORTH, Action::Create, |it| {
            it.settings = self.settings(Primary)
        })
        .await;
        self.see(Standby, "the copies and the groups", |it| {
            topics(it, FORTH)
                .filter(|(_, it)| it.phase == Phase::Copying)
                .count()
                == TOPICS.len()
                && groups(it, FORTH).count() == GROUPS.len()
        })
        .await;
        self.see(Standby, "the ACLs", |it| {
            it.security().acls.iter().count() >= rules().len()
        })
        .await;
        self.await_offsets().await;
    }

    /// Waits until the standby's groups have offsets that its link has read since it began.
    pub(super) async fn await_offsets(&self) {
        let look = || async {
            let brokers = Vec::from_iter(1..=Standby.size(&self.plan) as i32);
            let mut admin = self.client(Standby).admin();
            let deadline = admin.cluster().deadline();
            admin
                .cluster()
                .refresh(client::Topics::None, deadline)
                .await
                .map_err(drop)?;
            let id = self.board.lock().drills.images[Standby as usize]
                .as_ref()
                .and_then(|it| Some(it.links().named(FORTH)?.id));
            let mut reports = admin
                .describe_links(&brokers, false, 1_000)
                .await
                .into_iter()
                .flat_map(|it| it.1)
                .flat_map(|it| it.links);
            reports
                .any(|it| Some(it.link_id) == id && it.offsets_age_ms >= 0)
                .then_some(())
                .ok_or(())
        };
        self.retry("the offsets of the groups", look).await;
    }

    /// Removes the link, and all that a rehearsal has left on the standby.
    pub(super) async fn clear_standby(&self) {
        self.order_link(Standby, FORTH, Action::Delete, |it| it.is_forced = true)
            .await;
        let image = self
            .see(Standby, "the end of the link", |it| {
                it.links().named(FORTH).is_none()
            })
            .await;
        let ids = Vec::from_iter(
            TOPICS
                .iter()
                .filter_map(|(name, _)| Some(TopicRef::Id(image.topic(name)?.id))),
        );
        let clear = || async {
            let mut admin = self.client(Standby).admin();
            let topics = if ids.is_empty() {
                Vec::new()
            } else {
                admin.delete_topics(&ids).await?
            };
            let groups = admin.delete_groups(&GROUPS.map(Str::from_static)).await;
            let results =
                (topics.into_iter().map(|it| it.1)).chain(groups.into_iter().map(|it| it.1));
            let is_gone = [ErrorCode::UNKNOWN_TOPIC_ID, ErrorCode::GROUP_ID_NOT_FOUND].map(Some);
            results
                .filter_map(Result::err)
                .find(|it| !is_gone.contains(&it.code()))
                .map_or(Ok(()), Err)
        };
        self.retry("the deletion of the rehearsal", clear).await;
    }

    /// Makes one cluster copy what the link of the other has taken from it.
    pub(super) async fn turn(&self, (from, link): (Side, &str), (to, name): (Side, &str)) {
        let image = self
            .see(from, "the switch", |it| {
                topics(it, link).all(|(_, it)| it.phase.is_switched())
            })
            .await;
        let before = self
            .see(to, "its metadata", |_| true)
            .await
            .links()
            .named(name)
            .map(|it| it.id);
        let reversed = topics(&image, link).map(|(topic, linked)| {
            let progress = || topic.linked_partitions().map(|(_, it)| &it.progress);
            ReversedTopic {
                topic_id: linked.source_id,
                source_topic_id: topic.id,
                source_epoch: topic
                    .partitions
                    .values()
                    .map(|it| it.leader_epoch.0)
                    .fold(0, i32::max),
                current_at_ms: progress()
                    .filter_map(|it| it.current_at)
                    .min()
                    .map_or(0, |it| it.0),
                ends: progress().map(|it| it.end.map_or(0, |it| it.0)).collect(),
            }
        });
        let (reversed, groups) = (
            Vec::from_iter(reversed),
            Vec::from_iter(groups(&image, link).map(|it| Str::from(it.0))),
        );
        self.order_link(to, name, Action::Reverse, |it| {
            (it.settings, it.reversed, it.items) = (self.settings(from), reversed, groups)
        })
        .await;
        self.see(to, "the reversed link", |it| {
            it.links()
                .named(name)
                .is_some_and(|it| Some(it.id) != before)
        })
        .await;
    }

    /// Promotes the primary's copies, and moves all groups there.
    pub(super) async fn take_back(&self) {
        let attempts = |image: &Image| image.links().named(BACK).map(|it| it.attempts);
        let mut image = self.see(Primary, "its metadata", |_| true).await;
        while !topics(&image, BACK).all(|(_, it)| it.phase.is_switched()) {
            let failure = topics(&image, BACK).map(|(_, it)| it.failure.clone()).max();
            self.order_link(Primary, BACK, Action::Promote, |it| it.timeout_ms = 10_000)
                .await;
            let has_ended = |it: &Image| {
                attempts(it) > attempts(&image)
                    && topics(it, BACK)
                        .all(|(_, it)| matches!(it.phase, Phase::Copying | Phase::Promoted))
            };
            image = self
                .see(
                    Primary,
                    &format!("a promotion, after {failure:?}"),
                    has_ended,
                )
                .await;
        }
        self.order_link(Primary, BACK, Action::MoveGroups, |it| {
            it.items = GROUPS.map(Str::from_static).into()
        })
        .await;
        self.see(Primary, "the groups to move back", |it| {
            groups(it, BACK).all(|it| it.1 == ItemState::Moved)
        })
        .await;
    }
}
