//! Subscriptions by regular expression.
//!
//! Matching takes at most the size of the compiled expression times the length of the name. One
//! heartbeat does a fixed amount of this work, and the next one goes on.
//!
//! Members with the same expression can have different rights. The group stores the matching topics that any of
//! them may see, and each member stores which of these it may not see. A member's heartbeat corrects that list
//! before the member gets its assignment.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use metadata::{Delta, Image};
use protocol::{ConsumerGroupRegularExpressionValue, Str};
use text::pattern::Pattern;
use types::{ErrorCode, SharedMap};

use super::{Consumer, Member};
use crate::incremental::{Change, Draft, Protocol, Refusal, refuse};

/// The work of one heartbeat for changed topics, and again for a scan: 64 KiB of names for a short
/// expression.
const WORK_MAX: usize = 1 << 28;

/// Says whether the client may see a topic, by the ACLs of the scanned image. The default allows all.
#[derive(Clone, Default)]
pub struct TopicFilter {
    viewer: Str,
    allows: Option<Arc<Predicate>>,
}

type Predicate = dyn Fn(&Arc<Image>, &str) -> bool + Send + Sync;

impl TopicFilter {
    /// Clients with the same `viewer` have the same rights, so they can share the work.
    pub fn new(
        viewer: impl Into<Str>,
        allows: impl Fn(&Arc<Image>, &str) -> bool + Send + Sync + 'static,
    ) -> TopicFilter {
        TopicFilter {
            viewer: viewer.into(),
            allows: Some(Arc::new(allows)),
        }
    }

    fn allows(&self, image: &Arc<Image>, topic: &str) -> bool {
        (self.allows.as_ref()).is_none_or(|allows| allows(image, topic))
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TopicFilter")
    }
}

impl PartialEq for TopicFilter {
    fn eq(&self, other: &TopicFilter) -> bool {
        match (&self.allows, &other.allows) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (one, other) => one.is_none() && other.is_none(),
        }
    }
}

/// The scans of one expression, by their viewers.
pub(crate) type Scans = SharedMap<Str, Scan>;

/// A pass of one expression over all topics, with the rights of one viewer.
#[derive(Clone, Debug)]
pub(crate) struct Scan {
    /// The metadata at its start.
    image: Arc<Image>,
    /// `None` when the pass is complete.
    next: Option<Str>,
    matched: Vec<Str>,
    /// The topics of the group that the viewer may not see, sorted.
    hidden: Arc<[Str]>,
    /// The group epoch for which that holds. Each change of the group's topics raises the epoch.
    hidden_at: Option<i32>,
}

pub(super) fn compile(pattern: &str) -> Result<Pattern, Refusal> {
    Pattern::new(pattern).or_else(|reason| {
        let message = format!(
            "SubscribedTopicRegex `{pattern}` is not a valid regular expression: {reason}."
        );
        refuse(ErrorCode::INVALID_REGULAR_EXPRESSION, message)
    })
}

