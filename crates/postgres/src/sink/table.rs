//! What the catalog says about a table of the target.

use std::collections::BTreeMap;

use super::naming::folded;
use super::sequences::{self, Sequence};
use super::settings::{Options, TRIGGERS};
use super::statement::{GRANT_FOR_TRIGGERS, SKIP_TRIGGERS};
use crate::wire::{Connection, Failure, literal};

/// The comment of a table that the sink has created.
pub(super) const OWN_COMMENT: &str = "Ottla Connect changes the types and the key of this table with its records, unless this comment is removed.";

#[derive(Default)]
pub(super) struct Table {
    pub exists: bool,
    pub is_own: bool,
    pub columns: BTreeMap<String, Stored>,
    /// The columns of the primary key, in their order.
    pub key: Vec<String>,
    pub key_constraint: Option<String>,
    pub has_unique_index: bool,
    /// Whether its primary key is deferrable or `WITHOUT OVERLAPS`. `ON CONFLICT` refuses both.
    pub needs_merge: bool,
    /// Whether policies of row security apply to this role.
    pub hides_rows: bool,
    /// Whether a foreign key refers to it.
    pub is_referenced: bool,
    pub can_truncate: bool,
    /// The quoted name of the table whose definition has its columns: its own, or that of the root of a partition.
    pub root: String,
    /// Its `relkind`.
    kind: String,
    /// A trigger of a user, also on a partition.
    trigger: Option<String>,
    /// It also counts those of constraints.
    has_triggers: bool,
    is_granted_to_skip: bool,
}

#[derive(Default)]
pub(super) struct Stored {
    /// The type without its length. For a domain, it is the type under it.
    pub cast: String,
    pub modifier: i32,
    pub is_domain: bool,
    pub is_generated: bool,
    pub has_default: bool,
    /// It is `GENERATED ALWAYS AS IDENTITY`.
    pub is_fixed: bool,
    /// Whether its collation takes different texts for equal.
    pub is_folded: bool,
    pub sequence: Option<Sequence>,
}

impl Stored {
    /// Whether two values are equal only if the source writes the same text for them. `citext` and `numeric` are not so.
    pub fn has_one_text(&self) -> bool {
        let plain = [
            "smallint",
            "integer",
            "bigint",
            "uuid",
            "text",
            "character varying",
            "bytea",
            "boolean",
            "date",
        ];
        let has_scale = self.modifier >= 0 && ["numeric", "bpchar"].contains(&self.cast.as_str());
        !self.is_folded
            && (plain.contains(&self.cast.as_str())
                || self.cast.starts_with("timestamp")
                || has_scale)
    }
}

impl Table {
    pub async fn read(session: &mut Connection, quoted: &str) -> Result<Table, Failure> {
        let oid = format!("to_regclass({})", literal(quoted));
        let sql = format!(
            "SELECT relkind, obj_description(c.oid, 'pg_class') = {}, has_table_privilege(c.oid, 'TRUNCATE') AND relkind IN ('r', 'p'), \
               EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique), \
               EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND (indisexclusion OR NOT indimmediate)), \
               is_referenced, has_triggers, trigger, has_parameter_privilege('session_replication_role', 'SET'), row_security_active(c.oid), \
               CASE WHEN relispartition THEN pg_partition_root(c.oid) END \
             FROM pg_class c, LATERAL ( \
               SELECT bool_or(confrelid = tgrelid) AS is_referenced, bool_or(tgenabled = 'O') AS has_triggers, \
                 min(tgname::text) FILTER (WHERE tgenabled = 'O' AND NOT tgisinternal) AS trigger \
               FROM pg_trigger LEFT JOIN pg_constraint k ON k.oid = tgconstraint \
               WHERE tgrelid = ANY (c.oid || ARRAY(SELECT relid::oid FROM pg_partition_tree(c.oid)))) triggers WHERE c.oid = {oid}",
            literal(OWN_COMMENT)
        );
        let Some(row) = session.query(&sql).await?.pop() else {
            return Ok(Table::default());
        };
        let mut table = Table {
            exists: true,
            kind: row.get(0)?,
            is_own: row.is_true(1),
            can_truncate: row.is_true(2),
            has_unique_index: row.is_true(3),
            needs_merge: row.is_true(4),
            is_referenced: row.is_true(5),
            has_triggers: row.is_true(6),
            trigger: row.optional(7).map(str::to_owned),
            is_granted_to_skip: row.is_true(8),
            hides_rows: row.is_true(9),
            root: row.optional(10).unwrap_or(quoted).to_owned(),
            ..Table::default()
        };
        let sql = format!(
            "WITH RECURSIVE typed(attnum, oid) AS ( \
               SELECT attnum, atttypid FROM pg_attribute WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped \
               UNION SELECT attnum, typbasetype FROM typed JOIN pg_type USING (oid) WHERE typtype = 'd') \
             SELECT attname, format_type(typed.oid, -1), atttypmod, atttypid <> typed.oid, attgenerated <> '', \
               atthasdef OR attidentity <> '', conname, attidentity = 'a', \
               (SELECT NOT collisdeterministic FROM pg_collation c WHERE c.oid = attcollation) \
             FROM typed JOIN pg_type USING (oid) JOIN pg_attribute USING (attnum) \
             LEFT JOIN pg_constraint ON conrelid = attrelid AND contype = 'p' AND attnum = ANY (conkey) \
             WHERE typtype <> 'd' AND attrelid = {oid} ORDER BY array_position(conkey, attnum)"
        );
        for row in session.query(&sql).await? {
            if let Some(constraint) = row.optional(6) {
                table.key.push(row.get(0)?);
                table.key_constraint = Some(constraint.to_owned());
            }
            let stored = Stored {
                cast: row.get(1)?,
                modifier: row.get(2)?,
                is_domain: row.is_true(3),
                is_generated: row.is_true(4),
                has_default: row.is_true(5),
                is_fixed: row.is_true(7),
                is_folded: row.is_true(8),
                sequence: None,
            };
            table.columns.insert(row.get(0)?, stored);
        }
        if !table.is_own || table.columns.values().any(|it| it.has_default) {
            for (name, sequence) in sequences::read(session, &oid).await? {
                table
                    .columns
                    .entry(name)
                    .and_modify(|it| it.sequence = Some(sequence));
            }
        }
        Ok(table)
    }

