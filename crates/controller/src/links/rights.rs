//! Follows ACLs, quotas and users, and lifts the lockouts that the links of other clusters have set here.

use std::collections::{BTreeMap, BTreeSet};

use metadata::links::{ItemKind, ItemState, Link, SEALED_BY, lockouts, quota_key};
use metadata::{ConfigResource, Image, ResourceType};
use protocol::{
    AccessControlEntryRecord, ClientQuotaRecord, MetadataRecord, RemoveAccessControlEntryRecord,
    Str,
};
use security::acl::{Acl, Resource};
use security::quota::Rate;
use security::sasl::scram::{Credential, Hash};
use types::Uuid;

use crate::draft::Draft;

/// An ACL that the cluster has already stays its own.
pub(super) fn add_acl(
    link: &Link,
    record: &AccessControlEntryRecord,
    id: Uuid,
    draft: &mut Draft,
) -> Result<(), String> {
    let acl = crate::acls::validate(&Acl::from_record(record)?.to_creation())?;
    let acls = &draft.image().security().acls;
    let exists = (acls.deciding(&acl.principal, acl.resource, &acl.name)).any(|it| *it == acl);
    if !exists {
        draft.push(acl.to_record(id).into());
        draft.push(link.item(ItemKind::Acl, &id.to_string(), Some(ItemState::Held)));
    }
    Ok(())
}

pub(super) fn remove_acl(link: &Link, id: Uuid, draft: &mut Draft) {
    let key = Str::from(id.to_string());
    if (draft.image().links().item(ItemKind::Acl, &key)).is_some_and(|(owner, _)| owner == link.id)
    {
        if draft.image().security().acls.has(id) {
            draft.push(RemoveAccessControlEntryRecord { id }.into());
        }
        draft.push(link.item(ItemKind::Acl, &key, None));
    }
}

/// A quota that the cluster has already stays its own.
pub(super) fn quota(
    link: &Link,
    record: &ClientQuotaRecord,
    draft: &mut Draft,
) -> Result<(), String> {
    let (entity, kind) = metadata::quota_of(record)?;
    let (key, rate) = (
        quota_key(&entity, kind),
        Rate::new(record.value).filter(|_| !record.remove),
    );
    let is_free = match draft.image().links().item(ItemKind::Quota, &key) {
        Some((owner, _)) => owner == link.id,
        None => !(draft.image().security().quotas).contains_key(&(entity.clone(), kind)),
    };
    if is_free {
        draft.push(metadata::quota_record(&entity, kind, rate));
        draft.push(link.item(ItemKind::Quota, &key, rate.map(|_| ItemState::Held)));
    }
    Ok(())
}

fn has_user(image: &Image, name: &Str) -> bool {
    let has = |hash| (image.security().credentials).contains_key(&(name.clone(), hash));
    Hash::ALL.into_iter().any(has)
}

/// Sets or removes a password. A user that the cluster has already stays its own.
pub(super) fn user(
    link: &Link,
    name: &Str,
    record: &MetadataRecord,
    draft: &mut Draft,
) -> Result<(), String> {
    let follows = match draft.image().links().item(ItemKind::User, name) {
        Some(item) => item == (link.id, ItemState::Held),
        None => !has_user(draft.image(), name),
    };
    let is_needed = match record {
        MetadataRecord::UserScramCredentialRecord(it) => {
            Credential::from_record(it)
                .ok_or_else(|| format!("the source has an invalid password for {name:.100}"))?;
            true
        }
        MetadataRecord::RemoveUserScramCredentialRecord(it) => Hash::ALL.into_iter().any(|hash| {
            let stored = (draft.image().security().credentials).get(&(name.clone(), hash));
            stored.is_some_and(|stored| stored.to_record(name).mechanism == it.mechanism)
        }),
        _ => false,
    };
    if follows && is_needed {
        draft.push(record.clone());
        let state = has_user(draft.image(), name).then_some(ItemState::Held);
        draft.push(link.item(ItemKind::User, name, state));
    }
    Ok(())
}

/// A user whom an operator has changed here belongs to this cluster. Its link does not bring the old password back.
pub(crate) fn keep_users(before: &Image, draft: &mut Draft) {
    let changed =
        (before.security().credentials).differences(&draft.image().security().credentials);
    for name in BTreeSet::from_iter(changed.into_iter().map(|it| it.key.0.clone())) {
        if let Some((id, ItemState::Held)) = before.links().item(ItemKind::User, &name)
            && let Some(link) = before.links().get(id)
        {
            draft.push(link.item(ItemKind::User, &name, Some(ItemState::Moved)));
        }
    }
}

/// These topics or groups have left this cluster once, and are back under one of its links. So their lockouts can go.
pub(super) fn lift_lockouts<'a>(
    resource: Resource,
    names: impl IntoIterator<Item = &'a Str>,
    draft: &mut Draft,
) {
    let names = BTreeSet::from_iter(names);
    if names.is_empty() {
        return;
    }
    let image = draft.image().clone();
    let resource_type = match resource {
        Resource::Group => ResourceType::Group,
        _ => ResourceType::Topic,
    };
    for name in &names {
        let sealed = ConfigResource::new(resource_type, (*name).clone());
        if image.configs(&sealed).get(SEALED_BY).is_some() {
            draft.push(sealed.record(Str::from_static(SEALED_BY), None));
        }
    }
    let acls = image.security().acls.iter();
    let acls = acls.filter(|(_, it)| it.resource == resource && names.contains(&it.name));
    let ids = BTreeMap::from_iter(acls.map(|(id, it)| (it, id)));
    let rules = BTreeSet::from_iter(
        ids.keys()
            .filter_map(|it| lockouts::labelled(it))
            .flat_map(|it| it.1),
    );
    for id in rules.iter().filter_map(|it| ids.get(it)) {
        draft.push(RemoveAccessControlEntryRecord { id: *id }.into());
    }
}
