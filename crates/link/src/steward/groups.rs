//! Holds the groups that read the link's topics at the source, so that none runs in both clusters.

use std::collections::BTreeMap;

use client::{Error, Repeat, TopicPartition};
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::{GroupStep, ItemKind, ItemState, Link, Part};
use protocol::list_groups_response::ListedGroup;
use protocol::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{ListGroupsRequest, ListGroupsResponse, OffsetFetchRequest, Str};
use types::{ErrorCode, Offset};

use super::offsets::{self, Snapshot};
use super::survey::{apply_to_groups, survey};
use super::{Desk, Job, Objections, Round, moves, topic_names};
use crate::site::{lock, some};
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
}

/// A group at the source.
#[derive(Clone)]
pub(super) struct SourceGroup {
    pub has_members: bool,
    pub offsets: Offsets,
}

/// Each offset with the note of its consumer.
pub(super) type Offsets = BTreeMap<TopicPartition, (Offset, Str)>;

impl Job for Groups {
    const NAME: &'static str = "groups";
    const REST_MS: i64 = 1_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.follow(round))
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
        if link.has_failed_over || names.is_empty() {
            return Ok(());
        }
        let began = site.now();
        let client = source
            .open(site, link, client::Topics::Named(&names))
            .await?;
        let starts = offsets::read_starts(client, image, link).await;
        let (groups, failure) = read(client, image, link).await;
        let has_all = hold(desk, image, link, &groups, warnings).await?
            & offsets::complete(site, image, link, &groups).await
            && failure.is_none();
        {
            let mut board = lock(&desk.board);
            board.groups_at = has_all.then_some(began).or(board.groups_at);
            let active = groups
                .iter()
                .filter(|(_, it)| it.has_members && !it.offsets.is_empty());
            board.active_groups = active.map(|(name, _)| name.clone()).collect();
        }
        if self.pending.is_none() {
            let ends = offsets::read_ends(client, image, link).await;
            self.pending = Some(Snapshot::new(
                began,
                starts,
                groups.clone(),
                ends,
                failure.is_none(),
            ));
            site.pause(CATCH_UP_MS).await;
        }
        // The leaders respond first, so that the metadata know of each failover that they know of.
        let survey = survey(site).await;
        let (image, link) = site.look().await;
        let reached = self
            .pending
            .take_if(|it| it.is_over(site, &image, &survey, warnings));
        if let Some(snapshot) = reached
            && snapshot.apply(site, &image, &link, &survey, warnings).await
        {
            lock(&desk.board).offsets_at = Some(snapshot.at);
        }
        if lock(&desk.board).offsets_at != Some(began) {
            offsets::begin(site, &image, &link, &survey, &groups).await;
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
    for (name, _) in groups.iter().filter(|(_, it)| !it.offsets.is_empty()) {
        match image.links().item(ItemKind::Group, name) {
            None => new.push((name.clone(), Vec::new())),
            Some((owner, _)) if owner != link.id => {
                let other = image.links().get(owner).map(|it| &it.name);
                taken.entry(other).or_default().push(name.clone());
            }
            Some(_) => {}
        }
    }
    let results = apply_to_groups(site, GroupStep::CheckUnused, new.clone()).await;
    let (mut records, mut has_all) = (Vec::new(), true);
    for ((name, _), result) in new.into_iter().zip(results) {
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
            for at in groups[name].offsets.keys() {
                (objections.entry(at.topic.clone())).or_insert_with(|| why(some([name])));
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
async fn read(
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
        listed.retain(|it| {
            it.group_type != "share" && (selection.has(&it.group_id) || is_item(&it.group_id))
        });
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
    (groups, failure)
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
        let state = listed
            .iter()
            .find(|it| it.group_id == group.group_id)
            .map(|it| &*it.group_state);
        let has_members = !matches!(state, Some("Empty" | "Dead"));
        groups.push((
            group.group_id.detached(),
            SourceGroup {
                has_members,
                offsets,
            },
        ));
    }
    Ok(groups)
}
