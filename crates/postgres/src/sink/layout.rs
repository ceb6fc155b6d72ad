//! Matches the fields of records with the columns of their table, and remembers the result.

use std::collections::BTreeMap;
use std::sync::Arc;

use connect::data::{Field, Logical};
use connect::{Context, Env, Error, Result, Schema, Str, Struct, Trouble, Value};

use super::change::Intent;
use super::encode::{self, Format};
use super::evolution::{Demand, Evolution};
use super::naming::TableName;
use super::needs;
use super::sequences::Sequence;
use super::settings::{KEY_FIELDS, KeyMode, Options};
use super::table::Table;
use crate::toast;
use crate::wire::{Connection, identifier};

/// Records without schemas can have a new layout each.
const LAYOUTS_PER_TOPIC_MAX: usize = 64;
/// Each column of PostgreSQL's widest table can need two changes.
const STEPS_MAX: usize = 3200;

/// Where the fields of records with the same topic and schemas go.
#[derive(Default)]
pub(super) struct Layout {
    /// It differs between all layouts of a task.
    pub id: u64,
    /// The quoted name of the table, with its schema.
    pub table: String,
    /// The columns of the key come first.
    pub columns: Vec<Column>,
    pub key_columns: usize,
    /// The topic before the transforms.
    pub topic: String,
    /// See [`super::completeness`].
    pub is_copy: bool,
    /// See [`Table::only`].
    pub only: &'static str,
    pub skips_triggers: bool,
    /// Whether a delete can reach other tables.
    pub has_cascades: bool,
    /// Whether different texts can be one key.
    pub keeps_order: bool,
    /// See [`Table::needs_merge`].
    pub needs_merge: bool,
    pub has_sequences: bool,
}

/// The table for which a layout is wanted.
pub(super) struct Target<'a, E: Env> {
    pub context: &'a Context<E>,
    pub name: &'a TableName,
    pub is_copy: bool,
    /// Whether the table may be created or changed.
    pub may_change: bool,
}

pub(super) struct Column {
    pub field: Str,
    pub quoted: String,
    /// The type to which the text is cast. It has no length, because a cast would cut a longer value silently.
    pub cast: String,
    pub place: Place,
    pub format: Format,
    pub placeholder: Option<Value>,
    /// No update can set it.
    pub is_fixed: bool,
    /// PostgreSQL computes it. It is in a layout only as a part of the key.
    pub is_generated: bool,
    /// The sequence that follows its values.
    pub sequence: Option<Sequence>,
    /// An expression for the zone in which it shows an instant.
    pub zone: Option<String>,
}

/// The position of a field in the record's key or row.
#[derive(Clone, Copy)]
pub(super) enum Place {
    Key(usize),
    Row(usize),
}

#[derive(Default)]
pub(super) struct Layouts {
    by_topic: BTreeMap<String, Vec<Cached>>,
    tables: BTreeMap<String, Table>,
    evolution: Evolution,
    next_id: u64,
}

struct Cached {
    route: String,
    source: [String; 4],
    key: Option<Schema>,
    row: Option<Schema>,
    layout: Arc<Layout>,
}

impl Layouts {
    pub fn find(&self, intent: &Intent<'_>) -> Option<Arc<Layout>> {
        let fits = |it: &&Cached| {
            it.route == intent.topic
                && it.source == intent.source
                && it.key.as_ref() == intent.key.as_ref().map(Struct::schema)
                && it.row.as_ref() == intent.row.as_ref().map(Struct::schema)
        };
        Some(
            self.by_topic
                .get(intent.original_topic)?
                .iter()
                .rfind(fits)?
                .layout
                .clone(),
        )
    }

    /// Forgets what the catalog has said. Returns whether there was anything.
    pub fn forget(&mut self) -> bool {
        self.by_topic.clear();
        !std::mem::take(&mut self.tables).is_empty()
    }

    /// Gives the columns of the sink's own table the types of a snapshot's rows. Returns whether it has tried to change one.
    pub async fn conform(
        &mut self,
        session: &mut Connection,
        intent: &Intent<'_>,
        options: &Options,
    ) -> Result<bool> {
        let name = options.naming.table(intent)?;
        let table = Table::read(session, &name.quoted).await?;
        if !table.is_own || !options.evolves {
            return Ok(false);
        }
        let (_, demand) = demand(&name, intent, options)?;
        let names = Vec::from_iter(demand.fields.iter().map(|it| it.name.as_str()));
        let matched = table.match_fields(&names, options.naming.quotes);
        self.forget_table(&name.quoted);
        Ok(self
            .evolution
            .conform(session, &demand, &table, &matched)
            .await?)
    }

