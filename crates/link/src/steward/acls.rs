//! Follows the ACLs of the source, each until what it concerns has moved.
//!
//! Operators revoke permissions at the source to drive clients away from it. That must not stop them here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use metadata::Image;
use metadata::links::{Definition, ItemKind, ItemState, Link, Part, lockouts};
use protocol::{MetadataRecord, RemoveAccessControlEntryRecord, Str};
use security::Principal;
use security::acl::{Acl, Operation, Pattern, Permission, Resource, WILDCARD};
use types::{ErrorCode, Uuid};

use super::rights::Differences;
use crate::lockout;
use crate::site::{Site, some};
use crate::source::{Client, failed, is_forbidden};

const NO_AUTHORIZER: &str = "the source protects its topics with ACLs, but this cluster has no authorizer, so everybody could read the copies; set authorizer.class.name here, or accept that with --skip acls";

/// Why the copies would be open to clients that the source keeps out.
pub(crate) async fn exposure(
    client: &mut Client,
    site: &Site,
    definition: &Definition,
) -> Result<Option<String>, String> {
    if site.host.has_authorizer() || !definition.copies(Part::Acls) {
        return Ok(None);
    }
    match client.list_acls().await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(None),
        Err(error) if !is_forbidden(&error) => Err(failed("describe the ACLs")(error)),
        _ => Ok(Some(NO_AUTHORIZER.to_owned())),
    }
}

/// The names of one kind of resource, and whether each has moved.
struct Names<'a>(BTreeMap<&'a str, bool>);

impl Names<'_> {
    fn covered<'a>(&'a self, acl: &'a Acl) -> impl Iterator<Item = (&'a str, bool)> {
        let first = if acl.pattern == Pattern::Literal && acl.name == WILDCARD {
            ""
        } else {
            &*acl.name
        };
        let later = self
            .0
            .range::<str, _>((Bound::Included(first), Bound::Unbounded));
        later
            .take_while(|(name, _)| acl.covers(name))
            .map(|(name, it)| (*name, *it))
    }
}

/// What has moved to this cluster, and what still follows the source.
pub(super) struct Moved<'a> {
    topics: Names<'a>,
    groups: Names<'a>,
    /// Those who may write to a topic that has moved. Their transactional ids have moved with it.
    writers: BTreeSet<&'a Principal>,
    /// Those who have any permission for what has moved.
    pub principals: BTreeSet<&'a Principal>,
}

impl<'a> Moved<'a> {
    pub fn of(image: &'a Image, link: &Link) -> Moved<'a> {
        let topics = image
            .topics_of_link(link.id)
            .map(|(topic, it)| (&*topic.name, it.phase.is_switched()));
        let groups = image
            .links()
            .items_of(link.id, ItemKind::Group)
            .map(|(name, it)| (&**name, it == ItemState::Moved));
        let mut moved = Moved {
            topics: Names(topics.collect()),
            groups: Names(groups.collect()),
            writers: BTreeSet::new(),
            principals: BTreeSet::new(),
        };
        for (_, acl) in image.security().acls.iter() {
            if acl.permission == Permission::Allow
                && moved.covered(acl).any(|(_, has_moved)| has_moved)
            {
                let writes = acl.resource == Resource::Topic
                    && matches!(acl.operation, Operation::Write | Operation::All);
                moved.writers.extend(writes.then_some(&acl.principal));
                moved.principals.insert(&acl.principal);
            }
        }
        moved
    }

    fn covered<'b>(&'b self, acl: &'b Acl) -> impl Iterator<Item = (&'b str, bool)> {
        let names = match acl.resource {
            Resource::Topic => Some(&self.topics),
            Resource::Group => Some(&self.groups),
            _ => None,
        };
        names.into_iter().flat_map(|it| it.covered(acl))
    }

    fn concerns(&self, acl: &Acl) -> bool {
        match acl.resource {
            Resource::TransactionalId if acl.principal == Principal::EVERYONE => {
                !self.writers.is_empty()
            }
            Resource::TransactionalId => {
                self.writers.contains(&acl.principal) || self.writers.contains(&Principal::EVERYONE)
            }
            _ => self.covered(acl).any(|(_, has_moved)| has_moved),
        }
    }

    /// The rule once for each name that it covers, among those that have moved, or among the others.
    fn narrowed(&self, acl: &Acl, has_moved: bool) -> Vec<Acl> {
        let names = self.covered(acl).filter(|(_, it)| *it == has_moved);
        names
            .map(|(name, _)| Acl {
                pattern: Pattern::Literal,
                name: Str::from(name),
                ..acl.clone()
            })
            .collect()
    }
}

