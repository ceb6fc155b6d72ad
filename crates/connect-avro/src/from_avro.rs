//! Maps a schema of Avro to one of Connect, and keeps what decoding needs of it.
//!
//! The crate `schema` checks the text and resolves its references. This module walks the resolved text again, and not
//! that crate's graph. The graph is cyclic and made for comparing schemas, so the mapping would still need its own walk
//! with its own limits. It would save only the lookup of names, and make the graph a part of the API of `schema`.

use std::collections::BTreeMap;
use std::sync::Arc;

use connect_data::{Error, Logical, Result, Schema, SchemaBuilder, Str, Type, Value};
use serde_json::Value as Json;

use crate::{NAMESPACE, decode};

/// Limits for a schema with all uses of its named types written out, as Connect's schemas have them.
const TYPES_MAX: usize = 100_000;
const DEPTH_MAX: usize = 100;
const BULK_BYTES_MAX: usize = 8 << 20;
/// What a null takes in one column of a sink.
pub(crate) const COLUMN_BYTES: usize = 4;

/// A type of Avro, with its schema in Connect.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) schema: Schema,
    /// Looked up once, because that compares names.
    pub(crate) logical: Option<Logical>,
    pub(crate) layout: Layout,
    /// The name of this type as a field of a union's struct.
    label: String,
    pub(crate) types: usize,
    /// The bytes of the names of its own fields, which sinks can write with each value.
    pub(crate) name_bytes: usize,
    /// The bytes of all names and columns in it.
    pub(crate) bulk_bytes: usize,
    depth: usize,
}

/// How the bytes of a value are arranged.
#[derive(Clone)]
pub(crate) enum Layout {
    Null,
    /// The schema's type says all.
    Primitive,
    Enum(Arc<[Str]>),
    Fixed(usize),
    Array(Arc<Node>),
    /// The keys and values of a map, or of an array of entries.
    Map(Arc<Node>, Arc<Node>),
    Record(Arc<[Arc<Node>]>),
    /// A union with at most one branch other than null.
    Optional(Arc<[Arc<Node>]>),
    /// Any other union is a struct, with a field for each branch other than null.
    Union(Arc<[Arc<Node>]>),
}

/// `text` is valid, and has no references to other schemas.
pub(crate) fn map(text: &str) -> Result<Arc<Node>> {
    let avro = serde_json::from_str(text).map_err(Error::bad_record)?;
    Mapper::default().any(&avro, "")
}

#[derive(Default)]
struct Mapper {
    named: BTreeMap<String, Arc<Node>>,
}

impl Mapper {
    fn any(&mut self, avro: &Json, namespace: &str) -> Result<Arc<Node>> {
        if let Json::Array(branches) = avro {
            return union(
                branches
                    .iter()
                    .map(|it| self.any(it, namespace))
                    .collect::<Result<_>>()?,
            );
        }
        let Some(keyword) = avro.as_str().or(avro["type"].as_str()) else {
            return self.any(
                avro.get("type")
                    .ok_or_else(|| Error::bad_record("a type has no name"))?,
                namespace,
            );
        };
        let (kind, layout) = match keyword {
            "null" => {
                return node(
                    Schema::builder(Type::String).optional(true),
                    Layout::Null,
                    keyword,
                );
            }
            "boolean" => (Type::Boolean, Layout::Primitive),
            "int" if avro["connect.type"] == "int8" => (Type::Int8, Layout::Primitive),
            "int" if avro["connect.type"] == "int16" => (Type::Int16, Layout::Primitive),
            "int" => (Type::Int32, Layout::Primitive),
            "long" => (Type::Int64, Layout::Primitive),
            "float" => (Type::Float32, Layout::Primitive),
            "double" => (Type::Float64, Layout::Primitive),
            "string" => (Type::String, Layout::Primitive),
            "bytes" => (Type::Bytes, Layout::Primitive),
            "array" => array(self.any(&avro["items"], namespace)?),
            "map" => map_of(
                self.any(&"string".into(), namespace)?,
                self.any(&avro["values"], namespace)?,
            ),
            "record" | "error" | "enum" | "fixed" if avro.is_object() => {
                return self.define(avro, keyword, namespace);
            }
            name => {
                let found = self
                    .named
                    .get(&full_name(name, namespace))
                    .or_else(|| self.named.get(name));
                return found.cloned().ok_or_else(|| {
                    Error::bad_record(format_args!(
                        "the type {name} contains itself, which Connect's schemas cannot"
                    ))
                });
            }
        };
        node(annotated(Schema::builder(kind), avro), layout, keyword)
    }

