//! Evaluates single subschemas on single values, within a budget.
//!
//! The library validates only whole schemas, and counts no steps.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::Validator;
use serde_json::{Map, Value, json};

use super::node::{ANY, Count, Id, Node, Plain, Types, type_of};
use super::number::{Bound, Exact, key};
use super::{Json, pattern_options};
use crate::limits::{Spent, Steps};

type Result<T> = std::result::Result<T, Spent>;

/// The nesting of calls in one comparison.
const CALL_DEPTH_MAX: usize = 250;
const CALL_STEPS: usize = 10;
const COMPILE_STEPS: usize = 2000;
const MATCH_STEPS: usize = 20;

/// Orders the answers so that `min` is "and", and `max` is "or".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Answer {
    No,
    Unknown,
    Yes,
}

impl From<bool> for Answer {
    fn from(is_so: bool) -> Self {
        if is_so { Self::Yes } else { Self::No }
    }
}

impl Answer {
    fn not(self) -> Self {
        if self == Self::Unknown {
            self
        } else {
            (self == Self::No).into()
        }
    }

    /// Whether the number of answers that are `Yes` is in a range.
    fn count(answers: &[Self], count: Count) -> Self {
        let least = answers.iter().filter(|it| **it == Self::Yes).count();
        let most = answers.iter().filter(|it| **it != Self::No).count();
        if count.admits(least) && count.admits(most) {
            Self::Yes
        } else if count
            .and(Count {
                min: least as u64,
                max: most as u64,
            })
            .is_empty()
        {
            Self::No
        } else {
            Self::Unknown
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Side {
    Reader,
    Writer,
}

/// The values that have one of `types`, and that all these nodes of the writer accept.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Written {
    /// With each node, this has the nodes of its `allOf`.
    pub(super) ids: BTreeSet<Id>,
    pub(super) types: Types,
}

impl Written {
    pub(super) fn only(&self, types: Types) -> Self {
        Self {
            ids: self.ids.clone(),
            types: self.types & types,
        }
    }
}

/// The two schemas of a comparison, and what it may still spend.
pub(super) struct Context<'a> {
    pub(super) reader: &'a [Node],
    pub(super) writer: &'a [Node],
    pub(super) steps: &'a mut Steps,
    depth: usize,
    patterns: BTreeMap<&'a str, Option<Validator>>,
    pattern_count: usize,
    pub(super) identical: BTreeMap<(Id, Id), bool>,
    /// Whether identical nodes also have the same `format` and the like.
    pub(super) compares_annotations: bool,
}

impl<'a> Context<'a> {
    pub(super) fn new(reader: &'a Json, writer: &'a Json, steps: &'a mut Steps) -> Self {
        Self {
            reader: &reader.graph.nodes,
            writer: &writer.graph.nodes,
            steps,
            depth: 0,
            patterns: BTreeMap::new(),
            pattern_count: reader.graph.patterns + writer.graph.patterns,
            identical: BTreeMap::new(),
            compares_annotations: false,
        }
    }

    /// The context in which the reader writes, and the writer reads.
    pub(super) fn reversed(&mut self) -> Context<'_> {
        Context {
            reader: self.writer,
            writer: self.reader,
            steps: self.steps,
            depth: self.depth,
            patterns: BTreeMap::new(),
            pattern_count: self.pattern_count,
            identical: BTreeMap::new(),
            compares_annotations: self.compares_annotations,
        }
    }

    /// Starts a recursive call. After an error, the context is not used again.
    pub(super) fn enter(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > CALL_DEPTH_MAX {
            return Err(Spent);
        }
        self.steps.spend(CALL_STEPS)
    }

    pub(super) fn leave(&mut self) {
        self.depth -= 1;
    }

    pub(super) fn written(&mut self, ids: impl IntoIterator<Item = Id>) -> Result<Written> {
        self.and(
            &Written {
                ids: BTreeSet::new(),
                types: ANY,
            },
            ids,
        )
    }

    pub(super) fn and(
        &mut self,
        written: &Written,
        ids: impl IntoIterator<Item = Id>,
    ) -> Result<Written> {
        self.steps.spend(CALL_STEPS + written.ids.len())?;
        let (mut written, mut todo) = (written.clone(), Vec::from_iter(ids));
        while let Some(id) = todo.pop() {
            self.steps.spend(2)?;
            let node = &self.writer[id];
            if written.ids.insert(id) {
                written.types &= node.types();
                todo.extend(&node.all_of);
            }
        }
        Ok(written)
    }