    /// `None` if the table must be created or changed for the record, and the target does not allow that.
    pub async fn create<E: Env>(
        &mut self,
        session: &mut Connection,
        target: Target<'_, E>,
        intent: &Intent<'_>,
        options: &Options,
    ) -> Result<Option<Arc<Layout>>> {
        let Target {
            context,
            name,
            is_copy,
            may_change,
        } = target;
        let (places, demand) = demand(name, intent, options)?;
        let names = Vec::from_iter(demand.fields.iter().map(|it| it.name.as_str()));
        for _ in 0..STEPS_MAX {
            let is_fresh = !self.tables.contains_key(&name.quoted);
            if is_fresh {
                let table = Table::read(session, &name.quoted).await.map_err(|it| {
                    needs(
                        it,
                        format_args!(
                            "needs the privilege USAGE on the schema {}",
                            name.quoted_schema
                        ),
                    )
                })?;
                self.tables.insert(name.quoted.clone(), table);
            }
            let table = &self.tables[&name.quoted];
            if is_copy && table.hides_rows {
                return Err(Error::fatal(format_args!(
                    "{} has row security, so deletes could miss their rows. Give the sink's role BYPASSRLS",
                    name.quoted
                )));
            }
            let matched = table.match_fields(&names, options.naming.quotes);
            match self.evolution.next_step(&demand, table, &matched) {
                Ok(None) => {
                    let mut columns = columns(&demand, &places, table, &matched)?;
                    keep_sequences(context, &name.quoted, &mut columns, is_copy);
                    let skips_triggers = options.skips_triggers.unwrap_or(is_copy)
                        && table.skips_triggers(session, &name.quoted, options).await?;
                    let mut key = demand.key.iter().filter_map(|it| matched[*it]);
                    self.next_id += 1;
                    let layout = Arc::new(Layout {
                        id: self.next_id,
                        table: name.quoted.clone(),
                        has_sequences: columns.iter().any(|it| it.sequence.is_some()),
                        columns,
                        key_columns: demand.key.len(),
                        topic: intent.original_topic.to_owned(),
                        is_copy,
                        only: table.only(),
                        skips_triggers,
                        has_cascades: table.is_referenced && !skips_triggers,
                        keeps_order: key.any(|it| !table.columns[it].has_one_text()),
                        needs_merge: table.needs_merge,
                    });
                    self.remember(intent, &layout);
                    return Ok(Some(layout));
                }
                // Another task or a user can have changed the table.
                _ if !is_fresh => {}
                Err(error) => return Err(error),
                Ok(Some(_)) if !may_change => return Ok(None),
                Ok(Some(step)) => {
                    if let Some(trouble) = self.evolution.run(session, name, step).await? {
                        context.raise(format!("type of {}", trouble.subject), trouble);
                    }
                }
            }
            self.forget_table(&name.quoted);
        }
        Err(Error::retriable(format_args!(
            "another session keeps changing {}",
            name.quoted
        )))
    }

    fn forget_table(&mut self, quoted: &str) {
        self.tables.remove(quoted);
        (self.by_topic.values_mut()).for_each(|all| all.retain(|it| it.layout.table != quoted));
    }

    fn remember(&mut self, intent: &Intent<'_>, layout: &Arc<Layout>) {
        let cached = self
            .by_topic
            .entry(intent.original_topic.to_owned())
            .or_default();
        if cached.len() == LAYOUTS_PER_TOPIC_MAX {
            cached.remove(0);
        }
        cached.push(Cached {
            route: intent.topic.to_owned(),
            source: intent.source.map(str::to_owned),
            key: intent.key.as_ref().map(|it| it.schema().clone()),
            row: intent.row.as_ref().map(|it| it.schema().clone()),
            layout: layout.clone(),
        });
    }
}

/// Leaves only the sequences that the sink moves, and warns of the others in a copy.
fn keep_sequences<E: Env>(
    context: &Context<E>,
    table: &str,
    columns: &mut [Column],
    is_copy: bool,
) {
    for column in columns {
        let Some(sequence) = column.sequence.take().filter(|_| is_copy) else {
            continue;
        };
        let name = &sequence.name;
        let remedy = if !["smallint", "integer", "bigint", "numeric"]
            .contains(&column.cast.as_str())
        {
            "The column has no plain numbers. Set the sequence with setval before an application writes to the copy.".to_owned()
        } else if !sequence.is_allowed {
            format!(
                "Run GRANT SELECT, UPDATE ON SEQUENCE {name} TO the sink's role, and restart the task."
            )
        } else {
            column.sequence = Some(sequence);
            continue;
        };
        let cause = format!(
            "This sequence does not follow the column {} of {table}, so it will give values that are in use.",
            column.quoted
        );
        context.raise(
            format!("sequence {name}"),
            Trouble::warning(name, cause, remedy),
        );
    }
}

