//! Maps a JSON Schema to a schema of Connect, and reads its documents.
//!
//! What Connect has no type for becomes a string with JSON: a union of several types, an object without known
//! properties, and a type within itself. So each schema can be read.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use connect_data::{Decimal, Error, Logical, Result, Schema, SchemaBuilder, Struct, Type, Value};
use registry_http::registry;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use crate::JSON_TEXT;
use crate::decode::integer;
use crate::limits::{Budget, Types};

/// Jackson's limit. A longer number would take long to parse.
const NUMBER_BYTES_MAX: usize = 1016;

/// A subschema, with its schema in Connect.
pub(crate) struct Node {
    pub schema: Schema,
    shape: Shape,
}

enum Shape {
    Scalar(Option<Logical>),
    Text,
    Array(Box<Node>),
    Object(Box<Node>),
    /// A map as an array of objects with a key and a value.
    Entries(Box<Node>),
    Struct(Vec<Node>),
}

/// A schema of the registry, with its text parsed.
struct Document {
    schema: registry::Schema,
    json: Json,
}

pub(super) fn root(schema: &registry::Schema) -> Result<Node> {
    let mut mapper = Mapper::default();
    let document = mapper.document(schema)?;
    mapper.references.push((schema.address(), String::new()));
    mapper.any(&document, &document.json, 0)
}

#[derive(Default)]
struct Mapper {
    types: Types,
    documents: BTreeMap<usize, Arc<Document>>,
    /// The documents and the pointers of the references around the subschema that is being mapped.
    references: Vec<(usize, String)>,
}

impl Mapper {
    fn document(&mut self, schema: &registry::Schema) -> Result<Arc<Document>> {
        if let Some(known) = self.documents.get(&schema.address()) {
            return Ok(known.clone());
        }
        let document = Arc::new(Document {
            json: serde_json::from_str(schema.text()).map_err(Error::bad_record)?,
            schema: schema.clone(),
        });
        self.documents.insert(schema.address(), document.clone());
        Ok(document)
    }

    fn any(&mut self, document: &Arc<Document>, json: &Json, depth: usize) -> Result<Node> {
        self.types.count(depth)?;
        let has = |keyword| json.get(keyword).is_some();
        let (mut kinds, has_null) = kinds(json);
        if kinds.is_empty() && has("properties") {
            kinds.push("object");
        }
        let branches = json["oneOf"].as_array().or(json["anyOf"].as_array());
        let node = match (json["$ref"].as_str(), branches, &kinds[..]) {
            (Some(reference), ..) if !has("properties") => {
                self.reference(document, reference, depth)?
            }
            (Some(_), ..) => text(),
            (_, Some(branches), []) => self.union(document, branches, depth)?,
            // The branches can add properties, which a struct would drop.
            (_, Some(_), ["object"]) => text(),
            (_, _, [] | ["object"]) if has("allOf") => self.all_of(document, json, depth)?,
            (_, _, ["object"]) => self.object(document, json, depth)?,
            (_, _, ["array"]) => self.array(document, json, depth)?,
            (_, _, [kind]) => scalar(kind, json),
            _ => text(),
        };
        let is_optional = node.schema.optional || has_null;
        Ok(annotated(node.with(|it| it.optional(is_optional)), json))
    }