    pub(super) fn nodes<'w>(
        &self,
        written: &'w Written,
    ) -> impl Iterator<Item = &'a Node> + Clone + use<'a, 'w> {
        let writer = self.writer;
        written.ids.iter().map(move |id| &writer[*id])
    }

    /// What the writer can put into a property.
    pub(super) fn property(&mut self, written: &Written, name: &str) -> Result<Written> {
        let (mut ids, mut is_allowed) = (Vec::new(), true);
        for node in self.nodes(written) {
            match self.property_schemas(node, name)? {
                Some(schemas) => ids.extend(schemas),
                None => ids.extend(node.properties.get(name)),
            }
            if let Some(names) = node.property_names {
                is_allowed &= self.accepts(Side::Writer, names, &name.into())? != Answer::No;
            }
        }
        Ok(self.written(ids)?.only(if is_allowed { ANY } else { 0 }))
    }

    /// What the writer can put at an index of an array.
    pub(super) fn item(&mut self, written: &Written, index: usize) -> Result<Written> {
        self.steps.spend(written.ids.len())?;
        self.written(self.nodes(written).filter_map(|it| it.item(index)))
    }

    pub(super) fn count(&self, written: &Written, count: fn(&Plain) -> Count) -> Count {
        self.nodes(written)
            .fold(Count::default(), |all, it| all.and(count(&it.plain)))
    }

    /// The lower bound, and the bound of the negated number.
    pub(super) fn bounds(&self, written: &Written) -> [Option<Bound>; 2] {
        let bounds = self.nodes(written).fold([None, None], |[min, max], it| {
            [
                Bound::tighter(min, it.plain.minimum),
                Bound::tighter(max, it.plain.maximum),
            ]
        });
        if written.types & super::node::FRACTION != 0 {
            return bounds;
        }
        bounds.map(|it| it.map(Bound::for_integers))
    }

    /// Lists the values that the writer may accept, if they are few.
    pub(super) fn values(&mut self, written: &Written) -> Result<Option<Vec<&'a Value>>> {
        static SIMPLE: [Value; 3] = [Value::Null, Value::Bool(false), Value::Bool(true)];
        let lists = self
            .nodes(written)
            .filter_map(|it| it.plain.values.as_ref());
        let candidates: Vec<_> = match lists.min_by_key(|it| it.len()) {
            Some(values) => values.values().collect(),
            None if written.types & !(super::node::NULL | super::node::BOOLEAN) == 0 => {
                SIMPLE.iter().collect()
            }
            None => return Ok(None),
        };
        let mut values = Vec::new();
        for value in candidates {
            if self.writes(written, value)? != Answer::No {
                values.push(value);
            }
        }
        Ok(Some(values))
    }

    pub(super) fn writes(&mut self, written: &Written, value: &Value) -> Result<Answer> {
        self.steps.spend(1)?;
        let mut answer = Answer::from(written.types & type_of(value) != 0);
        for id in &written.ids {
            if answer != Answer::No {
                answer = answer.min(self.accepts(Side::Writer, *id, value)?);
            }
        }
        Ok(answer)
    }

    pub(super) fn accepts(&mut self, side: Side, id: Id, value: &Value) -> Result<Answer> {
        let node = match side {
            Side::Reader => &self.reader[id],
            Side::Writer => &self.writer[id],
        };
        self.enter()?;
        let mut answer = self.plain(&node.plain, value)?;
        if answer != Answer::No {
            answer = answer.min(match value {
                Value::Array(items) => self.array(side, node, items)?,
                Value::Object(members) => self.object(side, node, members, value)?,
                _ => Answer::Yes,
            });
        }
        if answer != Answer::No {
            answer = answer.min(self.logic(side, node, value)?);
        }
        self.leave();
        Ok(answer)
    }

    /// The schemas that apply to a property, unless a pattern cannot be compiled.
    pub(super) fn property_schemas(
        &mut self,
        node: &'a Node,
        name: &str,
    ) -> Result<Option<Vec<Id>>> {
        self.steps.spend(2 + name.len() / 16)?;
        let mut ids = Vec::from_iter(node.properties.get(name).copied());
        for (pattern, id) in &node.pattern_properties {
            match self.matches(pattern, name)? {
                Answer::Yes => ids.push(*id),
                Answer::Unknown => return Ok(None),
                Answer::No => {}
            }
        }
        if ids.is_empty() {
            ids.extend(node.additional_properties);
        }
        Ok(Some(ids))
    }

    pub(super) fn matches(&mut self, pattern: &'a str, text: &str) -> Result<Answer> {
        if !self.patterns.contains_key(pattern) {
            self.steps.spend(COMPILE_STEPS)?;
            let options =
                jsonschema::options().with_pattern_options(pattern_options(self.pattern_count));
            self.patterns
                .insert(pattern, options.build(&json!({ "pattern": pattern })).ok());
        }
        // Only look-around and back-references make the engine backtrack.
        let backtracks = ["(?=", "(?!", "(?<", "\\1", "\\k"]
            .iter()
            .any(|it| pattern.contains(it));
        let steps = MATCH_STEPS + pattern.len() + text.len();
        self.steps
            .spend(if backtracks { 100 * steps } else { steps })?;
        let validator = self.patterns[pattern].as_ref();
        Ok(validator.map_or(Answer::Unknown, |it| it.is_valid(&text.into()).into()))
    }

    fn plain(&mut self, plain: &'a Plain, value: &Value) -> Result<Answer> {
        if plain.refused_types & type_of(value) != 0 {
            return Ok(Answer::No);
        }
        if let Some(values) = &plain.values
            && !values.contains_key(&self.key(value)?)
        {
            return Ok(Answer::No);
        }
        Ok(match value {
            Value::Number(number) => {
                let number = Exact::of(number);
                let is_multiple = plain
                    .multiple_of
                    .map_or(Some(true), |it| number.is_multiple_of(it));
                let is_within = plain.minimum.is_none_or(|it| it.admits(number))
                    && plain.maximum.is_none_or(|it| it.admits(number.negated()));
                is_multiple
                    .map_or(Answer::Unknown, Answer::from)
                    .min(is_within.into())
            }
            Value::String(text) => {
                self.steps.spend(text.len() / 16)?;
                match &plain.pattern {
                    _ if !plain.length.admits(text.chars().count()) => Answer::No,
                    Some(pattern) => self.matches(pattern, text)?,
                    None => Answer::Yes,
                }
            }
            Value::Array(items) => {
                let mut keys = BTreeSet::new();
                for item in items.iter().filter(|_| plain.unique_items) {
                    if !keys.insert(self.key(item)?) {
                        return Ok(Answer::No);
                    }
                }
                plain.item_count.admits(items.len()).into()
            }
            Value::Object(members) => {
                self.steps.spend(plain.steps)?;
                let dependent = plain
                    .dependent_required
                    .iter()
                    .filter(|it| members.contains_key(it.0));
                let mut required = plain.required.iter().chain(dependent.flat_map(|it| it.1));
                let is_complete = required.all(|it| members.contains_key(it));
                (is_complete && plain.property_count.admits(members.len())).into()
            }
            Value::Null | Value::Bool(_) => Answer::Yes,
        })
    }

    fn key(&mut self, value: &Value) -> Result<String> {
        let key = key(value);
        self.steps.spend(key.len()).map(|()| key)
    }

    fn array(&mut self, side: Side, node: &Node, items: &[Value]) -> Result<Answer> {
        self.steps.spend(items.len())?;
        let mut answer = if node.unevaluated_items.is_some() {
            Answer::Unknown
        } else {
            Answer::Yes
        };
        let mut contained = Vec::new();
        for (index, item) in items.iter().enumerate() {
            if let Some(id) = node.item(index) {
                answer = answer.min(self.accepts(side, id, item)?);
            }
            if let Some(id) = node.contains {
                contained.push(self.accepts(side, id, item)?);
            }
        }
        Ok(answer.min(Answer::count(&contained, node.plain.contains_count)))
    }

    fn object(
        &mut self,
        side: Side,
        node: &'a Node,
        members: &Map<String, Value>,
        whole: &Value,
    ) -> Result<Answer> {
        let mut answer = if node.unevaluated_properties.is_some() {
            Answer::Unknown
        } else {
            Answer::Yes
        };
        for (name, value) in members {
            let schemas = self.property_schemas(node, name)?;
            if schemas.is_none() {
                answer = answer.min(Answer::Unknown);
            }
            for id in schemas.into_iter().flatten() {
                answer = answer.min(self.accepts(side, id, value)?);
            }
            if let Some(id) = node.property_names {
                answer = answer.min(self.accepts(side, id, &name.as_str().into())?);
            }
            if let Some(id) = node.dependent_schemas.get(name) {
                answer = answer.min(self.accepts(side, *id, whole)?);
            }
        }
        Ok(answer)
    }

    fn logic(&mut self, side: Side, node: &Node, value: &Value) -> Result<Answer> {
        let mut answer = Answer::Yes;
        let all = node.all_of.len() as u64;
        for (list, min, max) in [
            (&node.all_of, all, all),
            (&node.any_of, 1, u64::MAX),
            (&node.one_of, 1, 1),
        ] {
            let mut answers = Vec::new();
            for id in list {
                answers.push(self.accepts(side, *id, value)?);
            }
            if !list.is_empty() {
                answer = answer.min(Answer::count(&answers, Count { min, max }));
            }
        }
        if let Some(id) = node.not {
            answer = answer.min(self.accepts(side, id, value)?.not());
        }
        if let Some(id) = node.condition {
            let holds = self.accepts(side, id, value)?;
            for (applies, branch) in [(holds, node.then), (holds.not(), node.otherwise)] {
                if let Some(branch) = branch.filter(|_| applies != Answer::No) {
                    answer = answer.min(applies.not().max(self.accepts(side, branch, value)?));
                }
            }
        }
        Ok(answer)
    }
}
