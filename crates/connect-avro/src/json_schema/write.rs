//! Maps a schema of Connect to a JSON Schema, and writes its values.

use connect_data::{Error, Logical, Result, Schema, Type, Value, write_json};
use serde_json::{Map, Value as Json, json};

use super::JsonSchema;
use crate::encode::{mismatch, or_default};
use crate::to_avro::is_avro_key as is_object_key;

impl JsonSchema {
    fn any(self, schema: &Schema) -> Result<Json> {
        let required = self.required(schema)?;
        Ok(match schema.optional {
            true => json!({"oneOf": [{"type": "null"}, required]}),
            false => required,
        })
    }

    pub(super) fn required(self, schema: &Schema) -> Result<Json> {
        let typed =
            |kind| json!({"type": kind, "connect.type": schema.kind.name().to_ascii_lowercase()});
        let mut json = match &schema.kind {
            Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 => typed("integer"),
            Type::Float32 | Type::Float64 => typed("number"),
            Type::Boolean => json!({"type": "boolean"}),
            Type::String => json!({"type": "string"}),
            Type::Bytes
                if self.has_numeric_decimals && schema.logical() == Some(Logical::Decimal) =>
            {
                typed("number")
            }
            Type::Bytes => typed("string"),
            Type::Array(items) => json!({"type": "array", "items": self.any(items)?}),
            Type::Map(keys, values) if is_object_key(keys) => {
                json!({"type": "object", "connect.type": "map", "additionalProperties": self.any(values)?})
            }
            Type::Map(keys, values) => {
                let entry = Schema::structure([("key", keys.clone()), ("value", values.clone())]);
                json!({"type": "array", "connect.type": "map", "items": self.required(&entry.build())?})
            }
            Type::Struct(fields) => {
                let mut properties = Map::new();
                for (index, field) in fields.iter().enumerate() {
                    let mut property = self.any(&field.schema)?;
                    property["connect.index"] = index.into();
                    properties.insert(field.name.to_string(), property);
                }
                let mut object = json!({"type": "object", "properties": properties});
                if !self.has_open_objects {
                    object["additionalProperties"] = false.into();
                }
                object
            }
        };
        self.annotate(schema, &mut json)?;
        Ok(json)
    }

    fn annotate(self, schema: &Schema, json: &mut Json) -> Result<()> {
        if let Some(name) = &schema.name {
            json["title"] = name.as_str().into();
        }
        if let Some(doc) = &schema.doc {
            json["description"] = doc.as_str().into();
        }
        if let Some(version) = schema.version.filter(|_| self.options.has_metadata) {
            json["connect.version"] = version.into();
        }
        // Without the scale, a reader could not read decimals.
        let parameters = schema
            .parameters
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()));
        let parameters =
            Vec::from_iter(parameters.filter(|it| self.options.has_metadata || it.0 == "scale"));
        if !parameters.is_empty() {
            json["connect.parameters"] = Json::from_iter(parameters);
        }
        if !schema.default.is_null() {
            let mut text = Vec::new();
            self.value(&mut text, schema, &schema.default)?;
            json["default"] = serde_json::from_slice(&text).map_err(Error::bad_record)?;
        }
        Ok(())
    }

    pub(super) fn value(self, out: &mut Vec<u8>, schema: &Schema, value: &Value) -> Result<()> {
        let value = or_default(schema, value, self.options.keeps_nulls);
        match (&schema.kind, value) {
            (_, Value::Null) if schema.optional => write_json(out, value),
            _ if value.type_name() != schema.type_name() => return Err(mismatch(schema, value)),
            (_, Value::Decimal(number)) if !self.has_numeric_decimals => {
                let scaled = number.with_scale(schema.scale()?);
                let scaled = scaled.ok_or_else(|| {
                    Error::bad_record("the Decimal has more digits than its schema's scale")
                })?;
                write_json(out, &Value::Bytes(scaled.unscaled));
            }
            (Type::Array(items), Value::Array(values)) => {
                list(out, *b"[]", values.iter(), |out, it| {
                    self.value(out, items, it)
                })?;
            }
            (Type::Map(keys, values), Value::Map(entries)) if is_object_key(keys) => {
                list(out, *b"{}", entries.iter(), |out, (key, value)| {
                    self.value(out, keys, key)?;
                    out.push(b':');
                    self.value(out, values, value)
                })?;
            }
            (Type::Map(keys, values), Value::Map(entries)) => {
                list(out, *b"[]", entries.iter(), |out, (key, value)| {
                    out.extend_from_slice(b"{\"key\":");
                    self.value(out, keys, key)?;
                    out.extend_from_slice(b",\"value\":");
                    self.value(out, values, value).map(|()| out.push(b'}'))
                })?;
            }
            (Type::Struct(fields), Value::Struct(values))
                if values.schema().is_same(schema) || values.schema().fields() == fields =>
            {
                list(out, *b"{}", values.iter(), |out, (field, value)| {
                    write_json(out, &Value::String(field.name.clone()));
                    out.push(b':');
                    (self.value(out, &field.schema, value))
                        .map_err(|why| why.context(format_args!("field {}", field.name)))
                })?;
            }
            (Type::Struct(_), _) => return Err(mismatch(schema, value)),
            _ => write_json(out, value),
        }
        Ok(())
    }
}

fn list<T>(
    out: &mut Vec<u8>,
    [open, close]: [u8; 2],
    items: impl Iterator<Item = T>,
    write: impl Fn(&mut Vec<u8>, T) -> Result<()>,
) -> Result<()> {
    out.push(open);
    for (index, item) in items.enumerate() {
        out.extend((index > 0).then_some(b','));
        write(out, item)?;
    }
    out.push(close);
    Ok(())
}
