//! Finds where a field parses, but gives the reader another value than the writer meant.

use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MapKey, Value};

use super::repairs;
use crate::compatibility::Finding;
use crate::error::quote;
use crate::meaning::{Meaning, bytes_read_as_text};

/// The two fields have one number, and types that read each other's bytes.
pub(super) fn change(reader: &FieldDescriptor, writer: &FieldDescriptor) -> Option<Finding> {
    let of_kinds = match (reader.kind(), writer.kind()) {
        (Kind::Enum(read), Kind::Enum(written)) => symbols(&read, &written),
        (Kind::Message(read), Kind::Message(written)) if reader.is_map() && writer.is_map() => {
            let mut entry = read.fields().zip(written.fields());
            entry.find_map(|(read, written)| change(&read, &written))
        }
        (Kind::String, Kind::Bytes) => Some(bytes_read_as_text()),
        _ => None,
    };
    of_kinds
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

/// The two fields have one name and two numbers, so the reader's is a new field. That is meant only if it has another
/// type or one of the numbers is reserved, and it must not take the number of a third field.
pub(super) fn renumbered(
    reader: &FieldDescriptor,
    writer: &FieldDescriptor,
    has_same_type: bool,
) -> Option<Finding> {
    let reserves = |own: &FieldDescriptor, other: &FieldDescriptor| {
        let message = own.parent_message();
        (message.reserved_ranges()).any(|it| it.contains(&other.number()))
    };
    let name = quote(repairs::name(reader));
    let reason = match writer.parent_message().get_field(reader.number()) {
        Some(other) => {
            let other = quote(repairs::name(&other));
            format!("the reader's {name} gets the values of the writer's {other}")
        }
        None if has_same_type && !reserves(reader, writer) && !reserves(writer, reader) => {
            let (read, written) = (reader.number(), writer.number());
            format!(
                "the reader looks for {name} in the field {read}, but the writer puts it into {written}"
            )
        }
        None => return None,
    };
    let remedy = "keep the number of each field, give new fields new numbers, and reserve those of removed fields";
    Some(Finding::new("FIELD_RENUMBERED", reason, remedy))
}

fn symbols(reader: &EnumDescriptor, writer: &EnumDescriptor) -> Option<Finding> {
    let reserves =
        |list: &EnumDescriptor, number| list.reserved_ranges().any(|it| it.contains(&number));
    reader.values().find_map(|read| {
        let namesake = writer.get_value_by_name(read.name())?;
        let (to, from) = (read.number(), namesake.number());
        if to == from {
            return None;
        }
        let name = quote(read.name());
        let reason = match writer.get_value(to) {
            Some(written) => format!("the reader takes the writer's {} for {name}", quote(written.name())),
            None if reserves(reader, from) || reserves(writer, to) => return None,
            None => format!("{name} is {from} for the writer, but {to} for the reader"),
        };
        let remedy = "keep the number of each value, give new values new numbers, and reserve those of removed values";
        Some(Finding::new("ENUM_RENUMBERED", reason, remedy))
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
