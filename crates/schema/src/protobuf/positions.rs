//! Keeps the position of each message, by which a record names it.
//!
//! Clients count in two ways. Java counts the `message` declarations of a text. Other clients count
//! the messages of a descriptor, which include the entries of maps and the bodies of groups. The
//! printed text makes both counts equal to that of the sender:
//!
//! * The declared messages come first, so a `map` or a `group` shifts none of them.
//! * An entry that the sender counted before another message is declared, with `option map_entry`.
//! * A group cannot be declared, so a copy of its body takes its position.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{FieldDescriptor, FileDescriptor, MessageDescriptor};

use super::item::Item;
use super::print::camel_case;
use crate::error::quote;

/// What the sender of a schema has counted.
pub(super) enum Counted {
    /// All messages of a descriptor.
    All,
    /// The declarations of a text. The set has the full names of the map entries among them.
    Declared(BTreeSet<String>),
}

/// A file or a message, with the messages that it defines.
pub(super) struct Scope<'a> {
    /// The full name, with a dot before each part.
    pub(super) name: String,
    /// The messages to declare that are not printed yet.
    pub(super) declared: Vec<Item<'a>>,
    /// The messages that a `map` or a `group` defines, by the name of that field.
    implied: BTreeMap<&'a str, Item<'a>>,
    groups: BTreeSet<&'a str>,
}

impl<'a> Scope<'a> {
    pub(super) fn new(name: String, owner: Item<'a>, list: &str, counted: &Counted) -> Self {
        let messages = owner.list(list);
        let mut implied = implied(&name, owner, &messages);
        let positions: BTreeSet<usize> = implied.iter().map(|it| it.1).collect();
        let last = (0..messages.len()).rfind(|at| !positions.contains(at));
        let mut end = last.map_or(0, |at| at + 1);
        if let Counted::All = counted {
            // A group can be a record too. The text defines groups and entries in the order of their
            // fields, after the declared messages. If that moves a group, all groups get copies.
            let others = implied.iter().filter(|it| it.0.is_group() || it.1 >= end);
            if (end..)
                .zip(others)
                .any(|(at, it)| it.0.is_group() && it.1 != at)
            {
                let groups = implied.iter().filter(|it| it.0.is_group());
                end = groups.map(|it| it.1 + 1).fold(end, usize::max);
            }
        }
        let is_declared = |at: &usize| {
            *at < end
                && match counted {
                    Counted::All => true,
                    Counted::Declared(entries) => {
                        !positions.contains(at)
                            || entries.contains(&format!("{name}.{}", messages[*at].name()))
                    }
                }
        };
        implied.retain(|(field, at)| field.is_group() || !is_declared(at));
        let groups = implied.iter().filter(|it| it.0.is_group());
        Self {
            declared: (0..end)
                .filter(is_declared)
                .map(|at| messages[at])
                .collect(),
            groups: groups.map(|it| messages[it.1].name()).collect(),
            implied: (implied.iter().map(|it| (it.0.name(), messages[it.1]))).collect(),
            name,
        }
    }

    pub(super) fn implied_by(&self, field: Item) -> Option<Item<'a>> {
        self.implied.get(field.name()).copied()
    }

    pub(super) fn is_group(&self, message: Item) -> bool {
        self.groups.contains(message.name())
    }

    pub(super) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }
}

/// Describes the first message that the two counts give different positions. A client that sends one
/// count and writes records with the other would name the wrong message.
pub(super) fn ambiguity(file: &FileDescriptor) -> Option<String> {
    let mut todo = Vec::from_iter(file.messages());
    while let Some(outer) = todo.pop() {
        let groups = outer.fields().filter(FieldDescriptor::is_group);
        let groups = groups.filter_map(|it| Some(it.kind().as_message()?.name().to_owned()));
        let groups = BTreeSet::from_iter(groups);
        let is_implied = |it: &MessageDescriptor| it.is_map_entry() || groups.contains(it.name());
        let mut rest = outer.child_messages().skip_while(|it| !is_implied(it));
        if let Some(first) = rest.next()
            && let Some(later) = rest.find(|it| !is_implied(it))
        {
            let kind = if first.is_map_entry() { "map" } else { "group" };
            let (outer, later) = (quote(outer.full_name()), quote(later.name()));
            return Some(format!(
                "AMBIGUOUS_MESSAGE_INDEX at {outer}: a {kind} comes before the nested message \
                 {later}. Some clients count it as a message and others do not, so a record could \
                 name the wrong one. Remedy: declare nested messages before {kind} fields, which \
                 changes no field of a record."
            ));
        }
        todo.extend(outer.child_messages());
    }
    None
}

/// Lists the fields that can be written as a `map` or a `group`, with the position of their message.
fn implied<'a>(scope: &str, owner: Item<'a>, messages: &[Item]) -> Vec<(Item<'a>, usize)> {
    let positions: BTreeMap<_, _> = messages.iter().map(|it| it.name()).zip(0..).collect();
    let mut taken = BTreeSet::new();
    let fields = owner
        .list("field")
        .into_iter()
        .chain(owner.list("extension"));
    let found = fields.filter_map(|field| {
        let name = field
            .text("type_name")
            .strip_prefix(scope)?
            .strip_prefix('.')?;
        let at = *positions.get(name)?;
        let fits = match field.is_group() {
            true => name.to_ascii_lowercase() == field.name(),
            false => {
                messages[at].is_map_entry()
                    && field.is_repeated()
                    && field.text("extendee").is_empty()
                    && name == camel_case(field.name(), true) + "Entry"
            }
        };
        (fits && taken.insert(at)).then_some((field, at))
    });
    found.collect()
}
