//! The source's part in `ottla-connect verify`: its tables, how far it has come, and requests to copy rows again.

use std::collections::BTreeMap;
use std::time::Duration;

use connect::verify::{Key, Listed, Name, Original, Pending, Reading, Rows, Selection, Side};
use connect::{
    Context, Env, Error, Json, Offsets, Record, Result, Schema, Struct, Type, Value, json,
};
use env::Clock;

use super::events::envelope_schema;
use super::ledger::Ledger;
use super::offset::Offset;
use super::options::Options;
use super::publication;
use super::settings::VIA_ROOT;
use super::slot::WAL_END;
use super::survey::{self, Class, Survey};
use crate::pgoutput::{Lsn, Malformed};
use crate::verify::{Filter, Reader, Role, SILENCE_MAX};
use crate::wire::{Connection, Purpose};

/// A longer condition becomes a request for the whole table.
const CONDITION_BYTES_MAX: usize = 60 << 10;
const NOT_IN_WAL: &str = "its changes are not in the WAL";
const FLUSH_POLL: Duration = Duration::from_millis(50);

struct Database<E: Env> {
    context: Context<E>,
    options: Options,
    reader: Reader<E>,
    /// The session for surveys.
    catalog: Option<Connection>,
    oids: BTreeMap<Name, u32>,
    /// The connector's first position that was seen behind the last mark.
    reached: Option<Lsn>,
}

pub(super) fn side<E: Env>(context: &Context<E>) -> Side {
    let options = Options::new(context.settings());
    Side::Original(Box::new(Database {
        context: context.clone(),
        reader: Reader::new(context, Role::Source(options.modes.binary.clone())),
        options,
        catalog: None,
        oids: BTreeMap::new(),
        reached: None,
    }))
}

impl<E: Env> Original for Database<E> {
    fn rows(&mut self) -> &mut dyn Rows {
        &mut self.reader
    }

