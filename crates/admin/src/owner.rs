//! Commands that write into a data directory run as the user who owns it.
//!
//! A node's files are private. If `sudo ottla log repair` left files of root, the node could not start. So root
//! becomes the owner before it writes. Then no file is left to root, even if the command is killed.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, Mode};

use crate::exit::{Exit, Failure};

/// The node writes this file once, so it still has the right owner after root has written others.
const META: &str = "meta.properties";

/// Prepares this process to write into `dirs`, which need not exist yet. New files are private, and root becomes
/// the owner of the directories for good. So read files that only root may read before.
///
/// # Errors
/// Root cannot become that user, or that user cannot reach the directories. Nothing was written.
pub fn act_as_owner(dirs: impl IntoIterator<Item: AsRef<Path>>) -> Result<(), Failure> {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let owners = Vec::from_iter(dirs.into_iter().filter_map(|it| Owner::of(it.as_ref())));
    let Some(owner) = user_to_become(&owners)? else {
        return Ok(());
    };
    let (user, path) = (owner.user, owner.path.display());
    owner.become_it().map_err(|error| {
        let text =
            format!("{path} belongs to user {user}, and root cannot act as that user: {error}");
        Failure::new(Exit::Precondition, text).next("run the command as that user")
    })?;
    for Owner { path, .. } in &owners {
        rustix::fs::access(path, Access::READ_OK).map_err(|error| {
            let text = format!("the command runs as user {user}, who owns {}, but that user cannot reach it: {error}", path.display());
            Failure::new(Exit::Precondition, text)
                .next("move the directory to a place where that user can use it")
        })?;
    }
    Ok(())
}

#[derive(Debug, PartialEq, Eq)]
struct Owner {
    /// The file or directory that tells it.
    path: PathBuf,
    user: u32,
    group: u32,
}

impl Owner {
    /// A directory that does not exist yet gets the owner of the nearest one above it.
    fn of(dir: &Path) -> Option<Owner> {
        let meta = std::path::absolute(dir).ok()?.join(META);
        meta.ancestors().find_map(|path| {
            let found = path.metadata().ok()?;
            Some(Owner {
                path: path.to_owned(),
                user: found.uid(),
                group: found.gid(),
            })
        })
    }

    #[allow(
        unsafe_code,
        reason = "only the C library changes the user of all threads"
    )]
    fn become_it(&self) -> io::Result<()> {
        // SAFETY: the first call reads one group from a live reference. The others take no pointers.
        let has_failed = unsafe {
            libc::setgroups(1, &raw const self.group) != 0
                || libc::setgid(self.group) != 0
                || libc::setuid(self.user) != 0
        };
        match has_failed {
            true => Err(io::Error::last_os_error()),
            false => Ok(()),
        }
    }
}

/// `None` if root owns them all.
fn user_to_become(owners: &[Owner]) -> Result<Option<&Owner>, Failure> {
    if let Some([a, b]) = owners.array_windows().find(|[a, b]| a.user != b.user) {
        let (a, b) = (a.path.display(), b.path.display());
        let text = format!("{a} and {b} belong to different users, so nothing was changed");
        return Err(Failure::new(Exit::Precondition, text)
            .next("run the command once for each data directory"));
    }
    Ok(owners.first().filter(|it| it.user != 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(user: u32) -> Owner {
        Owner {
            path: PathBuf::from(format!("/data-{user}")),
            user,
            group: 7,
        }
    }

    #[test]
    fn root_becomes_the_one_owner_of_all_directories() {
        let chosen = |users: &[u32]| {
            let owners = Vec::from_iter(users.iter().copied().map(owner));
            user_to_become(&owners).map(|it| it.map(|it| it.user)).ok()
        };
        assert_eq!(chosen(&[5, 5]), Some(Some(5)));
        assert_eq!(chosen(&[0]), Some(None));
        assert_eq!(chosen(&[0, 5]), None);
    }

    #[test]
    fn a_new_directory_gets_the_owner_of_the_nearest_one() {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let found = Owner::of(&here.join("not/there")).unwrap();
        assert_eq!(found.path, here);
        assert_eq!(found.user, here.metadata().unwrap().uid());
    }
}