    /// What keeps a statement from the tables that inherit from this one. Its partitions belong to it.
    pub fn only(&self) -> &'static str {
        if self.kind == "r" { "ONLY " } else { "" }
    }

    /// Whether the writes to this table, as a copy, run under [`SKIP_TRIGGERS`]. They do so whenever the role may, so that
    /// a later trigger is skipped too. The triggers of a view are what stores its rows.
    pub async fn skips_triggers(
        &self,
        session: &mut Connection,
        quoted: &str,
        options: &Options,
    ) -> Result<bool, Failure> {
        if options.skips_triggers == Some(false) || !matches!(self.kind.as_str(), "r" | "p") {
            return Ok(false);
        }
        if self.is_granted_to_skip || !self.has_triggers {
            return Ok(self.is_granted_to_skip);
        }
        // A hosted server can allow it in its own way.
        match (
            session.query(&format!("{SKIP_TRIGGERS} SELECT")).await,
            &self.trigger,
        ) {
            (Ok(_), _) => Ok(true),
            (Err(failure), _) if failure.code() != "42501" => Err(failure),
            (Err(_), None) => Ok(false),
            (Err(_), Some(trigger)) => Err(Failure::fatal(format_args!(
                "the trigger {trigger} of {quoted} could change the copied rows, and the role may not skip it. \
                 Run {GRANT_FOR_TRIGGERS}, or set {TRIGGERS} to fire"
            ))),
        }
    }

    /// The column of each field, if it exists.
    ///
    /// A field also finds a column whose name differs only in case, as a name without quotes does in SQL.
    /// Fields that differ only in case from each other need their exact names, and so do all fields in a table
    /// that the sink has created with quotes.
    pub fn match_fields<'a>(&'a self, fields: &[&str], quotes: bool) -> Vec<Option<&'a str>> {
        let mut alike = BTreeMap::<_, (usize, Vec<&str>)>::new();
        fields
            .iter()
            .for_each(|it| alike.entry(folded(it)).or_default().0 += 1);
        (self.columns.keys()).for_each(|it| alike.entry(folded(it)).or_default().1.push(it));
        let find = |field: &&str| {
            let lower = folded(field);
            let (rivals, columns) = &alike[&lower];
            let named = |name: &str| columns.iter().copied().find(|it| *it == name);
            match &columns[..] {
                _ if *rivals > 1 || quotes && self.is_own => named(field),
                [only] => Some(*only),
                _ if quotes => named(field).or_else(|| named(&lower)),
                _ => named(&lower).or_else(|| named(field)),
            }
        };
        fields.iter().map(find).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_finds_a_column_in_another_case_unless_another_field_could_too() {
        let table = Table {
            columns: ["firstname", "ID", "note"]
                .map(|it| (it.to_owned(), Stored::default()))
                .into(),
            ..Table::default()
        };
        assert_eq!(
            table.match_fields(&["firstName", "id", "Note", "note", "age"], true),
            [Some("firstname"), Some("ID"), None, Some("note"), None]
        );
    }
}
