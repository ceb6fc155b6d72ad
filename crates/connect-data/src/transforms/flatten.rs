//! `Flatten` moves nested fields to the top, with their paths as names.

use std::collections::BTreeMap;

use super::fields::{self, Entries, basics};
use super::{Configured, Edit};
use crate::{
    Data, Definition, Error, Field, Mistakes, Record, Result, Schema, SchemaCache, Setting,
    Settings, Str, Type, Value,
};

pub(super) struct Flatten {
    delimiter: String,
    schemas: SchemaCache<Schema>,
}

impl Configured for Flatten {
    fn definition() -> Definition {
        Definition::new([
            Setting::string("delimiter", "The text between the names in a path.").default("."),
        ])
    }

    fn new(settings: &Settings) -> Result<Self, Mistakes> {
        Ok(Flatten {
            delimiter: settings.string("delimiter").to_owned(),
            schemas: SchemaCache::default(),
        })
    }
}

impl Edit for Flatten {
    fn edit(&mut self, data: Data, record: &mut Record) -> Result<Data> {
        if data.value.is_null() {
            return Ok(data);
        }
        if data.value.field("op").is_some() && data.value.field("after").is_some() {
            crate::exact_texts::flatten(record, &self.delimiter);
        }
        if data.schema.is_none() {
            let mut flat = FlatMap::default();
            flat.add(&fields::require_map(data.value)?, "", &self.delimiter)?;
            return Ok(Data::schemaless(Value::Map(flat.entries.into())));
        }
        let old = fields::require_struct(&data.value)?.schema();
        let schema = self.schemas.entry(old, || {
            let leaves = leaves(old, "", &self.delimiter, old.optional, &old.default)?;
            Ok(basics(old, fields::struct_type(leaves)?).build())
        })?;
        let mut values = Vec::with_capacity(schema.fields().len());
        add_values(old, &data.value, &mut values);
        if values.len() != schema.fields().len() {
            return Err(Error::bad_record(
                "a nested struct has other fields than its schema",
            ));
        }
        fields::build(schema, values)
    }
}

fn path(prefix: &str, delimiter: &str, name: &str) -> Str {
    if prefix.is_empty() {
        name.into()
    } else {
        [prefix, delimiter, name].concat().into()
    }
}

/// A leaf is optional if a struct above it is, and inherits that struct's default.
fn leaves(
    schema: &Schema,
    prefix: &str,
    delimiter: &str,
    optional: bool,
    default: &Value,
) -> Result<Vec<Field>> {
    let mut all = Vec::new();
    for field in schema.fields() {
        let (name, old) = (path(prefix, delimiter, &field.name), &field.schema);
        let optional = optional || old.optional;
        let default = match &old.default {
            Value::Null => default.field(&field.name).unwrap_or(&Value::Null),
            own => own,
        };
        match &old.kind {
            Type::Struct(_) => all.extend(leaves(old, &name, delimiter, optional, default)?),
            Type::Map(..) => {
                return Err(Error::bad_record(format_args!(
                    "field {name}: Flatten cannot flatten a map with a schema"
                )));
            }
            kind => {
                let schema = basics(old, kind.clone())
                    .optional(optional)
                    .default(default.clone())
                    .build();
                all.push(Field { name, schema });
            }
        }
    }
    Ok(all)
}

fn add_values(schema: &Schema, value: &Value, out: &mut Vec<Value>) {
    match (&schema.kind, value) {
        (Type::Struct(_), Value::Struct(inner)) => {
            for (index, (field, _)) in inner.iter().enumerate() {
                let is_leaf = !matches!(field.schema.kind, Type::Struct(_));
                add_values(&field.schema, fields::value_at(inner, index, is_leaf), out);
            }
        }
        (Type::Struct(all), _) => all
            .iter()
            .for_each(|it| add_values(&it.schema, &Value::Null, out)),
        _ => out.push(value.clone()),
    }
}

/// Entries in the order of their insertion. Of two with one name, the later value counts.
#[derive(Default)]
struct FlatMap {
    entries: Entries,
    positions: BTreeMap<Str, usize>,
}

impl FlatMap {
    fn add(&mut self, entries: &Entries, prefix: &str, delimiter: &str) -> Result<()> {
        for (key, value) in entries {
            let name = path(prefix, delimiter, fields::require_name(key)?);
            match value {
                Value::Map(inner) => self.add(inner, &name, delimiter)?,
                Value::Struct(_) | Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => {
                    let kind = value.type_name();
                    return Err(Error::bad_record(format_args!(
                        "field {name}: Flatten needs a schema for a {kind}"
                    )));
                }
                _ => {
                    let position = *self
                        .positions
                        .entry(name.clone())
                        .or_insert(self.entries.len());
                    match self.entries.get_mut(position) {
                        Some((_, old)) => *old = value.clone(),
                        None => self.entries.push((name.into(), value.clone())),
                    }
                }
            }
        }
        Ok(())
    }
}
