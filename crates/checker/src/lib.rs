//! Finds anomalies in a history of what Kafka clients did and saw.
//!
//! The definitions follow Jepsen's Kafka workload. We add checks of atomicity, exactly-once copies,
//! committed offsets and group members. The crate shares no logic with the broker or the client, so
//! a bug in them cannot hide itself here. `docs/using/histories.md` describes the format.
//!
//! ```
//! use ottla_checker::{History, Kind, check};
//!
//! let mut history = History::default();
//! for line in [
//!     r#"{"process":"a","type":"fail","steps":[{"f":"send","key":"t-0","value":7}]}"#,
//!     r#"{"process":"b","type":"ok","steps":[{"f":"poll","key":"t-0","records":[[0,7]]}]}"#,
//! ] {
//!     history.push_line(line)?;
//! }
//! assert_eq!(check(&history)?[0].kind, Kind::AbortedRead);
//! # Ok::<(), ottla_checker::Malformed>(())
//! ```
#![warn(missing_docs)]

mod event;
mod history;

mod anomaly;
mod checks;
mod graph;
mod logs;

pub use anomaly::{Anomaly, Kind, Subject};
pub use event::{Bound, Event, Step, Type};
pub use history::{History, Malformed};

/// Returns one entry for each kind of anomaly in the history, errors first.
///
/// The history must end with polls of everything. Otherwise records count as [`Kind::Unseen`].
///
/// # Errors
/// A value was sent to a key twice, so its reads cannot be told apart.
pub fn check(history: &History) -> Result<Vec<Anomaly>, Malformed> {
    Ok(find(history)?.into_anomalies())
}

/// The subject of the first anomaly of a kind. A cycle has none.
#[must_use]
pub fn subject_of(history: &History, kind: Kind) -> Option<Subject> {
    find(history).ok()?.subjects.remove(&kind)
}

fn find(history: &History) -> Result<anomaly::Found, Malformed> {
    let logs = logs::Logs::of(history)?;
    let mut found = anomaly::Found::default();
    for check in checks::ALL {
        check(&logs, &mut found);
    }
    Ok(found)
}