    fn reference(
        &mut self,
        document: &Arc<Document>,
        reference: &str,
        depth: usize,
    ) -> Result<Node> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let target = match document.schema.imports().iter().find(|it| it.name == name) {
            Some(import) => self.document(&import.schema)?,
            None if name.is_empty() => document.clone(),
            None => return Ok(text()),
        };
        let place = (target.schema.address(), pointer.to_owned());
        let found = target.json.pointer(pointer);
        let Some(json) = found.filter(|_| !self.references.contains(&place)) else {
            return Ok(text());
        };
        self.references.push(place);
        let node = self.any(&target, json, depth + 1);
        self.references.pop();
        node
    }

    fn union(&mut self, document: &Arc<Document>, branches: &[Json], depth: usize) -> Result<Node> {
        let others = Vec::from_iter(branches.iter().filter(|it| it["type"] != "null"));
        let [only] = others[..] else {
            return Ok(text());
        };
        let node = self.any(document, only, depth + 1)?;
        let is_optional = node.schema.optional || branches.len() > 1;
        Ok(node.with(|it| it.optional(is_optional)))
    }

    /// One part stands for itself. Several objects are one with all their properties.
    fn all_of(&mut self, document: &Arc<Document>, json: &Json, depth: usize) -> Result<Node> {
        let parts = json["allOf"].as_array().into_iter().flatten();
        let mut parts =
            (parts.map(|it| self.any(document, it, depth + 1))).collect::<Result<Vec<_>>>()?;
        if json.get("properties").is_some() {
            parts.push(self.object(document, json, depth)?);
        }
        if parts.len() == 1 {
            return Ok(parts.remove(0));
        }
        let mut members: Vec<(String, Node)> = Vec::new();
        for Node { schema, shape } in parts {
            let Shape::Struct(nodes) = shape else {
                return Ok(text());
            };
            for (field, node) in schema.fields().iter().zip(nodes) {
                if members.iter().all(|(name, _)| name != field.name.as_str()) {
                    members.push((field.name.to_string(), node));
                }
            }
        }
        Ok(structure(members))
    }

    fn object(&mut self, document: &Arc<Document>, json: &Json, depth: usize) -> Result<Node> {
        let (properties, others) = (
            json["properties"].as_object(),
            &json["additionalProperties"],
        );
        let properties = properties.filter(|it| !it.is_empty());
        let has_patterns = json.get("patternProperties").is_some();
        let properties = match (properties, others.is_object()) {
            (None, true) if !has_patterns => {
                let values = self.any(document, others, depth + 1)?;
                let kind = Type::Map(Schema::of(Type::String), values.schema.clone());
                return Ok(node(Schema::builder(kind), Shape::Object(Box::new(values))));
            }
            (Some(properties), false) if !has_patterns => properties,
            _ => return Ok(text()),
        };
        let mut properties = Vec::from_iter(properties);
        properties.sort_by_key(|(_, it)| it["connect.index"].as_u64().unwrap_or(u64::MAX));
        let mut members = Vec::new();
        for (name, property) in properties {
            // Connect writes each field, and its schemas do not list them as required.
            let is_required = property.get("connect.index").is_some()
                || json["required"]
                    .as_array()
                    .is_some_and(|all| all.iter().any(|it| it == name));
            let node = self.any(document, property, depth + 1)?;
            let is_optional = node.schema.optional || !is_required;
            members.push((name.clone(), node.with(|it| it.optional(is_optional))));
        }
        Ok(structure(members))
    }

    fn array(&mut self, document: &Arc<Document>, json: &Json, depth: usize) -> Result<Node> {
        if !json["items"].is_object() || json.get("prefixItems").is_some() {
            return Ok(text());
        }
        let items = Box::new(self.any(document, &json["items"], depth + 1)?);
        Ok(match items.schema.fields() {
            [key, value] if json["connect.type"] == "map" => {
                let kind = Type::Map(key.schema.clone(), value.schema.clone());
                node(Schema::builder(kind), Shape::Entries(items))
            }
            _ => node(
                Schema::builder(Type::Array(items.schema.clone())),
                Shape::Array(items),
            ),
        })
    }
}

/// The types other than null that `type`, `enum` or `const` allow, and whether they allow a null.
fn kinds(json: &Json) -> (Vec<&str>, bool) {
    let of_value = |value: &Json| match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(number) if number.is_i64() => "integer",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    };
    let mut kinds: Vec<&str> = match &json["type"] {
        Json::String(kind) => vec![kind],
        Json::Array(kinds) => kinds.iter().filter_map(Json::as_str).collect(),
        _ => {
            let values = json["enum"].as_array().into_iter().flatten();
            values.chain(json.get("const")).map(of_value).collect()
        }
    };
    kinds.sort_unstable();
    kinds.dedup();
    let has_null = kinds.contains(&"null");
    kinds.retain(|it| *it != "null");
    (kinds, has_null)
}

