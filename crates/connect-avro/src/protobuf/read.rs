//! Maps a message of Protobuf to a schema of Connect, and its values to Connect's.
//!
//! Each field is optional, because any later version of the message can lack it.

use std::collections::BTreeMap;

use connect_data::{Decimal, Error, Result, Schema, SchemaBuilder, Struct, Type, Value};
use schema::protobuf_messages::reflect::{
    self, DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor,
};
use schema::protobuf_messages::{field_name, value_name};

use super::{BARE, Protobuf};
use crate::JSON_TEXT;
use crate::limits::{Budget, Types};

/// A type of Protobuf, with its schema in Connect.
pub(super) struct Node {
    pub schema: Schema,
    shape: Shape,
}

enum Shape {
    /// The schema's type says all.
    Scalar,
    Enum(EnumDescriptor),
    List(Box<Node>),
    /// A map, or a list of entries.
    Map(Box<[Member; 2]>),
    Struct(Vec<Member>),
    /// A message that stands for its only field.
    Wrapper(Box<Member>),
    /// `Struct`, `Value` and `ListValue`, which contain each other.
    Json,
    Decimal,
    Date,
    Time,
    Timestamp,
}

struct Member {
    field: FieldDescriptor,
    node: Node,
    /// Whether the field is null where a message lacks it. Otherwise it has its default.
    can_be_null: bool,
}

type Params = BTreeMap<String, String>;

pub(super) fn root(codec: Protobuf, message: &MessageDescriptor) -> Result<Node> {
    let mut mapper = Mapper {
        codec,
        types: Types::default(),
        path: Vec::new(),
    };
    let (builder, shape) = mapper.message(message, codec.unwraps_root)?;
    let schema = builder.optional(false).build();
    Ok(Node { schema, shape })
}

struct Mapper {
    codec: Protobuf,
    types: Types,
    /// The messages around the one that is being mapped.
    path: Vec<MessageDescriptor>,
}

impl Mapper {
    fn member(&mut self, field: FieldDescriptor) -> Result<Member> {
        self.types.count(self.path.len())?;
        let is_repeated = field.is_list() || field.is_map();
        let (builder, shape) = match field.kind() {
            Kind::Message(entry) if is_repeated && is_entry(&entry) => self.map(&entry)?,
            kind if is_repeated => {
                let (builder, shape) = self.single(&field, kind)?;
                let schema = builder.optional(true).build();
                let list = Schema::builder(Type::Array(schema.clone()));
                (list, Shape::List(Box::new(Node { schema, shape })))
            }
            kind => self.single(&field, kind)?,
        };
        let schema = builder.optional(true).build();
        let has_default = field.field_descriptor_proto().default_value.is_some();
        Ok(Member {
            can_be_null: field.supports_presence() && !has_default,
            field,
            node: Node { schema, shape },
        })
    }

    fn map(&mut self, entry: &MessageDescriptor) -> Result<(SchemaBuilder, Shape)> {
        let members = self.members(entry)?.try_into().ok();
        let [mut key, value]: [Member; 2] = members.expect("an entry has two fields");
        key.node.schema = key
            .node
            .schema
            .to_builder()
            .optional(key.can_be_null)
            .build();
        let kind = Type::Map(key.node.schema.clone(), value.node.schema.clone());
        Ok((Schema::builder(kind), Shape::Map(Box::new([key, value]))))
    }

