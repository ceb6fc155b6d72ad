//! Maps a schema of Connect to a file of proto3.
//!
//! The file has one message, and all others are directly within it. Fields are numbered by their position. A map is
//! a list of entries, which has the bytes of Protobuf's own maps, but takes any key and a null value.

use std::collections::BTreeSet;
use std::fmt::Write;

use connect_data::{Error, Logical, Result, Schema, Type};

use super::{BARE, Protobuf};
use crate::converter::Mapped;

const UNNAMED: &str = "ConnectDefault";

pub(super) fn file(codec: Protobuf, schema: &Schema) -> Result<Mapped> {
    let is_struct = matches!(schema.kind, Type::Struct(_));
    let full_name = schema.name.as_deref().filter(|_| is_struct);
    let (package, name) = split_name(full_name.unwrap_or(UNNAMED));
    let mut file = File {
        codec,
        name: codec.options.valid_name(name, "Protobuf")?,
        imports: BTreeSet::new(),
        inner: Vec::new(),
        field_names: BTreeSet::new(),
    };
    let root = match is_struct {
        true => schema.clone(),
        false => {
            let value = schema.to_builder().optional(false).build();
            (Schema::structure([("value", value)]).parameter("connect.type", BARE)).build()
        }
    };
    for field in root.fields() {
        (file.field_names).insert(codec.options.valid_name(&field.name, "Protobuf")?);
    }
    let body = file.body(&root)?;
    let mut text = "syntax = \"proto3\";\n".to_owned();
    let mut record_name = file.name.clone();
    if codec.has_package && !package.is_empty() {
        let parts = package
            .split('.')
            .map(|it| codec.options.valid_name(it, "Protobuf"));
        let package = parts.collect::<Result<Vec<_>>>()?.join(".");
        let _ = writeln!(text, "package {package};");
        record_name = format!("{package}.{record_name}");
    }
    for import in &file.imports {
        let _ = writeln!(text, "import \"{import}\";");
    }
    let _ = write!(text, "message {} {{\n{body}", file.name);
    for (name, _, body) in &file.inner {
        let _ = write!(text, "message {name} {{\n{body}}}\n");
    }
    Ok(Mapped {
        text: text + "}\n",
        record_name: is_struct.then_some(record_name),
    })
}

struct File {
    codec: Protobuf,
    name: String,
    imports: BTreeSet<&'static str>,
    /// The names, the schemas and the bodies of the other messages.
    inner: Vec<(String, Schema, String)>,
    /// Those of the outer message, which share a scope with the inner messages.
    field_names: BTreeSet<String>,
}

impl File {
    fn body(&mut self, schema: &Schema) -> Result<String> {
        let (mut body, mut taken) = (String::new(), BTreeSet::new());
        if let Some(meta) = self.meta(schema) {
            let _ = writeln!(body, "option (confluent.message_meta) = {meta};");
        }
        for (index, field) in schema.fields().iter().enumerate() {
            let name = self.codec.options.valid_name(&field.name, "Protobuf")?;
            if !taken.insert(name.clone()) {
                return Err(Error::bad_record(format_args!(
                    "two fields get the name {name}; rename one with ReplaceField"
                )));
            }
            let (label, kind, described) = (self.field(&field.schema, &name))
                .map_err(|why| why.context(format_args!("field {name}")))?;
            let meta = described.and_then(|it| self.meta(it));
            let meta = meta.map_or_else(String::new, |it| {
                format!(" [(confluent.field_meta) = {it}]")
            });
            let _ = writeln!(body, "{label}{kind} {name} = {}{meta};", index + 1);
        }
        Ok(body)
    }

