//! A configuration key: type, default, valid values, and status in Ottla. Also parses values.
//!
//! Parsing and error messages are the same as in Kafka's `ConfigDef`.

use std::fmt;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Boolean,
    String,
    Int,
    Short,
    Long,
    Double,
    /// Texts separated by commas.
    List,
    /// The name of a Java class.
    Class,
    /// Text that is never shown.
    Password,
}

impl Kind {
    #[must_use]
    pub const fn number(self) -> i8 {
        match self {
            Kind::Boolean => 1,
            Kind::String => 2,
            Kind::Int => 3,
            Kind::Short => 4,
            Kind::Long => 5,
            Kind::Double => 6,
            Kind::List => 7,
            Kind::Class => 8,
            Kind::Password => 9,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Boolean => "BOOLEAN",
            Kind::String => "STRING",
            Kind::Int => "INT",
            Kind::Short => "SHORT",
            Kind::Long => "LONG",
            Kind::Double => "DOUBLE",
            Kind::List => "LIST",
            Kind::Class => "CLASS",
            Kind::Password => "PASSWORD",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Valid {
    Any,
    /// A number of at least this value.
    AtLeast(i64),
    /// A number in this range, including both ends.
    Between(i64, i64),
    /// As `Between`, or equal to the third number.
    BetweenOr(i64, i64, i64),
    /// A fraction in this range, including both ends. The texts are those of the error messages.
    Fraction(&'static str, &'static str),
    OneOf(&'static [&'static str]),
    /// One of these, in upper or lower case.
    OneOfIgnoringCase(&'static [&'static str]),
    ListOf(&'static [&'static str]),
    NonEmpty,
    /// `*`, or a list of `partition:broker`.
    ThrottledReplicas,
    /// `earliest`, `latest` or `by_duration:` and an ISO 8601 duration.
    OffsetReset,
}

impl fmt::Display for Valid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Valid::Any => Ok(()),
            Valid::AtLeast(min) => write!(f, "[{min},...]"),
            Valid::Between(min, max) => write!(f, "[{min},...,{max}]"),
            Valid::BetweenOr(min, max, or) => write!(f, "[{min},...,{max}] or {or}"),
            Valid::Fraction(min, max) => write!(f, "[{min},...,{max}]"),
            Valid::OneOf(these) | Valid::ListOf(these) => write!(f, "[{}]", these.join(", ")),
            Valid::OneOfIgnoringCase(these) => {
                write!(f, "(case insensitive) [{}]", these.join(", "))
            }
            Valid::NonEmpty => f.write_str("non-empty string"),
            Valid::ThrottledReplicas => {
                f.write_str("[partitionId]:[brokerId],[partitionId]:[brokerId],...")
            }
            Valid::OffsetReset => f.write_str("[latest, earliest, by_duration:PnDTnHnMn.nS]"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// When a key can be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Update {
    /// Only when the broker starts.
    ReadOnly,
    /// At runtime, for one broker.
    PerBroker,
    /// At runtime, for one broker or for all.
    ClusterWide,
}

