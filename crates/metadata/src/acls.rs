//! The ACLs of the cluster, by resource.

use std::sync::Arc;

use protocol::Str;
use security::acl::{Acl, Pattern, Resource, WILDCARD};
use types::Uuid;

use crate::SharedMap;

type ByName = SharedMap<Str, Arc<Vec<(Uuid, Arc<Acl>)>>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    by_id: SharedMap<Uuid, Arc<Acl>>,
    /// No part of it is empty. The rules of a name are sorted by id.
    index: SharedMap<(Resource, Pattern), ByName>,
}

impl Acls {
    #[must_use]
    pub fn count(&self) -> usize {
        self.by_id.len()
    }

    /// All rules. Those with the same pattern follow each other.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Acl)> {
        let lists = self.index.values().flat_map(SharedMap::values);
        lists
            .flat_map(|list| list.iter())
            .map(|(id, acl)| (*id, &**acl))
    }

    /// The rules that cover one resource. The time does not grow with the rules of others.
    pub fn covering<'a>(
        &'a self,
        resource: Resource,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Acl> {
        let of = |pattern| self.index.get(&(resource, pattern)).into_iter();
        let literal = of(Pattern::Literal)
            .flat_map(move |names| [names.get(name), names.get(WILDCARD)])
            .flatten();
        let prefixed = of(Pattern::Prefixed).flat_map(move |names| prefixes_of(names, name));
        literal
            .chain(prefixed)
            .flat_map(|list| list.iter())
            .map(|(_, acl)| &**acl)
    }

    /// Returns false if the id is taken.
    pub(crate) fn insert(&mut self, id: Uuid, acl: Acl) -> bool {
        if self.by_id.contains_key(&id) {
            return false;
        }
        let acl = Arc::new(acl);
        self.edit(&acl, |list| {
            list.insert(list.partition_point(|it| it.0 < id), (id, acl.clone()))
        });
        self.by_id.insert(id, acl);
        true
    }

    /// Returns false if the id is unknown.
    pub(crate) fn remove(&mut self, id: Uuid) -> bool {
        let Some(acl) = self.by_id.remove(&id) else {
            return false;
        };
        self.edit(&acl, |list| list.retain(|it| it.0 != id));
        true
    }

    fn edit(&mut self, acl: &Acl, edit: impl FnOnce(&mut Vec<(Uuid, Arc<Acl>)>)) {
        let kind = (acl.resource, acl.pattern);
        let mut names = self.index.remove(&kind).unwrap_or_default();
        let mut list = names.remove(&acl.name).unwrap_or_default();
        edit(Arc::make_mut(&mut list));
        if !list.is_empty() {
            names.insert(acl.name.clone(), list);
        }
        if !names.is_empty() {
            self.index.insert(kind, names);
        }
    }
}

/// The values of all keys that `name` begins with.
fn prefixes_of<'a, V>(map: &'a SharedMap<Str, V>, name: &'a str) -> impl Iterator<Item = &'a V> {
    // All prefixes that are shorter have been looked for.
    let mut length = 0;
    std::iter::from_fn(move || {
        while length <= name.len() {
            let prefix = &name[..name.ceil_char_boundary(length)];
            let (key, value) = map
                .range_from(prefix)
                .next()
                .filter(|(key, _)| key.starts_with(prefix))?;
            // A prefix within the common part would sort before `key`.
            let common = key
                .bytes()
                .zip(name.bytes())
                .take_while(|(a, b)| a == b)
                .count();
            length = common + 1;
            if common == key.len() {
                return Some(value);
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_index_finds_what_a_scan_finds(
            keys in prop::collection::btree_set("[aäö]{0,4}", 0..30),
            name in "[aäö]{0,5}",
        ) {
            let map: SharedMap<Str, &String> = keys.iter().map(|key| (key.into(), key)).collect();
            let scanned = keys.iter().filter(|key| name.starts_with(*key));
            prop_assert!(prefixes_of(&map, &name).copied().eq(scanned));
        }
    }
}