    fn single(&mut self, field: &FieldDescriptor, kind: Kind) -> Result<(SchemaBuilder, Shape)> {
        let scalar = |kind| (Schema::builder(kind), Shape::Scalar);
        let (builder, shape) = match kind {
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => scalar(Type::Int32),
            Kind::Uint32 | Kind::Fixed32 | Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                scalar(Type::Int64)
            }
            Kind::Uint64 | Kind::Fixed64 => scalar(Type::Int64),
            Kind::Float => scalar(Type::Float32),
            Kind::Double => scalar(Type::Float64),
            Kind::Bool => scalar(Type::Boolean),
            Kind::String => scalar(Type::String),
            Kind::Bytes => scalar(Type::Bytes),
            Kind::Enum(_) if self.codec.numbers_enums => scalar(Type::Int32),
            Kind::Enum(values) => (Schema::builder(Type::String), Shape::Enum(values)),
            Kind::Message(message) => self.message(&message, self.codec.wraps_nullables)?,
        };
        let builder = annotated(builder, params(&field.options(), "confluent.field_meta"));
        Ok(match shape {
            // The wrapped value must get the width that the option has given.
            Shape::Wrapper(mut member) => {
                member.node.schema = builder.clone().build();
                (builder, Shape::Wrapper(member))
            }
            shape => (builder, shape),
        })
    }

    fn message(
        &mut self,
        message: &MessageDescriptor,
        unwraps: bool,
    ) -> Result<(SchemaBuilder, Shape)> {
        let file = message.parent_file();
        Ok(match message.full_name() {
            "confluent.type.Decimal" => (Schema::decimal(0), Shape::Decimal),
            "google.type.Date" => (Schema::date(), Shape::Date),
            "google.type.TimeOfDay" => (Schema::time(), Shape::Time),
            "google.protobuf.Timestamp" => (Schema::timestamp(), Shape::Timestamp),
            _ if file.name() == "google/protobuf/struct.proto" => {
                (Schema::builder(Type::String).name(JSON_TEXT), Shape::Json)
            }
            name => {
                let params = params(&message.options(), "confluent.message_meta");
                let mut members = self.members(message)?;
                let is_wrapper = params.get("connect.type").is_some_and(|it| it == BARE)
                    || unwraps && file.name() == "google/protobuf/wrappers.proto";
                if is_wrapper && members.len() == 1 {
                    let member = Box::new(members.remove(0));
                    return Ok((member.node.schema.to_builder(), Shape::Wrapper(member)));
                }
                let fields = members
                    .iter()
                    .map(|it| (field_name(&it.field), it.node.schema.clone()));
                let builder = Schema::structure(fields).name(name);
                (annotated(builder, params), Shape::Struct(members))
            }
        })
    }

    fn members(&mut self, message: &MessageDescriptor) -> Result<Vec<Member>> {
        if self.path.contains(message) {
            return Err(Error::bad_record(format_args!(
                "the message {} contains itself, which Connect's schemas cannot",
                message.full_name()
            )));
        }
        self.path.push(message.clone());
        let members = message.fields().map(|it| self.member(it)).collect();
        self.path.pop();
        members
    }
}

fn is_entry(message: &MessageDescriptor) -> bool {
    let names = message.fields().map(|it| field_name(&it).to_owned());
    message.name().ends_with("Entry") && names.eq(["key", "value"])
}

/// The `params` of one of Confluent's options.
fn params(options: &DynamicMessage, name: &str) -> Params {
    let read = || {
        let (_, meta) = options
            .extensions()
            .find(|(it, _)| it.full_name() == name)?;
        let params = meta.as_message()?.get_field_by_name("params")?;
        let entries = params.as_map()?.iter();
        let texts =
            entries.filter_map(|(key, value)| Some((key.as_str()?.into(), value.as_str()?.into())));
        Some(texts.collect())
    };
    read().unwrap_or_default()
}

fn annotated(mut builder: SchemaBuilder, params: Params) -> SchemaBuilder {
    for (key, value) in params {
        match (key.as_str(), value.as_str()) {
            ("connect.type", "int8") if builder.kind == Type::Int32 => builder.kind = Type::Int8,
            ("connect.type", "int16") if builder.kind == Type::Int32 => builder.kind = Type::Int16,
            ("connect.type", _) => {}
            // The names of Connect's logical types would promise other values.
            ("connect.name", name) if name.starts_with("org.apache.kafka.connect.data.") => {}
            ("connect.name", name) => builder.name = Some(name.into()),
            ("connect.version", version) => builder.version = version.parse().ok(),
            ("precision", _) => builder = builder.parameter("connect.decimal.precision", value),
            _ => builder = builder.parameter(key, value),
        }
    }
    builder
}

impl Member {
    fn of(&self, message: &DynamicMessage, budget: &mut Budget) -> Result<Value> {
        if self.can_be_null && !message.has_field(&self.field) {
            return Ok(Value::Null);
        }
        (self.node.value(&message.get_field(&self.field), budget))
            .map_err(|why| why.context(format_args!("field {}", field_name(&self.field))))
    }
}

