//! Creates a table, and changes it to fit its records: their columns, their types and their key.
//!
//! Only the columns of the primary key are `NOT NULL`, so that the source can drop a column or a constraint.

use std::collections::BTreeSet;

use connect::data::Field;
use connect::{Error, Result, Trouble};

use super::change::DELETED;
use super::naming::TableName;
use super::settings::{EVOLUTION, KEY_FIELDS, Options};
use super::table::{OWN_COMMENT, Table};
use super::widening::{self, Retyping};
use super::{define, encode, needs};
use crate::wire::{Connection, Failure, identifier, identifiers, literal};

/// What records need of their table.
pub(super) struct Demand<'a> {
    pub name: &'a TableName,
    /// In the order of a new table.
    pub fields: Vec<&'a Field>,
    /// Positions in `fields`.
    pub key: Vec<usize>,
    pub options: &'a Options,
}

/// One change of a table.
pub(super) enum Step {
    Create(String),
    Alter(String),
    Rekey {
        sql: String,
        from: Vec<String>,
    },
    Retype {
        root: String,
        column: String,
        from: String,
        to: Retyping,
    },
}

#[derive(Default)]
pub(super) struct Evolution {
    /// The table, the column and each type that this task has replaced or tried there. A column never returns to such a
    /// type, because the partitions of a topic can alternate between two schemas.
    left: BTreeSet<(String, String, String)>,
    /// The tables and columns whose type PostgreSQL has refused to change.
    fixed: BTreeSet<(String, String)>,
    /// The tables and the primary keys that this task has replaced. They do not return either.
    old_keys: BTreeSet<(String, Vec<String>)>,
}

impl Evolution {
    /// The next change that `table` needs. `columns` has the column of each field, if it exists.
    pub fn next_step(
        &self,
        demand: &Demand<'_>,
        table: &Table,
        columns: &[Option<&str>],
    ) -> Result<Option<Step>> {
        let (name, options) = (&demand.name.quoted, demand.options);
        let typed = demand
            .fields
            .iter()
            .zip(columns)
            .filter(|(it, _)| !encode::is_untyped(&it.schema));
        let missing = Vec::from_iter(
            typed
                .clone()
                .filter(|(_, it)| it.is_none())
                .map(|(it, _)| *it),
        );
        match missing.first() {
            None if !options.evolves || !table.exists => return Ok(None),
            None => {}
            Some(_) if !table.exists && options.creates => {
                return create(demand, &missing).map(Some);
            }
            Some(_) if table.exists && options.evolves => {
                let step = rename_key(demand, table, columns)?;
                return step
                    .map_or_else(|| add(demand, table, &missing), Ok)
                    .map(Some);
            }
            Some(first) => {
                let (lack, setting) = match table.exists {
                    true => (
                        format!("lacks the column {}", identifier(&first.name)),
                        "auto.evolve",
                    ),
                    false => ("is missing".to_owned(), "auto.create"),
                };
                return Err(Error::bad_record(format_args!(
                    "{name} {lack}. Create it, or set {EVOLUTION} to basic or {setting} to true"
                )));
            }
        }
        for (field, column) in typed.filter_map(|(field, column)| Some((field, (*column)?))) {
            let stored = &table.columns[column];
            let has_left = |kind: &str| {
                self.left
                    .contains(&(name.clone(), column.to_owned(), kind.to_owned()))
            };
            let to = match widening::plan(stored, &field.schema, table.is_own) {
                _ if self.fixed.contains(&(name.clone(), column.to_owned())) => continue,
                None => continue,
                Some(Retyping::Convert { wanted, common }) if has_left(&wanted) => {
                    Retyping::Widen(common)
                }
                Some(other) => other,
            };
            if stored.modifier >= 0 || to != Retyping::Widen(stored.cast.clone()) {
                let (column, from) = (column.to_owned(), stored.cast.clone());
                return Ok(Some(Step::Retype {
                    root: table.root.clone(),
                    column,
                    from,
                    to,
                }));
            }
        }
        let key = Vec::from_iter(demand.key.iter().filter_map(|it| columns[*it]));
        let is_same = BTreeSet::from_iter(key.iter().copied())
            == table.key.iter().map(String::as_str).collect();
        let is_old = (self.old_keys.iter()).any(|(it, old)| it == name && *old == key);
        if is_same || is_old || key.is_empty() || !table.is_own || !options.creates_key {
            return Ok(None);
        }
        let mut sql = format!("ALTER TABLE {name} ");
        if let Some(constraint) = &table.key_constraint {
            sql += &format!("DROP CONSTRAINT {}, ", identifier(constraint));
        }
        for old in table.key.iter().filter(|it| !key.contains(&it.as_str())) {
            sql += &format!("ALTER {} DROP NOT NULL, ", identifier(old));
        }
        sql += &format!("ADD PRIMARY KEY ({})", identifiers(key));
        let from = table.key.clone();
        Ok(Some(Step::Rekey { sql, from }))
    }

