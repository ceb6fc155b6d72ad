//! `--filter`: a jq expression that selects records by the fields of their JSON form.
//!
//! A record on which the expression fails is left out and counted: `fromjson` fails if a value is not JSON, and a topic may
//! have records of many kinds.

use client::ConsumerRecord;
use jaq_core::data::JustLut;
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::{Compiler, Ctx, ValT as _, Vars, unwrap_valr};
use jaq_json::{Val, read};

use super::PrintedRecord;
use super::schemas::Fields;

pub(crate) const HELP: &str = "\
Filters (--filter) are jq expressions over the fields of a record in JSON:
  .key == \"customer-7\"                   .offset % 100 == 0
  .value | contains(\"error\")             .value | fromjson | .amount > 100
  .headers | any(.key == \"trace-id\")     .timestamp > \"2026-01-31T12\"";

pub(super) struct Filter {
    compiled: jaq_core::Filter<JustLut<Val>>,
    /// Number of records on which it failed, and the first error.
    failed: Option<(u64, String)>,
    /// Whether it has failed on a record with a schema.
    has_failed_on_decoded: bool,
}

impl Filter {
    pub(super) fn parse(text: &str) -> Result<Filter, String> {
        let definitions = jaq_core::defs()
            .chain(jaq_std::defs())
            .chain(jaq_json::defs());
        let functions = jaq_core::funs()
            .chain(jaq_std::funs())
            .chain(jaq_json::funs());
        let arena = Arena::default();
        let program = File {
            code: text,
            path: (),
        };
        let modules = Loader::new(definitions)
            .load(&arena, program)
            .map_err(|errors| {
                let errors = errors.into_iter().map(|(_, error)| cannot_load(&error));
                wrong(text, errors)
            })?;
        let compiled = Compiler::default()
            .with_funs(functions)
            .compile(modules)
            .map_err(|errors| {
                let errors = errors.into_iter().flat_map(|(_, errors)| errors);
                let errors =
                    errors.map(|(name, what)| format!("there is no {} `{name}`", what.as_str()));
                wrong(text, errors)
            })?;
        Ok(Filter {
            compiled,
            failed: None,
            has_failed_on_decoded: false,
        })
    }

    /// Whether the expression selects a record: its first result is neither false nor null.
    pub(super) fn selects(&mut self, record: &ConsumerRecord, fields: Option<&Fields>) -> bool {
        let bytes = serde_json::to_vec(&PrintedRecord::new(record, None).with(fields))
            .expect("a record can be written as JSON");
        let value = read::parse_single(&bytes).expect("serde_json writes valid JSON");
        let context = Ctx::<JustLut<Val>>::new(&self.compiled.lut, Vars::new([]));
        let first = self
            .compiled
            .id
            .run((context, value))
            .map(unwrap_valr)
            .next();
        match first {
            None => false,
            Some(Ok(value)) => value.as_bool(),
            Some(Err(error)) => {
                let (count, _) = self.failed.get_or_insert_with(|| (0, error.to_string()));
                *count += 1;
                self.has_failed_on_decoded |= fields.is_some();
                false
            }
        }
    }

    /// A message about the records on which the expression failed.
    pub(super) fn warning(&self) -> Option<String> {
        let (count, first) = self.failed.as_ref()?;
        let next = match self.has_failed_on_decoded {
            true => "for a field of a value with a schema, write `.decoded.value.FIELD`",
            false => {
                "keys and values are text; for a field of a JSON value, write `.value | fromjson | .FIELD`"
            }
        };
        Some(admin::output::lines!(
            "the filter failed on {} and left them out; the first error: {first}\nnext: {next}",
            admin::output::counted(*count as usize, "record")
        ))
    }
}

fn wrong(text: &str, errors: impl Iterator<Item = String>) -> String {
    let errors: Vec<String> = errors.collect();
    format!("--filter '{text}': {}", errors.join("; "))
}

fn cannot_load(error: &load::Error<&str>) -> String {
    let expected = |what: &str, found: &str| match found {
        "" => format!("{what} is missing at the end"),
        found => format!("{what} is missing before `{found}`"),
    };
    let all: Vec<String> = match error {
        load::Error::Io(errors) => errors.iter().map(|(_, error)| error.clone()).collect(),
        load::Error::Lex(errors) => errors
            .iter()
            .map(|(what, found)| expected(what.as_str(), found))
            .collect(),
        load::Error::Parse(errors) => errors
            .iter()
            .map(|(what, found)| expected(what.as_str(), found))
            .collect(),
    };
    all.join("; ")
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use client::TopicPartition;
    use records::TimestampType;
    use types::{LeaderEpoch, Offset, TimestampMs};

    use super::*;

    fn record(offset: i64, key: &str, value: &str) -> ConsumerRecord {
        ConsumerRecord {
            at: TopicPartition::new("orders", 0),
            offset: Offset(offset),
            leader_epoch: LeaderEpoch(0),
            timestamp: TimestampMs(1_000),
            timestamp_type: TimestampType::CreateTime,
            key: Some(Bytes::from(key.to_owned())),
            value: Some(Bytes::from(value.to_owned())),
            headers: Vec::new(),
        }
    }

    #[test]
    fn records_are_selected() {
        let records = [
            record(0, "a", r#"{"amount": 5}"#),
            record(1, "b", "no JSON"),
            record(2, "a", r#"{"amount": 500}"#),
        ];
        let chosen = |text: &str| {
            let mut filter = Filter::parse(text).unwrap();
            let offsets = records.iter().filter(|record| filter.selects(record, None));
            let offsets: Vec<i64> = offsets.map(|record| record.offset.0).collect();
            (offsets, filter.warning().is_some())
        };
        assert_eq!(chosen(r#".key == "a""#), (vec![0, 2], false));
        assert_eq!(chosen(".offset > 0"), (vec![1, 2], false));
        assert_eq!(chosen(r#".value | contains("JSON")"#), (vec![1], false));
        assert_eq!(chosen(".value | fromjson | .amount > 100"), (vec![2], true));
        assert_eq!(
            chosen(".value | fromjson? | .amount > 1"),
            (vec![0, 2], false)
        );
        assert_eq!(chosen(".headers | any(.key == \"x\")"), (vec![], false));
        assert_eq!(
            chosen(r#".timestamp > "1970-01-01T00:00:00.5""#),
            (vec![0, 1, 2], false)
        );
        assert_eq!(chosen("empty"), (vec![], false));
    }

    #[test]
    fn invalid_expressions_are_refused() {
        for (text, message) in [
            (".value | nosuch", "there is no filter `nosuch`"),
            ("(.key", "is missing at the end"),
            (".key ==", "is missing"),
            ("$x", "there is no variable `$x`"),
        ] {
            let error = Filter::parse(text).err().unwrap();
            assert!(error.contains(message) && error.contains(text), "{error}");
        }
    }
}