impl Draft<'_, Consumer> {
    /// Brings the topics of a member's expression up to date, if it has one. Returns whether work is left.
    /// With `scans_later`, the member only gets topics that others have found.
    pub(super) fn resolve(
        &mut self,
        member_id: &Str,
        filter: &TopicFilter,
        scans_later: bool,
    ) -> bool {
        let member = self.group.members.get(member_id);
        let Some(pattern) = member.and_then(|it| Consumer::shared_key(it)).cloned() else {
            return false;
        };
        let mut scans = self.notes.scans.get(&pattern).cloned().unwrap_or_default();
        let mut scan = self.next_scan(&pattern, scans.get(&filter.viewer));
        if !scans_later {
            self.advance(&mut scan, &pattern, filter);
        }
        if scan.hidden_at != Some(self.group.epoch()) {
            let count = self.matches(&pattern).len();
            scan.hidden = self.hide(member_id, &pattern, filter);
            scan.hidden_at = Some(self.group.epoch());
            // A viewer that has left must find its topics again when it comes back.
            if self.matches(&pattern).len() < count {
                scans = Scans::default();
            }
        }
        self.set_hidden(member_id, &pattern, &scan.hidden);
        let is_unfinished = scans_later || scan.next.is_some();
        // Members come back from other addresses, and each scan keeps its metadata.
        if scans.len() > 2 * self.group.members.len() {
            scans = Scans::default();
        }
        scans.insert(filter.viewer.clone(), scan);
        self.notes.scans.insert(pattern, scans);
        is_unfinished
    }

    /// The scan to go on with. It is complete if nothing that matters has changed.
    fn next_scan(&self, pattern: &Str, last: Option<&Scan>) -> Scan {
        let image = self.core.image.clone();
        match last {
            Some(last) if last.next.is_some() => last.clone(),
            Some(last)
                if last.image.position() == image.position()
                    || have_same_matches(pattern, &last.image, &image) =>
            {
                Scan {
                    image,
                    ..last.clone()
                }
            }
            _ => Scan {
                image,
                next: Some(Str::new()),
                matched: Vec::new(),
                hidden: Arc::default(),
                hidden_at: None,
            },
        }
    }

    /// Goes on with a scan. At its end, the group has all topics that it has found.
    fn advance(&mut self, scan: &mut Scan, pattern: &Str, filter: &TopicFilter) {
        let Some(first) = scan.next.take() else {
            return;
        };
        // Kafka may have written an expression that we cannot compile. Its topics then stay.
        let Ok(regex) = compile(pattern) else {
            return;
        };
        let mut work = 0;
        for topic in scan.image.topics_from(&first) {
            if work >= WORK_MAX {
                scan.next = Some(topic.name.clone());
                return;
            }
            work += regex.cost(&topic.name);
            if regex.matches(&topic.name) && filter.allows(&scan.image, &topic.name) {
                scan.matched.push(topic.name.clone());
            }
        }
        let mut topics = BTreeSet::from_iter(std::mem::take(&mut scan.matched));
        let known = self.matches(pattern).iter();
        topics.extend(
            known
                .filter(|it| self.core.image.topic(it).is_some())
                .cloned(),
        );
        self.set_matches(pattern, Vec::from_iter(topics));
        scan.hidden_at = None;
    }

    /// The topics of the group that this member may not see. Those that no member may see leave the group.
    fn hide(&mut self, member_id: &Str, pattern: &Str, filter: &TopicFilter) -> Arc<[Str]> {
        let others = self
            .group
            .members
            .iter()
            .filter(|(id, it)| *id != member_id && Consumer::shared_key(it) == Some(pattern));
        let others = BTreeSet::from_iter(others.map(|(_, it)| &it.ottla_hidden_topics));
        let (mut kept, mut hidden) = (Vec::new(), Vec::new());
        for topic in self.matches(pattern) {
            if filter.allows(&self.core.image, topic) {
                kept.push(topic.clone());
            } else if others.iter().any(|it| it.binary_search(topic).is_err()) {
                kept.push(topic.clone());
                hidden.push(topic.clone());
            }
        }
        if kept.len() < self.matches(pattern).len() {
            self.set_matches(pattern, kept);
        }
        hidden.sort();
        hidden.into()
    }

    fn set_hidden(&mut self, member_id: &Str, pattern: &Str, hidden: &[Str]) {
        let old = self.group.members.get(member_id);
        let Some(old) = old.filter(|it| it.ottla_hidden_topics != hidden).cloned() else {
            return;
        };
        let is_among = |topics: &[Str], topic: &Str| topics.binary_search(topic).is_ok();
        let matters = (self.matches(pattern).iter())
            .any(|it| is_among(hidden, it) != is_among(&old.ottla_hidden_topics, it));
        let new = Member {
            ottla_hidden_topics: hidden.to_vec(),
            ..Member::clone(&old)
        };
        self.update(
            member_id,
            &old.client_id,
            new,
            matters.then_some("visible topics"),
        );
    }

    fn matches(&self, pattern: &Str) -> &[Str] {
        self.group.shared.get(pattern).map_or(&[], |it| &it.topics)
    }

    fn set_matches(&mut self, pattern: &Str, topics: Vec<Str>) {
        if (self.group.shared.get(pattern)).is_some_and(|old| old.topics == topics) {
            return;
        }
        let new = ConsumerGroupRegularExpressionValue {
            topics,
            version: self.core.image.position().0.0,
            timestamp: self.now.wall.0,
        };
        self.write(Change::Shared(pattern.clone(), Some(Arc::new(new))));
        self.rebalance(&format!("other topics match {pattern}"));
    }
}

/// Looks only at what has changed. If that is too much work, the answer is no.
fn have_same_matches(pattern: &str, old: &Image, new: &Image) -> bool {
    let delta = Delta::between(old, new);
    let mut names = (delta.created.iter().chain(&delta.deleted))
        .map(|it| &it.name)
        .chain(new.topics_with_other_acls(old))
        .peekable();
    let mut work = 0;
    names.peek().is_none()
        || compile(pattern).is_ok_and(|regex| {
            names.all(|name| {
                work += regex.cost(name);
                work < WORK_MAX && !regex.matches(name)
            })
        })
}
