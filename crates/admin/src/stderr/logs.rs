//! Keeps each event of a log on one line, whatever the names in it contain.

use std::fmt;
use std::io::Write;

use text::escape;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use crate::output::Escaping;

/// Formats the message and the fields of an event in a log of text.
#[derive(Clone, Copy, Debug)]
pub struct PrintableFields;

impl<'a> FormatFields<'a> for PrintableFields {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'a>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&escape::printable(&text))
    }
}

/// The stream for a log in JSON.
pub fn json_stderr() -> impl Write {
    Escaping::new(super::stderr(), Some(escape::json))
}
