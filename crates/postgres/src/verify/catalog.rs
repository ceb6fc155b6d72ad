//! Reads the columns and the unique indexes of a table.

use std::collections::{BTreeMap, BTreeSet};

use connect::verify::{Column, Name, Table};
use connect::{Env, Error, Result};

use super::{Filter, Reader, quoted};
use crate::wire::{identifier, literal};

pub(super) struct Described {
    pub form: Table,
    pub oid: u32,
    /// The table for a `FROM` clause. It includes partitions, but not tables that inherit from it.
    pub from: String,
    pub filter: Option<String>,
    pub columns: BTreeMap<String, Typed>,
    /// The schemas that have the operators of the keys.
    pub schemas: BTreeSet<String>,
    /// A role with privileges for single columns cannot read the system's columns.
    pub shows_versions: bool,
    pub is_utf8: bool,
}

pub(super) struct Typed {
    pub kind: String,
    /// The type without its length. For a domain, it is the type under it.
    pub cast: String,
    pub is_required: bool,
    pub is_domain: bool,
}

pub(super) async fn describe<E: Env>(
    reader: &mut Reader<E>,
    name: &Name,
) -> Result<Option<Described>> {
    let sql = format!(
        "SELECT c.oid, relkind, has_table_privilege(c.oid, 'SELECT'), getdatabaseencoding() IN ('UTF8', 'SQL_ASCII'), \
           hashtextextended('a text of more than twelve bytes' COLLATE \"C\", 0) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = {} AND relname = {}",
        literal(&name.schema),
        literal(&name.table)
    );
    let Some(row) = reader.query(&sql).await?.pop() else {
        return Ok(None);
    };
    let only = match row.get(1)? {
        'r' => "ONLY ",
        'p' => "",
        _ => {
            return Err(Error::fatal(format_args!(
                "{name} is a view or a foreign table, and only tables can be compared"
            )));
        }
    };
    let mut table = Described {
        form: Table {
            version: row.get(0)?,
            // The hash depends on the order of bytes in the server's processor.
            fast_hash: Some(format!("PostgreSQL {}", row.get::<i64>(4)?)),
            ..Table::default()
        },
        oid: row.get(0)?,
        from: format!("{only}{}", quoted(name)),
        filter: None,
        columns: BTreeMap::new(),
        schemas: BTreeSet::new(),
        shows_versions: row.is_true(2),
        is_utf8: row.is_true(3),
    };
    let numbers = add_columns(reader, &mut table).await?;
    add_keys(reader, &mut table, &numbers).await?;
    table.filter = match reader.filters.get(name) {
        Some(Filter::Publication(grant)) => {
            let sql = format!(
                "SELECT pg_get_expr(prqual, prrelid) FROM pg_publication_rel WHERE oid = {grant}"
            );
            reader
                .query(&sql)
                .await?
                .pop()
                .and_then(|it| it.get(0).ok())
        }
        Some(Filter::NotMarked(column)) if table.columns.contains_key(column) => Some(format!(
            "{}::text IS DISTINCT FROM 'true'",
            identifier(column)
        )),
        _ => None,
    };
    Ok(Some(table))
}

/// Returns the name of each column by its number. Enums and arrays have no order that another database must share.
async fn add_columns<E: Env>(
    reader: &mut Reader<E>,
    table: &mut Described,
) -> Result<BTreeMap<String, String>> {
    let sql = format!(
        "WITH RECURSIVE typed(attnum, oid) AS ( \
           SELECT attnum, atttypid FROM pg_attribute WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped \
           UNION SELECT attnum, typbasetype FROM typed JOIN pg_type USING (oid) WHERE typtype = 'd') \
         SELECT attnum, attname, format_type(t.oid, -1), attnotnull, atttypid <> t.oid, a.xmin, \
           CASE typcategory WHEN 'A' THEN (SELECT typname FROM pg_type WHERE oid = t.typelem) || '[]' ELSE typname::text END, \
           CASE WHEN typname IN ('int2', 'int4', 'int8', 'numeric') THEN 'number' \
             WHEN typtype = 'b' AND typcategory <> 'A' THEN concat_ws(' ', replace(typname, 'varchar', 'text'), \
               (SELECT collname FROM pg_collation WHERE oid = attcollation), \
               (SELECT concat_ws(' ', encoding, datcollate, datlocprovider, to_json(d)->>'datlocale', to_json(d)->>'daticulocale') \
                FROM pg_database d WHERE datname = current_database() AND attcollation <> 0)) END \
         FROM typed JOIN pg_type t USING (oid) JOIN pg_attribute a USING (attnum) \
         WHERE typtype <> 'd' AND attrelid = {oid} ORDER BY attnum",
        oid = table.oid
    );
    let mut numbers = BTreeMap::new();
    for row in reader.query(&sql).await? {
        let (name, kind): (String, String) = (row.get(1)?, row.get(6)?);
        numbers.insert(row.get(0)?, name.clone());
        let typed = Typed {
            kind: kind.clone(),
            cast: row.get(2)?,
            is_required: row.is_true(3),
            is_domain: row.is_true(4),
        };
        table.columns.insert(name.clone(), typed);
        table.form.version += &format!(" {}", row.get::<u32>(5)?);
        let order = row.optional(7).map(str::to_owned);
        table.form.columns.push(Column { name, kind, order });
    }
    Ok(numbers)
}

/// An index counts if a plain `ORDER BY` can use it, and no row has a null in it.
async fn add_keys<E: Env>(
    reader: &mut Reader<E>,
    table: &mut Described,
    numbers: &BTreeMap<String, String>,
) -> Result<()> {
    let sql = format!(
        "SELECT string_agg(attnum::text, ' ' ORDER BY at), string_agg(DISTINCT opcnamespace::regnamespace::text, ', ') \
         FROM pg_index CROSS JOIN generate_series(0, indnkeyatts - 1) at \
         JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[at]) JOIN pg_opclass o ON o.oid = indclass[at] \
         WHERE indrelid = {} AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL \
         GROUP BY indexrelid, indisreplident, indisprimary \
         HAVING bool_and(opcdefault AND opcmethod = 403 AND indoption[at] = 0 AND indcollation[at] = attcollation) \
         ORDER BY indisreplident DESC, indisprimary DESC, indexrelid",
        table.oid
    );
    for row in reader.query(&sql).await? {
        let key: String = row.get(0)?;
        let Some(key) = key
            .split(' ')
            .map(|it| numbers.get(it).cloned())
            .collect::<Option<Vec<_>>>()
        else {
            continue;
        };
        let nullable = key.iter().filter(|it| !table.columns[*it].is_required);
        let nulls = Vec::from_iter(nullable.map(|it| format!("{} IS NULL", identifier(it))));
        if !nulls.is_empty() {
            let sql = format!(
                "SET LOCAL statement_timeout = 900; SET LOCAL enable_bitmapscan = on; SELECT FROM {} WHERE {} LIMIT 1",
                table.from,
                nulls.join(" OR ")
            );
            if !reader.query(&sql).await.is_ok_and(|it| it.is_empty()) {
                continue;
            }
        }
        table.schemas.insert(row.get(1)?);
        table.form.keys.push(key);
    }
    Ok(())
}