    /// The label, the type, and the schema that the field's option describes. A message has its own option.
    fn field<'a>(
        &mut self,
        schema: &'a Schema,
        name: &str,
    ) -> Result<(&'static str, String, Option<&'a Schema>)> {
        let (label, single) = match &schema.kind {
            Type::Array(items) => ("repeated ", items),
            Type::Map(keys, values) => {
                let entry = Schema::structure([("key", keys.clone()), ("value", values.clone())]);
                let entry = entry.parameter("connect.type", "map").build();
                return Ok(("repeated ", self.message(&entry, name, "Entry")?, None));
            }
            _ => ("", schema),
        };
        if let Some(logical) = single.logical() {
            let (file, kind) = match logical {
                Logical::Decimal => ("confluent/type/decimal.proto", ".confluent.type.Decimal"),
                Logical::Date => ("google/type/date.proto", ".google.type.Date"),
                Logical::Time => ("google/type/timeofday.proto", ".google.type.TimeOfDay"),
                Logical::Timestamp => (
                    "google/protobuf/timestamp.proto",
                    ".google.protobuf.Timestamp",
                ),
            };
            self.imports.insert(file);
            return Ok((label, kind.to_owned(), Some(single)));
        }
        let (scalar, wrapper) = match &single.kind {
            Type::Int8 | Type::Int16 | Type::Int32 => ("int32", "Int32"),
            Type::Int64 => ("int64", "Int64"),
            Type::Float32 => ("float", "Float"),
            Type::Float64 => ("double", "Double"),
            Type::Boolean => ("bool", "Bool"),
            Type::String => ("string", "String"),
            Type::Bytes => ("bytes", "Bytes"),
            Type::Struct(_) => {
                let short_name = split_name(single.name.as_deref().unwrap_or(UNNAMED)).1;
                let short_name = self.codec.options.valid_name(short_name, "Protobuf")?;
                return Ok((label, self.message(single, &short_name, "")?, None));
            }
            Type::Array(_) | Type::Map(..) => {
                return Err(Error::bad_record(
                    "Protobuf has no lists of lists or of maps",
                ));
            }
        };
        Ok(match (label, schema.optional, self.codec.wraps_nullables) {
            ("", true, true) => {
                self.imports.insert("google/protobuf/wrappers.proto");
                ("", format!(".google.protobuf.{wrapper}Value"), Some(single))
            }
            ("", true, false) => ("optional ", scalar.to_owned(), Some(single)),
            _ => (label, scalar.to_owned(), Some(single)),
        })
    }

    /// Declares an inner message, unless an equal one exists, and returns its name.
    fn message(&mut self, schema: &Schema, base: &str, suffix: &str) -> Result<String> {
        let is_equal =
            |other: &Schema| other.name == schema.name && other.fields() == schema.fields();
        if let Some((name, ..)) = self.inner.iter().find(|it| is_equal(&it.1)) {
            return Ok(name.clone());
        }
        let body = self.body(schema)?;
        // A name such as `string` or `optional` would be read as a keyword.
        let mut base = base.to_owned();
        base[..1].make_ascii_uppercase();
        let (mut name, mut number) = (format!("{base}{suffix}"), 1);
        while name == self.name
            || self.field_names.contains(&name)
            || self.inner.iter().any(|it| it.0 == name)
        {
            number += 1;
            name = format!("{base}{number}{suffix}");
        }
        self.inner.push((name.clone(), schema.clone(), body));
        Ok(name)
    }

    /// The value of the option for what Protobuf's type does not say.
    fn meta(&mut self, schema: &Schema) -> Option<String> {
        let mut params = Vec::new();
        if matches!(schema.kind, Type::Int8 | Type::Int16) {
            params.push(("connect.type", schema.kind.name().to_ascii_lowercase()));
        }
        if schema.logical().is_none() {
            params.extend(
                schema
                    .name
                    .as_deref()
                    .map(|it| ("connect.name", it.to_owned())),
            );
            params.extend(schema.version.map(|it| ("connect.version", it.to_string())));
        }
        params.extend(
            schema
                .parameters
                .iter()
                .map(|(key, value)| (key.as_str(), value.to_string())),
        );
        // Without the scale, a reader could not give decimals a schema.
        params.retain(|(key, _)| self.codec.options.has_metadata || *key == "scale");
        if params.is_empty() {
            return None;
        }
        self.imports.insert("confluent/meta.proto");
        let quoted = |text: &str| {
            let escape = |byte: u8| match byte {
                b' '..=b'~' if byte != b'"' && byte != b'\\' => char::from(byte).to_string(),
                _ => format!("\\{byte:03o}"),
            };
            text.bytes().map(escape).collect::<String>()
        };
        let entry = |(key, value): &(&str, String)| {
            format!("{{key: \"{}\", value: \"{}\"}}", quoted(key), quoted(value))
        };
        let entries = Vec::from_iter(params.iter().map(entry));
        Some(format!("{{params: [{}]}}", entries.join(", ")))
    }
}

fn split_name(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}
