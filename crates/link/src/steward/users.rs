//! Follows the users of a source that is Ottla. Kafka tells only their names.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use metadata::links::{ItemKind, ItemState, LEVEL, Link, Part, Subject};
use protocol::{
    MetadataRecord, OttlaInspectLinkRequest, RemoveUserScramCredentialRecord, Str,
    UserScramCredentialRecord,
};
use security::Principal;

use super::acls::Moved;
use super::rights::Differences;
use crate::site::{Site, some};
use crate::source::{self, Client, failed, is_forbidden};
use crate::vet;

/// The stored passwords, by user and mechanism.
type Passwords = BTreeMap<(Str, i8), UserScramCredentialRecord>;

fn by_key(records: impl Iterator<Item = UserScramCredentialRecord>) -> Passwords {
    records
        .map(|it| ((it.name.detached(), it.mechanism), it))
        .collect()
}

fn here(image: &Image) -> Passwords {
    by_key(
        image
            .security()
            .credentials
            .iter()
            .map(|((name, _), it)| it.to_record(name)),
    )
}

/// `None` if the source does not give its passwords to this link.
async fn read(client: &mut Client) -> Result<Option<Passwords>, String> {
    if source::level(client).await? < LEVEL || !vet::may_alter_cluster(client).await? {
        return Ok(None);
    }
    let request = OttlaInspectLinkRequest {
        subject: Subject::Users as i8,
        ..Default::default()
    };
    let deadline = client.cluster().deadline();
    let response = client.inspect_link(None, &request, deadline).await;
    let users = response
        .map_err(failed("read the users"))?
        .users
        .into_iter();
    let records = users.filter_map(|it| match MetadataRecord::decode(it.record) {
        Ok(MetadataRecord::UserScramCredentialRecord(it)) => Some(it),
        _ => None,
    });
    Ok(Some(by_key(records)))
}

pub(super) async fn changes(
    site: &Site,
    client: &mut Client,
    link: &Link,
) -> Result<Vec<MetadataRecord>, String> {
    if !link.definition.copies(Part::Users) || !site.host.image().has_link_level() {
        return Ok(Vec::new());
    }
    let Some(theirs) = read(client).await? else {
        return Ok(Vec::new());
    };
    let image = site.host.image();
    let (own, moved) = (here(&image), Moved::of(&image, link));
    let has_switched = image
        .links()
        .items_of(link.id, ItemKind::Topic)
        .next()
        .is_some();
    let names = BTreeSet::from_iter(own.keys().map(|it| &it.0));
    let follows = |name: &Str| {
        let principal = Principal::user(name);
        let has_moved = moved.principals.contains(&principal)
            || has_switched
                && (!site.host.has_authorizer() || moved.principals.contains(&Principal::EVERYONE));
        // Whoever runs the source must not get hold of this cluster.
        !site.host.is_super_user(&principal)
            && match image.links().item(ItemKind::User, name) {
                Some(item) => item == (link.id, ItemState::Held) && !has_moved,
                None => !names.contains(name),
            }
    };
    let new = theirs
        .iter()
        .filter(|(key, it)| own.get(*key) != Some(*it) && follows(&key.0));
    let deleted = own
        .keys()
        .filter(|key| !theirs.contains_key(*key) && follows(&key.0));
    let deleted = deleted.map(|(name, mechanism)| {
        RemoveUserScramCredentialRecord {
            name: name.clone(),
            mechanism: *mechanism,
        }
        .into()
    });
    Ok(new
        .map(|(_, it)| it.clone().into())
        .chain(deleted)
        .collect())
}

pub(crate) async fn differences(
    site: &Site,
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> Differences {
    if !link.definition.copies(Part::Users) {
        return Ok(Vec::new());
    }
    let names = match client.list_users().await {
        Err(error) if is_forbidden(&error) => {
            return Ok(vec![(
                false,
                "the link's user needs Describe on the source cluster, to compare the users"
                    .to_owned(),
            )]);
        }
        listed => listed.map_err(failed("describe the users"))?,
    };
    let (own, theirs) = (here(image), read(client).await?.unwrap_or_default());
    let known = BTreeSet::from_iter(own.keys().map(|it| &it.0));
    let unknown = names.keys().filter(|it| !known.contains(it));
    let (admins, missing): (Vec<_>, Vec<_>) =
        unknown.partition(|it| site.host.is_super_user(&Principal::user(it)));
    // A password that was set in each cluster has another salt there.
    let other = theirs
        .iter()
        .filter(|(key, it)| known.contains(&key.0) && own.get(*key) != Some(*it));
    let other = Vec::from_iter(BTreeSet::from_iter(other.map(|(key, _)| &key.0)));
    let kinds = [
        (
            true,
            missing,
            "these users of the source cannot log in here; create them with `ottla user create --keep-acls`, or add --skip users",
        ),
        (
            false,
            admins,
            "these users of the source would be super users here, so the link does not bring them",
        ),
        (
            false,
            other,
            "these users have passwords of their own here, which can differ from those at the source",
        ),
    ];
    let found = kinds.into_iter().filter(|it| !it.1.is_empty());
    Ok(found
        .map(|(is_blocking, names, what)| (is_blocking, format!("{what}: {}", some(names))))
        .collect())
}
