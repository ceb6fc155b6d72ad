//! Which program this is: its checksum, and its commit if that is known.
//!
//! The commit is not built in, because then each commit would build the crate again.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

use crate::cli::SimError;

pub(crate) fn path() -> Result<PathBuf, SimError> {
    std::env::current_exe()
        .map_err(|error| SimError::File(PathBuf::from("the path of this program"), error))
}

/// Identifies the code that runs. A commit says nothing about changes that are not committed.
pub(crate) fn checksum() -> Result<u32, SimError> {
    let path = path()?;
    let bytes = fs::read(&path).map_err(|error| SimError::File(path, error))?;
    // A CRC takes 15 seconds in a build that is not optimised.
    let mut sum = bytes.len() as u64;
    for word in bytes.as_chunks().0 {
        sum = (sum.rotate_left(29) ^ u64::from_ne_bytes(*word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
    Ok((sum >> 32) as u32)
}

/// The commit, for reports. If it is not known, the text has the version and the checksum.
pub(crate) fn commit() -> String {
    static COMMIT: OnceLock<String> = OnceLock::new();
    let find = || {
        let built = path().ok()?.metadata().ok()?.modified().ok()?;
        commit_of(Path::new(crate::planted::SOURCES), built)
    };
    let unknown = || {
        let checksum = checksum().map_or(String::new(), |it| format!(", checksum {it:08x}"));
        format!("unknown (version {}{checksum})", env!("CARGO_PKG_VERSION"))
    };
    (COMMIT.get_or_init(|| find().unwrap_or_else(unknown))).clone()
}

/// The commit of the checkout with this crate, unless a source has changed since the program was `built`.
fn commit_of(dir: &Path, built: SystemTime) -> Option<String> {
    let sources = git(dir, &["ls-files", "-z", ":/*.rs", ":/Cargo.lock"])?;
    let sources: Vec<_> = sources.split_terminator('\0').collect();
    let is_older = |name: &&str| {
        let changed = fs::metadata(dir.join(name)).and_then(|it| it.modified());
        changed.ok().is_none_or(|it| it <= built)
    };
    // An unpacked archive can lie inside the checkout of something else.
    if !sources.contains(&"src/lib.rs") || !sources.iter().all(is_older) {
        return None;
    }
    git(dir, &["describe", "--always", "--dirty"])
}

fn git(dir: &Path, arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    // Variables such as GIT_DIR would name another repository.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"GIT_") {
            git.env_remove(name);
        }
    }
    let output = git.current_dir(dir).args(arguments).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_that_are_newer_than_the_program_name_no_commit() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
        assert_eq!(commit_of(dir, SystemTime::UNIX_EPOCH), None);
        // The sources may have come without their history.
        let is_checkout = git(dir, &["ls-files", "--error-unmatch", "src/lib.rs"]).is_some();
        assert_eq!(commit_of(dir, SystemTime::now()).is_some(), is_checkout);
    }
}
