//! Proves that two subschemas are the same, or that they have no value in common.
//!
//! `false` means only that no proof was found.

use std::collections::BTreeSet;

use super::accept::{Answer, Context, Side, Written};
use super::node::{ARRAY, FRACTION, INTEGER, Id, Node, OBJECT, STRING, Types, each};
use super::number::Bound;
use crate::limits::Spent;

type Result<T> = std::result::Result<T, Spent>;

/// How far below an object the property may be that tells two alternatives apart.
const PROPERTY_DEPTH_MAX: usize = 3;
const PAIR_STEPS: usize = 10;

impl<'a> Context<'a> {
    /// Whether two nodes and all that they reach have the same keywords.
    pub(super) fn is_identical(&mut self, writer: Id, reader: Id) -> Result<bool> {
        // Each pair has the index of the pair that led to it.
        let mut pairs = vec![((writer, reader), None)];
        let mut seen = BTreeSet::from([(writer, reader)]);
        let mut next = 0;
        while let Some(&(pair, _)) = pairs.get(next) {
            let (a, b) = (&self.writer[pair.0], &self.reader[pair.1]);
            self.steps.spend(PAIR_STEPS)?;
            let known = self.identical.get(&pair).copied();
            if known.is_none() {
                let values = a.plain.values.iter().flat_map(|it| it.keys());
                self.steps
                    .spend(a.plain.steps + values.map(|it| 1 + it.len() / 16).sum::<usize>())?;
            }
            let has_same_roles = || {
                a.subschemas()
                    .map(|it| it.0)
                    .eq(b.subschemas().map(|it| it.0))
            };
            let means_same = !self.compares_annotations || a.annotations == b.annotations;
            if !known.unwrap_or_else(|| means_same && a.plain == b.plain && has_same_roles()) {
                let mut at = Some(next);
                while let Some((pair, outer)) = at.map(|at| pairs[at]) {
                    self.identical.insert(pair, false);
                    at = outer;
                }
                return Ok(false);
            }
            if known.is_none() {
                let inner = a.subschemas().zip(b.subschemas()).map(|(a, b)| (a.1, b.1));
                pairs.extend(
                    inner
                        .filter(|it| seen.insert(*it))
                        .map(|it| (it, Some(next))),
                );
            }
            next += 1;
        }
        self.identical.extend(seen.into_iter().map(|it| (it, true)));
        Ok(true)
    }

    /// Returns the branches of an `anyOf` or `oneOf` from which none is chosen yet.
    pub(super) fn open_choice(&mut self, written: &Written) -> Result<Option<&'a [Id]>> {
        for list in self.nodes(written).flat_map(|it| [&it.any_of, &it.one_of]) {
            self.steps.spend(1 + list.len() / 4)?;
            if !list.is_empty() && !list.iter().any(|it| written.ids.contains(it)) {
                return Ok(Some(list));
            }
        }
        Ok(None)
    }

    /// Whether the reader's node refuses all that is written.
    pub(super) fn is_disjoint(&mut self, written: &Written, reader: Id) -> Result<bool> {
        self.disjoint(written, reader, 0)
    }

    fn disjoint(&mut self, written: &Written, reader: Id, depth: usize) -> Result<bool> {
        self.enter()?;
        self.steps.spend(written.ids.len())?;
        let node = &self.reader[reader];
        let is_disjoint = written.types & node.types() == 0
            || self.by_types(written, node, depth)?
            || self.by_values(written, reader)?
            || self.by_logic(written, reader, depth)?
            || self.by_exclusion(written, reader)?;
        self.leave();
        Ok(is_disjoint)
    }

    fn by_values(&mut self, written: &Written, reader: Id) -> Result<bool> {
        let listed = self.reader[reader]
            .plain
            .values
            .as_ref()
            .map(|it| it.values().collect());
        let Some(values) = self.values(written)?.or(listed) else {
            return Ok(false);
        };
        for value in values {
            if self.accepts(Side::Reader, reader, value)? != Answer::No
                && self.writes(written, value)? != Answer::No
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The writer excludes the schema of its `not`, and the other branches of its `oneOf`.
    fn by_exclusion(&mut self, written: &Written, reader: Id) -> Result<bool> {
        for node in self.nodes(written) {
            self.steps.spend(node.one_of.len())?;
            let chosen = node.one_of.iter().find(|it| written.ids.contains(it));
            let others = node
                .one_of
                .iter()
                .filter(|it| chosen.is_some_and(|chosen| chosen != *it));
            for excluded in others.chain(&node.not) {
                if self.is_identical(*excluded, reader)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn by_logic(&mut self, written: &Written, reader: Id, depth: usize) -> Result<bool> {
        let node = &self.reader[reader];
        for id in &node.all_of {
            if self.disjoint(written, *id, depth)? {
                return Ok(true);
            }
        }
        for list in [&node.any_of, &node.one_of]
            .into_iter()
            .filter(|it| !it.is_empty())
        {
            if all(list, |id| self.disjoint(written, *id, depth))? {
                return Ok(true);
            }
        }
        let Some(branches) = self.open_choice(written)? else {
            return Ok(false);
        };
        all(branches, |branch| {
            let written = self.and(written, [*branch])?;
            self.disjoint(&written, reader, depth)
        })
    }

    fn by_types(&mut self, written: &Written, node: &'a Node, depth: usize) -> Result<bool> {
        all(each(written.types & node.types()), |single: Types| {
            Ok(match single {
                INTEGER | FRACTION => {
                    let [min, max] = self.bounds(&written.only(single));
                    let min = Bound::tighter(min, node.plain.minimum);
                    let max = Bound::tighter(max, node.plain.maximum);
                    min.zip(max).is_some_and(|(min, max)| min.excludes(max))
                }
                STRING => self
                    .count(written, |it| it.length)
                    .and(node.plain.length)
                    .is_empty(),
                ARRAY => self
                    .count(written, |it| it.item_count)
                    .and(node.plain.item_count)
                    .is_empty(),
                OBJECT => {
                    depth < PROPERTY_DEPTH_MAX && self.by_property(written, node, depth + 1)?
                }
                _ => false,
            })
        })
    }

    /// Looks for a property that one side requires, and for which no value suits both.
    fn by_property(&mut self, written: &Written, node: &'a Node, depth: usize) -> Result<bool> {
        let required = self
            .nodes(written)
            .chain([node])
            .flat_map(|it| &it.plain.required);
        for name in required {
            let inner = self.property(written, name)?;
            if inner.types == 0 {
                return Ok(true);
            }
            for id in self.property_schemas(node, name)?.into_iter().flatten() {
                if self.disjoint(&inner, id, depth)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

pub(super) fn all<T>(
    items: impl IntoIterator<Item = T>,
    mut holds: impl FnMut(T) -> Result<bool>,
) -> Result<bool> {
    for item in items {
        if !holds(item)? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn any<T>(
    items: impl IntoIterator<Item = T>,
    mut holds: impl FnMut(T) -> Result<bool>,
) -> Result<bool> {
    all(items, |item| holds(item).map(|it| !it)).map(|none| !none)
}
