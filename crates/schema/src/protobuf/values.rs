//! Finds where a field parses, but gives the reader another value than the writer meant.

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MapKey, Value};

use super::repairs;
use crate::compatibility::Finding;
use crate::error::quote;
use crate::meaning::Meaning;

/// The two fields have one number, and types that read each other's bytes.
pub(super) fn change(reader: &FieldDescriptor, writer: &FieldDescriptor) -> Option<Finding> {
    renumbered(reader, writer)
        .or_else(|| match (reader.kind(), writer.kind()) {
            (Kind::Enum(read), Kind::Enum(written)) => symbols(&read, &written),
            (Kind::Message(read), Kind::Message(written)) if reader.is_map() && writer.is_map() => {
                let mut entry = read.fields().zip(written.fields());
                entry.find_map(|(read, written)| change(&read, &written))
            }
            _ => None,
        })
        .or_else(|| logical_type(reader, writer))
        .or_else(|| default(reader, writer))
}

/// Whether the reader's type has each value of the writer's, where both have the same encoding.
pub(super) fn holds(reader: &Kind, writer: &Kind) -> bool {
    let range = |kind: &Kind| -> Option<(i128, i128)> {
        Some(match kind {
            Kind::Bool => (0, 1),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 | Kind::Enum(_) => {
                (i32::MIN.into(), i32::MAX.into())
            }
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => (i64::MIN.into(), i64::MAX.into()),
            Kind::Uint32 | Kind::Fixed32 => (0, u32::MAX.into()),
            Kind::Uint64 | Kind::Fixed64 => (0, u64::MAX.into()),
            _ => return None,
        })
    };
    (range(reader).zip(range(writer))).is_none_or(|(to, from)| to.0 <= from.0 && from.1 <= to.1)
}

/// A field can get a new name, but not that of another field.
fn renumbered(reader: &FieldDescriptor, writer: &FieldDescriptor) -> Option<Finding> {
    let namesake = writer.parent_message().get_field_by_name(reader.name())?;
    let (name, other) = (quote(repairs::name(reader)), quote(repairs::name(writer)));
    (namesake.number() != writer.number()).then(|| {
        Finding::new(
            "FIELD_RENUMBERED",
            format!("the reader's {name} gets the values of the writer's {other}"),
            "keep the number of each field",
        )
    })
}

fn symbols(reader: &EnumDescriptor, writer: &EnumDescriptor) -> Option<Finding> {
    reader.values().find_map(|read| {
        let written = writer.get_value(read.number())?;
        let namesake = writer.get_value_by_name(read.name())?;
        (namesake.number() != read.number()).then(|| {
            let (read, written) = (quote(read.name()), quote(written.name()));
            Finding::new(
                "ENUM_RENUMBERED",
                format!("the reader takes the writer's {written} for {read}"),
                "keep the number of each value, and give new values new numbers",
            )
        })
    })
}

/// A message such as `confluent.type.Decimal` explains itself, as text does.
fn logical_type(reader: &FieldDescriptor, writer: &FieldDescriptor) -> Option<Finding> {
    let is_text = |it: &FieldDescriptor| matches!(it.kind(), Kind::String | Kind::Message(_));
    let (read, written) = (meaning(reader), meaning(writer));
    Meaning::change(
        read.as_ref(),
        written.as_ref(),
        is_text(reader) && is_text(writer),
    )
}

/// Confluent's converter writes the attributes of a type into the option `confluent.field_meta`.
fn meaning(field: &FieldDescriptor) -> Option<Meaning> {
    field.field_descriptor_proto().options.as_ref()?;
    let options = field.options();
    let (_, meta) = (options.extensions()).find(|it| it.0.full_name() == "confluent.field_meta")?;
    let params = meta.as_message()?.get_field_by_name("params")?;
    let param = |key: &str| {
        let value = params.as_map()?.get(&MapKey::String(key.to_owned()))?;
        value.as_str().map(str::to_owned)
    };
    match param("logicalType").or_else(|| param("scale").map(|_| "decimal".to_owned())) {
        Some(name) => Some(Meaning::new(&name, param)),
        None => Meaning::of_connect(&param("connect.name")?, param),
    }
}

/// The reader fills in its own default where the writer has left a field at its one.
fn default(reader: &FieldDescriptor, writer: &FieldDescriptor) -> Option<Finding> {
    let text = |field: &FieldDescriptor| {
        let is_scalar = !field.is_list() && field.kind().as_message().is_none();
        Some(match is_scalar.then(|| field.default_value())? {
            Value::Bool(it) => u8::from(it).to_string(),
            Value::I32(it) | Value::EnumNumber(it) => it.to_string(),
            Value::I64(it) => it.to_string(),
            Value::U32(it) => it.to_string(),
            Value::U64(it) => it.to_string(),
            Value::F32(it) => it.to_string(),
            Value::F64(it) => it.to_string(),
            Value::String(it) => format!("\"{}\"", it.as_bytes().escape_ascii()),
            Value::Bytes(it) => format!("\"{}\"", it.escape_ascii()),
            _ => return None,
        })
    };
    let (read, written) = (text(reader)?, text(writer)?);
    (read != written).then(|| {
        let (read, written) = (quote(&read), quote(&written));
        Finding::new(
            "FIELD_DEFAULT_CHANGED",
            format!(
                "a field that is not set is {written} for the writer, but {read} for the reader"
            ),
            "keep the default, which for an enum is its first value",
        )
    })
}
