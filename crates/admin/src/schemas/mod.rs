//! What the commands and the console do with a schema registry, which can be Ottla's or another.
//!
//! | Module | Contents |
//! |---|---|
//! | `options` | decides which registry a command uses |
//! | `decoder` | turns the keys and values that have a schema into JSON |
//! | `encoder` | turns JSON into keys and values that have a schema |
//! | `subjects` | lists subjects, and shows and compares their versions |

mod decoder;
mod encoder;
pub mod options;
pub mod subjects;

use registry::Error;

use crate::exit::{Exit, Failure};

pub use self::decoder::{Decoder, Framed};
pub use self::encoder::{Encoding, Mismatch, Part};

/// The failure for an error of a registry. `what` names the attempt: "listing subjects".
pub fn failure(what: &str, error: &Error) -> Failure {
    let status = match error {
        Error::Refused { status, .. } => *status,
        _ => 0,
    };
    let (exit, next) = match (status, error.code()) {
        _ if matches!(error, Error::Unreachable(_)) => (
            Exit::Unreachable,
            "check that the registry runs; `--schemas URL` names another, and `ottla serve --schemas HOST:PORT` starts one",
        ),
        _ if error.is_retriable() => (
            Exit::Unreachable,
            "`ottla doctor cluster` looks for the cause",
        ),
        _ if error.is_not_found() => (Exit::NotFound, "`ottla schema list` shows the subjects"),
        (401, _) => (
            Exit::NotAuthorised,
            "write the login into the URL, as in https://USER:PASSWORD@HOST:PORT, or set basic.auth.user.info in the profile",
        ),
        (403, _) => (
            Exit::NotAuthorised,
            "the subjects TOPIC-key and TOPIC-value follow the ACLs of TOPIC: `ottla acl list` shows them",
        ),
        (_, Some(42205)) => (Exit::Precondition, "`ottla schema mode` shows the mode"),
        (_, Some(42206)) => (
            Exit::Precondition,
            "`ottla schema show` lists the references of a schema",
        ),
        _ => return Failure::new(Exit::Failed, format!("{what}: {error}")),
    };
    Failure::new(exit, format!("{what}: {error}")).next(next)
}

/// Adds to an error of a registry what was tried.
pub trait Doing<T> {
    fn doing(self, what: &str) -> Result<T, Failure>;
}

impl<T> Doing<T> for Result<T, Error> {
    fn doing(self, what: &str) -> Result<T, Failure> {
        self.map_err(|error| failure(what, &error))
    }
}
