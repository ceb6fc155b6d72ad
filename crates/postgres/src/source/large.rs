//! Reads from the table the large values that a change lacks.
//!
//! The WAL has no TOAST value that an update has left as it was. The value in the table can be newer than the
//! change, but the events of the later changes then follow.

use connect::{Bytes, Result};

use super::keys::{self, merge};
use super::survey::Place;
use super::table::Table;
use crate::pgoutput::{Cell, Malformed, Message, Old, Tuple};
use crate::wire::{Connection, identifiers};

/// An insert or an update whose new row lacks values that its event needs.
pub(super) struct Partial<'m, 'a> {
    message: &'m Message<'a>,
    old: Option<&'m Old<'a>>,
    new: &'m Tuple<'a>,
}

pub(super) enum Lookup {
    /// The message with all values.
    Found(Bytes),
    /// No row has the key any more, which a later change shows too.
    Gone,
    /// The row cannot be read at present.
    Blocked,
    /// The table cannot be read as it was at the change.
    Failed,
}

impl<'m, 'a> Partial<'m, 'a> {
    pub fn of(table: &Table, message: &'m Message<'a>) -> Option<Partial<'m, 'a>> {
        let (old, new) = match message {
            Message::Update { old, new, .. } => (old.as_ref(), new),
            // A row filter turns the update of a row that begins to pass it into an insert.
            Message::Insert { new, .. } => (None, new),
            _ => return None,
        };
        let partial = Partial { message, old, new };
        let has_gap = new.clone().any(|it| it == Cell::Unchanged) && table.check_width(new).is_ok();
        (has_gap && partial.positions(table).next().is_some()).then_some(partial)
    }

    pub fn operation(&self) -> &'static str {
        match self.message {
            Message::Insert { .. } => "c",
            _ => "u",
        }
    }

    /// The old row, if the change gives it another key.
    pub fn moved_row(&self, table: &Table) -> Option<&'m Old<'a>> {
        self.old
            .filter(|it| !table.is_same_key(&it.tuple, self.new))
    }

    /// Whether no copy has the values under the new key.
    pub fn is_new_row(&self, table: &Table) -> bool {
        self.operation() == "c" || self.moved_row(table).is_some()
    }

    /// The SQL that finds the new row.
    pub fn condition(&self, table: &Table) -> Option<String> {
        keys::condition(table, merge(self.old, self.new))
    }

    /// `session` must see the change's transaction. `place` is the table's present name.
    pub async fn complete(
        &self,
        session: &mut Connection,
        table: &Table,
        place: &Place,
    ) -> Result<Lookup> {
        let (definition, positions) = (&table.definition, Vec::from_iter(self.positions(table)));
        let Some(condition) = self.condition(table) else {
            return Ok(Lookup::Failed);
        };
        let columns = positions.iter().map(|it| &definition.columns[*it]);
        let sql = format!(
            "SET LOCAL lock_timeout = 500; SELECT {} FROM {} WHERE {condition} LIMIT 1",
            identifiers(columns.clone().map(|it| it.name.as_str())),
            place.only()
        );
        let result = match session.query_raw(&sql, usize::MAX).await {
            Ok(result) => result,
            Err(failure) if failure.code().is_empty() => return Err(failure.into()),
            Err(failure) if failure.is_retriable() => return Ok(Lookup::Blocked),
            Err(_) => return Ok(Lookup::Failed),
        };
        let origins = result.columns.iter().map(|it| (it.table, it.kind));
        if !origins.eq(columns.map(|it| (definition.oid, definition.kind(it)))) {
            return Ok(Lookup::Failed);
        }
        let Some(row) = result.rows.first() else {
            return Ok(Lookup::Gone);
        };
        let mut cells = Vec::from_iter(self.new.clone());
        for (position, cell) in positions.iter().zip(Tuple::of_data_row(row)?) {
            cells[*position] = cell;
        }
        Ok(Lookup::Found(self.encode(definition.oid, cells)?))
    }

    fn positions(&self, table: &Table) -> impl Iterator<Item = usize> {
        let cells = merge(self.old, self.new).enumerate();
        cells
            .filter(|(at, cell)| *cell == Cell::Unchanged && table.needs(*at))
            .map(|(at, _)| at)
    }

    fn encode(&self, oid: u32, cells: Vec<Cell<'_>>) -> Result<Bytes, Malformed> {
        let tag = if self.operation() == "c" { b'I' } else { b'U' };
        let mut bytes = [&[tag][..], &oid.to_be_bytes()].concat();
        if let Some(old) = self.old {
            write_tuple(
                if old.is_whole { b'O' } else { b'K' },
                old.tuple.clone(),
                &mut bytes,
            )?;
        }
        write_tuple(b'N', cells.into_iter(), &mut bytes)?;
        Ok(bytes.into())
    }
}

fn write_tuple<'a>(
    kind: u8,
    cells: impl ExactSizeIterator<Item = Cell<'a>>,
    out: &mut Vec<u8>,
) -> Result<(), Malformed> {
    out.push(kind);
    out.extend((cells.len() as u16).to_be_bytes());
    for cell in cells {
        match cell {
            Cell::Null => out.push(b'n'),
            Cell::Unchanged => out.push(b'u'),
            Cell::Text(text) => {
                out.push(b't');
                out.extend(
                    u32::try_from(text.len())
                        .map_err(|_| Malformed)?
                        .to_be_bytes(),
                );
                out.extend_from_slice(text);
            }
        }
    }
    Ok(())
}