    fn define(&mut self, avro: &Json, keyword: &str, namespace: &str) -> Result<Arc<Node>> {
        let name = full_name(
            avro["name"].as_str().unwrap_or_default(),
            avro["namespace"].as_str().unwrap_or(namespace),
        );
        let (namespace, short_name) = name.rsplit_once('.').unwrap_or(("", &name));
        let list = |attribute: &str| avro[attribute].as_array().into_iter().flatten();
        let (mut builder, layout) = match keyword {
            "enum" => {
                let symbols = list("symbols").filter_map(Json::as_str).map(Str::from);
                (
                    Schema::builder(Type::String),
                    Layout::Enum(symbols.collect()),
                )
            }
            "fixed" => (
                Schema::builder(Type::Bytes),
                Layout::Fixed(avro["size"].as_u64().unwrap_or(0) as usize),
            ),
            _ => {
                let nodes: Arc<[_]> = list("fields")
                    .map(|it| self.field(it, namespace))
                    .collect::<Result<_>>()?;
                let names = list("fields").map(|it| it["name"].as_str().unwrap_or_default());
                (
                    Schema::structure(names.zip(nodes.iter().map(|it| it.schema.clone()))),
                    Layout::Record(nodes),
                )
            }
        };
        if !(namespace == NAMESPACE && short_name.starts_with("ConnectDefault")) {
            builder = builder.name(name.as_str());
        }
        let defined = node(annotated(builder, avro), layout, short_name)?;
        self.named.insert(name.clone(), Arc::clone(&defined));
        Ok(defined)
    }

