//! Builds the graph of the subschemas that a schema reaches, and refuses what is too costly.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use jsonschema::{Draft, Registry};
use serde_json::Value;

use super::documents::{Document, Missing, unknown_reference};
use super::node::{ANY, Id, Node};
use super::values::Annotations;
use crate::limits::{Spent, Steps};
use crate::{DEPTH_MAX, SchemaError};

type Result<T> = std::result::Result<T, SchemaError>;

const ERROR_STEPS: usize = 20;
const PATTERNS_MAX: usize = 1000;
const PATTERN_TEXT_BYTES_MAX: usize = 100_000;

pub(super) struct Graph {
    /// The schema itself comes first.
    pub(super) nodes: Vec<Node>,
    /// The longest chain of subschemas that apply to one value.
    pub(super) chain: usize,
    /// The number of different patterns.
    pub(super) patterns: usize,
}

impl Graph {
    /// A subschema gets its id when it is first seen, and is read in that order.
    pub(super) fn build<'r>(registry: &'r Registry<'r>, root: &Document) -> Result<Self> {
        let resolver = registry.resolver(root.uri.clone());
        let (value, resolver, _) = resolver
            .lookup("#")
            .map_err(SchemaError::invalid)?
            .into_inner();
        let mut ids = BTreeMap::from([(std::ptr::from_ref(value), 0)]);
        let mut queue = VecDeque::from([(value, resolver, root.draft)]);
        let (mut nodes, mut anchors, mut is_dynamic) = (Vec::new(), Vec::new(), false);
        while let Some((value, resolver, draft)) = queue.pop_front() {
            let mut intern = |value: &'r Value, resolver, draft| {
                let next = ids.len();
                *ids.entry(std::ptr::from_ref(value)).or_insert_with(|| {
                    queue.push_back((value, resolver, draft));
                    next
                })
            };
            let is_modern = draft >= Draft::Draft201909;
            let mut node = match value {
                // In older drafts, `$ref` hides the keywords beside it.
                Value::Object(schema) if is_modern || !value["$ref"].is_string() => {
                    Node::read(schema, draft, &mut |inner| {
                        let draft = draft.detect(inner);
                        let resolver = resolver.in_subresource(draft.create_resource_ref(inner));
                        Ok(intern(
                            inner,
                            resolver.map_err(SchemaError::invalid)?,
                            draft,
                        ))
                    })?
                }
                _ => Node::default(),
            };
            if *value == Value::Bool(false) {
                node.plain.refused_types = ANY;
            }
            let dynamic = match draft {
                Draft::Draft201909 => ["$recursiveRef", "$recursiveAnchor"],
                _ => ["$dynamicRef", "$dynamicAnchor"],
            };
            let dynamic = dynamic.map(|it| value.get(it).filter(|_| is_modern));
            is_dynamic |= dynamic[0].is_some();
            anchors.extend(dynamic[1].map(Value::to_string));
            for reference in [value.get("$ref"), dynamic[0]]
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
            {
                let target = resolver
                    .lookup(reference)
                    .map_err(|_| unknown_reference(reference))?;
                let (target, resolver, draft) = target.into_inner();
                if Missing::is(target) {
                    return Err(unknown_reference(reference));
                }
                node.all_of
                    .push(intern(target, resolver, draft.detect(target)));
            }
            if node.plain.multiple_of.is_some_and(|it| it.near() <= 0.0) {
                return Err(SchemaError::invalid("multipleOf must be greater than 0"));
            }
            node.has_default = value.get("default").is_some();
            node.annotations = Annotations::of(value);
            node.finish();
            nodes.push(node);
        }
        if is_dynamic && anchors.iter().collect::<BTreeSet<_>>().len() < anchors.len() {
            return Err(SchemaError::invalid(
                "a dynamic reference with several possible targets is not supported; use $ref",
            ));
        }
        nodes.shrink_to_fit();
        Ok(Self {
            chain: longest_chain(&nodes)?,
            patterns: count_patterns(&nodes)?,
            nodes,
        })
    }

    /// Counts the work of explaining why a document is invalid. The library evaluates each branch
    /// of a choice on each path to it, and copies the value into each error.
    pub(super) fn count_explanation(
        &self,
        document: &Value,
        steps: &mut Steps,
    ) -> std::result::Result<(), Spent> {
        let mut todo = vec![(0, document, false)];
        while let Some((id, value, is_in_choice)) = todo.pop() {
            let node = &self.nodes[id];
            if is_in_choice {
                steps.spend(ERROR_STEPS + node.plain.steps + value.to_string().len() / 16)?;
            }
            let is_in_choice = is_in_choice || !node.any_of.is_empty() || !node.one_of.is_empty();
            let mut add = |id, value| {
                steps
                    .spend(1)
                    .map(|()| todo.push((id, value, is_in_choice)))
            };
            node.in_place().try_for_each(|id| add(id, value))?;
            for (index, item) in value.as_array().into_iter().flatten().enumerate() {
                let ids = [node.item(index), node.contains, node.unevaluated_items];
                ids.into_iter().flatten().try_for_each(|id| add(id, item))?;
            }
            for (name, member) in value.as_object().into_iter().flatten() {
                let own = node
                    .properties
                    .get(name)
                    .copied()
                    .or(node.additional_properties);
                let ids = [own, node.property_names, node.unevaluated_properties];
                let patterns = node.pattern_properties.values().copied();
                ids.into_iter()
                    .flatten()
                    .chain(patterns)
                    .try_for_each(|id| add(id, member))?;
            }
        }
        Ok(())
    }
}

/// Also refuses a circle, so each circle in the graph descends into the document.
fn longest_chain(nodes: &[Node]) -> Result<usize> {
    let mut users = vec![0usize; nodes.len()];
    nodes
        .iter()
        .flat_map(Node::in_place)
        .for_each(|id| users[id] += 1);
    let mut ready: Vec<Id> = (0..nodes.len()).filter(|id| users[*id] == 0).collect();
    let mut lengths = vec![1; nodes.len()];
    while let Some(outer) = ready.pop() {
        for id in nodes[outer].in_place() {
            lengths[id] = lengths[id].max(lengths[outer] + 1);
            users[id] -= 1;
            ready.extend((users[id] == 0).then_some(id));
        }
    }
    if users.iter().any(|it| *it > 0) {
        return Err(SchemaError::invalid(
            "a $ref leads back to itself for the same value; put it inside properties or items",
        ));
    }
    let longest = lengths.into_iter().max().unwrap_or(1);
    if longest > DEPTH_MAX {
        return Err(SchemaError::Limit(format!(
            "a chain of $ref, allOf, anyOf and oneOf is longer than {DEPTH_MAX}; shorten it"
        )));
    }
    Ok(longest)
}

fn count_patterns(nodes: &[Node]) -> Result<usize> {
    let patterns = nodes
        .iter()
        .flat_map(|it| it.pattern_properties.keys().chain(&it.plain.pattern));
    let patterns: BTreeSet<_> = patterns.collect();
    if patterns.len() > PATTERNS_MAX || patterns.iter().any(|it| it.len() > PATTERN_TEXT_BYTES_MAX)
    {
        return Err(SchemaError::Limit(format!(
            "the schema has more than {PATTERNS_MAX} patterns, or one of more than \
             {PATTERN_TEXT_BYTES_MAX} bytes; use fewer or shorter ones"
        )));
    }
    Ok(patterns.len())
}