fn scalar(kind: &str, json: &Json) -> Node {
    let kind = match (kind, json["connect.type"].as_str()) {
        ("string" | "number", Some("bytes")) => Type::Bytes,
        ("integer" | "number", Some("int8")) => Type::Int8,
        ("integer" | "number", Some("int16")) => Type::Int16,
        ("integer" | "number", Some("int32")) => Type::Int32,
        ("integer", _) | ("number", Some("int64")) => Type::Int64,
        ("number", Some("float32")) => Type::Float32,
        ("number", _) => Type::Float64,
        ("boolean", _) => Type::Boolean,
        ("string", _) => Type::String,
        _ => return text(),
    };
    let logical = [
        Schema::decimal(0),
        Schema::date(),
        Schema::time(),
        Schema::timestamp(),
    ];
    let is_named =
        |it: &SchemaBuilder| it.kind == kind && it.name.as_deref() == json["title"].as_str();
    let schema = (logical
        .into_iter()
        .find(is_named)
        .unwrap_or(Schema::builder(kind)))
    .build();
    let shape = Shape::Scalar(schema.logical());
    Node { schema, shape }
}

fn text() -> Node {
    node(
        Schema::builder(Type::String).name(JSON_TEXT).optional(true),
        Shape::Text,
    )
}

fn structure(members: Vec<(String, Node)>) -> Node {
    let fields = members
        .iter()
        .map(|(name, it)| (name.as_str(), it.schema.clone()));
    let builder = Schema::structure(fields);
    node(
        builder,
        Shape::Struct(members.into_iter().map(|it| it.1).collect()),
    )
}

fn node(builder: SchemaBuilder, shape: Shape) -> Node {
    let schema = builder.build();
    Node { schema, shape }
}

fn annotated(node: Node, json: &Json) -> Node {
    // The names of Connect's logical types would promise other values.
    let title = json["title"]
        .as_str()
        .filter(|it| !it.starts_with("org.apache.kafka.connect.data."));
    let node = node.with(|mut builder| {
        builder.name = builder.name.or(title.map(Into::into));
        builder.doc = json["description"].as_str().map(Into::into).or(builder.doc);
        let version = json["connect.version"]
            .as_i64()
            .and_then(|it| it.try_into().ok());
        builder.version = version.or(builder.version);
        let parameters = json["connect.parameters"].as_object().into_iter().flatten();
        let parameters =
            parameters.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)));
        parameters.fold(builder, |it, (key, value)| it.parameter(key, value))
    });
    let default = json
        .get("default")
        .filter(|_| matches!(node.shape, Shape::Scalar(_)));
    match default.map(|it| node.payload(it.to_string().as_bytes(), true)) {
        Some(Ok(default)) => node.with(|it| it.default(default)),
        _ => node,
    }
}

impl Node {
    fn with(self, change: impl FnOnce(SchemaBuilder) -> SchemaBuilder) -> Node {
        node(change(self.schema.to_builder()), self.shape)
    }

    pub fn payload(&self, payload: &[u8], keeps_nulls: bool) -> Result<Value> {
        let json: &RawValue = serde_json::from_slice(payload).map_err(Error::bad_record)?;
        let budget = Budget::for_payload(payload.len());
        Decoder {
            budget,
            keeps_nulls,
        }
        .value(self, Some(json))
    }
}

struct Decoder {
    budget: Budget,
    keeps_nulls: bool,
}