    fn tables(&mut self) -> Pending<'_, Vec<Listed>> {
        Box::pin(async move {
            let (survey, mut tables) = (self.survey().await?, Vec::new());
            for (oid, class) in &survey.classes {
                let table = self.list(&survey, *oid, class);
                self.oids.insert(table.name.clone(), *oid);
                match survey.tables.get(oid).and_then(|it| it.filter) {
                    Some(grant) => {
                        (self.reader.filters).insert(table.name.clone(), Filter::Publication(grant))
                    }
                    None => self.reader.filters.remove(&table.name),
                };
                tables.push(table);
            }
            let foreign = survey.foreign.iter().map(|(it, _)| it);
            for place in foreign.filter(|it| self.options.reads(&it.schema, &it.name)) {
                tables.push(Listed {
                    name: Name {
                        schema: place.schema.clone(),
                        table: place.name.clone(),
                    },
                    reading: self.unread(&survey, NOT_IN_WAL.to_owned()),
                    columns: Vec::new(),
                    key: Vec::new(),
                });
            }
            Ok(tables)
        })
    }

    fn example(&self, table: &Listed, values: &[Value], is_deleted: bool) -> Record {
        let (options, full_name) = (&self.options, table.name.to_string());
        let topic = options.names.topic(&table.name.schema, &table.name.table);
        let structure = |part, cells: Vec<(usize, Value)>| {
            let field = |(at, _): &(usize, Value)| {
                (
                    options.names.field(&table.columns[*at]),
                    Schema::optional(Type::String),
                )
            };
            let schema =
                Schema::structure(cells.iter().map(field)).name(options.names.schema(&topic, part));
            let values = Vec::from_iter(cells.into_iter().map(|it| it.1));
            Struct::new(schema.optional(true).build(), values)
        };
        let shown = table.columns.iter().enumerate();
        let shown = shown.filter(|(_, it)| options.columns.shows(&full_name, it));
        let cell = |(at, name): (usize, &String)| match options.columns.mask(&full_name, name) {
            Some(_) => (at, Value::Null),
            None => (at, values[at].clone()),
        };
        let row = structure("Value", shown.map(cell).collect());
        let envelope = envelope_schema(options.names.schema(&topic, "Envelope"), row.schema());
        let source = fill(&envelope.fields()[2].schema, |name| match name {
            "connector" => Some("postgresql".into()),
            "name" => Some(options.prefix.clone().into()),
            "db" => Some(options.database.clone().into()),
            "schema" => Some(table.name.schema.clone().into()),
            "table" => Some(table.name.table.clone().into()),
            _ => None,
        });
        let event = fill(&envelope, |name| match (name, is_deleted) {
            ("before", true) | ("after", false) => Some(row.clone().into()),
            ("source", _) => Some(source.clone().into()),
            ("op", _) => Some(if is_deleted { "d" } else { "c" }.into()),
            _ => None,
        });
        let names = Vec::from_iter(table.columns.iter().map(String::as_str));
        let key = (options.columns.key(&full_name, &names)).unwrap_or_else(|| table.key.clone());
        let key = Vec::from_iter(key.into_iter().map(|at| (at, values[at].clone())));
        match key.is_empty() {
            true => Record::new(topic, event),
            false => Record::new(topic.clone(), event).with_key(structure("Key", key)),
        }
    }

    fn reports_removals(&self) -> bool {
        !self.options.skips("d") && !self.options.accepts_removals
    }

    /// Readers see an asynchronous commit before its WAL is flushed, which takes at most three times
    /// `wal_writer_delay`. The WAL of an open transaction can stay unflushed for much longer.
    fn mark(&mut self) -> Pending<'_, Json> {
        Box::pin(async move {
            let sql = format!(
                "SELECT {WAL_END}, CASE WHEN pg_is_in_recovery() THEN '0/0' ELSE pg_current_wal_insert_lsn() END, \
                 setting FROM pg_settings WHERE name = 'wal_writer_delay'"
            );
            self.reached = None;
            let (clock, mut first) = (self.context.env().clock().clone(), None);
            loop {
                let row = self.reader.query(&sql).await?.pop().ok_or(Malformed)?;
                let (flushed, inserted): (Lsn, Lsn) = (row.get(0)?, row.get(1)?);
                let patience = Duration::from_millis(3 * row.get::<u64>(2)? + 1000);
                let (wanted, deadline) =
                    *first.get_or_insert((inserted, clock.mono().after(patience)));
                if flushed >= wanted || clock.mono() >= deadline {
                    return Ok(flushed.0.into());
                }
                self.context.sleep(FLUSH_POLL).await;
            }
        })
    }

    fn delays<'a>(
        &'a mut self,
        mark: &'a Json,
        offsets: &'a Offsets,
        tables: &'a [Name],
    ) -> Pending<'a, BTreeMap<Name, String>> {
        Box::pin(async move {
            let all = |why: &str| {
                tables
                    .iter()
                    .map(|it| (it.clone(), why.to_owned()))
                    .collect()
            };
            let partition = json!({"server": self.options.prefix.as_str()});
            let Some(offset) = offsets.get(&partition).map(Offset::parse).transpose()? else {
                return Ok(all("has not started"));
            };
            if self.options.streams && Some(offset.floor().0) < mark.as_u64() {
                return Ok(all("has not read the newest changes"));
            }
            let (ledger, survey) = (
                Ledger::parse(&self.options.prefix, offsets)?,
                self.survey().await?,
            );
            // Otherwise the new rows of the copy would pass for extra ones, and a repair would delete them.
            if survey.wal_end < *self.reached.get_or_insert(offset.position.0) {
                return Ok(all(
                    "has read changes that this server lacks, which may be a standby that is behind",
                ));
            }
            let delay = |name: &Name| {
                let oid = *self.oids.get(name)?;
                let is_requested = offsets.iter().any(|(partition, offset)| {
                    partition.get("request").is_some() && offset["table"] == oid
                });
                let shape = survey.tables.get(&oid).map(|it| &it.shape);
                let why = match ledger.get(oid) {
                    _ if is_requested => "has not taken the request to copy the table",
                    Some(entry) if entry.wanted.is_some() || entry.copying.is_some() => {
                        "is copying the table"
                    }
                    _ if !self.options.streams => return None,
                    Some(entry)
                        if entry.name == name.to_string()
                            && shape.is_none_or(|it| *it == entry.shape) =>
                    {
                        return None;
                    }
                    _ => "has not noticed the table's present form",
                };
                Some((name.clone(), why.to_owned()))
            };
            Ok(tables.iter().filter_map(delay).collect())
        })
    }

    fn request<'a>(
        &'a mut self,
        selection: &'a Selection,
        keys: Option<&'a [Key]>,
    ) -> Pending<'a, Offsets> {
        Box::pin(async move {
            if !self.options.streams {
                return Err(Error::fatal(
                    "the source takes only one snapshot. Reset its offsets for another",
                ));
            }
            let oid = *self.oids.get(&selection.table).ok_or(Malformed)?;
            let condition = keys
                .map(|it| self.reader.condition(selection, it))
                .transpose()?;
            let mut offset = json!({"table": oid});
            if let Some(condition) =
                condition.filter(|it| it.len() < CONDITION_BYTES_MAX && !it.contains(';'))
            {
                offset["condition"] = condition.into();
            }
            let now = self.context.env().clock().wall().0;
            let mut offsets = Offsets::default();
            offsets.set(json!({"request": format!("verify {oid} {now}")}), offset);
            Ok(offsets)
        })
    }
}

