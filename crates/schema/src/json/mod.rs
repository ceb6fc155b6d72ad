//! JSON Schema.
//!
//! The crate `jsonschema` checks schemas, resolves references and validates documents. The
//! comparison of two schemas works on our own [graph] of subschemas. Without a known `$schema`, a
//! schema is of draft 7. `format` is not validated.

mod dialect;
mod documents;
mod graph;
mod node;
mod pattern;

mod accept;
mod compatibility;
mod disjoint;
mod example;
mod number;
mod objects;
mod prove;
mod rules;
mod values;

use std::collections::BTreeSet;

use jsonschema::paths::LocationSegment;
use jsonschema::{PatternOptions, ValidationError, Validator};
use serde_json::Value;

pub(crate) use compatibility::compare;

use self::documents::Documents;
use self::graph::Graph;
use self::node::{ANY, ARRAY, Node};
use crate::error::quote;
use crate::limits::Steps;
use crate::tree::{Tree, check_depth, not_json};
use crate::{DEPTH_MAX, DataError, Import, SchemaError};

/// The validator recurses once for each subschema on the way to a value.
const VALIDATION_DEPTH_MAX: usize = 1000;
/// The memory of all compiled patterns of one schema, and of one of them.
const PATTERNS_BYTES_MAX: usize = 64 << 20;
const PATTERN_BYTES_MAX: usize = 8 << 20;
const EXPLANATION_STEPS: usize = 200_000;
const BACKTRACK_STEPS_MAX: usize = 100_000;

pub(crate) struct Json {
    pub(crate) title: Option<String>,
    validator: Validator,
    graph: Graph,
}

impl Json {
    /// Returns the schema and the text to store. `imports` are the direct references.
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<(Self, String), SchemaError> {
        let text = Tree::parse_schema(text)?.compact();
        let documents = Documents::collect(&text, imports)?;
        let registry = documents.registry()?;
        let root = documents.root();
        let graph = Graph::build(&registry, root)?;
        let options = jsonschema::options()
            .offline()
            .with_registry(&registry)
            .with_draft(root.draft)
            .should_validate_formats(false)
            .with_pattern_options(pattern_options(graph.patterns));
        // Behind a `$ref`, the library checks each keyword that it compiles, and not the rules of the
        // meta-schema. Those also refuse what has a clear meaning, such as an empty `required`.
        let entry = serde_json::json!({ "$ref": root.uri.as_str() });
        let validator = options.build(&entry).map_err(invalid_schema)?;
        let title = root.value["title"].as_str().map(str::to_owned);
        Ok((
            Self {
                title,
                validator,
                graph,
            },
            text,
        ))
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), DataError> {
        let text = utf8(payload)?;
        check_depth(text, self.depth_max())?;
        let document: Value = serde_json::from_str(text).map_err(not_json)?;
        if self.validator.is_valid(&document) {
            return Ok(());
        }
        let mut steps = Steps::new(EXPLANATION_STEPS + payload.len());
        if self.graph.count_explanation(&document, &mut steps).is_err() {
            return Err(DataError::new("the document does not fit the schema"));
        }
        let Err(error) = self.validator.validate(&document) else {
            return Ok(());
        };
        let path = error.instance_path().iter().rev();
        let reason = DataError::new(error.masked_with("the value"));
        Err(path.fold(reason, |error, segment| match segment {
            LocationSegment::Property(name) => error.in_field(&name),
            LocationSegment::Index(index) => error.in_item(index),
        }))
    }

    /// `text_bytes` includes the references, whose subschemas each schema has again.
    pub(crate) fn memory_bytes(&self, text_bytes: usize) -> usize {
        let nodes = self.graph.nodes.iter();
        let patterns = nodes.flat_map(|it| it.pattern_properties.keys().chain(&it.plain.pattern));
        let patterns: BTreeSet<_> = patterns.collect();
        let patterns = patterns.into_iter().map(|it| pattern::memory_bytes(it));
        let values = self.graph.nodes.iter().flat_map(|it| &it.plain.values);
        (size_of::<Node>() + 900) * self.graph.nodes.len()
            + values.map(|it| 1000 + 400 * it.len()).sum::<usize>()
            + patterns.sum::<usize>().min(PATTERNS_BYTES_MAX)
            + 4 * text_bytes
    }

    /// A schema without `type` accepts arrays, but one that describes only objects does not mean them.
    pub(crate) fn takes_arrays(&self) -> bool {
        let (mut has_arrays, mut has_others) = (false, false);
        let (mut seen, mut todo) = (BTreeSet::from([0]), vec![0]);
        while let Some(node) = todo.pop().map(|id| &self.graph.nodes[id]) {
            let is_typed = node.types() != ANY;
            has_arrays |= (is_typed && node.types() & ARRAY != 0) || node.item(0).is_some();
            has_others |=
                is_typed || !node.properties.is_empty() || !node.plain.required.is_empty();
            let inner = [&node.all_of, &node.any_of, &node.one_of]
                .into_iter()
                .flatten();
            todo.extend(inner.filter(|id| seen.insert(**id)));
        }
        has_arrays || !has_others
    }

    pub(crate) fn field_names(&self) -> Vec<String> {
        self.graph.nodes[0].properties.keys().cloned().collect()
    }

    fn depth_max(&self) -> usize {
        DEPTH_MAX.min(VALIDATION_DEPTH_MAX / self.graph.chain)
    }
}

pub(crate) fn utf8(payload: &[u8]) -> Result<&str, DataError> {
    str::from_utf8(payload).map_err(|_| not_json("it is not UTF-8"))
}

fn pattern_options(patterns: usize) -> PatternOptions<jsonschema::FancyRegex> {
    PatternOptions::fancy_regex()
        .size_limit(PATTERN_BYTES_MAX.min(PATTERNS_BYTES_MAX / patterns.max(1)))
        .backtrack_limit(BACKTRACK_STEPS_MAX)
}

fn invalid_schema(error: ValidationError) -> SchemaError {
    SchemaError::invalid(&error).within(format!("#{}", quote(error.instance_path().as_str())))
}
