//! The ACLs of the cluster, by resource and by principal.

use std::sync::Arc;

use protocol::Str;
use security::Principal;
use security::acl::{Acl, Filter, Pattern, Resource, WILDCARD};
use security::authorizer::{Action, Authorizer};
use types::{SharedMap, Uuid};

use crate::Image;

/// Walking so many rules is no slower than searching them.
const SHORT_LIST_MAX: usize = 8;

type Rule = (Uuid, Arc<Acl>);
type ByName = SharedMap<Str, Arc<Vec<Rule>>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    by_id: SharedMap<Uuid, Arc<Acl>>,
    by_principal: SharedMap<(Principal, Uuid), Arc<Acl>>,
    /// No part of it is empty. The rules of a name are sorted by principal and id.
    index: SharedMap<(Resource, Pattern), ByName>,
}

impl Acls {
    #[must_use]
    pub fn has(&self, id: Uuid) -> bool {
        self.by_id.contains_key(&id)
    }

    /// All rules. Those with the same pattern follow each other.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Acl)> {
        let lists = self.index.values().flat_map(SharedMap::values);
        lists
            .flat_map(|list| list.iter())
            .map(|(id, acl)| (*id, &**acl))
    }

    /// The rules that decide about one resource. The time does not grow with other resources or principals.
    /// The first rule of each name is always among them, maybe twice: it shows that the resource is protected.
    pub fn deciding<'a>(
        &'a self,
        principal: &'a Principal,
        resource: Resource,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Acl> {
        let parts = |list: &'a [Rule]| match list.len() {
            ..=SHORT_LIST_MAX => [list, &[], &[]],
            _ => [
                part_of(list, principal.as_str()),
                part_of(list, Principal::EVERYONE.as_str()),
                &list[..1],
            ],
        };
        self.covering(resource, name)
            .flat_map(parts)
            .flatten()
            .map(|(_, acl)| &**acl)
    }

    /// Whether the action is allowed on one resource. Without an authorizer, everything is.
    #[must_use]
    pub fn allow(
        &self,
        authorizer: Option<&Authorizer>,
        action: Action<'_>,
        resource: Resource,
        name: &str,
    ) -> bool {
        let deciding = || self.deciding(action.principal, resource, name);
        authorizer.is_none_or(|it| it.decide(action, deciding()).allows())
    }

    /// Like [`Acls::deciding`], for the question whether a principal has a right on any resource of a type.
    pub fn deciding_any<'a>(
        &'a self,
        principal: &'a Principal,
        resource: Resource,
    ) -> impl Iterator<Item = &'a Acl> {
        let own = [principal.clone(), Principal::EVERYONE]
            .into_iter()
            .flat_map(|it| self.of_principal(it));
        (own.map(|(_, acl)| acl)
            .filter(move |it| it.resource == resource))
        .chain(self.deciding(principal, resource, WILDCARD))
    }

    /// All rules that the filter matches, each once, and few others if it names a resource or a principal.
    pub fn candidates<'a>(
        &'a self,
        filter: &Filter<'a>,
    ) -> Box<dyn Iterator<Item = (Uuid, &'a Acl)> + 'a> {
        let principal = filter.principal();
        match (filter.resource(), principal) {
            (Some((resource, name)), _) => {
                let narrow = move |list| principal.map_or(list, |it| part_of(list, it));
                Box::new(
                    self.covering(resource, name)
                        .flat_map(narrow)
                        .map(|(id, acl)| (*id, &**acl)),
                )
            }
            (None, Some(it)) => Box::new(
                Principal::parse(it)
                    .into_iter()
                    .flat_map(|it| self.of_principal(it)),
            ),
            (None, None) => Box::new(self.iter()),
        }
    }

    /// The rules that only one of the two has.
    fn changes<'a>(&'a self, after: &'a Acls) -> impl Iterator<Item = &'a Acl> {
        let differences = self.by_id.differences(&after.by_id).into_iter();
        differences
            .flat_map(|it| [it.before, it.after])
            .flatten()
            .map(|acl| &**acl)
    }

    fn of_principal(&self, principal: Principal) -> impl Iterator<Item = (Uuid, &Acl)> {
        let first = (principal, Uuid::ZERO);
        (self.by_principal.range_from(&first))
            .take_while(move |(key, _)| key.0 == first.0)
            .map(|(key, acl)| (key.1, &**acl))
    }

    fn covering<'a>(
        &'a self,
        resource: Resource,
        name: &'a str,
    ) -> impl Iterator<Item = &'a [Rule]> {
        let of = |pattern| self.index.get(&(resource, pattern)).into_iter();
        let literal = of(Pattern::Literal)
            .flat_map(move |names| {
                [
                    names.get(name).filter(|_| name != WILDCARD),
                    names.get(WILDCARD),
                ]
            })
            .flatten();
        let prefixed = of(Pattern::Prefixed).flat_map(move |names| prefixes_of(names, name));
        literal.chain(prefixed).map(|list| &list[..])
    }

    /// Returns false if the id is taken.
    pub(crate) fn insert(&mut self, id: Uuid, acl: Acl) -> bool {
        if self.by_id.contains_key(&id) {
            return false;
        }
        let acl = Arc::new(acl);
        self.edit(&acl, |list| {
            list.insert(place_of(list, id, &acl), (id, acl.clone()))
        });
        self.by_principal
            .insert((acl.principal.clone(), id), acl.clone());
        self.by_id.insert(id, acl);
        true
    }

    /// Returns false if the id is unknown.
    pub(crate) fn remove(&mut self, id: Uuid) -> bool {
        let Some(acl) = self.by_id.remove(&id) else {
            return false;
        };
        self.edit(&acl, |list| drop(list.remove(place_of(list, id, &acl))));
        self.by_principal.remove(&(acl.principal.clone(), id));
        true
    }

    fn edit(&mut self, acl: &Acl, edit: impl FnOnce(&mut Vec<Rule>)) {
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

impl Image {
    /// The topics that have other rules than in `old`. A topic comes once for each such rule.
    pub fn topics_with_other_acls<'a>(&'a self, old: &'a Image) -> impl Iterator<Item = &'a Str> {
        let changes = old.security().acls.changes(&self.security().acls);
        changes
            .filter(|acl| acl.resource == Resource::Topic)
            .flat_map(|acl| {
                // The names that a rule covers follow each other.
                let first = if acl.covers("") { "" } else { &*acl.name };
                self.topics_from(first)
                    .map(|it| &it.name)
                    .take_while(|name| acl.covers(name))
            })
    }
}

fn place_of(list: &[Rule], id: Uuid, acl: &Acl) -> usize {
    list.partition_point(|it| (it.1.principal.as_str(), it.0) < (acl.principal.as_str(), id))
}

fn part_of<'a>(list: &'a [Rule], principal: &str) -> &'a [Rule] {
    let rest = &list[list.partition_point(|it| it.1.principal.as_str() < principal)..];
    &rest[..rest.partition_point(|it| it.1.principal.as_str() == principal)]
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
    use security::acl::{ANY, Operation, Permission};
    use security::authorizer::{Action, Authorizer};

    use super::*;

    fn rule() -> impl Strategy<Value = Acl> {
        ("[a*]a?", "[a-z*]", any::<[bool; 3]>(), 0..4).prop_map(
            |(name, user, coins, permission)| Acl {
                resource: [Resource::Topic, Resource::Group][usize::from(coins[0])],
                pattern: [Pattern::Literal, Pattern::Prefixed][usize::from(coins[1])],
                name: name.into(),
                principal: Principal::user(&user),
                host: WILDCARD.into(),
                operation: [Operation::Read, Operation::Write][usize::from(coins[2])],
                permission: [Permission::Allow, Permission::Deny][usize::from(permission == 0)],
            },
        )
    }

    /// Each fourth rule is removed again.
    fn acls() -> impl Strategy<Value = Acls> {
        prop::collection::vec(rule(), 0..255).prop_map(|rules| {
            let mut acls = Acls::default();
            for (id, rule) in (0..=255).zip(rules) {
                acls.insert(Uuid([id; 16]), rule);
            }
            for id in (1..255).step_by(4) {
                acls.remove(Uuid([id; 16]));
            }
            acls
        })
    }

    proptest! {
        #[test]
        fn the_deciding_rules_decide_as_all_do(acls in acls(), asked in rule(), is_open: bool) {
            let (authorizer, Acl { principal, resource, name, .. }) = (Authorizer::new("", is_open).unwrap(), &asked);
            let action = Action { principal, address: [0; 4].into(), operation: asked.operation };
            let all = || acls.by_id.values().map(|it| &**it).filter(|it| it.resource == *resource);
            prop_assert_eq!(
                authorizer.decide(action, acls.deciding(principal, *resource, name)).allows(),
                authorizer.decide(action, all().filter(|it| it.covers(name))).allows()
            );
            prop_assert_eq!(
                authorizer.allows_any(action, acls.deciding_any(principal, *resource)),
                authorizer.allows_any(action, all())
            );
        }

        #[test]
        fn a_filter_finds_what_a_scan_finds(acls in acls(), like in rule(), pattern in 1..=4_i8, omits: [bool; 3]) {
            let mut filter = like.to_filter();
            (filter.pattern_type_filter, filter.operation, filter.permission_type) = (pattern, ANY, ANY);
            filter.resource_name_filter.take_if(|_| omits[0]);
            filter.principal_filter.take_if(|_| omits[1]);
            if omits[2] {
                filter.resource_type_filter = ANY;
            }
            let filter = Filter::new(&filter).unwrap();
            let mut found = Vec::from_iter(acls.candidates(&filter).filter(|it| filter.matches(it.1)).map(|it| it.0));
            found.sort();
            prop_assert!(acls.by_id.iter().filter(|it| filter.matches(it.1)).map(|it| *it.0).eq(found));
        }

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
