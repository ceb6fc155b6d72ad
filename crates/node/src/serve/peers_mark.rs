//! Where a node notes that its cluster has other nodes. The place must outlast its data directory.

use std::path::{Path, PathBuf};

/// A file in the user's directory for state. `None` if the user has none.
pub(super) fn path(log_dir: &Path) -> Option<PathBuf> {
    let dir = |name| Some(PathBuf::from(std::env::var_os(name)?)).filter(|it| it.is_absolute());
    let state = dir("XDG_STATE_HOME").or_else(|| Some(dir("HOME")?.join(".local/state")))?;
    Some(below(&state, &std::path::absolute(log_dir).ok()?))
}

/// Each data directory has a mark of its own, below folders with the names of its path.
fn below(state: &Path, log_dir: &Path) -> PathBuf {
    let mut path = state.join("ottla/peers");
    path.extend((log_dir.iter().skip(1)).map(|it| if it == ".." { "_".as_ref() } else { it }));
    path.join("voters")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_stays_below_the_directory_for_state() {
        for (log_dir, mark) in [
            ("/srv/data/", "/state/ottla/peers/srv/data/voters"),
            ("/srv/../data", "/state/ottla/peers/srv/_/data/voters"),
        ] {
            assert_eq!(below("/state".as_ref(), log_dir.as_ref()), Path::new(mark));
        }
    }
}