/// The operators' rules at the source that the link wants. `None` if it follows none.
async fn wanted(site: &Site, client: &mut Client, link: &Link) -> Result<Option<Vec<Acl>>, String> {
    if let Some(why) = exposure(client, site, &link.definition).await? {
        return Err(why);
    }
    if !link.definition.copies(Part::Acls) {
        return Ok(None);
    }
    let listed = lockout::list_acls(client)
        .await
        .map_err(|why| format!("{why}, or add --skip acls"))?;
    let (image, selection) = (site.host.image(), link.definition.topics());
    let moved = Moved::of(&image, link);
    // The lockout of a promotion by an earlier version has no label.
    let own = BTreeSet::from_iter(
        image
            .topics_of_link(link.id)
            .flat_map(|(topic, it)| lockout::acls(&topic.name, it)),
    );
    let is_wanted = |acl: &Acl| {
        !own.contains(acl)
            && (link.definition.copies_acl(acl, &selection) || moved.covered(acl).next().is_some())
    };
    Ok(listed.map(|it| {
        lockouts::without_lockouts(&it)
            .into_iter()
            .filter(is_wanted)
            .collect()
    }))
}

/// The rules that this cluster is to have: what concerns both the moved and the rest is narrowed to the rest.
fn target(image: &Image, moved: &Moved<'_>, wanted: &[Acl]) -> BTreeSet<Acl> {
    let existing = BTreeSet::from_iter(image.security().acls.iter().map(|(_, it)| it));
    let rules =
        wanted
            .iter()
            .flat_map(|acl| match existing.contains(acl) || !moved.concerns(acl) {
                true => vec![acl.clone()],
                false => moved.narrowed(acl, false),
            });
    rules.collect()
}

pub(super) async fn changes(
    site: &Site,
    client: &mut Client,
    link: &Link,
) -> Result<Vec<MetadataRecord>, String> {
    let Some(wanted) = wanted(site, client, link).await? else {
        return Ok(Vec::new());
    };
    let image = site.host.image();
    let (moved, here) = (
        Moved::of(&image, link),
        BTreeMap::from_iter(image.security().acls.iter()),
    );
    let (mut target, mut removals) = (target(&image, &moved, &wanted), Vec::new());
    for id in (image.links().items_of(link.id, ItemKind::Acl))
        .filter_map(|(key, _)| key.parse::<Uuid>().ok())
    {
        match here.get(&id) {
            Some(acl) if target.contains(*acl) => continue,
            Some(acl) if moved.concerns(acl) && moved.narrowed(acl, false).is_empty() => continue,
            Some(acl) => target.extend(moved.narrowed(acl, true)),
            None => {}
        }
        removals.push(MetadataRecord::from(RemoveAccessControlEntryRecord { id }));
    }
    let existing = BTreeSet::from_iter(here.values().copied());
    let additions = target
        .iter()
        .filter(|it| !existing.contains(it))
        .map(|it| it.to_record(Uuid::ZERO).into());
    Ok(additions.chain(removals).collect())
}

pub(crate) async fn differences(
    site: &Site,
    client: &mut Client,
    image: &Image,
    link: &Link,
) -> Differences {
    let Some(wanted) = wanted(site, client, link).await? else {
        return Ok(Vec::new());
    };
    let (moved, selection) = (Moved::of(image, link), link.definition.topics());
    let here = lockouts::without_lockouts(&Vec::from_iter(
        image.security().acls.iter().map(|(_, it)| it.clone()),
    ));
    let target = target(image, &moved, &wanted);
    let missing = Vec::from_iter(target.iter().filter(|it| here.binary_search(it).is_err()));
    let extra = here.iter().filter(|it| {
        !target.contains(*it) && link.definition.copies_acl(it, &selection) && !moved.concerns(it)
    });
    let (denying, allowing): (Vec<_>, Vec<_>) = extra
        .partition(|it| it.permission == Permission::Deny && moved.covered(it).next().is_some());
    let kinds = [
        (true, missing, "this cluster lacks these ACLs of the source"),
        (
            true,
            denying,
            "only this cluster has these ACLs, which can lock clients out after a switch",
        ),
        (false, allowing, "only this cluster has these ACLs"),
    ];
    let found = kinds.into_iter().filter(|it| !it.1.is_empty());
    Ok(found
        .map(|(is_blocking, acls, what)| (is_blocking, format!("{what}: {}", some(acls))))
        .collect())
}
