//! Maps a schema of Connect to one of Avro.

use std::collections::BTreeSet;

use connect_data::{Error, Field, Logical, Result, Schema, Type, Value};
use serde_json::{Map, Value as Json, json};

use crate::NAMESPACE;
use crate::converter::Mapped;
use crate::settings::Options;

/// The precision of a decimal without the parameter `connect.decimal.precision`.
const PRECISION: i32 = 64;

pub(crate) fn map(schema: &Schema, options: Options) -> Result<Mapped> {
    let mut mapper = Mapper {
        options,
        records: Vec::new(),
    };
    let text = mapper.any(schema)?.to_string();
    let is_struct = matches!(schema.kind, Type::Struct(_));
    let record_name = mapper
        .records
        .into_iter()
        .next()
        .filter(|_| is_struct)
        .map(|(name, _)| name);
    Ok(Mapped { text, record_name })
}

/// Whether null is the first branch of an optional schema. A default must fit the first branch.
pub(crate) fn is_null_first(schema: &Schema) -> bool {
    !has_default(schema, &schema.default)
}

/// Whether a map with these keys is a map in Avro, too. Any other is an array of entries.
pub(crate) fn is_avro_key(keys: &Schema) -> bool {
    matches!(keys.kind, Type::String) && !keys.optional
}

struct Mapper {
    options: Options,
    /// The records so far, with their full names. Avro defines each name once.
    records: Vec<(String, Schema)>,
}

impl Mapper {
    fn any(&mut self, schema: &Schema) -> Result<Json> {
        let required = self.required(schema)?;
        Ok(match (schema.optional, is_null_first(schema)) {
            (false, _) => required,
            (true, true) => json!(["null", required]),
            (true, false) => json!([required, "null"]),
        })
    }

    fn required(&mut self, schema: &Schema) -> Result<Json> {
        let mut avro = match &schema.kind {
            Type::Int8 | Type::Int16 | Type::Int32 => json!({"type": "int"}),
            Type::Int64 => json!({"type": "long"}),
            Type::Float32 => json!({"type": "float"}),
            Type::Float64 => json!({"type": "double"}),
            Type::Boolean => json!({"type": "boolean"}),
            Type::String => json!({"type": "string"}),
            Type::Bytes => json!({"type": "bytes"}),
            Type::Array(items) => json!({"type": "array", "items": self.any(items)?}),
            Type::Map(keys, values) if is_avro_key(keys) => {
                json!({"type": "map", "values": self.any(values)?})
            }
            Type::Map(keys, values) => {
                let entry = Schema::structure([("key", keys.clone()), ("value", values.clone())]);
                json!({"type": "array", "items": self.record(&entry.build(), "MapEntry")?})
            }
            Type::Struct(_) => self.record(schema, "ConnectDefault")?,
        };
        let Json::Object(attributes) = &mut avro else {
            return Ok(avro);
        };
        self.annotate(schema, attributes)?;
        Ok(if attributes.len() == 1 {
            avro["type"].take()
        } else {
            avro
        })
    }

