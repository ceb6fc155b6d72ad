//! The placeholders for TOAST values that an update has not changed. The source writes them, and the
//! sink keeps the stored value where it finds one.

use connect::data::{Decimal, Logical};
use connect::{Bytes, Schema, Str, Struct, Type, Value};
use md5::{Digest, Md5};

pub(crate) const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// The parameter of a column's schema that has `unavailable.value.placeholder`, if that is not the default.
pub(crate) const PARAMETER: &str = "__ottla.placeholder";

/// The placeholder of a column. A type with a fixed size has none. Where Debezium has none either, its rule
/// for arrays of integers is extended, because a null would overwrite the stored value.
pub(crate) fn placeholder(schema: &Schema) -> Option<Value> {
    match schema.parameter(PARAMETER) {
        Some(text) => of_text(schema, &text.into()),
        None => of_text(schema, &Str::from_static(PLACEHOLDER)),
    }
}

fn of_text(schema: &Schema, text: &Str) -> Option<Value> {
    let octets = text.strip_prefix("hex:");
    // A last digit without a partner is left out.
    let octets = octets.map(|it| &it.as_bytes()[..it.len() / 2 * 2]);
    let octets = octets.and_then(|it| base16ct::mixed::decode_vec(it).ok());
    let bytes = Bytes::from(octets.unwrap_or_else(|| text.as_bytes().to_vec()));
    let name = schema.name.as_deref().unwrap_or_default();
    Some(match &schema.kind {
        Type::String if name == "io.debezium.data.Uuid" => uuid(&bytes).into(),
        Type::String => text.clone().into(),
        Type::Map(..) => Value::map([(text.clone().into(), text.clone().into())]),
        Type::Bytes if schema.logical() == Some(Logical::Decimal) => {
            let scale = schema.parameter("scale")?.parse().ok()?;
            Decimal {
                unscaled: bytes,
                scale,
            }
            .into()
        }
        Type::Bytes => bytes.into(),
        Type::Struct(fields)
            if name == "io.debezium.data.VariableScaleDecimal" && fields.len() == 2 =>
        {
            Struct::new(schema.clone(), [Value::Int32(0), bytes.into()]).into()
        }
        Type::Array(element) => match of_text(element, text) {
            Some(only) => Value::array([only]),
            None => Value::array(bytes.iter().map(|byte| number(element, *byte))),
        },
        _ => return None,
    })
}

/// The UUID of version 3 that Java derives from bytes.
fn uuid(bytes: &[u8]) -> String {
    let mut hash = Md5::digest(bytes);
    (hash[6], hash[8]) = (hash[6] & 0x0f | 0x30, hash[8] & 0x3f | 0x80);
    let mut text = base16ct::lower::encode_string(&hash);
    for position in [20, 16, 12, 8] {
        text.insert(position, '-');
    }
    text
}

fn number(schema: &Schema, byte: u8) -> Value {
    match &schema.kind {
        _ if schema.logical() == Some(Logical::Date) => Value::Date(byte.into()),
        _ if schema.logical() == Some(Logical::Time) => Value::Time(byte.into()),
        _ if schema.logical() == Some(Logical::Timestamp) => Value::Timestamp(byte.into()),
        Type::Boolean => Value::Boolean(byte & 1 == 1),
        Type::Int16 => Value::Int16(byte.into()),
        Type::Int32 => Value::Int32(byte.into()),
        Type::Int64 => Value::Int64(byte.into()),
        Type::Float32 => Value::Float32(byte.into()),
        Type::Float64 => Value::Float64(byte.into()),
        Type::Struct(fields) => {
            let values = Vec::from_iter(fields.iter().map(|it| number(&it.schema, byte)));
            Struct::new(schema.clone(), values).into()
        }
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_uuid_is_that_of_debezium() {
        assert_eq!(
            uuid(PLACEHOLDER.as_bytes()),
            "b68a35a7-17ad-35b3-af2a-ae46edb4545a"
        );
    }
}
