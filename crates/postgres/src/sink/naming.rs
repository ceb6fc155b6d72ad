//! The names of tables and columns.

use connect::{Error, Result};

use super::OFFSETS_TABLE;
use super::change::Intent;
use super::registry::REGISTRY_TABLE;
use crate::wire::identifier;

/// PostgreSQL cuts longer names, so two of them could name one table or column.
const NAME_BYTES_MAX: usize = 63;
/// The fields of an envelope's `source` that a name can contain.
pub(super) const SOURCE_FIELDS: [&str; 4] = ["schema", "table", "db", "name"];

/// A parsed `table.name.format`. Its dots are found before its placeholders are filled, so a value in a
/// record cannot move them.
pub(super) struct TableFormat(Vec<Vec<Piece>>);

enum Piece {
    Text(char),
    Topic,
    /// A position in [`SOURCE_FIELDS`].
    Source(usize),
}

/// How names from records become names in the database.
pub(super) struct Naming {
    pub format: TableFormat,
    pub default_schema: String,
    /// Whether the dots of a topic separate a schema from a table. Otherwise they become underscores.
    pub splits_topics: bool,
    /// Whether new names keep their capital letters.
    pub quotes: bool,
}

/// It always has its schema, because the search path starts with the system's tables.
pub(super) struct TableName {
    pub quoted: String,
    pub quoted_schema: String,
}

impl TableFormat {
    pub fn parse(mut rest: &str) -> Result<TableFormat, String> {
        let (mut parts, mut pieces) = (Vec::new(), Vec::new());
        let invalid = || {
            "It must be TABLE or SCHEMA.TABLE. Its placeholders are ${topic}, ${source.schema}, ${source.table}, \
             ${source.db} and ${source.name}."
                .to_owned()
        };
        while let Some(letter) = rest.chars().next() {
            if let Some(placeholder) = rest.strip_prefix("${") {
                let (name, after) = placeholder.split_once('}').ok_or_else(invalid)?;
                let field = SOURCE_FIELDS
                    .iter()
                    .position(|it| Some(*it) == name.strip_prefix("source."));
                let piece = field
                    .map(Piece::Source)
                    .or((name == "topic").then_some(Piece::Topic));
                pieces.push(piece.ok_or_else(invalid)?);
                rest = after;
                continue;
            }
            match letter {
                '.' => parts.push(std::mem::take(&mut pieces)),
                _ => pieces.push(Piece::Text(letter)),
            }
            rest = &rest[letter.len_utf8()..];
        }
        parts.push(pieces);
        // JDBC allows the name of the database in front.
        match parts.len() > 3 || parts.iter().any(Vec::is_empty) {
            true => Err(invalid()),
            false => Ok(TableFormat(parts)),
        }
    }

    /// Whether the name comes from the `source` of an envelope.
    pub fn needs_source(&self) -> bool {
        self.0
            .iter()
            .flatten()
            .any(|it| matches!(it, Piece::Source(_)))
    }

    /// Whether all records go to one table.
    pub fn is_fixed(&self) -> bool {
        self.0
            .iter()
            .flatten()
            .all(|it| matches!(it, Piece::Text(_)))
    }
}

impl Naming {
    pub fn table(&self, intent: &Intent<'_>) -> Result<TableName> {
        let mut names = Vec::new();
        for pieces in &self.format.0 {
            let mut name = String::new();
            for piece in pieces {
                match piece {
                    Piece::Text(letter) => name.push(*letter),
                    Piece::Topic => {
                        for letter in intent.topic.chars() {
                            match letter {
                                '.' if self.splits_topics => names.push(std::mem::take(&mut name)),
                                '.' => name.push('_'),
                                _ => name.push(letter),
                            }
                        }
                    }
                    Piece::Source(field) if intent.source[*field].is_empty() => {
                        return Err(Error::bad_record(format_args!(
                            "table.name.format needs source.{} of Debezium's envelope, and the record has none",
                            SOURCE_FIELDS[*field]
                        )));
                    }
                    Piece::Source(field) => name.push_str(intent.source[*field]),
                }
            }
            names.push(name);
        }
        let (schema, table) = match &names[..] {
            [table] => (self.default_schema.clone(), self.new_name(table)?),
            [schema, table] | [_, schema, table] => (self.new_name(schema)?, self.new_name(table)?),
            _ => {
                return Err(Error::bad_record(
                    "the name of the table has too many dots. Change table.name.format",
                ));
            }
        };
        let quoted_schema = identifier(&schema);
        let quoted = format!("{quoted_schema}.{}", identifier(&table));
        if schema.starts_with("pg_")
            || schema == "information_schema"
            || [OFFSETS_TABLE, REGISTRY_TABLE].contains(&table.as_str())
        {
            return Err(Error::bad_record(format_args!(
                "the name {quoted} is reserved"
            )));
        }
        Ok(TableName {
            quoted,
            quoted_schema,
        })
    }

    /// The name of a table or column that the sink creates.
    pub fn new_name(&self, name: &str) -> Result<String> {
        let name = if self.quotes {
            name.to_owned()
        } else {
            folded(name)
        };
        if (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains('\0') {
            return Ok(name);
        }
        Err(Error::bad_record(format_args!(
            "{name:.100?} cannot name a table or column: a name has 1 to {NAME_BYTES_MAX} bytes, and none is zero. \
             Give a table another name with table.name.format or RegexRouter, and a field with ReplaceField"
        )))
    }
}

/// What PostgreSQL makes of a name without quotes.
pub(super) fn folded(name: &str) -> String {
    name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_ascii_lowercase()
}
