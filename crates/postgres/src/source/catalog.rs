//! Reads the columns, keys and types of tables from the server's catalog.
//!
//! The catalog shows the present, and a change can be older. So the columns of a change come from its
//! [`Relation`], and the catalog only adds what pgoutput leaves out.

use std::collections::BTreeMap;

use connect::Result;

use super::ledger::Entry;
use super::survey::Place;
use crate::pgoutput::Relation;
use crate::wire::Connection;

/// A table, in PostgreSQL's terms.
pub(super) struct Definition {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub columns: Vec<Column>,
    /// The positions of the key's columns: those of the replica identity's index, or else of the primary key.
    pub key: Vec<usize>,
    /// Whether two rows can have the same key within a transaction.
    pub is_key_deferrable: bool,
    pub types: Types,
}

#[derive(Clone, Default)]
pub(super) struct Column {
    pub name: String,
    pub type_oid: u32,
    pub modifier: i32,
    pub is_required: bool,
    /// The SQL of the default.
    pub default: Option<String>,
    /// The place in the key.
    key_rank: Option<u32>,
    /// Whether the key's index is in the order of `>` and `ORDER BY` for this column.
    pub is_comparable: bool,
    /// The schema with the operators of the key's index for this column, as an identifier.
    operators: Option<String>,
    /// Whether the old row of a change has it.
    pub is_identity: bool,
    pub type_name: String,
    pub number: i16,
    is_deferrable: bool,
}

pub(super) type Types = BTreeMap<u32, Type>;

pub(super) enum Type {
    Base(String),
    Array(u32),
    /// The type and the modifier under a domain.
    Domain(u32, i32),
    /// The labels, with commas between them.
    Enum(String),
    Other,
}

impl Definition {
    /// The type and the modifier with which a result describes a column.
    pub fn kind(&self, column: &Column) -> (u32, i32) {
        let mut kind = (column.type_oid, column.modifier);
        while let Some(Type::Domain(oid, modifier)) = self.types.get(&kind.0) {
            kind = (*oid, *modifier);
        }
        kind
    }
}

impl Column {
    /// An operator of the key's index in SQL. The search path lacks those of types such as `citext`.
    pub fn operator(&self, name: &str) -> String {
        match self.operators.as_deref() {
            None | Some("pg_catalog") => name.to_owned(),
            Some(schema) => format!("OPERATOR({schema}.{name})"),
        }
    }
}

/// The present table, with the columns of `entry` that it still has.
pub(super) async fn define_surveyed(
    session: &mut Connection,
    oid: u32,
    place: &Place,
    entry: &Entry,
) -> Result<Definition> {
    let present = columns(session, oid).await?;
    let is_published = |column: &&Column| {
        entry
            .shape
            .columns
            .iter()
            .any(|it| it.number == column.number)
    };
    let columns = Vec::from_iter(present.iter().filter(is_published).cloned());
    let key = key(&present)
        .into_iter()
        .map(|part| columns.iter().position(|it| it.number == part.number));
    Ok(Definition {
        oid,
        schema: place.schema.clone(),
        name: place.name.clone(),
        // A part of a key is not unique, so there is none unless all its columns are published.
        key: key.collect::<Option<_>>().unwrap_or_default(),
        is_key_deferrable: false,
        types: types(session, &columns).await?,
        columns,
    })
}

/// The table as it was at a change. `entry` knows the earlier names of its columns, and the key of a dropped table.
pub(super) async fn define_relation(
    session: &mut Connection,
    relation: &Relation<'_>,
    entry: &Entry,
) -> Result<Definition> {
    let present = columns(session, relation.oid).await?;
    let (mut columns, mut identity) = (Vec::new(), Vec::new());
    for (position, column) in relation.columns.iter().enumerate() {
        let same = present
            .iter()
            .find(|it| it.name == column.name && it.type_oid == column.type_oid);
        columns.push(Column {
            name: column.name.to_owned(),
            type_oid: column.type_oid,
            modifier: column.modifier,
            is_identity: column.is_identity,
            ..same.cloned().unwrap_or_default()
        });
        // With REPLICA IDENTITY FULL, all columns are marked.
        if column.is_identity && relation.replica_identity != b'f' {
            identity.push(position);
        }
    }
    let numbers = match present.is_empty() {
        true => entry.shape.key.clone(),
        false => key(&present).iter().map(|it| it.number).collect(),
    };
    let known = numbers
        .iter()
        .map(|it| locate(relation, entry, &present, *it));
    let known: Vec<usize> = known.collect::<Option<_>>().unwrap_or_default();
    identity.sort_by_key(|position| known.iter().position(|it| it == position));
    Ok(Definition {
        oid: relation.oid,
        schema: relation.schema.to_owned(),
        name: relation.name.to_owned(),
        is_key_deferrable: identity.is_empty() && present.iter().any(|it| it.is_deferrable),
        key: if identity.is_empty() { known } else { identity },
        types: types(session, &columns).await?,
        columns,
    })
}

