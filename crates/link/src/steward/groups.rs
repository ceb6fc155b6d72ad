//! Holds the groups that read the link's topics at the source, so that none runs in both clusters.

use std::collections::BTreeMap;

use client::{Error, OffsetSpec, Repeat, TopicPartition};
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{GroupStep, ItemKind, ItemState, Link, Part};
use protocol::list_groups_response::ListedGroup;
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{ListGroupsRequest, ListGroupsResponse, OffsetFetchRequest, Str};
use types::{ErrorCode, Offset};

use super::ends::{self, Ends};
use super::offsets::{self, Committed, Snapshot};
use super::survey::{apply_to_groups, survey};
use super::{Desk, Job, Objections, Round, moves, returns, topic_names};
use crate::site::some;
use crate::source::{Client, failed};

/// The most groups in one request to the source.
const GROUPS_MAX: usize = 100;
/// A copy under load needs about so long to reach ends that were just read.
const CATCH_UP_MS: i64 = 150;
/// The pause between two rounds while a group is being moved.
const MOVING_MS: i64 = 100;

#[derive(Default)]
pub(super) struct Groups {
    /// It waits until the copies have reached it.
    pending: Option<Snapshot>,
    committed: Committed,
    /// The first round of this steward.
    began: Option<types::Mono>,
}

/// A group at the source.
#[derive(Clone, Default)]
pub(crate) struct SourceGroup {
    pub has_members: bool,
    pub is_share: bool,
    /// It has no offsets, but its work can concern the copies, as that of Connect's workers does.
    pub is_at_work: bool,
    pub offsets: Offsets,
}

impl SourceGroup {
    pub fn is_wanted(&self) -> bool {
        self.is_at_work || !self.offsets.is_empty()
    }
}

/// Each offset with the note of its consumer.
pub(crate) type Offsets = BTreeMap<TopicPartition, (Offset, Str)>;

impl Job for Groups {
    const NAME: &'static str = "groups";
    const REST_MS: i64 = 1_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.follow(round))
    }

    fn is_woken(before: &Image, now: &Image, link: &Link) -> bool {
        let hurried = |image: &Image| {
            let groups = image.links().items_of(link.id, ItemKind::Group);
            groups
                .filter(|(_, it)| !matches!(it, ItemState::Held | ItemState::Moved))
                .count()
        };
        before.links().get(link.id) != now.links().get(link.id) || hurried(before) < hurried(now)
    }
}

impl Groups {
    async fn follow(&mut self, round: &mut Round<'_>) -> Result<(), String> {
        let Round {
            desk,
            source,
            image,
            link,
            warnings,
            rest_ms,
        } = round;
        let (site, names) = (&desk.site, topic_names(image, link));
        if link.has_failed_over {
            if !moves::hand_over_all(site, image, link).await? {
                *rest_ms = MOVING_MS;
            }
            return Ok(());
        }
        let is_idle = |kind| image.links().items_of(link.id, kind).next().is_none();
        if names.is_empty()
            && [ItemKind::Group, ItemKind::GroupSeal, ItemKind::GroupAcl]
                .into_iter()
                .all(is_idle)
        {
            return Ok(());
        }
        let began = site.now();
        let client = source
            .open(site, link, client::Topics::Named(&names))
            .await?;
        if returns::advance(site, client, image, link, warnings).await? {
            *rest_ms = MOVING_MS;
        }
        let copied = ends::copied(client, image, link);
        let starts = ends::list(client, &copied, OffsetSpec::Earliest).await;
        let (groups, failure) = read(client, image, link).await;
        let has_all = hold(desk, image, link, &groups, warnings).await?
            & offsets::complete(site, image, link, &groups).await
            && failure.is_none();
        {
            let mut board = desk.board.lock();
            board.groups_at = has_all.then_some(began).or(board.groups_at);
            let active = groups
                .iter()
                .filter(|(_, it)| it.has_members && it.is_wanted());
            board.active_groups = active.map(|(name, _)| name.clone()).collect();
        }
        if self.pending.is_none() {
            let undecided = ends::undecided(client, survey(site).await.has_open()).await;
            self.pending = Some(Snapshot {
                at: began,
                starts,
                groups: groups.clone(),
                ends: Ends::read(site, client, &copied, undecided).await,
                has_all_groups: failure.is_none(),
                reached: None,
            });
            site.pause(CATCH_UP_MS).await;
        }
        // The leaders respond first, so that the metadata know of each failover that they know of.
        let survey = survey(site).await;
        let (image, link) = site.look().await;
        let applied_at = (desk.board.lock().offsets_at).unwrap_or(*self.began.get_or_insert(began));
        let reached = self
            .pending
            .take_if(|it| it.is_over(site, &applied_at, &image, &survey, warnings));
        if let Some(snapshot) = reached
            && snapshot
                .apply(
                    site,
                    (&image, &link),
                    &survey,
                    &mut self.committed,
                    warnings,
                )
                .await
        {
            desk.board.lock().offsets_at = Some(snapshot.at);
        }
        if desk.board.lock().offsets_at != Some(began) {
            offsets::begin(site, &image, &link, &survey, &groups).await;
            for (name, group) in &groups {
                if let Some(known) = self.committed.get_mut(name) {
                    known.extend(group.offsets.keys().cloned());
                }
            }
        }
        let listed = moves::Listed {
            groups: &groups,
            is_whole: failure.is_none(),
        };
        if moves::advance(site, client, &survey, listed, warnings).await? {
            *rest_ms = MOVING_MS;
        }
        failure.map_or(Ok(()), Err)
    }
}