impl<E: Env> Database<E> {
    async fn survey(&mut self) -> Result<Survey> {
        let mut session = match self.catalog.take() {
            Some(session) => session,
            None => Connection::open(&self.context, Purpose::Reading).await?,
        };
        session.limit(Some(SILENCE_MAX));
        session.query(survey::BEGIN).await?;
        let via_root = (!self.options.streams).then(|| self.context.settings().boolean(VIA_ROOT));
        let survey = Survey::take(&mut session, &self.options, via_root).await?;
        session.query("COMMIT").await?;
        self.catalog = Some(session);
        Ok(survey)
    }

    fn unread(&self, survey: &Survey, why: String) -> Reading {
        match publication::expects_all(self.context.settings(), &self.options, survey) {
            true => Reading::Unread(why),
            false => Reading::Unchosen(why),
        }
    }

    fn list(&self, survey: &Survey, oid: u32, class: &Class) -> Listed {
        let shape = survey.tables.get(&oid).map(|it| &it.shape);
        let columns = shape.map_or(&[][..], |it| &it.columns);
        let position = |number: &i16| columns.iter().position(|it| it.number == *number);
        let is_chosen =
            self.options.reads(&class.schema, &class.name) && survey.is_publishable(class);
        let reading = match shape {
            Some(_) => Reading::Read,
            None if !is_chosen || survey.covers(oid) => Reading::LeftOut,
            None if !class.is_logged => self.unread(survey, NOT_IN_WAL.to_owned()),
            None => self.unread(
                survey,
                format!("the publication {} lacks it", self.options.publication),
            ),
        };
        Listed {
            name: Name {
                schema: class.schema.clone(),
                table: class.name.clone(),
            },
            reading,
            columns: columns.iter().map(|it| it.name.clone()).collect(),
            key: shape
                .iter()
                .flat_map(|it| &it.key)
                .filter_map(position)
                .collect(),
        }
    }
}

/// The fields for which `value` has none are empty.
fn fill(schema: &Schema, value: impl Fn(&str) -> Option<Value>) -> Struct {
    let field = |it: &connect::data::Field| {
        value(&it.name).unwrap_or_else(|| match it.schema.kind {
            Type::String => "".into(),
            Type::Int64 => Value::Int64(0),
            _ => Value::Null,
        })
    };
    Struct::new(
        schema.clone(),
        Vec::from_iter(schema.fields().iter().map(field)),
    )
}