impl Decoder {
    /// Numbers stay text until their type is known, so that decimals keep all digits.
    fn value(&mut self, node: &Node, json: Option<&RawValue>) -> Result<Value> {
        let schema = &node.schema;
        let Some(text) = json.map(RawValue::get).filter(|it| *it != "null") else {
            let is_kept = json.is_some() && self.keeps_nulls && schema.optional;
            return match &schema.default {
                _ if is_kept => Ok(Value::Null),
                Value::Null if !schema.optional => Err(Error::bad_record(
                    "the value is null or missing, but its schema requires it",
                )),
                default => {
                    let bytes = default.to_text().map_or(0, |it| it.len());
                    self.budget.spend(bytes / 16).map(|()| default.clone())
                }
            };
        };
        // Serde's own message would quote the value.
        let mismatch = || {
            Error::bad_record(format_args!(
                "the value does not fit the type {}",
                schema.type_name()
            ))
        };
        let items = || serde_json::from_str::<Vec<&RawValue>>(text).map_err(|_| mismatch());
        let members =
            || serde_json::from_str::<BTreeMap<String, &RawValue>>(text).map_err(|_| mismatch());
        Ok(match &node.shape {
            Shape::Scalar(logical) => read_scalar(schema, *logical, text).ok_or_else(mismatch)?,
            Shape::Text => text.into(),
            Shape::Array(item) => {
                let items = items()?.into_iter().map(|it| self.value(item, Some(it)));
                Value::array(items.collect::<Result<Vec<_>>>()?)
            }
            Shape::Object(values) => {
                let entries = members()?
                    .into_iter()
                    .map(|(key, it)| Ok((key.into(), self.value(values, Some(it))?)));
                Value::map(entries.collect::<Result<Vec<_>>>()?)
            }
            Shape::Entries(entry) => {
                let entries = items()?
                    .into_iter()
                    .map(|it| match self.value(entry, Some(it))? {
                        Value::Struct(pair) => {
                            Ok((pair.values()[0].clone(), pair.values()[1].clone()))
                        }
                        _ => Err(mismatch()),
                    });
                Value::map(entries.collect::<Result<Vec<_>>>()?)
            }
            Shape::Struct(nodes) => {
                self.budget.spend(nodes.len())?;
                let members = members()?;
                let values = schema.fields().iter().zip(nodes).map(|(field, node)| {
                    (self.value(node, members.get(field.name.as_str()).copied()))
                        .map_err(|why| why.context(format_args!("field {}", field.name)))
                });
                Struct::new(schema.clone(), values.collect::<Result<Vec<_>>>()?).into()
            }
        })
    }
}

fn read_scalar(schema: &Schema, logical: Option<Logical>, text: &str) -> Option<Value> {
    if text.starts_with('"') {
        let string: String = serde_json::from_str(text).ok()?;
        let bytes = || BASE64_STANDARD.decode(&string).ok();
        let is_special = matches!(string.as_str(), "NaN" | "Infinity" | "-Infinity");
        return Some(match schema.kind {
            Type::String => string.into(),
            Type::Bytes if logical.is_some() => {
                Decimal::from_bytes(&bytes()?, schema.scale().ok()?).into()
            }
            Type::Bytes => Value::Bytes(bytes()?.into()),
            Type::Float32 if is_special => Value::Float32(string.parse().ok()?),
            Type::Float64 if is_special => Value::Float64(string.parse().ok()?),
            _ => return None,
        });
    }
    let decimal = || Decimal::parse(Some(text).filter(|it| it.len() <= NUMBER_BYTES_MAX)?);
    Some(match schema.kind {
        Type::Boolean => Value::Boolean(text.parse().ok()?),
        Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 => {
            let number = text.parse().ok().or_else(|| decimal()?.to_i64());
            integer(&schema.kind, logical, number?)?
        }
        Type::Float32 => Value::Float32(text.parse().ok().filter(|it: &f32| it.is_finite())?),
        Type::Float64 => Value::Float64(text.parse().ok().filter(|it: &f64| it.is_finite())?),
        Type::Bytes if logical.is_some() => {
            let number = decimal()?;
            number
                .with_scale(schema.scale().ok()?)
                .unwrap_or(number)
                .into()
        }
        _ => return None,
    })
}