/// Returns whether each group that is not in use here is held.
async fn hold(
    desk: &Desk,
    image: &Image,
    link: &Link,
    groups: &BTreeMap<Str, SourceGroup>,
    warnings: &mut Vec<String>,
) -> Result<bool, String> {
    let (site, mut new, mut taken) = (&desk.site, Vec::new(), BTreeMap::<_, Vec<_>>::new());
    let is_finished = image.links().is_finished(link);
    for (name, group) in groups.iter().filter(|(_, it)| it.is_wanted()) {
        match image.links().item(ItemKind::Group, name) {
            None if is_finished => {}
            None => new.push((name.clone(), false, Vec::new())),
            // Another link may have it, if it reads none of this link's topics.
            Some((owner, _)) if owner != link.id && !group.offsets.is_empty() => {
                let other = image.links().get(owner).map(|it| &it.name);
                taken.entry(other).or_default().push(name.clone());
            }
            Some(_) => {}
        }
    }
    let results = apply_to_groups(site, GroupStep::CheckUnused, new.clone()).await;
    let (mut records, mut has_all) = (Vec::new(), true);
    for ((name, ..), result) in new.into_iter().zip(results) {
        match result {
            ErrorCode::NONE => {
                records.push(link.item(ItemKind::Group, &name, Some(ItemState::Held)))
            }
            ErrorCode::NON_EMPTY_GROUP => taken.entry(None).or_default().push(name),
            _ => has_all = false,
        }
    }
    let mut objections = Objections::new();
    for (other, names) in &taken {
        let why = |names: String| match other {
            Some(other) => format!(
                "the link {other} has the group {names}, so this link does not copy its offsets; copy all topics of a group with one link"
            ),
            None => format!(
                "this cluster has its own group {names}, so the link does not copy its offsets; delete it here, or leave it out with --groups"
            ),
        };
        warnings.push(why(some(names)));
        for name in names {
            let topics = groups[name].offsets.keys().map(|it| it.topic.clone());
            for topic in topics.chain(groups[name].is_at_work.then(Str::new)) {
                objections.entry(topic).or_insert_with(|| why(some([name])));
            }
        }
    }
    desk.object(Groups::NAME, objections);
    for records in records.chunks(10 * GROUPS_MAX) {
        site.propose(records).await?;
    }
    Ok(has_all)
}

/// The groups of each broker, and why some brokers have listed none.
pub(crate) async fn list(client: &mut Client) -> (Vec<(i32, Vec<ListedGroup>)>, Option<String>) {
    let cluster = client.cluster();
    let (mut lists, mut failure) = (Vec::new(), None);
    for node in Vec::from_iter(cluster.metadata().nodes().map(|it| it.id)) {
        let check = |it: &ListGroupsResponse| Error::check(it.error_code, None);
        let (deadline, request) = (cluster.deadline(), |_| ListGroupsRequest::default());
        match cluster
            .call_node(node, Repeat::Never, deadline, request, check)
            .await
        {
            Ok(response) => lists.push((node, response.groups)),
            Err(error) => failure = Some(failed("list all groups")(error)),
        }
    }
    (lists, failure)
}