/// How far Ottla supports a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    /// Works as in Kafka.
    Implemented,
    /// Works, except for what the text describes.
    Partly(&'static str),
    /// Is accepted and ignored. The text says why.
    NoEffect(&'static str),
    /// Only the default is accepted. The text says why.
    Refused(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigKey {
    pub name: &'static str,
    pub kind: Kind,
    /// `None` if there is no default.
    pub default: Option<&'static str>,
    /// Whether a broker cannot start without this key.
    pub is_required: bool,
    pub valid: Valid,
    pub importance: Importance,
    pub update: Update,
    /// Whether DescribeConfigs lists the key if it is not set.
    pub is_listed: bool,
    pub doc: &'static str,
    pub status: Status,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Boolean(bool),
    /// For [`Kind::Int`], [`Kind::Short`] and [`Kind::Long`].
    Integer(i64),
    Double(f64),
    List(Vec<String>),
    /// For [`Kind::String`], [`Kind::Class`] and [`Kind::Password`].
    Text(String),
}

impl ConfigKey {
    /// Whether the value must never be shown.
    #[must_use]
    pub const fn is_sensitive(&self) -> bool {
        matches!(self.kind, Kind::Password)
    }

    /// Parses a value and checks whether it is valid.
    ///
    /// # Errors
    /// Kafka's error message.
    pub fn parse(&self, text: &str) -> Result<Value, String> {
        let value = self.parse_type(text)?;
        self.check_range(&value)?;
        Ok(value)
    }

    fn parse_type(&self, text: &str) -> Result<Value, String> {
        let wrong = |why: &str| {
            let shown = if self.is_sensitive() {
                "[hidden]"
            } else {
                text
            };
            Err(format!(
                "Invalid value {shown} for configuration {}: {why}",
                self.name
            ))
        };
        let trimmed = text.trim();
        let integer = |min: i64, max: i64| match trimmed.parse::<i64>() {
            Ok(number) if (min..=max).contains(&number) => Ok(Value::Integer(number)),
            _ => wrong(&format!("Not a number of type {}", self.kind)),
        };
        match self.kind {
            Kind::Boolean if trimmed.eq_ignore_ascii_case("true") => Ok(Value::Boolean(true)),
            Kind::Boolean if trimmed.eq_ignore_ascii_case("false") => Ok(Value::Boolean(false)),
            Kind::Boolean => wrong("Expected value to be either true or false"),
            Kind::Short => integer(i64::from(i16::MIN), i64::from(i16::MAX)),
            Kind::Int => integer(i64::from(i32::MIN), i64::from(i32::MAX)),
            Kind::Long => integer(i64::MIN, i64::MAX),
            Kind::Double => match trimmed.parse::<f64>() {
                Ok(number) => Ok(Value::Double(number)),
                Err(_) => wrong("Not a number of type DOUBLE"),
            },
            Kind::List if trimmed.is_empty() => Ok(Value::List(Vec::new())),
            Kind::List => Ok(Value::List(
                trimmed
                    .split(',')
                    .map(|part| part.trim().to_owned())
                    .collect(),
            )),
            Kind::String | Kind::Class | Kind::Password => Ok(Value::Text(trimmed.to_owned())),
        }
    }

    fn check_range(&self, value: &Value) -> Result<(), String> {
        let name = self.name;
        let wrong = |shown: &dyn fmt::Display, why: &str| {
            Err(format!(
                "Invalid value {shown} for configuration {name}: {why}"
            ))
        };
        match (self.valid, value) {
            (Valid::AtLeast(min), Value::Integer(n)) if *n < min => {
                wrong(n, &format!("Value must be at least {min}"))
            }
            (Valid::AtLeast(min), Value::Double(n)) if n.is_nan() || *n < min as f64 => {
                wrong(&Shown(*n), &format!("Value must be at least {min}"))
            }
            (Valid::Between(min, _), Value::Integer(n)) if *n < min => {
                wrong(n, &format!("Value must be at least {min}"))
            }
            (Valid::Between(_, max), Value::Integer(n)) if *n > max => {
                wrong(n, &format!("Value must be no more than {max}"))
            }
            (Valid::BetweenOr(min, max, or), Value::Integer(n))
                if !(min..=max).contains(n) && *n != or =>
            {
                let why = format!("Value must be between {min} and {max} or equal to {or}");
                wrong(n, &why)
            }
            (Valid::Fraction(min, max), Value::Double(n)) => {
                let bound = |text: &str| text.parse::<f64>().expect("the table has numbers");
                if n.is_nan() || *n < bound(min) {
                    wrong(&Shown(*n), &format!("Value must be at least {min}"))
                } else if *n > bound(max) {
                    wrong(&Shown(*n), &format!("Value must be no more than {max}"))
                } else {
                    Ok(())
                }
            }
            (Valid::OneOf(these), Value::Text(text)) if !these.contains(&text.as_str()) => wrong(
                text,
                &format!("String must be one of: {}", these.join(", ")),
            ),
            (Valid::OneOfIgnoringCase(these), Value::Text(text))
                if !these.iter().any(|this| this.eq_ignore_ascii_case(text)) =>
            {
                let why = format!(
                    "String must be one of (case insensitive): {}",
                    these.join(", ")
                );
                wrong(text, &why)
            }
            (Valid::ListOf(_), Value::List(list)) if list.iter().any(String::is_empty) => {
                Err(format!("Configuration '{name}' values must not be empty."))
            }
            (Valid::ListOf(these), Value::List(list)) => {
                match list.iter().find(|part| !these.contains(&part.as_str())) {
                    Some(part) => wrong(
                        part,
                        &format!("String must be one of: {}", these.join(", ")),
                    ),
                    None => Ok(()),
                }
            }
            (Valid::NonEmpty, Value::Text(text)) if text.is_empty() => {
                wrong(text, "String must be non-empty")
            }
            (Valid::ThrottledReplicas, Value::List(list)) if !are_throttled_replicas(list) => {
                wrong(
                    &format!("[{}]", list.join(", ")),
                    &format!(
                        "{name} must be the literal '*' or a list of replicas in the following format: \
                     [partitionId]:[brokerId],[partitionId]:[brokerId],..."
                    ),
                )
            }
            (Valid::OffsetReset, Value::Text(text)) if !is_offset_reset(text) => wrong(
                text,
                &format!(
                    "Invalid value `{text}` for configuration {name}. The value must be either \
                     'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
                ),
            ),
            _ => Ok(()),
        }
    }
}

/// Formats a floating-point number like Java: `2.0`, not `2`.
struct Shown(f64);

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

fn are_throttled_replicas(list: &[String]) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let is_pair = |part: &String| {
        part.split_once(':')
            .is_some_and(|(left, right)| is_number(left) && is_number(right))
    };
    list.iter().all(is_pair) || matches!(list, [star] if star == "*")
}

fn is_offset_reset(text: &str) -> bool {
    matches!(text, "earliest" | "latest")
        || text
            .strip_prefix("by_duration:")
            .and_then(duration_ms)
            .is_some()
}

/// The length of an ISO 8601 duration such as `P1DT2H3M4.5S`. `None` if the text is not one.
///
/// `jiff` also takes `PT1.5H` and `P1W`, which this setting refuses.
#[must_use]
pub fn duration_ms(text: &str) -> Option<i64> {
    let mut rest = text.strip_prefix('P')?;
    let mut units = "DTHMS";
    let mut seconds: Option<f64> = None;
    while !rest.is_empty() {
        if let Some(time) = rest.strip_prefix('T') {
            if !units.contains('T') || time.is_empty() {
                return None;
            }
            units = "HMS";
            rest = time;
            continue;
        }
        let digits = rest
            .bytes()
            .take_while(|b| b.is_ascii_digit() || *b == b'.')
            .count();
        let (number, unit) = rest.split_at(digits);
        let unit = unit.chars().next()?;
        let place = units.find(unit)?;
        let is_whole = number.bytes().all(|b| b.is_ascii_digit());
        if number.is_empty()
            || !(is_whole || unit == 'S' && number.parse::<f64>().is_ok())
            || (units.contains('T') && unit != 'D')
        {
            return None;
        }
        let unit_seconds = match unit {
            'D' => 86_400.0,
            'H' => 3_600.0,
            'M' => 60.0,
            _ => 1.0,
        };
        *seconds.get_or_insert(0.0) += number.parse::<f64>().ok()? * unit_seconds;
        units = &units[place + 1..];
        rest = &rest[digits + 1..];
    }
    seconds.map(|it| (it * 1000.0) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for good in ["P1D", "PT1H", "PT0.5S", "P1DT2H3M4S", "PT36H"] {
            assert!(duration_ms(good).is_some(), "{good}");
        }
        assert_eq!(duration_ms("P1DT2H3M4.5S"), Some(93_784_500));
        for bad in [
            "", "P", "PT", "1D", "P1H", "P1DT", "PT1D", "PTS", "PT1.5H", "PT1M1H", "P-1D",
        ] {
            assert_eq!(duration_ms(bad), None, "{bad}");
        }
    }

    #[test]
    fn throttled_replicas() {
        let list = |parts: &[&str]| parts.iter().map(|p| (*p).to_owned()).collect::<Vec<_>>();
        assert!(are_throttled_replicas(&list(&[])));
        assert!(are_throttled_replicas(&list(&["*"])));
        assert!(are_throttled_replicas(&list(&["0:1", "12:34"])));
        assert!(!are_throttled_replicas(&list(&["*", "0:1"])));
        assert!(!are_throttled_replicas(&list(&["0:"])));
        assert!(!are_throttled_replicas(&list(&["x"])));
    }
}