    fn annotate(&self, schema: &Schema, attributes: &mut Map<String, Json>) -> Result<()> {
        let mut set = |name: &str, value: Option<Json>| {
            attributes.extend(value.map(|it| (name.to_owned(), it)))
        };
        if schema.logical() == Some(Logical::Decimal) {
            let scale = schema.scale()?;
            let precision = schema
                .parameter("connect.decimal.precision")
                .and_then(|it| it.parse().ok());
            set("scale", Some(scale.into()));
            set(
                "precision",
                Some(precision.unwrap_or(PRECISION.max(scale)).into()),
            );
        }
        if self.options.has_metadata {
            let parameters = schema
                .parameters
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str()));
            set("connect.doc", schema.doc.as_deref().map(Into::into));
            set("connect.version", schema.version.map(Into::into));
            set(
                "connect.parameters",
                (!schema.parameters.is_empty()).then(|| parameters.collect()),
            );
            set("connect.default", default(schema, &schema.default));
            set("connect.name", schema.name.as_deref().map(Into::into));
            let is_small = matches!(schema.kind, Type::Int8 | Type::Int16);
            set(
                "connect.type",
                is_small.then(|| schema.kind.name().to_ascii_lowercase().into()),
            );
        }
        let logical = schema.logical().map(|logical| match logical {
            Logical::Decimal => "decimal",
            Logical::Date => "date",
            Logical::Time => "time-millis",
            Logical::Timestamp => "timestamp-millis",
        });
        set("logicalType", logical.map(Into::into));
        Ok(())
    }

    /// The definition of a record, or only its name if it is defined already.
    fn record(&mut self, schema: &Schema, unnamed: &str) -> Result<Json> {
        let full_name = match &schema.name {
            Some(name) => name
                .split('.')
                .map(|it| self.valid_name(it))
                .collect::<Result<Vec<_>>>()?
                .join("."),
            None => self.free_name(schema, unnamed),
        };
        match self.records.iter().find(|(name, _)| *name == full_name) {
            Some((_, other)) if other.fields() == schema.fields() => return Ok(full_name.into()),
            Some(_) => {
                return Err(Error::bad_record(format_args!(
                    "two different structs have the name {full_name}, which Avro forbids"
                )));
            }
            None => self.records.push((full_name.clone(), schema.clone())),
        }
        let mut names = BTreeSet::new();
        let fields = schema
            .fields()
            .iter()
            .map(|it| self.field(it, &mut names))
            .collect::<Result<Vec<_>>>()?;
        let (namespace, name) = full_name.rsplit_once('.').unwrap_or(("", &full_name));
        Ok(json!({"type": "record", "name": name, "namespace": namespace, "fields": fields}))
    }

    /// `base`, with a number if another struct has taken it.
    fn free_name(&self, schema: &Schema, base: &str) -> String {
        let is_taken = |name: &str| {
            (self.records.iter()).any(|(it, other)| it == name && other.fields() != schema.fields())
        };
        let (mut name, mut number) = (format!("{NAMESPACE}.{base}"), 1);
        while is_taken(&name) {
            number += 1;
            name = format!("{NAMESPACE}.{base}{number}");
        }
        name
    }

    fn field(&mut self, field: &Field, taken: &mut BTreeSet<String>) -> Result<Json> {
        let (name, schema) = (self.valid_name(&field.name)?, &field.schema);
        if !taken.insert(name.clone()) {
            return Err(Error::bad_record(format_args!(
                "two fields get the name {name}; rename one with ReplaceField"
            )));
        }
        let mut avro = json!({"name": name, "type": self.any(schema)?});
        if let Some(doc) = &schema.doc {
            avro["doc"] = doc.as_str().into();
        }
        if let Some(default) =
            default(schema, &schema.default).or(schema.optional.then_some(Json::Null))
        {
            avro["default"] = default;
        }
        Ok(avro)
    }

    fn valid_name(&self, name: &str) -> Result<String> {
        self.options.valid_name(name, "Avro")
    }
}

/// Whether Avro's schema gets this default. Those of maps and structs are left out.
fn has_default(schema: &Schema, value: &Value) -> bool {
    match (value, &schema.kind) {
        (Value::Array(values), Type::Array(items)) => values
            .iter()
            .all(|it| has_default(items, it) && !(items.optional && is_null_first(items))),
        (Value::Null | Value::Array(_) | Value::Map(_) | Value::Struct(_), _) => false,
        (Value::Float32(number), _) => number.is_finite(),
        (Value::Float64(number), _) => number.is_finite(),
        (Value::Decimal(number), _) => schema.scale().is_ok_and(|it| it == number.scale),
        _ => true,
    }
}

fn default(schema: &Schema, value: &Value) -> Option<Json> {
    let latin1 =
        |bytes: &[u8]| Json::from(bytes.iter().copied().map(char::from).collect::<String>());
    Some(match (value, &schema.kind) {
        _ if !has_default(schema, value) => return None,
        (Value::Array(values), Type::Array(items)) => {
            values.iter().filter_map(|it| default(items, it)).collect()
        }
        (Value::Boolean(flag), _) => (*flag).into(),
        (Value::Float32(number), _) => (*number).into(),
        (Value::Float64(number), _) => (*number).into(),
        (Value::String(text), _) => text.as_str().into(),
        (Value::Bytes(bytes), _) => latin1(bytes),
        (Value::Decimal(number), _) => latin1(&number.unscaled),
        (Value::Date(number) | Value::Time(number), _) => (*number).into(),
        (Value::Timestamp(number), _) => (*number).into(),
        _ => value.as_i64()?.into(),
    })
}
