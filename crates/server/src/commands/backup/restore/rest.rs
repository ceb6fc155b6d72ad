//! Restores what is not a topic. What the cluster has already stays as it is.

use std::collections::BTreeMap;

use anyhow::{Error, Result};
use client::admin::{ConfigChange, Resource, ResourceKind};
use client::{Admin, CommittedOffset, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use security::quota::{Entity, Kind};
use types::Offset;

use super::topics::Planned;
use super::{OffsetMaps, Restore};
use crate::commands::backup::Part;
use crate::commands::backup::create::{OF_ALL_BROKERS, OF_GROUP, configs};
use crate::commands::backup::manifest::{Configs, Group, Manifest, Rule};
use crate::exit::Tally;
use crate::output::{counted, printable, tell};

/// A part that the cluster refuses does not stop the others.
pub(super) async fn restore(
    admin: &mut Admin<TokioEnv>,
    manifest: &Manifest,
    topics: &[Planned<'_>],
    maps: &OffsetMaps,
    args: &Restore,
    tally: &mut Tally,
) -> Result<()> {
    let is_wanted =
        |part| !args.skip.contains(&part) && (args.topic.is_empty() || part == Part::Groups);
    let mut report = |what: &str, thing: &str, result: client::Result<usize>| {
        if let Some(count @ 1..) = tally.take(&format!("restoring {what}"), result) {
            tell!("restored {what}: {}", counted(count, thing));
        }
    };
    for (id, group) in manifest.groups.iter().filter(|_| is_wanted(Part::Groups)) {
        let restored = self::group(admin, &id.into(), group, topics, maps).await;
        report(&format!("group {}", printable(id)), "offset", restored);
    }
    if is_wanted(Part::Defaults) {
        let place = (ResourceKind::Broker, OF_ALL_BROKERS);
        let added = add_configs(admin, place, &Str::new(), &manifest.defaults).await;
        report("the defaults of all brokers", "setting", added);
    }
    if is_wanted(Part::Quotas) {
        let mut wanted = Vec::new();
        for quota in &manifest.quotas {
            let parts: BTreeMap<Str, Option<Str>> = (quota.entity.iter())
                .map(|(kind, name)| (kind.into(), name.as_ref().map(Str::from)))
                .collect();
            let entity = Entity::from_parts(&parts).map_err(Error::msg)?;
            let kind = Kind::of(&entity, &quota.key).map_err(Error::msg)?;
            wanted.push(((entity, kind), quota.value));
        }
        report("quotas", "limit", add_quotas(admin, wanted).await);
    }
    // ACLs come last, because they can take away the rights of this client.
    if is_wanted(Part::Acls) && !manifest.acls.is_empty() {
        let acls: Vec<_> = manifest.acls.iter().map(Rule::acl).collect::<Result<_>>()?;
        let created = admin.create_acls(&acls).await;
        report("ACLs", "rule", created.map(|()| acls.len()));
    }
    if is_wanted(Part::Acls) && !manifest.users.is_empty() {
        let users = printable(&manifest.users.join(", "));
        tell!(
            "a backup has no passwords: these users need `ottla user create`, unless they exist: {users}"
        );
    }
    Ok(())
}

/// Returns how many offsets were set.
async fn group(
    admin: &mut Admin<TokioEnv>,
    id: &Str,
    group: &Group,
    topics: &[Planned<'_>],
    maps: &OffsetMaps,
) -> client::Result<usize> {
    let mut offsets = BTreeMap::new();
    for saved in &group.offsets {
        for topic in topics.iter().filter(|it| it.source == saved.topic) {
            let at = TopicPartition::new(topic.name.clone(), saved.partition);
            let Some(map) = maps.get(&at) else { continue };
            let committed = CommittedOffset {
                offset: Offset(map.translate(saved.offset)),
                leader_epoch: None,
                metadata: Str::from(&saved.metadata),
            };
            offsets.insert(at, committed);
        }
    }
    if offsets.is_empty() {
        return Ok(0);
    }
    add_configs(admin, (ResourceKind::Group, OF_GROUP), id, &group.configs).await?;
    let partitions: Vec<_> = offsets.keys().cloned().collect();
    for (at, present) in admin.group_offsets(id, Some(&partitions)).await? {
        let (present, wanted) = (present?.offset, offsets.remove(&at).map(|it| it.offset));
        if let Some(wanted) = wanted.filter(|it| *it != present) {
            tell!(
                "group {} keeps its offset {present} in {at}; the backup says {wanted}",
                printable(id)
            );
        }
    }
    if !offsets.is_empty() {
        let results = admin.alter_group_offsets(id, &offsets).await?;
        results.into_values().try_for_each(|it| it)?;
    }
    Ok(offsets.len())
}

/// Sets the keys that have no value from `source`. Returns their number.
async fn add_configs(
    admin: &mut Admin<TokioEnv>,
    (kind, source): (ResourceKind, i8),
    name: &Str,
    wanted: &Configs,
) -> client::Result<usize> {
    if wanted.is_empty() {
        return Ok(0);
    }
    let mut missing = wanted.clone();
    for entry in configs(admin, kind, name).await? {
        if entry.config_source == source {
            missing.remove(&*entry.name);
        }
    }
    let (count, name) = (missing.len(), name.clone());
    let changes = missing
        .into_iter()
        .map(|(key, it)| (key, ConfigChange::Set(it)));
    let changes = [(Resource { kind, name }, changes.collect())];
    let results = admin.alter_configs(&changes, false).await?;
    results.into_iter().try_for_each(|(_, it)| it)?;
    Ok(count)
}

async fn add_quotas(
    admin: &mut Admin<TokioEnv>,
    mut wanted: Vec<((Entity, Kind), f64)>,
) -> client::Result<usize> {
    if !wanted.is_empty() {
        let present = admin.list_quotas().await?;
        wanted.retain(|(key, _)| !present.contains_key(key));
    }
    for ((entity, kind), value) in &wanted {
        admin.set_quotas(entity, &[(*kind, Some(*value))]).await?;
    }
    Ok(wanted.len())
}
