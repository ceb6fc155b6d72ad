//! The statements that hash rows, and the text in which two columns of different types are compared.

use connect::verify::{Key, Name, Range, Selection};
use connect::{Error, Result};

use super::Role;
use super::catalog::Described;
use crate::wire::{identifier, literal};

/// A function takes at most 100 arguments.
const ARGUMENTS_MAX: usize = 96;
/// A write gives a row a new place and a new `xmin`.
pub(crate) const VERSION: &str = "pg_catalog.concat(tableoid, ' ', ctid, ' ', xmin)";

/// Builds the statements for one table. Functions have their schema, because the path can have that of an extension.
pub(super) struct Query<'a> {
    selection: &'a Selection,
    table: &'a Described,
    role: &'a Role,
    /// The positions in the selection's key, in the order of this side's index.
    order: Vec<usize>,
}

impl<'a> Query<'a> {
    pub fn new(
        selection: &'a Selection,
        table: &'a Described,
        role: &'a Role,
    ) -> Result<Query<'a>> {
        let position = |name: &String| selection.key.iter().position(|it| it.0 == *name);
        let indexes = table
            .form
            .keys
            .iter()
            .filter(|it| it.len() == selection.key.len());
        let orders = indexes.filter_map(|it| it.iter().map(position).collect::<Option<Vec<_>>>());
        let order = orders
            .min()
            .or_else(|| selection.key.is_empty().then(Vec::new));
        let changed = || Error::fatal(format_args!("the key of {} has changed", selection.table));
        Ok(Query {
            selection,
            table,
            role,
            order: order.ok_or_else(changed)?,
        })
    }

    pub fn search_path(&self) -> String {
        let others = self.table.schemas.iter().map(|it| format!(", {it}"));
        format!("pg_catalog{}", String::from_iter(others))
    }

    /// The key of the row with the number `size`. Rows that the filter leaves out count, because they cost time too.
    pub fn last_key(&self, range: &Range, size: u64) -> String {
        let (from, within, order) = (&self.table.from, self.within(range), self.order_by());
        let names = Vec::from_iter(self.selection.key.iter().map(|it| identifier(&it.0)));
        format!(
            "SELECT {} FROM (SELECT {} FROM {from} t WHERE {within} {order} OFFSET {} LIMIT 1) t",
            self.key_texts(),
            names.join(", "),
            size - 1
        )
    }

    /// The end of the next `count` pages of each partition, unless no partition has more.
    pub fn last_page(&self, range: &Range, count: u64) -> String {
        let first = range
            .after
            .as_ref()
            .and_then(|it| it[0].parse::<u64>().ok());
        format!(
            "SELECT {end} WHERE {end} * current_setting('block_size')::int8 < (SELECT max(pg_relation_size(relid)) \
             FROM (SELECT relid FROM pg_partition_tree({oid}) UNION ALL SELECT {oid}) parts)",
            end = first.unwrap_or_default() + count,
            oid = format_args!("{}::oid::regclass", self.table.oid),
        )
    }

    pub fn checksum(&self, range: &Range, size: u64) -> String {
        format!(
            "SELECT pg_catalog.count(*), coalesce(pg_catalog.sum(hash), 0) FROM (SELECT {} AS hash {} {} LIMIT {size}) hashes",
            self.hash(),
            self.rows(&self.within(range)),
            self.order_by()
        )
    }

    pub fn list(&self, range: &Range) -> String {
        let (hash, rows) = (self.hash(), self.rows(&self.within(range)));
        match self.order.is_empty() {
            true => format!("SELECT {hash}, {VERSION}, ctid {rows}"),
            false => format!(
                "SELECT {hash}, NULL, {} {rows} {}",
                self.key_texts(),
                self.order_by()
            ),
        }
    }

    pub fn find(&self, keys: &[Key]) -> String {
        let version = if self.table.shows_versions {
            VERSION
        } else {
            "NULL"
        };
        let rows = self.rows(&self.condition(keys));
        format!(
            "SELECT {}, {version}, {} {rows}",
            self.hash(),
            self.key_texts()
        )
    }

    /// The keys as values of this side's types.
    pub fn casts(&self, keys: &[Key]) -> String {
        let rows = Vec::from_iter(keys.iter().map(|it| self.key_values(it, false)));
        format!("VALUES {}", rows.join(", "))
    }

    /// See [`Reader::condition`](super::Reader::condition).
    pub fn condition(&self, keys: &[Key]) -> String {
        format!("({}) IN ({})", self.key_columns(), self.casts(keys))
    }

    fn rows(&self, condition: &str) -> String {
        let filter = self.table.filter.as_deref().unwrap_or("true");
        format!(
            "FROM {} t WHERE {condition} AND ({filter})",
            self.table.from
        )
    }

    fn within(&self, range: &Range) -> String {
        if self.order.is_empty() {
            let page = |end: &Option<Key>| end.as_ref().and_then(|it| it[0].parse::<u32>().ok());
            let (first, end) = (page(&range.after).unwrap_or(0), page(&range.last));
            return format!(
                "ctid >= '({first},0)' AND ctid < '({},0)'",
                end.unwrap_or(u32::MAX)
            );
        }
        let bound = |(operator, key): (&str, &Option<Key>)| match key {
            Some(key) => format!(
                "({}) {operator} {}",
                self.key_columns(),
                self.key_values(key, true)
            ),
            None => "true".to_owned(),
        };
        [(">", &range.after), ("<=", &range.last)]
            .map(bound)
            .join(" AND ")
    }

    fn order_by(&self) -> String {
        let names = self
            .order
            .iter()
            .map(|at| format!("t.{}", identifier(&self.selection.key[*at].0)));
        format!("ORDER BY {}", Vec::from_iter(names).join(", "))
    }

    /// A domain over an enum has no operators of its own.
    fn key_columns(&self) -> String {
        let column = |at: &usize| {
            let name = &self.selection.key[*at].0;
            match &self.table.columns[name] {
                typed if typed.is_domain => format!("{}::{}", identifier(name), typed.cast),
                _ => identifier(name),
            }
        };
        Vec::from_iter(self.order.iter().map(column)).join(", ")
    }

    /// The other side's integers can be wider. The bound of a range can even be a fraction, for which no index helps.
    fn key_values(&self, key: &Key, is_bound: bool) -> String {
        let value = |at: &usize| {
            let typed = &self.table.columns[&self.selection.key[*at].0];
            let cast = match &*typed.kind {
                "int2" | "int4" | "int8" if is_bound && key[*at].parse::<i64>().is_err() => {
                    "numeric"
                }
                "int2" | "int4" => "int8",
                _ => &typed.cast,
            };
            format!("{}::{cast}", constant(&key[*at]))
        };
        format!(
            "({})",
            Vec::from_iter(self.order.iter().map(value)).join(", ")
        )
    }

    fn key_texts(&self) -> String {
        Vec::from_iter(self.selection.key.iter().map(|it| self.value(it))).join(", ")
    }

    fn value(&self, (name, other): &(String, String)) -> String {
        match self.table.columns.get(name) {
            Some(typed) => comparable(
                &format!("t.{}", identifier(name)),
                &typed.kind,
                other,
                self.role,
            ),
            None => "NULL".to_owned(),
        }
    }

    /// See [`Selection`]. `IS NULL` would also be true for a composite value whose fields are all null.
    fn hash(&self) -> String {
        let mut parts = Vec::from_iter(self.selection.columns.is_empty().then(|| "''".to_owned()));
        for column in &self.selection.columns {
            parts.push(self.value(column));
            parts.push(match self.table.columns.get(&column.0) {
                None => r"E'\x1e'".to_owned(),
                Some(typed) if typed.is_required => r"E'\x1f'".to_owned(),
                Some(_) => format!(
                    r"CASE WHEN t.{} IS NOT DISTINCT FROM NULL THEN E'\x1e' ELSE E'\x1f' END",
                    identifier(&column.0)
                ),
            });
        }
        let concat = |parts: &[String]| format!("pg_catalog.concat({})", parts.join(", "));
        let text = match parts.len() <= ARGUMENTS_MAX {
            true => concat(&parts),
            false => concat(&Vec::from_iter(parts.chunks(ARGUMENTS_MAX).map(concat))),
        };
        let utf8 = format!("pg_catalog.convert_to({text}, 'UTF8')");
        match (self.selection.has_fast_hash, self.table.is_utf8) {
            (true, true) => format!("pg_catalog.hashtextextended({text} COLLATE \"C\", 0)"),
            // For the same bytes, this is the same hash.
            (true, false) => format!("pg_catalog.hash_record_extended(ROW({utf8}), 0)"),
            (false, is_utf8) => format!(
                "('x' || pg_catalog.left(pg_catalog.md5({}), 16))::bit(64)::int8",
                if is_utf8 { text } else { utf8 }
            ),
        }
    }
}

