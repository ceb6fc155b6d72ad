//! One subschema, with the keywords of all drafts in one form.

use std::collections::{BTreeMap, BTreeSet};

use jsonschema::Draft;
use serde_json::{Map, Value};

use super::number::{Bound, Exact, key};
use super::values::Annotations;
use crate::SchemaError;

/// An index into the nodes of a graph.
pub(super) type Id = usize;

/// A set of JSON types, as bits.
pub(super) type Types = u8;
pub(super) const NULL: Types = 1;
pub(super) const BOOLEAN: Types = 2;
pub(super) const INTEGER: Types = 4;
/// The numbers that are not integers.
pub(super) const FRACTION: Types = 8;
pub(super) const STRING: Types = 16;
pub(super) const ARRAY: Types = 32;
pub(super) const OBJECT: Types = 64;
pub(super) const ANY: Types = 127;

/// Lists the single types of a set, the simplest first.
pub(super) fn each(types: Types) -> impl Iterator<Item = Types> {
    let all = [STRING, INTEGER, FRACTION, BOOLEAN, NULL, OBJECT, ARRAY];
    all.into_iter().filter(move |it| types & it != 0)
}

pub(super) fn type_of(value: &Value) -> Types {
    match value {
        Value::Null => NULL,
        Value::Bool(_) => BOOLEAN,
        Value::Number(number) if Exact::of(number).is_integer() => INTEGER,
        Value::Number(_) => FRACTION,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) plain: Plain,
    pub(super) has_default: bool,
    pub(super) annotations: Option<Box<Annotations>>,
    /// `allOf` and `$ref`.
    pub(super) all_of: Vec<Id>,
    pub(super) any_of: Vec<Id>,
    pub(super) one_of: Vec<Id>,
    pub(super) not: Option<Id>,
    pub(super) condition: Option<Id>,
    pub(super) then: Option<Id>,
    pub(super) otherwise: Option<Id>,
    pub(super) dependent_schemas: BTreeMap<String, Id>,
    pub(super) prefix_items: Vec<Id>,
    /// The schema of the items after the prefix.
    pub(super) items: Option<Id>,
    pub(super) contains: Option<Id>,
    pub(super) properties: BTreeMap<String, Id>,
    pub(super) pattern_properties: BTreeMap<String, Id>,
    pub(super) additional_properties: Option<Id>,
    pub(super) property_names: Option<Id>,
    /// These two are set only if they depend on other subschemas.
    pub(super) unevaluated_items: Option<Id>,
    pub(super) unevaluated_properties: Option<Id>,
}

/// The keywords that contain no subschema.
#[derive(Default, PartialEq)]
pub(super) struct Plain {
    pub(super) refused_types: Types,
    /// `enum` and `const`, by their [`key`].
    pub(super) values: Option<BTreeMap<String, Value>>,
    pub(super) minimum: Option<Bound>,
    /// The bound of the negated number.
    pub(super) maximum: Option<Bound>,
    pub(super) multiple_of: Option<Exact>,
    pub(super) length: Count,
    pub(super) pattern: Option<String>,
    pub(super) item_count: Count,
    pub(super) contains_count: Count,
    pub(super) unique_items: bool,
    pub(super) property_count: Count,
    pub(super) required: BTreeSet<String>,
    pub(super) dependent_required: BTreeMap<String, BTreeSet<String>>,
    /// The steps that comparing or evaluating this node takes.
    pub(super) steps: usize,
}

/// An inclusive range.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Count {
    pub(super) min: u64,
    pub(super) max: u64,
}

impl Default for Count {
    fn default() -> Self {
        Self {
            min: 0,
            max: u64::MAX,
        }
    }
}

