//! Debezium's mapping of PostgreSQL's types to schemas. Any other type is a string.

use connect::data::SchemaBuilder;
use connect::{Bytes, Schema, Str, Type, Value};

use super::catalog::{self, Types};
use super::format::Format;

/// The settings that choose among the mappings of a type.
pub(super) struct Modes {
    pub decimals: String,
    pub times: String,
    pub binary: String,
    pub hstore_is_map: bool,
    pub interval_is_text: bool,
    /// The decimals of the database's currency.
    pub money_digits: u8,
}

/// The schema of a column, and how to read its text.
pub(super) struct Mapping {
    pub schema: Schema,
    pub format: Format,
}

impl Mapping {
    /// The mapping of a column that can be null.
    pub fn new(types: &Types, oid: u32, modifier: i32, modes: &Modes) -> Mapping {
        let (format, schema) = match types.get(&oid) {
            Some(catalog::Type::Base(name)) => base(name, modifier, modes),
            Some(catalog::Type::Domain(oid, modifier)) => {
                return Mapping::new(types, *oid, *modifier, modes);
            }
            Some(catalog::Type::Enum(labels)) => (
                Format::Text,
                named(Type::String, "data.Enum").parameter("allowed", labels),
            ),
            Some(catalog::Type::Array(oid)) => {
                let element = Mapping::new(types, *oid, modifier, modes);
                let schema = Schema::builder(Type::Array(element.schema.clone()));
                (Format::Array(Box::new(element)), schema)
            }
            Some(catalog::Type::Other) | None => (Format::Text, Schema::builder(Type::String)),
        };
        Mapping {
            schema: schema.optional(true).build(),
            format,
        }
    }

    /// Makes the column required. Only such a column gets a default, because converters write the default for a null.
    pub fn require(&mut self, default_sql: Option<&str>) {
        let default = default_sql
            .and_then(|sql| self.default(sql))
            .unwrap_or_default();
        self.schema = self
            .schema
            .to_builder()
            .optional(false)
            .default(default)
            .build();
    }

    pub fn add_parameter(&mut self, name: &'static str, value: impl Into<Str>) {
        self.schema = self.schema.to_builder().parameter(name, value).build();
    }

    /// `None` if the schema cannot hold the value. Strings become slices of `frame`, which contains `text`.
    pub fn parse(&self, frame: &Bytes, text: &[u8]) -> Option<Value> {
        match self.format {
            Format::Text => Str::from_utf8(frame.slice_ref(text))
                .ok()
                .map(Value::String),
            _ => self.format.parse(&self.schema, str::from_utf8(text).ok()?),
        }
    }

    /// The stand-in for a column that the old row of a change lacks. It is a value of the column's type.
    pub fn fallback(&self) -> Value {
        if self.schema.optional || !self.schema.default.is_null() {
            return self.schema.default.clone();
        }
        if let Some(labels) = self.schema.parameter("allowed") {
            let labels = labels.replace("\\,", "\0");
            return labels
                .split(',')
                .next()
                .unwrap_or_default()
                .replace('\0', ",")
                .into();
        }
        match self.format {
            Format::IsoTimestamp { .. } => Str::from_static("1970-01-01T00:00:00Z").into(),
            _ => self.zero().unwrap_or_default(),
        }
    }

    /// A constant keeps its value. As in Debezium, a zero stands for any other expression.
    fn default(&self, sql: &str) -> Option<Value> {
        if matches!(
            self.schema.kind,
            Type::Array(_) | Type::Map(..) | Type::Struct(_)
        ) {
            return None;
        }
        let quoted = sql
            .strip_prefix('\'')
            .and_then(|it| Some(it.rsplit_once("'::")?.0));
        // The constant of a money column is often a number with a cast.
        let format = match &self.format {
            Format::Money { number, .. } if !sql.contains('$') => number,
            format => format,
        };
        match quoted.filter(|it| !it.replace("''", "").contains('\'')) {
            Some(text) => format.parse(&self.schema, &text.replace("''", "'")),
            None if matches!(sql, "true" | "false") || sql.parse::<f64>().is_ok() => {
                format.parse(&self.schema, sql)
            }
            None => self.zero(),
        }
    }

