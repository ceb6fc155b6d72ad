//! Bounds what a small schema or record of Protobuf or JSON can grow to. Both formats leave out missing fields,
//! and Connect's schemas repeat a named type for each use.

use connect_data::{Error, Result};

const TYPES_MAX: usize = 100_000;
const DEPTH_MAX: usize = 100;
const VALUES_MIN: usize = 4 * TYPES_MAX;
const VALUES_PER_BYTE: usize = 16;

/// Counts the types of a schema while it is mapped.
#[derive(Default)]
pub(crate) struct Types(usize);

impl Types {
    pub fn count(&mut self, depth: usize) -> Result<()> {
        self.0 += 1;
        if self.0 > TYPES_MAX || depth > DEPTH_MAX {
            return Err(Error::bad_record(format_args!(
                "it has more than {TYPES_MAX} types or {DEPTH_MAX} levels"
            )));
        }
        Ok(())
    }
}

/// The fields that the structs of one record may still have.
pub(crate) struct Budget(usize);

impl Budget {
    pub fn for_payload(bytes: usize) -> Budget {
        Budget(VALUES_MIN + VALUES_PER_BYTE * bytes)
    }

    pub fn spend(&mut self, fields: usize) -> Result<()> {
        let left = self.0.checked_sub(fields);
        self.0 =
            left.ok_or_else(|| Error::bad_record("it has too many missing fields for its size"))?;
        Ok(())
    }
}