    /// Gives each column the type of its field, at the first row of a snapshot. That snapshot brings all values again, so
    /// one that does not fit can become a null meanwhile. Returns whether a column had another type.
    pub async fn conform(
        &mut self,
        session: &mut Connection,
        demand: &Demand<'_>,
        table: &Table,
        columns: &[Option<&str>],
    ) -> Result<bool, Failure> {
        let (name, mut has_changed) = (&demand.name.quoted, false);
        self.left.retain(|(it, ..)| it != name);
        self.old_keys.retain(|(it, _)| it != name);
        for (field, column) in demand.fields.iter().zip(columns) {
            let Some((column, stored)) = column.and_then(|it| table.columns.get_key_value(it))
            else {
                continue;
            };
            let wanted = encode::choose(&field.schema).1;
            if stored.cast == wanted
                || stored.is_domain
                || stored.is_generated
                || encode::is_inferred(&field.schema)
            {
                continue;
            }
            let quoted = identifier(column);
            let values = [
                format!("{quoted}::text::{wanted}"),
                format!("{quoted}::{wanted}"),
                "NULL".to_owned(),
            ];
            // No snapshot restores a key, or the values of deleted rows that the table keeps.
            let may_lose = !table.key.contains(column) && !table.columns.contains_key(DELETED);
            for value in &values[..if may_lose { 3 } else { 1 }] {
                let sql = format!(
                    "ALTER TABLE {name} ALTER {quoted} DROP DEFAULT, ALTER {quoted} TYPE {wanted} USING {value}"
                );
                match define(session, name, &sql).await {
                    Ok(()) => break,
                    Err(failure) if failure.is_retriable() || failure.code().is_empty() => {
                        return Err(failure);
                    }
                    Err(_) => {}
                }
            }
            has_changed = true;
        }
        Ok(has_changed)
    }

    /// A column that must keep its type gives a warning, because most values can still fit.
    pub async fn run(
        &mut self,
        session: &mut Connection,
        name: &TableName,
        step: Step,
    ) -> Result<Option<Trouble>> {
        let table = &name.quoted;
        let owner = |failure| {
            needs(
                failure,
                format_args!("must own {table}, or {EVOLUTION} must be none"),
            )
        };
        let result = match step {
            Step::Create(sql) => create_with_schema(session, name, &sql).await,
            Step::Alter(sql) => define(session, table, &sql).await.map_err(owner),
            Step::Rekey { sql, from } => {
                self.old_keys.insert((table.clone(), from));
                define(session, table, &sql).await.map_err(|failure| match failure.is_about_data() {
                    true => Failure::fatal(format_args!(
                        "the records have another key, which the stored rows do not fit: {failure} \
                         Drop {table}, and let the source copy it again. See also {KEY_FIELDS}"
                    )),
                    false => owner(failure),
                })
            }
            Step::Retype {
                root,
                column,
                from,
                to,
            } => {
                let mut leave = |kind: &String| {
                    self.left
                        .insert((table.clone(), column.clone(), kind.clone()))
                };
                leave(&from);
                if let Retyping::Convert { wanted, .. } = &to {
                    leave(wanted);
                }
                match retype(session, &root, &column, &from, to).await {
                    Ok(()) => return Ok(None),
                    Err(failure) if failure.is_retriable() || failure.code().is_empty() => {
                        Err(failure)
                    }
                    Err(failure) => {
                        let cause = format!(
                            "The type {from} of this column is narrower than that of the records, so values can be rounded or refused: {}",
                            owner(failure)
                        );
                        let subject = format!("{table}.{}", identifier(&column));
                        self.fixed.insert((table.clone(), column));
                        return Ok(Some(Trouble::warning(
                            subject,
                            cause,
                            "Change its type, and restart the task.",
                        )));
                    }
                }
            }
        };
        result
            .map(|()| None)
            .map_err(|failure| match failure.code() {
                // The name of a column is reserved or taken, or there are too many.
                "42701" | "54011" => Error::bad_record(failure),
                _ => failure.into(),
            })
    }
}

fn create(demand: &Demand<'_>, fields: &[&Field]) -> Result<Step> {
    let (table, naming) = (&demand.name.quoted, &demand.options.naming);
    let column = |field: &Field| Ok::<_, Error>(identifier(&naming.new_name(&field.name)?));
    let mut parts = Vec::new();
    for field in fields {
        parts.push(format!(
            "{} {}",
            column(field)?,
            encode::choose(&field.schema).1
        ));
    }
    if demand.options.creates_key && !demand.key.is_empty() {
        let key = demand.key.iter().map(|it| column(demand.fields[*it]));
        parts.push(format!(
            "PRIMARY KEY ({})",
            key.collect::<Result<Vec<_>>>()?.join(", ")
        ));
    }
    Ok(Step::Create(format!(
        "CREATE TABLE {table} ({}); COMMENT ON TABLE {table} IS {}",
        parts.join(", "),
        literal(OWN_COMMENT)
    )))
}