    fn field(&mut self, avro: &Json, namespace: &str) -> Result<Arc<Node>> {
        let mut field = self.any(&avro["type"], namespace)?;
        if let Some(default) = default(&field.schema, &avro["default"]) {
            let schema = field.schema.to_builder().default(default).build();
            Arc::make_mut(&mut field).schema = schema;
        }
        Ok(field)
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn array(items: Arc<Node>) -> (Type, Layout) {
    let name = items
        .schema
        .name
        .as_deref()
        .and_then(|it| it.strip_prefix(NAMESPACE));
    match &items.layout {
        Layout::Record(fields)
            if fields.len() == 2 && name.is_some_and(|it| it.starts_with(".MapEntry")) =>
        {
            map_of(Arc::clone(&fields[0]), Arc::clone(&fields[1]))
        }
        _ => (
            Type::Array(items.schema.clone()),
            Layout::Array(Arc::clone(&items)),
        ),
    }
}

fn map_of(keys: Arc<Node>, values: Arc<Node>) -> (Type, Layout) {
    (
        Type::Map(keys.schema.clone(), values.schema.clone()),
        Layout::Map(keys, values),
    )
}

fn union(branches: Arc<[Arc<Node>]>) -> Result<Arc<Node>> {
    let others: Vec<&Arc<Node>> = branches
        .iter()
        .filter(|it| !matches!(it.layout, Layout::Null))
        .collect();
    let optional = others.len() < branches.len();
    if let ([only], _) | ([], [only]) = (&others[..], &branches.iter().collect::<Vec<_>>()[..]) {
        return node(
            only.schema.to_builder().optional(optional),
            Layout::Optional(branches.clone()),
            "union",
        );
    }
    let fields = others.iter().map(|branch| {
        // Records of different namespaces can have the same short name.
        let is_ambiguous = others.iter().filter(|it| it.label == branch.label).count() > 1;
        let name = branch
            .schema
            .name
            .as_deref()
            .filter(|_| is_ambiguous)
            .unwrap_or(&branch.label);
        (
            name.to_owned(),
            branch
                .schema
                .to_builder()
                .optional(true)
                .default(Value::Null)
                .build(),
        )
    });
    let builder = Schema::structure(fields)
        .name(format!("{NAMESPACE}.Union"))
        .optional(optional);
    node(builder, Layout::Union(branches), "union")
}

fn node(builder: SchemaBuilder, layout: Layout, label: &str) -> Result<Arc<Node>> {
    let children: Vec<&Arc<Node>> = match &layout {
        Layout::Array(items) => vec![items],
        Layout::Map(keys, values) => vec![keys, values],
        Layout::Record(all) | Layout::Optional(all) | Layout::Union(all) => all.iter().collect(),
        _ => Vec::new(),
    };
    let types = 1 + children.iter().map(|it| it.types).sum::<usize>();
    let depth = 1 + children.iter().map(|it| it.depth).max().unwrap_or(0);
    if types > TYPES_MAX || depth > DEPTH_MAX {
        return Err(Error::bad_record(format_args!(
            "it has more than {TYPES_MAX} types or {DEPTH_MAX} levels"
        )));
    }
    let (schema, label) = (builder.build(), label.to_owned());
    let name_bytes = match &layout {
        Layout::Enum(symbols) => symbols.iter().map(|it| it.len()).max().unwrap_or(0),
        Layout::Optional(_) => 0,
        _ => schema.fields().iter().map(|it| it.name.len()).sum(),
    };
    let bulk_bytes =
        COLUMN_BYTES + name_bytes + children.iter().map(|it| it.bulk_bytes).sum::<usize>();
    if bulk_bytes > BULK_BYTES_MAX {
        return Err(Error::bad_record("its names have more than 8 MiB"));
    }
    let logical = schema.logical();
    Ok(Arc::new(Node {
        schema,
        logical,
        layout,
        label,
        types,
        name_bytes,
        bulk_bytes,
        depth,
    }))
}

/// Applies the logical type, and the attributes that start with `connect.`.
fn annotated(plain: SchemaBuilder, avro: &Json) -> SchemaBuilder {
    let mut builder = match (avro["logicalType"].as_str(), &plain.kind) {
        (Some("decimal"), Type::Bytes) => {
            let decimal = Schema::decimal(avro["scale"].as_i64().unwrap_or(0) as i32);
            match avro["precision"]
                .as_i64()
                .filter(|_| avro.get("connect.parameters").is_none())
            {
                Some(precision) => {
                    decimal.parameter("connect.decimal.precision", precision.to_string())
                }
                None => decimal,
            }
        }
        (Some("date"), Type::Int32) => Schema::date(),
        (Some("time-millis"), Type::Int32) => Schema::time(),
        (Some("timestamp-millis"), Type::Int64) => Schema::timestamp(),
        _ => plain,
    };
    let text = |attribute: &str| avro[attribute].as_str().map(Str::from);
    builder.name = text("connect.name").or(builder.name);
    builder.doc = text("connect.doc").or_else(|| text("doc"));
    builder.version = (avro["connect.version"]
        .as_i64()
        .and_then(|it| it.try_into().ok()))
    .or(builder.version);
    for (name, value) in avro["connect.parameters"].as_object().into_iter().flatten() {
        if let Some(value) = value.as_str() {
            builder = builder.parameter(name, value);
        }
    }
    if let Some(json) = avro.get("connect.default") {
        builder.default = default(&builder.clone().build(), json).into();
    }
    builder
}

/// The defaults of maps, records and unions of several types are left out.
fn default(schema: &Schema, json: &Json) -> Option<Value> {
    match &schema.kind {
        Type::Boolean => json.as_bool().map(Into::into),
        Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 => {
            decode::integer(&schema.kind, schema.logical(), json.as_i64()?)
        }
        Type::Float32 => json.as_f64().map(|it| (it as f32).into()),
        Type::Float64 => json.as_f64().map(Into::into),
        Type::String => json.as_str().map(Into::into),
        Type::Bytes => {
            let latin1: Vec<u8> = json
                .as_str()?
                .chars()
                .map(|it| u8::try_from(it).ok())
                .collect::<Option<_>>()?;
            decode::binary(schema, schema.logical(), latin1.into()).ok()
        }
        Type::Array(items) => {
            let values: Option<Vec<Value>> = json
                .as_array()?
                .iter()
                .map(|it| default(items, it))
                .collect();
            values.map(Value::array)
        }
        Type::Map(..) | Type::Struct(_) => None,
    }
}