impl Count {
    pub(super) fn admits(self, count: usize) -> bool {
        (self.min..=self.max).contains(&(count as u64))
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self {
            min: self.min.max(other.min),
            max: self.max.min(other.max),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.min > self.max
    }
}

/// A keyword and a name or pattern. It says how a node uses a subschema.
pub(super) type Role<'a> = (&'static str, &'a str);

impl Node {
    /// Reads the keywords, but not the references. The meta-schema checks their types later.
    pub(super) fn read<'v>(
        schema: &'v Map<String, Value>,
        draft: Draft,
        add: &mut dyn FnMut(&'v Value) -> Result<Id, SchemaError>,
    ) -> Result<Self, SchemaError> {
        let keywords = Keywords { schema, draft };
        let mut node = Self {
            plain: Plain::read(keywords),
            ..Self::default()
        };
        let is_schema = |it: &&Value| it.is_object() || it.is_boolean();
        let (prefix, rest) = match keywords.get("items") {
            Some(Value::Array(_)) => ("items", "additionalItems"),
            _ => ("prefixItems", "items"),
        };
        for (keyword, list) in [
            ("allOf", &mut node.all_of),
            ("anyOf", &mut node.any_of),
            ("oneOf", &mut node.one_of),
            (prefix, &mut node.prefix_items),
        ] {
            for schema in keywords
                .get(keyword)
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
            {
                list.push(add(schema)?);
            }
        }
        let has_condition = keywords.get("if").is_some();
        for (keyword, slot, applies) in [
            ("not", &mut node.not, true),
            ("if", &mut node.condition, true),
            ("then", &mut node.then, has_condition),
            ("else", &mut node.otherwise, has_condition),
            (rest, &mut node.items, true),
            ("contains", &mut node.contains, true),
            (
                "additionalProperties",
                &mut node.additional_properties,
                true,
            ),
            ("propertyNames", &mut node.property_names, true),
            ("unevaluatedItems", &mut node.unevaluated_items, true),
            (
                "unevaluatedProperties",
                &mut node.unevaluated_properties,
                true,
            ),
        ] {
            *slot = keywords
                .get(keyword)
                .filter(|_| applies)
                .map(&mut *add)
                .transpose()?;
        }
        for (keyword, map) in [
            ("properties", &mut node.properties),
            ("patternProperties", &mut node.pattern_properties),
            (
                keywords.dependent("dependentSchemas"),
                &mut node.dependent_schemas,
            ),
        ] {
            for (name, schema) in keywords.members(keyword).filter(|it| is_schema(&it.1)) {
                map.insert(name.clone(), add(schema)?);
            }
        }
        Ok(node)
    }

    /// Simplifies the node after its references are added.
    pub(super) fn finish(&mut self) {
        if self.in_place().next().is_none() {
            let unevaluated = self.unevaluated_properties.take();
            self.additional_properties = self.additional_properties.or(unevaluated);
            if self.contains.is_none() {
                self.items = self.items.or(self.unevaluated_items.take());
            }
        }
        self.plain.steps += self
            .subschemas()
            .map(|(role, _)| 1 + role.1.len() / 16)
            .sum::<usize>();
    }

    /// The subschemas that apply to the same value as this node.
    pub(super) fn in_place(&self) -> impl Iterator<Item = Id> + '_ {
        let lists = [&self.all_of, &self.any_of, &self.one_of]
            .into_iter()
            .flatten();
        let single = [self.not, self.condition, self.then, self.otherwise]
            .into_iter()
            .flatten();
        lists
            .chain(self.dependent_schemas.values())
            .copied()
            .chain(single)
    }

    pub(super) fn subschemas(&self) -> impl Iterator<Item = (Role<'_>, Id)> {
        let lists = [
            ("allOf", &self.all_of),
            ("anyOf", &self.any_of),
            ("oneOf", &self.one_of),
            ("prefixItems", &self.prefix_items),
        ];
        let maps = [
            ("properties", &self.properties),
            ("patternProperties", &self.pattern_properties),
            ("dependentSchemas", &self.dependent_schemas),
        ];
        let single = [
            ("not", self.not),
            ("if", self.condition),
            ("then", self.then),
            ("else", self.otherwise),
            ("items", self.items),
            ("contains", self.contains),
            ("additionalProperties", self.additional_properties),
            ("propertyNames", self.property_names),
            ("unevaluatedItems", self.unevaluated_items),
            ("unevaluatedProperties", self.unevaluated_properties),
        ];
        let lists = lists
            .into_iter()
            .flat_map(|(key, it)| it.iter().map(move |id| ((key, ""), *id)));
        let maps = maps.into_iter();
        let maps =
            maps.flat_map(|(key, it)| it.iter().map(move |(name, id)| ((key, &**name), *id)));
        lists.chain(maps).chain(
            single
                .into_iter()
                .filter_map(|(key, id)| Some(((key, ""), id?))),
        )
    }

    pub(super) fn types(&self) -> Types {
        ANY & !self.plain.refused_types
    }

    /// The schema of the item at an index.
    pub(super) fn item(&self, index: usize) -> Option<Id> {
        self.prefix_items.get(index).copied().or(self.items)
    }

    /// Whether this node accepts everything.
    pub(super) fn is_true(&self) -> bool {
        self.plain == Plain::default()
    }
}