impl Node {
    fn value(&self, value: &reflect::Value, budget: &mut Budget) -> Result<Value> {
        use reflect::Value as From;
        Ok(match (value, &self.shape) {
            (From::Message(message), _) => self.message(message, budget)?,
            (From::List(items), Shape::List(node)) => {
                let items = items.iter().map(|it| node.value(it, budget));
                Value::array(items.collect::<Result<Vec<_>>>()?)
            }
            (From::List(items), Shape::Map(members)) => {
                let entries = items.iter().filter_map(From::as_message);
                let entries =
                    entries.map(|it| Ok((members[0].of(it, budget)?, members[1].of(it, budget)?)));
                Value::map(entries.collect::<Result<Vec<_>>>()?)
            }
            (From::Map(entries), Shape::Map(members)) => {
                let sorted = BTreeMap::from_iter(entries)
                    .into_iter()
                    .map(|(key, value)| {
                        let key = members[0].node.value(&key.clone().into(), budget)?;
                        Ok((key, members[1].node.value(value, budget)?))
                    });
                Value::map(sorted.collect::<Result<Vec<_>>>()?)
            }
            (From::List(_) | From::Map(_), _) => {
                unreachable!("a repeated field is a list or a map")
            }
            (From::EnumNumber(number), Shape::Enum(values)) => match values.get_value(*number) {
                Some(known) => value_name(&known).into(),
                None => number.to_string().into(),
            },
            (From::EnumNumber(number) | From::I32(number), _) => match self.schema.kind {
                Type::Int8 => Value::Int8(narrow(*number)?),
                Type::Int16 => Value::Int16(narrow(*number)?),
                _ => Value::Int32(*number),
            },
            (From::U32(number), _) => Value::Int64((*number).into()),
            (From::I64(number), _) => Value::Int64(*number),
            (From::U64(number), _) => Value::Int64(narrow(*number)?),
            (From::F32(number), _) => (*number).into(),
            (From::F64(number), _) => (*number).into(),
            (From::Bool(flag), _) => (*flag).into(),
            (From::String(text), _) => text.as_str().into(),
            (From::Bytes(bytes), _) => bytes.clone().into(),
        })
    }

    pub fn message(&self, message: &DynamicMessage, budget: &mut Budget) -> Result<Value> {
        let integer = |number| {
            let value = message.get_field_by_number(number);
            (value.and_then(|it| it.as_i64().or(it.as_i32().map(i64::from)))).unwrap_or(0)
        };
        let invalid =
            || Error::bad_record(format_args!("it is no valid {}", self.schema.type_name()));
        Ok(match &self.shape {
            Shape::Struct(members) => {
                budget.spend(members.len())?;
                let values = members.iter().map(|it| it.of(message, budget));
                Struct::new(self.schema.clone(), values.collect::<Result<Vec<_>>>()?).into()
            }
            Shape::Wrapper(member) => member.of(message, budget)?,
            Shape::Json => {
                let mut json = serde_json::to_value(message).map_err(Error::bad_record)?;
                json.sort_all_objects();
                json.to_string().into()
            }
            Shape::Decimal => {
                let bytes = message.get_field_by_number(1);
                let bytes = bytes
                    .as_ref()
                    .and_then(|it| it.as_bytes())
                    .ok_or_else(invalid)?;
                let number = Decimal::from_bytes(bytes, narrow(integer(3))?);
                number
                    .with_scale(self.schema.scale()?)
                    .unwrap_or(number)
                    .into()
            }
            Shape::Date => {
                let days = text::calendar::checked_days_of(integer(1), integer(2), integer(3));
                Value::Date(narrow(days.ok_or_else(invalid)?)?)
            }
            Shape::Time => {
                let seconds = integer(1) * 3600 + integer(2) * 60 + integer(3);
                let ms = Some(seconds * 1000 + integer(4) / 1_000_000);
                Value::Time(
                    ms.filter(|it| (0..=86_400_000).contains(it))
                        .ok_or_else(invalid)? as i32,
                )
            }
            Shape::Timestamp => {
                let ms = i128::from(integer(1)) * 1000 + i128::from(integer(2) / 1_000_000);
                Value::Timestamp(narrow(ms)?)
            }
            Shape::Scalar | Shape::Enum(_) | Shape::List(_) | Shape::Map(_) => {
                unreachable!("a message has the shape of a message")
            }
        })
    }
}

fn narrow<T: TryInto<U>, U>(number: T) -> Result<U> {
    (number.try_into())
        .map_err(|_| Error::bad_record("the number is too large for its type in Connect"))
}
