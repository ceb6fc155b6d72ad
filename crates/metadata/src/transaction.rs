//! Changes that are too large for one batch (KIP-868).
//!
//! The image holds back the records after a `BeginTransactionRecord`. It applies all of them at the
//! `EndTransactionRecord`, or drops them at the `AbortTransactionRecord` of the next controller. So
//! an image can be published, or written to a snapshot, after any batch.

use std::sync::Arc;

use protocol::{BeginTransactionRecord, MetadataRecord};

use crate::{Image, ImageError};

/// The records of an open transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Transaction(Arc<Vec<MetadataRecord>>);

// Only records of quotas contain floats, and the controller writes no NaN.
impl Eq for Transaction {}

impl Transaction {
    /// The records that open this transaction again.
    pub fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        std::iter::once(BeginTransactionRecord::default().into()).chain(self.0.iter().cloned())
    }
}

impl Image {
    /// Applies a record of the metadata log.
    ///
    /// # Errors
    /// See [`ImageError`]. The image is then unchanged.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ImageError> {
        use MetadataRecord::{
            AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord,
        };
        let what = || "an open transaction".into();
        match (record, &mut self.transaction) {
            (BeginTransactionRecord(_), None) => self.transaction = Some(Transaction::default()),
            (BeginTransactionRecord(_), Some(_)) => {
                return Err(ImageError::Exists { what: what() });
            }
            (EndTransactionRecord(_) | AbortTransactionRecord(_), None) => {
                return Err(ImageError::Missing { what: what() });
            }
            (AbortTransactionRecord(_), Some(_)) => self.transaction = None,
            (EndTransactionRecord(_), Some(open)) => {
                let (records, mut next) = (open.0.clone(), self.clone());
                next.transaction = None;
                records.iter().try_for_each(|it| next.apply_now(it))?;
                *self = next;
            }
            (_, Some(open)) => Arc::make_mut(&mut open.0).push(record.clone()),
            (_, None) => self.apply_now(record)?,
        }
        Ok(())
    }

    #[must_use]
    pub fn has_open_transaction(&self) -> bool {
        self.transaction.is_some()
    }
}