/// The position that the column with this number has in `relation`, where it can have had another name.
pub(super) fn locate(
    relation: &Relation<'_>,
    entry: &Entry,
    present: &[Column],
    number: i16,
) -> Option<usize> {
    let surveyed = &entry.shape.columns;
    let position = surveyed.iter().position(|it| it.number == number);
    let current = present
        .iter()
        .filter(|it| it.number == number)
        .map(|it| &it.name);
    let former = entry
        .former
        .iter()
        .filter(|it| it.0 == number)
        .map(|it| &it.1);
    let names = Vec::from_iter(
        current
            .chain(position.map(|it| &surveyed[it].name))
            .chain(former),
    );
    let is_named = |at: &usize| {
        relation
            .columns
            .get(*at)
            .is_some_and(|old| names.iter().any(|it| *it == old.name))
    };
    let is_unknown = |at: &usize| {
        relation
            .columns
            .get(*at)
            .is_some_and(|old| surveyed.iter().all(|it| it.name != old.name))
    };
    (position.filter(is_named))
        .or_else(|| (0..relation.columns.len()).find(is_named))
        .or(position.filter(is_unknown))
}

fn key(present: &[Column]) -> Vec<&Column> {
    let mut key = Vec::from_iter(present.iter().filter(|it| it.key_rank.is_some()));
    key.sort_by_key(|it| it.key_rank);
    key
}

/// Without a table as its argument, `pg_get_expr` takes no lock.
async fn columns(session: &mut Connection, table: u32) -> Result<Vec<Column>> {
    let sql = format!(
        "WITH key AS (SELECT indkey, indclass, indoption, indcollation, indnkeyatts, indimmediate FROM pg_index \
           WHERE indrelid = {table} AND (indisprimary OR indisreplident) ORDER BY indisreplident DESC LIMIT 1) \
         SELECT attname, atttypid, atttypmod, attnotnull, CASE attgenerated WHEN '' THEN pg_get_expr(adbin, 0) END, rank, \
           opcdefault AND indoption[rank] = 0 AND indcollation[rank] = attcollation AND oprname = '>' \
             AND (base.typtype = 'b' OR t.typtype = 'e') AND base.typelem = 0 AND base.typname NOT LIKE 'reg%', attnum, \
           NOT indimmediate, t.typname, oprnamespace::regnamespace \
         FROM pg_attribute JOIN pg_type t ON t.oid = atttypid \
         JOIN pg_type base ON base.oid = CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.oid END \
         LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum) \
         LEFT JOIN (key CROSS JOIN generate_series(0, indnkeyatts - 1) rank) ON indkey[rank] = attnum \
         LEFT JOIN pg_opclass o ON o.oid = indclass[rank] \
         LEFT JOIN pg_operator greater ON greater.oid = (SELECT amopopr FROM pg_amop \
           WHERE (amopfamily, amoplefttype, amoprighttype, amopstrategy) = (opcfamily, opcintype, opcintype, 5)) \
         WHERE attrelid = {table} AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
    );
    let mut columns = Vec::new();
    for row in session.query(&sql).await? {
        columns.push(Column {
            name: row.get(0)?,
            type_oid: row.get(1)?,
            modifier: row.get(2)?,
            is_required: row.is_true(3),
            default: row.optional(4).map(str::to_owned),
            key_rank: row.get(5).ok(),
            is_comparable: row.is_true(6),
            number: row.get(7)?,
            is_deferrable: row.is_true(8),
            type_name: row.get(9)?,
            operators: row.optional(10).map(str::to_owned),
            is_identity: false,
        });
    }
    Ok(columns)
}

/// The types of the columns, and those that they consist of. A type that has been dropped is missing.
/// Each table adds rows to `pg_type`, so the query has a form that makes the server use the index.
async fn types(session: &mut Connection, columns: &[Column]) -> Result<Types> {
    let oids = Vec::from_iter(columns.iter().map(|it| it.type_oid.to_string())).join(",");
    let sql = format!(
        "WITH RECURSIVE wanted(oid) AS (SELECT unnest('{{{oids}}}'::oid[]) UNION \
           SELECT (SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END FROM pg_type WHERE oid = wanted.oid) FROM wanted) \
         SELECT oid, typtype, typinput = 'array_in'::regproc AND typdelim = ',', typname, typelem, typbasetype, typtypmod, \
           (SELECT coalesce(string_agg(replace(enumlabel, ',', '\\,'), ',' ORDER BY enumsortorder), '') \
            FROM pg_enum WHERE enumtypid = t.oid) \
         FROM pg_type t WHERE oid = ANY(ARRAY(TABLE wanted))"
    );
    let mut types = Types::new();
    for row in session.query(&sql).await? {
        let found = match row.get(1)? {
            'b' if row.is_true(2) => Type::Array(row.get(4)?),
            'b' => Type::Base(row.get(3)?),
            'd' => Type::Domain(row.get(5)?, row.get(6)?),
            'e' => Type::Enum(row.get(7)?),
            _ => Type::Other,
        };
        types.insert(row.get(0)?, found);
    }
    Ok(types)
}
