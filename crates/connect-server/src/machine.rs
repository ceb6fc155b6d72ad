//! The variables, the symbolic links and the times of files on this machine.

use std::io;
use std::path::{Path, PathBuf};

pub(crate) struct ThisMachine;

impl connect::Machine for ThisMachine {
    fn variable(&self, name: &str) -> Option<String> {
        (std::env::var(name).ok()).filter(|_| name != crate::api::PASSWORD_VARIABLE)
    }

    fn real_path(&self, path: &Path) -> io::Result<PathBuf> {
        let path = std::path::absolute(path)?;
        match (path.canonicalize(), path.parent().zip(path.file_name())) {
            // A link to a missing file is refused, because a write would create that file.
            (Err(error), Some((folder, name)))
                if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() =>
            {
                Ok(self.real_path(folder)?.join(name))
            }
            (result, _) => result,
        }
    }

    fn modified_us(&self, path: &Path) -> Option<u64> {
        let modified = path.metadata().ok()?.modified().ok()?;
        let since = modified.duration_since(std::time::UNIX_EPOCH).ok()?;
        since.as_micros().try_into().ok()
    }
}

pub(crate) fn host_name() -> Option<String> {
    let name = std::env::var("HOSTNAME").or_else(|_| std::fs::read_to_string("/etc/hostname"));
    Some(name.ok()?.trim().to_owned())
}