impl Plain {
    fn read(keywords: Keywords) -> Self {
        let text = |keyword| {
            keywords
                .get(keyword)
                .and_then(Value::as_str)
                .map(str::to_owned)
        };
        let dependent = keywords.members(keywords.dependent("dependentRequired"));
        let mut plain = Self {
            refused_types: keywords.get("type").map_or(0, |it| ANY & !types(it)),
            values: values(keywords),
            minimum: keywords.bound("minimum", "exclusiveMinimum", |it| it),
            maximum: keywords.bound("maximum", "exclusiveMaximum", Exact::negated),
            multiple_of: keywords.number("multipleOf"),
            length: keywords.count("minLength", "maxLength", 0),
            pattern: text("pattern"),
            item_count: keywords.count("minItems", "maxItems", 0),
            contains_count: match keywords.get("contains") {
                Some(_) => keywords.count("minContains", "maxContains", 1),
                None => Count::default(),
            },
            unique_items: keywords.get("uniqueItems") == Some(&Value::Bool(true)),
            property_count: keywords.count("minProperties", "maxProperties", 0),
            required: keywords.get("required").map(names).unwrap_or_default(),
            dependent_required: dependent
                .filter(|it| it.1.is_array())
                .map(|(name, list)| (name.clone(), names(list)))
                .collect(),
            steps: 0,
        };
        if let Some(values) = &plain.values {
            plain.refused_types |= ANY & !values.values().fold(0, |all, it| all | type_of(it));
        }
        if plain.multiple_of.is_some_and(Exact::is_integer) {
            plain.refused_types |= FRACTION;
        }
        let texts = plain
            .required
            .iter()
            .chain(plain.dependent_required.values().flatten());
        let texts = texts
            .chain(plain.dependent_required.keys())
            .chain(&plain.pattern);
        plain.steps = texts.map(|it| 1 + it.len() / 16).sum();
        plain
    }
}

/// The members of a schema that its draft defines.
#[derive(Clone, Copy)]
struct Keywords<'v> {
    schema: &'v Map<String, Value>,
    draft: Draft,
}

impl<'v> Keywords<'v> {
    fn get(self, keyword: &str) -> Option<&'v Value> {
        let first = match keyword {
            "const" | "contains" | "propertyNames" => Draft::Draft6,
            "if" | "then" | "else" => Draft::Draft7,
            "minContains" | "maxContains" | "unevaluatedItems" | "unevaluatedProperties" => {
                Draft::Draft201909
            }
            "prefixItems" => Draft::Draft202012,
            _ => Draft::Draft4,
        };
        self.schema.get(keyword).filter(|_| self.draft >= first)
    }

    /// Older drafts have one keyword for both kinds of dependencies.
    fn dependent(self, keyword: &'static str) -> &'static str {
        if self.draft >= Draft::Draft201909 {
            keyword
        } else {
            "dependencies"
        }
    }

    fn members(self, keyword: &str) -> impl Iterator<Item = (&'v String, &'v Value)> + use<'v> {
        self.get(keyword)
            .and_then(Value::as_object)
            .into_iter()
            .flatten()
    }

    fn number(self, keyword: &str) -> Option<Exact> {
        self.get(keyword).and_then(Value::as_number).map(Exact::of)
    }

    fn bound(self, inclusive: &str, exclusive: &str, orient: fn(Exact) -> Exact) -> Option<Bound> {
        let read = |keyword, is_exclusive| {
            self.number(keyword).map(|it| Bound {
                value: orient(it),
                is_exclusive,
            })
        };
        // In draft 4, the exclusive keyword is a flag of the inclusive one.
        let is_flagged = self.get(exclusive) == Some(&Value::Bool(true));
        Bound::tighter(read(inclusive, is_flagged), read(exclusive, true))
    }

    fn count(self, min: &str, max: &str, default_min: u64) -> Count {
        let read = |keyword| self.number(keyword).map(|it| it.near() as u64);
        Count {
            min: read(min).unwrap_or(default_min),
            max: read(max).unwrap_or(u64::MAX),
        }
    }
}

fn types(names: &Value) -> Types {
    match names {
        Value::Array(names) => names.iter().fold(0, |all, it| all | types(it)),
        name => match name.as_str().unwrap_or_default() {
            "null" => NULL,
            "boolean" => BOOLEAN,
            "integer" => INTEGER,
            "number" => INTEGER | FRACTION,
            "string" => STRING,
            "array" => ARRAY,
            "object" => OBJECT,
            _ => 0,
        },
    }
}

fn values(keywords: Keywords) -> Option<BTreeMap<String, Value>> {
    let by_key = |values: &[Value]| -> BTreeMap<_, _> {
        values.iter().map(|it| (key(it), it.clone())).collect()
    };
    let listed = keywords
        .get("enum")
        .and_then(Value::as_array)
        .map(|it| by_key(it));
    let Some(constant) = keywords.get("const") else {
        return listed;
    };
    let mut values = by_key(std::slice::from_ref(constant));
    values.retain(|key, _| listed.as_ref().is_none_or(|it| it.contains_key(key)));
    Some(values)
}

fn names(list: &Value) -> BTreeSet<String> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}