async fn create_with_schema(
    session: &mut Connection,
    name: &TableName,
    sql: &str,
) -> Result<(), Failure> {
    let schema = &name.quoted_schema;
    let is_missing = format!("SELECT to_regnamespace({}) IS NULL", literal(schema));
    if session.query_one(&is_missing).await?.is_true(0) {
        (define(
            session,
            schema,
            &format!("CREATE SCHEMA IF NOT EXISTS {schema}"),
        )
        .await)
            .map_err(|it| needs(it, "needs the privilege CREATE on the database"))?;
    }
    match define(session, &name.quoted, sql).await {
        // Another task has created it.
        Err(failure) if failure.code() == "42P07" => Ok(()),
        other => other.map_err(|it| {
            needs(
                it,
                format_args!("needs the privilege CREATE on the schema {schema}"),
            )
        }),
    }
}

/// The rows that exist get the default, as they do in the source. So do later records with the older schema.
fn add(demand: &Demand<'_>, table: &Table, fields: &[&Field]) -> Result<Step> {
    let (mut parts, mut names) = (Vec::new(), BTreeSet::new());
    for field in fields {
        let name = demand.options.naming.new_name(&field.name)?;
        if table.columns.contains_key(&name) || !names.insert(name.clone()) {
            return Err(Error::bad_record(format_args!(
                "two fields belong into the column {name}. Set quote.identifiers to true, or rename one"
            )));
        }
        let ((format, kind), mut text) = (encode::choose(&field.schema), String::new());
        let is_key = demand
            .key
            .iter()
            .any(|it| demand.fields[*it].name == field.name);
        let default = &field.schema.default;
        let has_default =
            !is_key && !default.is_null() && format.write(default, &mut text).is_some();
        let mut part = format!("ADD IF NOT EXISTS {} {kind}", identifier(&name));
        // Debezium gives an empty text to a default that it cannot compute, whatever the type is.
        if has_default && !text.contains('\0') && (!text.is_empty() || kind == "text") {
            part += &format!(" DEFAULT {}", literal(&text));
        }
        parts.push(part);
    }
    Ok(Step::Alter(format!(
        "ALTER TABLE {} {}",
        table.root,
        parts.join(", ")
    )))
}

/// A field of the key was renamed if it is new, and the column in its place has no field, and its type or a narrower one.
fn rename_key(
    demand: &Demand<'_>,
    table: &Table,
    columns: &[Option<&str>],
) -> Result<Option<Step>> {
    if demand.key.len() != table.key.len() {
        return Ok(None);
    }
    let mut sql = String::new();
    for (position, old) in demand.key.iter().zip(&table.key) {
        let (field, stored) = (demand.fields[*position], &table.columns[old]);
        let is_unused = !columns.contains(&Some(old)) && !stored.has_default;
        let is_wider = matches!(
            widening::plan(stored, &field.schema, table.is_own),
            Some(Retyping::Widen(_))
        );
        let is_alike = is_wider
            || !encode::is_inferred(&field.schema)
                && stored.cast == encode::choose(&field.schema).1;
        match columns[*position] {
            Some(column) if table.key.iter().any(|it| it == column) => {}
            None if is_unused && is_alike => {
                let new = identifier(&demand.options.naming.new_name(&field.name)?);
                sql += &format!(
                    "ALTER TABLE {} RENAME {} TO {new};",
                    table.root,
                    identifier(old)
                );
            }
            _ => return Ok(None),
        }
    }
    Ok((!sql.is_empty()).then_some(Step::Alter(sql)))
}

async fn retype(
    session: &mut Connection,
    table: &str,
    column: &str,
    from: &str,
    to: Retyping,
) -> Result<(), Failure> {
    let column = identifier(column);
    let (kind, cast) = match to {
        Retyping::Widen(kind) if !kind.starts_with("text") => (kind, ""),
        Retyping::Widen(kind) => (kind, "::text"),
        Retyping::Convert { wanted, common } => {
            let sql = format!(
                "SELECT FROM {table} WHERE {column}::text::{wanted}::text <> {column}::text LIMIT 1"
            );
            match session.query(&sql).await {
                Ok(changed) if changed.is_empty() => (wanted, "::text"),
                Err(failure) if failure.is_retriable() || failure.code().is_empty() => {
                    return Err(failure);
                }
                _ if common == from => return Ok(()),
                _ => (common, "::text"),
            }
        }
    };
    let default = if cast.is_empty() {
        String::new()
    } else {
        format!("ALTER {column} DROP DEFAULT, ")
    };
    let sql = format!(
        "ALTER TABLE {table} {default}ALTER {column} TYPE {kind} USING {column}{cast}::{kind}"
    );
    define(session, table, &sql).await
}