    fn zero(&self) -> Option<Value> {
        let text = match (&self.format, self.schema.name.as_deref()) {
            (_, Some("io.debezium.data.Uuid")) => "00000000-0000-0000-0000-000000000000",
            (Format::HstoreJson | Format::HstoreMap, _) => "",
            (Format::Array(_), _) | (_, Some("io.debezium.data.Json")) => "{}",
            (Format::Text, _) => "",
            (Format::Bytes | Format::Base64 | Format::Base64Url | Format::Hex, _) => "\\x",
            (Format::Date | Format::IsoDate, _) => "1970-01-01",
            (Format::Timestamp { .. } | Format::IsoTimestamp { .. }, _) => "1970-01-01 00:00:00",
            (Format::IsoTime, _) => "00:00:00",
            (Format::ZonedTime, _) => "00:00:00+00",
            (Format::Interval | Format::IsoInterval, _) => "PT0S",
            (Format::Point, _) => "(0,0)",
            _ => "0",
        };
        self.format.parse(&self.schema, text)
    }
}

/// The precision of a `numeric` is in the upper half of its modifier, and the scale in the lowest 11 bits, with a sign.
pub(super) fn precision_and_scale(modifier: i32) -> Option<(i32, i32)> {
    (modifier >= 0).then(|| ((modifier - 4) >> 16, (modifier - 4) << 21 >> 21))
}

fn base(name: &str, modifier: i32, modes: &Modes) -> (Format, SchemaBuilder) {
    let plain = Schema::builder;
    match name {
        "bool" => (Format::Boolean, plain(Type::Boolean)),
        "bit" | "varbit" if modifier == 1 => (Format::Boolean, plain(Type::Boolean)),
        "bit" | "varbit" => {
            let length = if modifier < 0 { i32::MAX } else { modifier };
            (
                Format::Bits {
                    is_varying: name == "varbit" || modifier < 0,
                },
                named(Type::Bytes, "data.Bits").parameter("length", length.to_string()),
            )
        }
        "int2" => (Format::Int16, plain(Type::Int16)),
        "int4" => (Format::Int32, plain(Type::Int32)),
        "int8" | "oid" => (Format::Int64, plain(Type::Int64)),
        "float4" => (Format::Float32, plain(Type::Float32)),
        "float8" => (Format::Float64, plain(Type::Float64)),
        "numeric" => {
            let (precision, scale) = precision_and_scale(modifier).unzip();
            number(&modes.decimals, precision, scale)
        }
        "money" => {
            let (format, schema) = number(&modes.decimals, None, Some(modes.money_digits.into()));
            let (digits, number) = (modes.money_digits.into(), Box::new(format));
            (Format::Money { digits, number }, schema)
        }
        "bytea" => match &*modes.binary {
            "base64" => (Format::Base64, plain(Type::String)),
            "base64-url-safe" => (Format::Base64Url, plain(Type::String)),
            "hex" => (Format::Hex, plain(Type::String)),
            _ => (Format::Bytes, plain(Type::Bytes)),
        },
        "date" | "time" | "timestamp" => temporal(name, modifier, &modes.times),
        "timetz" => (Format::ZonedTime, named(Type::String, "time.ZonedTime")),
        "timestamptz" => {
            let digits = modifier.try_into().unwrap_or(6);
            (
                Format::IsoTimestamp { digits },
                named(Type::String, "time.ZonedTimestamp"),
            )
        }
        "interval" if modes.interval_is_text => {
            (Format::IsoInterval, named(Type::String, "time.Interval"))
        }
        "interval" => (Format::Interval, named(Type::Int64, "time.MicroDuration")),
        // Unlike jsonb, it keeps its spaces, the order of its keys, and \u0000.
        "json" => (
            Format::Text,
            named(Type::String, "data.Json").parameter("__ottla.type", "json"),
        ),
        "jsonb" => (Format::Text, named(Type::String, "data.Json")),
        "hstore" if modes.hstore_is_map => {
            let map = Type::Map(Schema::of(Type::String), Schema::optional(Type::String));
            (Format::HstoreMap, plain(map))
        }
        "hstore" => (Format::HstoreJson, named(Type::String, "data.Json")),
        "uuid" => (Format::Text, named(Type::String, "data.Uuid")),
        "xml" => (Format::Text, named(Type::String, "data.Xml")),
        "ltree" => (Format::Text, named(Type::String, "data.Ltree")),
        "tsvector" => (Format::Text, named(Type::String, "data.Tsvector")),
        "point" => {
            let fields = Schema::structure([
                ("x", Schema::of(Type::Float64)),
                ("y", Schema::of(Type::Float64)),
                ("wkb", Schema::optional(Type::Bytes)),
                ("srid", Schema::optional(Type::Int32)),
            ]);
            (
                Format::Point,
                named(fields.kind, "data.geometry.Point").doc("Geometry (POINT)"),
            )
        }
        _ => (Format::Text, plain(Type::String)),
    }
}

