//! The connectors that every worker has.

mod file_sink;
mod file_source;
mod generator;
mod rotation;

pub(crate) use file_sink::FileSink;
pub(crate) use file_source::FileSource;
pub(crate) use generator::Generator;

use std::io;
use std::path::Path;

use crate::{Error, Setting};

fn topic_setting() -> Setting {
    (Setting::string("topic", "The topic to write to.").required())
        .check(crate::plan::check_topic_name)
}

/// A full or failing disk can recover by itself. A wrong path or permission cannot.
fn file_error(path: &Path, error: &io::Error) -> Error {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
    let message = format!("{}: {error}", path.display());
    match error.kind() {
        NotFound | PermissionDenied | IsADirectory | NotADirectory => Error::fatal(message),
        _ => Error::retriable(message),
    }
}
