//! Reads the positions and the settings of groups.

use std::collections::{BTreeMap, BTreeSet};

use client::Admin;
use client::admin::ResourceKind;
use env_tokio::TokioEnv;
use protocol::Str;
use types::ErrorCode;

use super::create::{OF_GROUP, configs, values};
use super::manifest::{Committed, Configs, Group};
use super::{moment, visible};

/// The groups that have a position in a topic that the backup `wants`, or whose settings it needs.
pub(super) async fn read(
    admin: &mut Admin<TokioEnv>,
    wants: impl Fn(&str) -> bool,
    has_all_topics: bool,
) -> client::Result<BTreeMap<String, Group>> {
    let mut kinds = BTreeMap::new();
    for it in moment::groups(admin).await? {
        kinds.insert(it.group_id, it.group_type.eq_ignore_ascii_case("share"));
    }
    // A queue has its settings and its tasks before its first worker creates the group.
    let configured = visible::names_of(admin, ResourceKind::Group).await?;
    let configured = configured.map(BTreeSet::from_iter);
    let ids = BTreeSet::from_iter(kinds.keys().chain(configured.iter().flatten()));
    let mut groups = BTreeMap::new();
    for id in ids {
        let mut group = Group::default();
        if let Some(&is_share) = kinds.get(id) {
            group.is_share = is_share;
            group.offsets = positions(admin, id, is_share, &wants).await?;
        }
        if !group.offsets.is_empty() || configured.as_ref().is_some_and(|it| it.contains(id)) {
            group.configs = match configs(admin, ResourceKind::Group, id).await {
                // Groups have settings since Kafka 4.0.
                Err(error) if error.code() == Some(ErrorCode::INVALID_REQUEST) => Configs::new(),
                entries => values(&entries?, |it| {
                    it.config_source == OF_GROUP && it.name != metadata::links::SEALED_BY
                }),
            };
        }
        if !group.offsets.is_empty() || group.matters_without_offsets(has_all_topics) {
            groups.insert(id.to_string(), group);
        }
    }
    Ok(groups)
}

/// The committed offsets of a group. For a share group, these are the offsets of its first unfinished records.
pub(super) async fn positions(
    admin: &mut Admin<TokioEnv>,
    id: &Str,
    is_share: bool,
    wants: impl Fn(&str) -> bool,
) -> client::Result<Vec<Committed>> {
    let mut found = Vec::new();
    if is_share {
        let offsets = match admin.share_offsets(id).await {
            Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => BTreeMap::new(),
            offsets => offsets?,
        };
        let offsets = offsets.into_iter().filter(|(at, _)| wants(&at.topic));
        found.extend(offsets.filter_map(|(at, it)| Some((at, it.start?, Str::new()))));
    } else {
        for (at, committed) in admin.group_offsets(id, None).await? {
            if wants(&at.topic) {
                let committed = committed?;
                found.push((at, committed.offset, committed.metadata));
            }
        }
    }
    let positions = found.into_iter().map(|(at, offset, metadata)| Committed {
        topic: at.topic.to_string(),
        partition: at.partition,
        offset: offset.0,
        metadata: metadata.to_string(),
    });
    Ok(positions.collect())
}