fn temporal(name: &str, modifier: i32, mode: &str) -> (Format, SchemaBuilder) {
    let has_millis = (0..=3).contains(&modifier);
    let (milli, micro, nano) = (1_000_000, 1000, 1);
    let time = |unit_ns| Format::Time { unit_ns };
    let timestamp = |unit_ns| Format::Timestamp { unit_ns };
    match (name, mode) {
        ("date", "connect") => (Format::Date, Schema::date()),
        ("date", "isostring") => (Format::IsoDate, named(Type::String, "time.IsoDate")),
        ("date", _) => (Format::Date, named(Type::Int32, "time.Date")),
        ("time", "connect") => (time(milli), Schema::time()),
        ("time", "isostring") => (Format::IsoTime, named(Type::String, "time.IsoTime")),
        ("time", "nanoseconds") => (time(nano), named(Type::Int64, "time.NanoTime")),
        ("time", "adaptive") if has_millis => (time(milli), named(Type::Int32, "time.Time")),
        ("time", _) => (time(micro), named(Type::Int64, "time.MicroTime")),
        (_, "connect") => (timestamp(milli), Schema::timestamp()),
        (_, "isostring") => (
            Format::IsoTimestamp { digits: 0 },
            named(Type::String, "time.IsoTimestamp"),
        ),
        (_, "nanoseconds") => (timestamp(nano), named(Type::Int64, "time.NanoTimestamp")),
        _ if has_millis && mode != "microseconds" => {
            (timestamp(milli), named(Type::Int64, "time.Timestamp"))
        }
        _ => (timestamp(micro), named(Type::Int64, "time.MicroTimestamp")),
    }
}

fn number(decimals: &str, precision: Option<i32>, scale: Option<i32>) -> (Format, SchemaBuilder) {
    match (decimals, scale) {
        ("double", _) => (Format::Float64, Schema::builder(Type::Float64)),
        ("string", _) => (Format::Text, Schema::builder(Type::String)),
        (_, Some(scale)) => {
            let mut schema = Schema::decimal(scale);
            if let Some(precision) = precision {
                schema = schema.parameter("connect.decimal.precision", precision.to_string());
            }
            (Format::Decimal { scale }, schema)
        }
        (_, None) => {
            let fields = Schema::structure([
                ("scale", Schema::of(Type::Int32)),
                ("value", Schema::of(Type::Bytes)),
            ]);
            (
                Format::VariableDecimal,
                named(fields.kind, "data.VariableScaleDecimal").doc("Variable scaled decimal"),
            )
        }
    }
}

fn named(kind: Type, name: &str) -> SchemaBuilder {
    Schema::builder(kind)
        .name(format!("io.debezium.{name}"))
        .version(1)
}