/// Also returns the place of each field. A new table has its columns in the order of the row.
fn demand<'a>(
    name: &'a TableName,
    intent: &'a Intent<'_>,
    options: &'a Options,
) -> Result<(Vec<Place>, Demand<'a>)> {
    let key = key_fields(intent, options)?;
    let row = intent
        .row
        .as_ref()
        .map_or(&[][..], |it| it.schema().fields());
    let only_in_key = key
        .iter()
        .copied()
        .filter(|(_, field)| row.iter().all(|it| it.name != field.name));
    let in_row = row.iter().enumerate().filter_map(|(index, field)| {
        let as_key = key.iter().copied().find(|(_, it)| it.name == field.name);
        as_key.or_else(|| {
            options
                .writes(intent.topic, &field.name)
                .then_some((Place::Row(index), field))
        })
    });
    let (places, fields): (Vec<_>, Vec<_>) = only_in_key.chain(in_row).unzip();
    let position =
        |(_, field): &(Place, &Field)| fields.iter().position(|it| it.name == field.name);
    let key = key.iter().filter_map(position).collect();
    Ok((
        places,
        Demand {
            name,
            fields,
            key,
            options,
        },
    ))
}

/// Leaves out a null whose column is missing, and the columns that PostgreSQL computes.
fn columns(
    demand: &Demand<'_>,
    places: &[Place],
    table: &Table,
    matched: &[Option<&str>],
) -> Result<Vec<Column>> {
    let others = (0..places.len()).filter(|it| !demand.key.contains(it));
    let others =
        others.filter(|it| matched[*it].is_some_and(|name| !table.columns[name].is_generated));
    let columns = Vec::from_iter(
        demand
            .key
            .iter()
            .copied()
            .chain(others)
            .filter_map(|position| {
                let (field, name) = (demand.fields[position], matched[position]?);
                let stored = &table.columns[name];
                let is_instant = matches!(
                    field.schema.logical(),
                    Some(Logical::Timestamp | Logical::Time)
                ) || field.schema.name.as_deref()
                    == Some("io.debezium.time.ZonedTimestamp");
                let shows_zone = is_instant && stored.cast.ends_with(" without time zone");
                Some(Column {
                    field: field.name.clone(),
                    quoted: identifier(name),
                    cast: stored.cast.clone(),
                    place: places[position],
                    format: encode::for_column(&field.schema, &stored.cast),
                    placeholder: toast::placeholder(&field.schema),
                    is_fixed: stored.is_fixed,
                    is_generated: stored.is_generated,
                    sequence: stored.sequence.clone(),
                    zone: demand.options.zone.clone().filter(|_| shows_zone),
                })
            }),
    );
    match columns.is_empty() {
        true => Err(Error::bad_record("the record has no value for any column")),
        false => Ok(columns),
    }
}

fn key_fields<'a>(intent: &'a Intent<'_>, options: &Options) -> Result<Vec<(Place, &'a Field)>> {
    let (fields, place): (_, fn(usize) -> Place) = match options.key_mode {
        KeyMode::RecordValue if intent.row.is_some() => (&intent.row, Place::Row),
        _ => (&intent.key, Place::Key),
    };
    let Some(schema) = fields.as_ref().map(Struct::schema) else {
        return Ok(Vec::new());
    };
    let names = match options.key_fields.is_empty() {
        true => Vec::from_iter(schema.fields().iter().map(|it| it.name.as_str())),
        false => Vec::from_iter(options.key_fields.iter().map(String::as_str)),
    };
    let find = |name| {
        let index = schema
            .index_of(name)
            .filter(|it| !encode::is_untyped(&schema.fields()[*it].schema));
        let missing = || {
            Error::bad_record(format_args!(
                "the key's field {name:.100?} is missing or null. See {KEY_FIELDS}"
            ))
        };
        index
            .map(|it| (place(it), &schema.fields()[it]))
            .ok_or_else(missing)
    };
    names.into_iter().map(find).collect()
}