/// The groups that the link wants, with their offsets in its topics, and why some are missing.
pub(crate) async fn read(
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> (BTreeMap<Str, SourceGroup>, Option<String>) {
    let has_any = image
        .links()
        .items_of(link.id, ItemKind::Group)
        .next()
        .is_some();
    if !link.definition.copies(Part::Groups) && !has_any {
        return (BTreeMap::new(), None);
    }
    let ((lists, mut failure), selection) = (list(client).await, link.definition.groups());
    let mut groups = BTreeMap::new();
    for (node, mut listed) in lists {
        let is_item = |name: &Str| {
            image
                .links()
                .item(ItemKind::Group, name)
                .is_some_and(|(it, _)| it == link.id)
        };
        listed.retain(|it| selection.has(&it.group_id) || is_item(&it.group_id));
        for listed in Vec::from_iter(listed.extract_if(.., |it| it.group_type == "share")) {
            match share_starts(client, &listed.group_id).await {
                Ok(offsets) => {
                    let group = SourceGroup {
                        has_members: has_members(&listed),
                        is_share: true,
                        offsets,
                        ..Default::default()
                    };
                    groups.insert(listed.group_id.detached(), group);
                }
                Err(error) => {
                    failure = Some(failed(&format!(
                        "describe the share group {}",
                        listed.group_id
                    ))(error))
                }
            }
        }
        for listed in listed.chunks(GROUPS_MAX) {
            let found = read_offsets(client, node, listed, &mut failure).await;
            match found {
                Ok(found) => groups.extend(found),
                Err(error) => failure = Some(failed("describe all groups")(error)),
            }
        }
    }
    for group in groups.values_mut() {
        offsets::keep_linked(&mut group.offsets, client.cluster().metadata(), image, link);
    }
    // A consumer that has committed nothing yet can still have partitions of the copies.
    let unsure = groups
        .iter()
        .filter(|(_, it)| it.has_members && !it.is_wanted());
    let unsure = Vec::from_iter(unsure.map(|(name, _)| name.clone()));
    for (name, described) in client.describe_groups(&unsure).await {
        let members = described.map(|it| it.members).unwrap_or_default();
        let is_linked = |at: &TopicPartition| {
            offsets::find(image, at).is_some_and(|(_, it)| it.topic.link == link.id)
        };
        if let Some(group) = groups.get_mut(&name) {
            group.is_at_work = members.iter().flat_map(|it| &it.assignment).any(is_linked);
        }
    }
    (groups, failure)
}

fn has_members(group: &ListedGroup) -> bool {
    !matches!(&*group.group_state, "Empty" | "Dead")
}

pub(super) async fn share_starts(client: &mut Client, group: &Str) -> client::Result<Offsets> {
    let offsets = client.share_offsets(group).await?.into_iter();
    Ok(offsets
        .filter_map(|(at, it)| Some((at, (it.start?, Str::new()))))
        .collect())
}

async fn read_offsets(
    client: &mut Client,
    node: i32,
    listed: &[ListedGroup],
    failure: &mut Option<String>,
) -> client::Result<Vec<(Str, SourceGroup)>> {
    let group = |it: &ListedGroup| OffsetFetchRequestGroup {
        group_id: it.group_id.clone(),
        topics: None,
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        groups: listed.iter().map(group).collect(),
        ..Default::default()
    };
    let deadline = client.cluster().deadline();
    let connection = client
        .cluster()
        .node(client::Lane::Main, node, deadline)
        .await?;
    // Version 8 is the first for several groups, and version 10 has no names.
    let pending = connection.send(&request, connection.version::<OffsetFetchRequest>(8, 9)?)?;
    let mut groups = Vec::new();
    for group in pending.answer(deadline).await?.groups {
        if let Err(error) = Error::check(group.error_code, None) {
            *failure = Some(failed(&format!("describe the group {}", group.group_id))(
                error,
            ));
            continue;
        }
        let mut offsets = Offsets::new();
        for topic in group.topics {
            let name = topic.name.detached();
            for it in topic
                .partitions
                .into_iter()
                .filter(|it| it.error_code == 0 && it.committed_offset >= 0)
            {
                let committed = (
                    Offset(it.committed_offset),
                    it.metadata.unwrap_or_default().detached(),
                );
                offsets.insert(
                    TopicPartition::new(name.clone(), it.partition_index),
                    committed,
                );
            }
        }
        let Some(listed) = listed.iter().find(|it| it.group_id == group.group_id) else {
            continue;
        };
        let has_members = has_members(listed);
        let is_at_work =
            has_members && !matches!(&*listed.protocol_type, "" | "consumer" | "streams");
        groups.push((
            group.group_id.detached(),
            SourceGroup {
                has_members,
                is_share: false,
                is_at_work,
                offsets,
            },
        ));
    }
    Ok(groups)
}
