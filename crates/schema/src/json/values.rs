//! Finds where a reader accepts a value, but takes it for something else than the writer meant.
//!
//! Validation ignores the keywords that say so, such as `format`. Converters and generated classes
//! follow them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::Json;
use super::accept::{Context, Written};
use super::dialect::{ENCODING, FORMAT};
use super::disjoint::any;
use super::node::{ARRAY, Id, NULL, Node, OBJECT, STRING, each};
use crate::compatibility::Finding;
use crate::error::quote;
use crate::limits::{Spent, Steps};
use crate::meaning::Meaning;

type Result<T> = std::result::Result<T, Spent>;

/// These formats only limit a value, or describe how to show it.
const PLAIN_FORMATS: [&str; 7] = [
    "int32", "int64", "uint32", "uint64", "float", "double", "password",
];
/// The roles in which a subschema of the writer has its counterpart under the same keyword.
const PAIRED: [&str; 8] = [
    "patternProperties",
    "additionalProperties",
    "unevaluatedProperties",
    "unevaluatedItems",
    "contains",
    "dependentSchemas",
    "then",
    "else",
];

/// What the keywords of one subschema say about its value.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Annotations {
    meaning: Option<Meaning>,
    encoding: Option<Meaning>,
    /// The size of the integer into which a converter or a generated class reads the value.
    bits: Option<u8>,
}

impl Annotations {
    pub(super) fn of(schema: &Value) -> Option<Box<Self>> {
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        };
        let format = schema[FORMAT]
            .as_str()
            .filter(|it| !PLAIN_FORMATS.contains(it));
        // The relative and international forms mean what the plain ones do.
        let format = format.map(|it| match it.trim_start_matches("idn-") {
            "uri-reference" | "iri" | "iri-reference" => "uri",
            other => other,
        });
        let of_connect = schema["title"].as_str().and_then(|title| {
            Meaning::of_connect(title, |key| text(&schema["connect.parameters"][key]))
        });
        let named = |name| Meaning::new(name, |key| text(&schema[key]));
        let bits = |key: &str| schema[key].as_str()?.strip_prefix("int")?.parse().ok();
        let own = Self {
            meaning: of_connect.or_else(|| schema["logicalType"].as_str().or(format).map(named)),
            encoding: schema[ENCODING].as_str().map(named),
            bits: bits("connect.type").or_else(|| bits(FORMAT)),
        };
        (own != Self::default()).then(|| Box::new(own))
    }

    fn of_all<'n>(nodes: impl Iterator<Item = &'n Node> + Clone) -> Self {
        let all = nodes.filter_map(|it| it.annotations.as_deref());
        Self {
            meaning: all.clone().find_map(|it| it.meaning.clone()),
            encoding: all.clone().find_map(|it| it.encoding.clone()),
            bits: all.clone().find_map(|it| it.bits),
        }
    }
}

/// Returns the first such place.
pub(super) fn compare(reader: &Json, writer: &Json, steps: &mut Steps) -> Result<Option<Finding>> {
    let mut nodes = reader.graph.nodes.iter().chain(&writer.graph.nodes);
    if nodes.all(|it| it.annotations.is_none()) {
        return Ok(None);
    }
    let mut walk = Walk {
        context: Context::new(reader, writer, steps),
        known: BTreeMap::new(),
    };
    walk.context.compares_annotations = true;
    walk.part("$", vec![0], vec![0])
}

struct Walk<'a> {
    context: Context<'a>,
    /// A pair that is still being compared has no finding.
    known: BTreeMap<(Written, BTreeSet<Id>), Option<Finding>>,
}

impl<'a> Walk<'a> {
    /// Compares the subschemas that apply to one part of a value.
    fn part(&mut self, step: &str, writer: Vec<Id>, reader: Vec<Id>) -> Result<Option<Finding>> {
        if let ([a], [b]) = (&writer[..], &reader[..])
            && self.context.is_identical(*a, *b)?
        {
            return Ok(None);
        }
        let written = self.context.written(writer)?;
        let read = self.and(&BTreeSet::new(), reader)?;
        Ok(self.value(&written, &read)?.map(|it| {
            let path = format!("{step}{}", it.path);
            it.at(path)
        }))
    }

    /// Adds nodes of the reader, with those of their `allOf`.
    fn and(&mut self, read: &BTreeSet<Id>, mut todo: Vec<Id>) -> Result<BTreeSet<Id>> {
        let mut read = read.clone();
        while let Some(id) = todo.pop() {
            if read.insert(id) {
                todo.extend(&self.context.reader[id].all_of);
            }
        }
        self.context.steps.spend(2 * read.len())?;
        Ok(read)
    }

