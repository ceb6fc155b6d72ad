//! Links: what the cluster copies from other clusters, and how far it has taken that over.
//!
//! | Module | Contents |
//! |---|---|
//! | `definition` | what an operator has asked of a link |
//! | `topic` | the phases of a copied topic |
//! | `progress` | what the leader of a copied partition must not forget |
//! | `point` | the recovery point: how far the copied transactions are whole |
//! | `lockouts` | the ACLs with which a link locks clients out of a source, and how to tell them from an operator's |
//! | `image` | how the records of links change an image |
//! | `listing` | the links of a cluster, as a client reads them |
//!
//! No record has a secret. The nodes read those from files.

/// Defines an enum that records and requests have as a number.
macro_rules! coded {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $name { $($(#[$about])* $variant = $code,)* }

        impl TryFrom<i8> for $name {
            type Error = String;

            fn try_from(code: i8) -> Result<$name, String> {
                match code {
                    $($code => Ok($name::$variant),)*
                    _ => Err(format!("this version has no {} {code}", stringify!($name))),
                }
            }
        }
    };
}

mod definition;
mod image;
mod listing;
pub mod lockouts;
mod point;
mod progress;
mod topic;

use std::sync::Arc;

use bytes::Bytes;
use protocol::{MetadataRecord, OttlaLinkItemRecord, OttlaLinkRecord, Str};
use security::quota::{Entity, Kind};
use types::{SharedMap, Uuid};

pub use self::definition::{Definition, FOLLOWED_SETTINGS, LOG_START, Part, Selection};
pub use self::listing::{ListedLink, ListedTopic, listing};
pub use self::point::Point;
pub use self::progress::{Discard, Linked, Progress, SourceEpoch};
pub use self::topic::{LinkedTopic, Lockout, Phase, Terms};

/// The level of [`crate::features::LINKS_VERSION`] that has all of this module.
pub const LEVEL: i16 = 2;

/// The setting of a topic or a group with which a link locks clients out of a source that is Ottla.
pub const SEALED_BY: &str = "ottla.sealed.by";

/// A failover skips so many offsets. A consumer that has read further at the source than the copy
/// reaches would otherwise miss the first new records.
pub const FAILOVER_GAP: i64 = 1_000_000_000;

coded! {
    /// What an operator does with a link.
    Action {
        Create = 0,
        Alter = 1,
        /// With `is_forced`, it deletes the topics that are still copies.
        Delete = 2,
        Promote = 3,
        FailOver = 4,
        /// Lets stopped partitions go on, and accepts what they have missed.
        Resume = 5,
        /// With `is_forced`, it does not ask the source.
        MoveGroups = 6,
        /// Returns the moved groups to the source. With `is_unfenced`, it lifts the lockouts of all that has moved.
        Abandon = 7,
        /// Creates a link that makes copies of topics which this cluster has had before their switch.
        Reverse = 8,
    }
}

coded! {
    /// What OttlaInspectLink asks for.
    Subject {
        /// The markers in some copies.
        Commits = 0,
        /// The offsets that some groups have in this cluster.
        Groups = 1,
        /// Compares this cluster's own schemas with the source's.
        Schemas = 2,
        /// Compares the records of some copies with the source's.
        Records = 3,
        /// Compares everything else.
        Rest = 4,
        /// The link of another cluster asks for the users of this one.
        Users = 5,
    }
}

coded! {
    /// What a link has brought or changed, other than the topics that it copies.
    ItemKind {
        Group = 0,
        /// The key is the id of the ACL.
        Acl = 1,
        /// See [`quota_key`].
        Quota = 2,
        /// The name of a topic that was switched. The link never copies it again.
        Topic = 3,
        User = 4,
        /// A group that has an entry in [`SEALED_BY`] at the source, or is about to get one.
        GroupSeal = 5,
        /// The same for a group that is locked out with an ACL.
        GroupAcl = 6,
    }
}

coded! {
    /// Only groups have the states between the first and the last.
    ItemState {
        /// It follows the source. A group takes no members and no commits of clients.
        Held = 1,
        /// The same, but an operator has asked for the move.
        Wanted = 2,
        /// The group has ended at the source, and takes only its last offsets.
        Sealed = 3,
        /// It belongs to this cluster.
        Moved = 4,
        /// The group had moved. It takes no members, and its offsets go back to the source. Then it is held.
        Returning = 5,
    }
}

coded! {
    /// What a link wants of a group's coordinator.
    GroupStep {
        /// It fails if the coordinator knows the group.
        CheckUnused = 0,
        /// Commits the starts of the copies, where the group has no offset or an earlier one.
        Begin = 1,
        Follow = 2,
        /// Commits the last offsets of a sealed group.
        Finish = 3,
        /// Deletes the group, because the source has done so.
        Forget = 4,
        /// Commits the offsets that a moved group lacks, because their topics were linked later.
        Complete = 5,
        /// It fails if the group has members.
        CheckEmpty = 6,
    }
}

impl GroupStep {
    /// A late step of a replaced steward must not undo the last offsets, or the commits after them.
    #[must_use]
    pub fn is_allowed_in(self, state: ItemState) -> bool {
        match self {
            GroupStep::CheckUnused | GroupStep::CheckEmpty => true,
            GroupStep::Finish => state == ItemState::Sealed,
            GroupStep::Complete => state == ItemState::Moved,
            _ => state < ItemState::Sealed,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub id: Uuid,
    pub name: Str,
    pub source_cluster_id: Str,
    pub definition: Definition,
    /// The number of its last promotion or failover.
    pub attempts: i64,
    /// Such a link follows nothing any more. It only waits to lock clients out of its source.
    pub has_failed_over: bool,
    /// Whether the operator has chosen its topics again since the last switch.
    pub expects_topics: bool,
}

impl Link {
    #[must_use]
    pub fn to_record(&self) -> OttlaLinkRecord {
        OttlaLinkRecord {
            link_id: self.id,
            name: self.name.clone(),
            source_cluster_id: self.source_cluster_id.clone(),
            settings: self.definition.to_settings(),
            attempts: self.attempts,
            has_failed_over: self.has_failed_over,
            is_deleted: false,
            expects_topics: self.expects_topics,
        }
    }

    /// # Errors
    /// The definition is invalid.
    pub fn from_record(record: &OttlaLinkRecord) -> Result<Link, String> {
        Ok(Link {
            id: record.link_id,
            name: record.name.detached(),
            source_cluster_id: record.source_cluster_id.detached(),
            definition: Definition::default().with(&record.settings)?,
            attempts: record.attempts,
            has_failed_over: record.has_failed_over,
            expects_topics: record.expects_topics,
        })
    }

    /// Its entry in [`SEALED_BY`] of a group.
    #[must_use]
    pub fn seal(&self) -> String {
        self.id.to_string()
    }

    /// The record that sets the state of an item, or removes it.
    #[must_use]
    pub fn item(&self, kind: ItemKind, key: &str, state: Option<ItemState>) -> MetadataRecord {
        item_record(self.id, kind, key, state)
    }
}

fn item_record(link: Uuid, kind: ItemKind, key: &str, state: Option<ItemState>) -> MetadataRecord {
    MetadataRecord::from(OttlaLinkItemRecord {
        link_id: link,
        kind: kind as i8,
        key: key.into(),
        state: state.map_or(0, |it| it as i8),
    })
}

/// All links of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    links: SharedMap<Uuid, Arc<Link>>,
    /// A switched topic stays here after the deletion of its link.
    topics: SharedMap<Uuid, Arc<LinkedTopic>>,
    /// An item belongs to one link.
    items: SharedMap<(ItemKind, Str), (Uuid, ItemState)>,
    points: SharedMap<Uuid, Point>,
}

impl Links {
    pub fn all(&self) -> impl Iterator<Item = &Arc<Link>> {
        self.links.values()
    }

    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<&Arc<Link>> {
        self.links.get(&id)
    }

    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Arc<Link>> {
        self.all().find(|it| it.name == name)
    }

    #[must_use]
    pub fn topic(&self, id: Uuid) -> Option<&Arc<LinkedTopic>> {
        self.topics.get(&id)
    }

    /// The link of an item, and its state.
    #[must_use]
    pub fn item(&self, kind: ItemKind, key: &Str) -> Option<(Uuid, ItemState)> {
        self.items.get(&(kind, key.clone())).copied()
    }

    pub fn items_of(&self, link: Uuid, kind: ItemKind) -> impl Iterator<Item = (&Str, ItemState)> {
        let all = self.items.iter();
        all.filter(move |((own, _), (owner, _))| (*own, *owner) == (kind, link))
            .map(|((_, key), (_, state))| (key, *state))
    }

    /// Whether clients must wait for this group.
    #[must_use]
    pub fn holds_group(&self, group: &Str) -> bool {
        !self.items.is_empty()
            && (self.item(ItemKind::Group, group)).is_some_and(|(_, it)| it != ItemState::Moved)
    }

    /// Whether this link has the item.
    #[must_use]
    pub fn has_item(&self, link: Uuid, kind: ItemKind, key: &Str) -> bool {
        self.item(kind, key).is_some_and(|(owner, _)| owner == link)
    }

    #[must_use]
    pub fn point(&self, link: Uuid) -> Option<&Point> {
        self.points.get(&link)
    }

    /// Whether the link has handed all its topics over. It then takes no new topics, groups or permissions.
    #[must_use]
    pub fn is_finished(&self, link: &Link) -> bool {
        let mut topics = self.topics.values().filter(|it| it.link == link.id);
        link.has_failed_over
            || !link.expects_topics
                && topics.all(|it| it.phase.is_switched())
                && self.items_of(link.id, ItemKind::Topic).next().is_some()
    }

    /// The topics that links are going to create, if their sources have them.
    #[must_use]
    pub fn reserved_names(&self) -> Vec<Selection> {
        let following = self.all().filter(|it| !self.is_finished(it));
        following.map(|it| it.definition.topics()).collect()
    }
}

/// The name of a quota as an item.
#[must_use]
pub fn quota_key(entity: &Entity, kind: Kind) -> Str {
    let parts = entity.parts().map(|(part, name)| match name {
        Some(name) => format!("{part}={}:{name} ", name.len()),
        None => format!("{part} "),
    });
    Str::from(parts.collect::<String>() + kind.key())
}

/// A record as the requests about links carry it.
///
/// # Panics
/// If it has a field that version 0 of its type lacks.
#[must_use]
pub fn encode(record: &MetadataRecord) -> Bytes {
    record
        .encode(0)
        .expect("the records of links have one version")
}