pub(crate) fn quoted(name: &Name) -> String {
    format!("{}.{}", identifier(&name.schema), identifier(&name.table))
}

/// A literal without a semicolon.
fn constant(text: &str) -> String {
    match text.contains(';') {
        true => format!(
            "E'{}'",
            text.replace('\\', r"\\")
                .replace('\'', "''")
                .replace(';', r"\073")
        ),
        false => literal(text),
    }
}

/// Whether the text in which a column is compared is also a constant that equals its value.
pub(super) fn can_find(own: &str, other: &str, role: &Role) -> bool {
    ["k", "k::text", "pg_catalog.trim_scale(k)"].contains(&&*comparable("k", own, other, role))
}

/// An expression for `column`, of the type `own`, whose text equals that of the same value in the type `other`.
fn comparable(column: &str, own: &str, other: &str, role: &Role) -> String {
    let (own, array) = own.strip_suffix("[]").map_or((own, ""), |it| (it, "[]"));
    let other = other.strip_suffix("[]").unwrap_or(other);
    let is_float = |kind| matches!(kind, "float4" | "float8");
    let is_number =
        |kind| is_float(kind) || matches!(kind, "int2" | "int4" | "int8" | "numeric" | "money");
    let is_json = |kind| matches!(kind, "json" | "jsonb" | "hstore");
    let is_instant = |kind| matches!(kind, "date" | "timestamp" | "timestamptz");
    let is_text = |kind| matches!(kind, "text" | "varchar");
    match (own, other) {
        ("money", _) => comparable(
            &format!("{column}::numeric{array}"),
            &format!("numeric{array}"),
            other,
            role,
        ),
        // A column with a scale pads its values.
        ("numeric", _) if is_number(other) && !is_float(other) && array.is_empty() => {
            format!("pg_catalog.trim_scale({column})")
        }
        // The cast drops the padding, which a text keeps if it is the copy.
        ("bpchar", _) if other == "bpchar" || matches!(role, Role::Copy) => {
            format!("{column}::text{array}")
        }
        _ if own == other => column.to_owned(),
        _ if is_number(own) && is_number(other) && (is_float(own) || is_float(other)) => {
            format!("{column}::text::float8{array}")
        }
        _ if is_json(own) && is_json(other) => format!("{column}::jsonb{array}"),
        _ if is_instant(own) && is_instant(other) => format!("{column}::timestamptz{array}"),
        ("bit" | "varbit", "bool") => format!("pg_catalog.translate({column}::text, '10', 'tf')"),
        ("bool", _) if is_text(other) => format!("{column}::text{array}"),
        ("bytea", _) if is_text(other) && array.is_empty() => {
            let base64 = format!("pg_catalog.encode({column}, 'base64')");
            match role {
                Role::Source(mode) if mode == "hex" => {
                    format!("pg_catalog.encode({column}, 'hex')")
                }
                Role::Source(mode) if mode == "base64" => {
                    format!(r"pg_catalog.translate({base64}, E'\n', '')")
                }
                Role::Source(mode) if mode != "bytes" => {
                    format!(r"pg_catalog.translate({base64}, E'+/\n', '-_')")
                }
                _ => column.to_owned(),
            }
        }
        _ => column.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_must_keep_a_text_that_its_own_type_reads() {
        let source = Role::Source("hex".to_owned());
        for (own, other, expected) in [
            ("int4", "numeric", true),
            ("numeric", "int8", true),
            ("citext", "text", true),
            ("bpchar", "bpchar", true),
            ("bytea", "bytea", true),
            ("bytea", "text", false),
            ("money", "numeric", false),
            ("date", "timestamptz", false),
        ] {
            assert_eq!(can_find(own, other, &source), expected, "{own} {other}");
        }
    }

    #[test]
    fn a_constant_has_no_semicolon() {
        assert_eq!(constant(r"a;'\"), r"E'a\073''\\'");
    }
}