    fn read_nodes(&self, read: &BTreeSet<Id>) -> Vec<&'a Node> {
        let reader = self.context.reader;
        read.iter().map(|id| &reader[*id]).collect()
    }

    fn value(&mut self, written: &Written, read: &BTreeSet<Id>) -> Result<Option<Finding>> {
        let says_nothing = |it: &Node| it.is_true() && it.annotations.is_none();
        if written.types & !NULL == 0
            || self.context.nodes(written).all(says_nothing)
            || self.read_nodes(read).into_iter().all(says_nothing)
        {
            return Ok(None);
        }
        let pair = (written.clone(), read.clone());
        if let Some(known) = self.known.get(&pair) {
            return Ok(known.clone());
        }
        self.context.enter()?;
        self.known.insert(pair.clone(), None);
        let mut lists = (self.read_nodes(read).into_iter()).flat_map(|it| [&it.any_of, &it.one_of]);
        let choice = lists.find(|it| !it.is_empty() && !it.iter().any(|id| read.contains(id)));
        let found = match (self.context.open_choice(written)?, choice) {
            (Some(own), _) => self.each_written(written, own, read, choice)?,
            (None, Some(branches)) => self.best_read(written, read, branches)?,
            (None, None) => self.chosen(written, read)?,
        };
        self.known.insert(pair, found.clone());
        self.context.leave();
        Ok(found)
    }

    fn each_written(
        &mut self,
        written: &Written,
        branches: &[Id],
        read: &BTreeSet<Id>,
        choice: Option<&Vec<Id>>,
    ) -> Result<Option<Finding>> {
        for branch in branches {
            let mut twin = None;
            for other in choice.into_iter().flatten() {
                if twin.is_none() && self.context.is_identical(*branch, *other)? {
                    twin = Some(*other);
                }
            }
            let written = self.context.and(written, [*branch])?;
            let read = self.and(read, Vec::from_iter(twin))?;
            if let Some(found) = self.value(&written, &read)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Open objects fit many alternatives. Those that have the most of the writer's properties count.
    fn best_read(
        &mut self,
        written: &Written,
        read: &BTreeSet<Id>,
        branches: &[Id],
    ) -> Result<Option<Finding>> {
        let own = self.context.nodes(written);
        let names = BTreeSet::from_iter(own.flat_map(|it| it.properties.keys()));
        for single in each(written.types) {
            let (written, mut fitting) = (written.only(single), Vec::new());
            for branch in branches {
                if !self.context.is_disjoint(&written, *branch)? {
                    let read = self.and(read, vec![*branch])?;
                    let nodes = self.read_nodes(&read);
                    self.context.steps.spend(names.len() * nodes.len())?;
                    let has = |name: &str| nodes.iter().any(|it| it.properties.contains_key(name));
                    fitting.push((names.iter().filter(|it| has(it)).count(), read));
                }
            }
            let most = fitting.iter().map(|it| it.0).max();
            let mut first = None;
            let has_equal = any(fitting.iter().filter(|it| Some(it.0) == most), |it| {
                let found = self.value(&written, &it.1)?;
                let is_equal = found.is_none();
                first = first.take().or(found);
                Ok(is_equal)
            })?;
            if !has_equal && first.is_some() {
                return Ok(first);
            }
        }
        Ok(None)
    }

    /// Neither side has a choice left.
    fn chosen(&mut self, written: &Written, read: &BTreeSet<Id>) -> Result<Option<Finding>> {
        let (own, other) = (
            Vec::from_iter(self.context.nodes(written)),
            self.read_nodes(read),
        );
        let [from, to] = [&own, &other].map(|it| Annotations::of_all(it.iter().copied()));
        let has_strings = written.types & STRING != 0;
        let found = Meaning::change(to.meaning.as_ref(), from.meaning.as_ref(), has_strings)
            .or_else(|| Meaning::change(to.encoding.as_ref(), from.encoding.as_ref(), !has_strings))
            .or_else(|| {
                let (to, from) = to.bits.zip(from.bits).filter(|(to, from)| to < from)?;
                Some(Finding::new(
                    "FIELD_RANGE_CHANGED",
                    format!(
                        "a reader of int{to} cuts off the large numbers of a writer of int{from}"
                    ),
                    "keep the type, and add a new field for the new one",
                ))
            });
        if found.is_some() {
            return Ok(found);
        }
        let both = || own.iter().chain(&other);
        self.context
            .steps
            .spend(both().map(|it| it.plain.steps).sum())?;
        let mut parts = Vec::new();
        if written.types & OBJECT != 0 {
            for name in BTreeSet::from_iter(both().flat_map(|it| it.properties.keys())) {
                let ids = [self.property(&own, name)?, self.property(&other, name)?];
                parts.push((format!(".{}", quote(name)), ids));
            }
        }
        if written.types & ARRAY != 0 {
            let prefix = both().map(|it| it.prefix_items.len()).max().unwrap_or(0);
            for index in 0..=prefix {
                let ids =
                    [&own, &other].map(|it| it.iter().filter_map(|it| it.item(index)).collect());
                parts.push((
                    if index < prefix {
                        format!("[{index}]")
                    } else {
                        "[]".to_owned()
                    },
                    ids,
                ));
            }
        }
        let mut paired = BTreeMap::<_, [Vec<Id>; 2]>::new();
        for (side, nodes) in [&own, &other].into_iter().enumerate() {
            let all = nodes.iter().flat_map(|it| it.subschemas());
            for (role, id) in all.filter(|it| PAIRED.contains(&it.0.0)) {
                paired.entry(role).or_default()[side].push(id);
            }
        }
        parts.extend(paired.into_iter().map(|((keyword, _), ids)| match keyword {
            "dependentSchemas" | "then" | "else" => (String::new(), ids),
            "unevaluatedItems" | "contains" => ("[]".to_owned(), ids),
            _ => (".*".to_owned(), ids),
        }));
        for (step, [writer, reader]) in parts {
            if let Some(found) = self.part(&step, writer, reader)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn property(&mut self, nodes: &[&'a Node], name: &str) -> Result<Vec<Id>> {
        let mut ids = Vec::new();
        for node in nodes {
            ids.extend(
                self.context
                    .property_schemas(node, name)?
                    .into_iter()
                    .flatten(),
            );
        }
        Ok(ids)
    }
}
