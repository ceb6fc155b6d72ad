//! Which transactions a snapshot of PostgreSQL sees.
//!
//! A commit is in the WAL a moment before other sessions see it, and with a synchronous standby much earlier.
//! So a position in the WAL cannot say what a query has seen.
//!
//! On a standby, `pg_current_snapshot()` lists no running transactions, so they seem to have ended. That is right for
//! those in the stream, which a standby sends only after it has replayed them. For all others, use [`begin`].

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::survey::BEGIN;
use crate::pgoutput::Malformed;
use crate::wire::{Connection, Failure};

/// How often [`begin`] tries to find a moment in which a standby ends no transaction.
const ATTEMPTS_MAX: u32 = 100;

/// The result of `pg_current_snapshot()`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Visibility {
    /// This transaction and all later ones had not ended.
    end: u64,
    running: Vec<u64>,
}

/// What a transaction sees.
pub(super) struct View {
    pub visibility: Visibility,
    /// Otherwise it can also see some transactions that have ended while it began.
    pub is_exact: bool,
}

/// Begins a transaction with [`BEGIN`].
///
/// A standby only says which transactions run at present. If that is the same before and after a snapshot is taken,
/// it holds for the snapshot.
pub(super) async fn begin(session: &mut Connection) -> Result<View, Failure> {
    let sql = format!(
        "{BEGIN}; SELECT s, pg_snapshot_xmin(s), pg_is_in_recovery() FROM pg_current_snapshot() s"
    );
    let row = session.query_one(&sql).await?;
    let (visibility, oldest): (Visibility, u64) = (row.get(0)?, row.get(1)?);
    let mut view = View {
        is_exact: !row.is_true(2) || oldest == visibility.end,
        visibility,
    };
    if !view.is_exact {
        view.visibility = Visibility {
            end: oldest,
            running: Vec::new(),
        };
    }
    for _ in 0..ATTEMPTS_MAX {
        if view.is_exact {
            break;
        }
        let look = view.visibility.successor_query();
        let sql = format!("ROLLBACK; {BEGIN}; {look}; ROLLBACK; {BEGIN}; {look}");
        let [before, after] = &session.query(&sql).await?[..] else {
            return Err(Malformed.into());
        };
        view.visibility = before.get(0)?;
        view.is_exact = view.visibility == after.get(0)?;
    }
    Ok(view)
}

impl Visibility {
    /// Whether a transaction had ended. The WAL has only the lower half of its id.
    pub fn sees(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.end as u32).cast_signed() < 0
            && self.running.iter().all(|it| *it as u32 != xid)
    }

    /// The oldest transaction that was running.
    pub fn xmin(&self) -> u32 {
        self.running.iter().copied().fold(self.end, u64::min) as u32
    }

    /// A query for the present visibility, which asks for the status of each transaction that this one does not see.
    fn successor_query(&self) -> String {
        let running = Vec::from_iter(self.running.iter().map(u64::to_string)).join(",");
        format!(
            "SELECT concat('0:', xend, ':', (SELECT string_agg(id::text, ',' ORDER BY id) \
               FROM (SELECT unnest('{{{running}}}'::int8[]) UNION ALL SELECT generate_series({}, xend::text::int8 - 1)) ids(id) \
               WHERE pg_xact_status(id::text::xid8) = 'in progress')) \
             FROM pg_snapshot_xmax(pg_current_snapshot()) xend",
            self.end
        )
    }
}

impl FromStr for Visibility {
    type Err = Malformed;

    fn from_str(text: &str) -> Result<Visibility, Malformed> {
        let mut numbers = text
            .split_terminator([':', ','])
            .skip(1)
            .map(|it| it.parse().map_err(|_| Malformed));
        Ok(Visibility {
            end: numbers.next().ok_or(Malformed)??,
            running: numbers.collect::<Result<_, _>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_wrap_around() {
        let snapshot: Visibility = "4294967290:4294967300:4294967290,4294967299"
            .parse()
            .unwrap();
        let seen = [u32::MAX - 6, u32::MAX - 5, u32::MAX, 3, 4].map(|it| snapshot.sees(it));
        assert_eq!(seen, [true, false, true, false, false]);
        assert!("7:7:".parse::<Visibility>().unwrap().sees(6));
    }
}
