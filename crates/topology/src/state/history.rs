//! The values that the rows of a table had before their latest updates.
//!
//! The left table of a foreign-key join runs ahead of the responses to it. If a later operator needs
//! the results in order, each response must meet the row as it was at the moment of that response.
//!
//! | Key | Value |
//! |---|---|
//! | 0, length, key, time | 1 and the value that the row had until that time, or 0 if it had none |
//! | 1, time, key | empty; an index for the removal |

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::StoreId;
use super::buffer::well_formed;
use crate::error::{Fault, Flow};
use crate::formats::{concat, length, split_first_long};
use crate::graph::{CLOSED_MAX, SlotId};
use crate::task::work::Cx;

const ROW: u8 = 0;
const INDEX: u8 = 1;

/// It is set when the plan is built, and only if the results are needed in order.
pub(crate) type LateHistory = Arc<OnceLock<History>>;

#[derive(Clone, Copy)]
pub(crate) struct History {
    pub store: StoreId,
    /// No entry is before this time.
    pub oldest: SlotId,
}

impl History {
    /// Notes that a row had `value` until `time`. Of several updates at one time, the first counts.
    pub fn keep(self, cx: &mut Cx<'_>, key: &[u8], time: i64, value: Option<&[u8]>) -> Flow {
        let row = row(key, time);
        if !cx.view().contains(self.store, &row)? {
            let value = concat(&[&[value.is_some().into()], value.unwrap_or_default()]);
            cx.put(self.store, row, Some(value));
            cx.put(self.store, index(time, key), Some(Bytes::new()));
        }
        Ok(())
    }

    /// The value that a row had at `time`, if it has changed since then.
    pub fn at(self, cx: &Cx<'_>, key: &[u8], time: i64) -> Result<Option<Option<Bytes>>, Fault> {
        let (from, to) = (row(key, time.saturating_add(1)), row(key, i64::MAX));
        let next = cx.view().first(self.store, &from, Some(&to), 1)?.pop();
        Ok(next.map(|it| (it.value.first() == Some(&1)).then(|| it.value.slice(1..))))
    }

    /// Removes a limited number of the values that have ended by `time`.
    pub fn forget(self, cx: &mut Cx<'_>, time: i64) -> Flow {
        let (from, mut to) = (cx.slot(self.oldest), time.saturating_add(1));
        let range = (index(from, &[]), index(to, &[]));
        let ended = (cx.view()).first(self.store, &range.0, Some(&range.1), CLOSED_MAX)?;
        let is_partial = ended.len() == CLOSED_MAX;
        for entry in ended {
            let (until, key) = well_formed(split_first_long(&entry.key[1..]))?;
            if is_partial {
                to = until;
            }
            cx.put(self.store, row(key, until), None);
            cx.put(self.store, entry.key, None);
        }
        cx.raise_slot(self.oldest, to);
        Ok(())
    }
}

fn row(key: &[u8], time: i64) -> Bytes {
    concat(&[&[ROW], &length(key.len()), key, &time.to_be_bytes()])
}

fn index(time: i64, key: &[u8]) -> Bytes {
    concat(&[&[INDEX], &time.to_be_bytes(), key])
}
