//! Compares a new schema with earlier versions. Each format has its rules in its own module.

use std::fmt;

use crate::limits::Steps;
use crate::schema::Parsed;
use crate::{Level, Policy, Schema, SchemaError, avro, json, protobuf};

/// The findings that are reported for one reader and one writer.
pub(crate) const FINDINGS_MAX: usize = 20;
/// No further version is compared after this many findings.
const REPORT_MAX: usize = 100;
/// The budget of a check has a fixed part, and a part for each byte of the compared schemas.
const STEPS: usize = 5_000_000;
const STEPS_PER_BYTE: usize = 10;
/// See [`Incompatibility::alters_values`].
const ALTERING_RULES: [&str; 9] = [
    "BYTES_READ_AS_TEXT",
    "ENUM_RENUMBERED",
    "FIELD_DEFAULT_CHANGED",
    "FIELD_LABEL_CHANGED",
    "FIELD_RANGE_CHANGED",
    "FIELD_RENUMBERED",
    "FIELD_SCALAR_KIND_CHANGED",
    "LOGICAL_TYPE_CHANGED",
    "NUMBER_ROUNDED",
];

/// Which of two versions reads the records of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The new schema is the reader.
    Backward,
    /// The new schema is the writer.
    Forward,
}

/// One reason why a reader cannot read the records of a writer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// The index of the earlier version in the list that [`check`] got.
    pub earlier: usize,
    pub direction: Direction,
    /// The place in a record, such as `Order.lines[].price`.
    pub path: String,
    /// The name of the rule, such as `TYPE_MISMATCH`.
    pub rule: &'static str,
    pub reason: String,
    pub remedy: String,
    /// A JSON document that the writer accepts and the reader refuses.
    pub example: Option<String>,
}

impl Incompatibility {
    /// Whether the reader can get another value than the writer meant, without an error.
    #[must_use]
    pub fn alters_values(&self) -> bool {
        ALTERING_RULES.contains(&self.rule)
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roles = match self.direction {
            Direction::Backward => "the new schema is the reader",
            Direction::Forward => "the new schema is the writer",
        };
        write!(
            f,
            "{} at {}: {} ({roles}).",
            self.rule, self.path, self.reason
        )?;
        if let Some(example) = &self.example {
            write!(f, " This document breaks: {example}.")?;
        }
        write!(f, " Remedy: {}.", self.remedy)
    }
}

/// Returns why `new` may not follow `earlier`, which lists the oldest version first.
///
/// The findings start with the latest version. An empty list means compatible.
///
/// # Errors
///
/// [`SchemaError::Limit`] if the comparison takes too many steps.
pub fn check(
    level: Level,
    policy: Policy,
    new: &Schema,
    earlier: &[Schema],
) -> Result<Vec<Incompatibility>, SchemaError> {
    let directions: &[Direction] = match level {
        Level::None => &[],
        Level::Backward | Level::BackwardTransitive => &[Direction::Backward],
        Level::Forward | Level::ForwardTransitive => &[Direction::Forward],
        Level::Full | Level::FullTransitive => &[Direction::Backward, Direction::Forward],
    };
    let versions = if level.is_transitive() {
        earlier.len()
    } else {
        1
    };
    let mut steps = Steps::new(STEPS);
    let mut report = Vec::new();
    for (index, old) in earlier.iter().enumerate().rev().take(versions) {
        for &direction in directions {
            let (reader, writer) = match direction {
                Direction::Backward => (new, old),
                Direction::Forward => (old, new),
            };
            steps.grant(STEPS_PER_BYTE * (new.total_bytes() + old.total_bytes()));
            let findings = match compare(reader, writer, policy, &mut steps) {
                Ok(findings) => findings,
                Err(error) if report.is_empty() => return Err(error),
                Err(_) => return Ok(report),
            };
            report.extend(
                findings
                    .into_iter()
                    .take(FINDINGS_MAX)
                    .map(|it| Incompatibility {
                        earlier: index,
                        direction,
                        path: it.path,
                        rule: it.rule,
                        reason: it.reason,
                        remedy: it.remedy,
                        example: it.example,
                    }),
            );
        }
        if report.len() >= REPORT_MAX {
            break;
        }
    }
    Ok(report)
}

fn compare(
    reader: &Schema,
    writer: &Schema,
    policy: Policy,
    steps: &mut Steps,
) -> Result<Vec<Finding>, SchemaError> {
    if reader == writer {
        return Ok(Vec::new());
    }
    Ok(match (reader.parsed(), writer.parsed()) {
        (Parsed::Avro(reader), Parsed::Avro(writer)) => avro::compare(reader, writer, steps)?,
        (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => {
            protobuf::compare(reader, writer, steps)?
        }
        (Parsed::Json(reader), Parsed::Json(writer)) => {
            json::compare(reader, writer, policy, steps)?
        }
        _ => vec![
            Finding::new(
                "SCHEMA_TYPE_CHANGED",
                format!(
                    "the writer is {}, but the reader is {}",
                    writer.format(),
                    reader.format()
                ),
                "keep the format, or use another subject",
            )
            .at("$"),
        ],
    })
}

/// An [`Incompatibility`] before its version and its direction are known.
#[derive(Clone)]
pub(crate) struct Finding {
    pub(crate) path: String,
    pub(crate) rule: &'static str,
    pub(crate) reason: String,
    pub(crate) remedy: String,
    pub(crate) example: Option<String>,
}

impl Finding {
    pub(crate) fn new(
        rule: &'static str,
        reason: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            path: String::new(),
            rule,
            reason: reason.into(),
            remedy: remedy.into(),
            example: None,
        }
    }

    pub(crate) fn at(mut self, path: impl Into<String>) -> Self {
        self.path = path.into();
        self
    }
}
