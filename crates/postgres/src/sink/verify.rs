//! The sink's part in `ottla-connect verify`: where a record goes, how far the sink has come, and the deletion of extra rows.

use connect::verify::{Name, Pending, Place, Replica, Row, Rows, Side, Stored};
use connect::{Context, Env, Offset, Result, SinkRecord, Struct, TopicPartition, Value};

use super::change::{DELETED, Intent, Operation};
use super::naming::TableName;
use super::settings::{InsertMode, Options};
use super::statement::SKIP_TRIGGERS;
use super::table::Table;
use super::{OFFSETS_TABLE, REGISTRY_TABLE, connect, needs, sequences};
use crate::verify::{Filter, Reader, Role, SILENCE_MAX, VERSION, quoted};
use crate::wire::{Connection, identifier, literal};

struct Database<E: Env> {
    context: Context<E>,
    reader: Reader<E>,
    /// A session like that of a task, and the schema of its own tables.
    session: Option<(Connection, String)>,
}

pub(super) fn side<E: Env>(context: &Context<E>) -> Side {
    Side::Replica(Box::new(Database {
        context: context.clone(),
        reader: Reader::new(context, Role::Copy),
        session: None,
    }))
}

impl<E: Env> Replica for Database<E> {
    fn rows(&mut self) -> &mut dyn Rows {
        &mut self.reader
    }

    fn tables(&mut self) -> Pending<'_, Vec<Name>> {
        Box::pin(async move {
            let sql = "SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
                       WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid >= 16384 \
                       AND NOT relispartition AND NOT starts_with(relname, 'ottla_connect_') \
                       AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = ('pg_class'::regclass, c.oid, 'e'))";
            self.names(sql).await
        })
    }

    fn omissions(&mut self) -> Pending<'_, Vec<(Name, String)>> {
        Box::pin(async move {
            let why = "No column uses this sequence, so the sink does not move it. Set it with setval before an \
                       application writes to the copy.";
            let names = self.names(sequences::UNFOLLOWED).await?;
            Ok(names.into_iter().map(|it| (it, why.to_owned())).collect())
        })
    }

    fn place<'a>(&'a mut self, record: &'a SinkRecord) -> Pending<'a, Option<Place>> {
        Box::pin(async move {
            let (mut session, schema) = self.take_session().await?;
            let options = Options::new(self.context.settings(), schema.clone());
            let place = place(&mut session, &options, record).await?;
            self.session = Some((session, schema));
            if let Some(place) = place
                .as_ref()
                .filter(|it| !record.is_envelope() && it.values.iter().any(|it| it.0 == DELETED))
            {
                let filter = Filter::NotMarked(DELETED.to_owned());
                self.reader.filters.insert(place.table.clone(), filter);
            }
            Ok(place)
        })
    }

    fn progress(&mut self) -> Pending<'_, Stored> {
        Box::pin(async move {
            let (mut session, schema) = self.take_session().await?;
            let (own, mut stored) = (identifier(&schema), Stored::default());
            let connector = literal(self.context.name());
            let mut read = async |columns, table, condition| {
                let sql = format!(
                    "SELECT {columns} FROM {own}.{table} WHERE connector = {connector} AND {condition}"
                );
                match session.query(&sql).await {
                    // The sink has not run yet.
                    Err(failure) if failure.code() == "42P01" => Ok(Vec::new()),
                    rows => rows,
                }
            };
            for row in read(
                "topic, partition, next_offset",
                OFFSETS_TABLE,
                "next_offset >= 0",
            )
            .await?
            {
                let at = TopicPartition::new(row.get::<String>(0)?, row.get(1)?);
                stored.offsets.insert(at, Offset(row.get(2)?));
            }
            for row in read("topic", REGISTRY_TABLE, "needs IS NOT NULL").await? {
                stored.waiting.push(row.get(0)?);
            }
            self.session = Some((session, schema));
            Ok(stored)
        })
    }

    fn remove<'a>(&'a mut self, table: &'a Name, rows: &'a [Row]) -> Pending<'a, ()> {
        Box::pin(async move {
            let (mut session, schema) = self.take_session().await?;
            let (name, options) = (
                quoted(table),
                Options::new(self.context.settings(), schema.clone()),
            );
            let stored = Table::read(&mut session, &name).await?;
            let skips = stored.skips_triggers(&mut session, &name, &options).await?;
            let list = |part: fn(&Row) -> &str| {
                Vec::from_iter(rows.iter().map(|it| literal(part(it)))).join(", ")
            };
            let sql = format!(
                "{} SET LOCAL lock_timeout = '1s'; DELETE FROM {name} WHERE ctid = ANY (ARRAY[{}]::tid[]) AND {VERSION} IN ({})",
                if skips { SKIP_TRIGGERS } else { "" },
                list(|it| it.version.split(' ').nth(1).unwrap_or("(0,0)")),
                list(|it| &it.version),
            );
            let deleted = session.query(&sql).await;
            deleted.map_err(|it| needs(it, format_args!("needs SELECT and DELETE on {table}")))?;
            self.session = Some((session, schema));
            Ok(())
        })
    }
}

impl<E: Env> Database<E> {
    async fn names(&mut self, sql: &str) -> Result<Vec<Name>> {
        let mut names = Vec::new();
        for row in self.reader.query(sql).await? {
            let (schema, table) = (row.get(0)?, row.get(1)?);
            names.push(Name { schema, table });
        }
        Ok(names)
    }

    /// A caller that fails keeps the session, so the next one opens another.
    async fn take_session(&mut self) -> Result<(Connection, String)> {
        let (mut session, schema) = match self.session.take() {
            Some(session) => session,
            None => connect(&self.context).await?,
        };
        session.limit(Some(SILENCE_MAX));
        Ok((session, schema))
    }
}

async fn place(
    session: &mut Connection,
    options: &Options,
    record: &SinkRecord,
) -> Result<Option<Place>> {
    let Some(intent) = Intent::of(record, options)? else {
        return Ok(None);
    };
    let name = options.naming.table(&intent)?;
    let is_key = |field: &str| options.key_fields.iter().any(|it| it == field);
    let key = intent.key.iter().flat_map(Struct::iter);
    let key = key.filter(|(it, _)| options.key_fields.is_empty() || is_key(&it.name));
    let row = intent.row.iter().flat_map(Struct::iter);
    let row = row.filter(|(it, _)| options.writes(intent.topic, &it.name) || is_key(&it.name));
    let (mut fields, mut values) = (Vec::<&str>::new(), Vec::<&Value>::new());
    for (field, value) in key.chain(row) {
        if !fields.contains(&field.name.as_str()) {
            fields.push(&field.name);
            values.push(value);
        }
    }
    let table = Table::read(session, &name.quoted).await?;
    let matched = table.match_fields(&fields, options.naming.quotes);
    let column = |((field, matched), value): ((&&str, Option<&str>), &Value)| {
        let name = matched.map_or_else(|| options.naming.new_name(field), |it| Ok(it.to_owned()));
        Ok((name?, value.clone()))
    };
    Ok(Some(Place {
        table: unquoted(&name),
        values: fields
            .iter()
            .zip(matched)
            .zip(values)
            .map(column)
            .collect::<Result<_>>()?,
        deletes: intent.operation == Operation::Delete,
        upserts: options.mode == InsertMode::Upsert,
    }))
}

fn unquoted(name: &TableName) -> Name {
    let plain = |quoted: &str| quoted[1..quoted.len() - 1].replace("\"\"", "\"");
    Name {
        schema: plain(&name.quoted_schema),
        table: plain(&name.quoted[name.quoted_schema.len() + 1..]),
    }
}
