//! Stores named connections. A profile is a client file, as `--command-config` takes it, that only its owner can read.
//!
//! ```text
//! ~/.config/ottla/profiles/NAME.properties
//! ~/.config/ottla/profiles/current            the name of the profile in use
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use text::escape::command;

use super::target::ClientFile;
use crate::exit::{Exit, Failure};
use crate::text_file;

const EXTENSION: &str = ".properties";
const CURRENT: &str = "current";
const NAME_BYTES_MAX: usize = 100;

/// Parses the name of a profile, which becomes the name of a file.
pub fn name(text: &str) -> Result<String, String> {
    let is_valid = text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.len() <= NAME_BYTES_MAX
        && (text.chars()).all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    is_valid.then(|| text.to_owned()).ok_or_else(|| {
        format!(
            "the name of a profile has up to {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`, and starts with a \
             letter or digit"
        )
    })
}

pub struct Profiles {
    folder: PathBuf,
}

impl Profiles {
    /// The profiles of the user. The folder need not exist.
    pub fn of_user() -> Result<Profiles> {
        let absolute =
            |name| Some(PathBuf::from(std::env::var_os(name)?)).filter(|it| it.is_absolute());
        let config =
            absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")));
        let config = config.ok_or_else(|| {
            Failure::usage("there is no folder for profiles").next("set HOME or XDG_CONFIG_HOME")
        })?;
        Ok(Profiles {
            folder: config.join("ottla/profiles"),
        })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}{EXTENSION}"))
    }

    /// The names in alphabetical order.
    pub fn names(&self) -> Result<Vec<String>> {
        let what = || format!("cannot read {}", self.folder.display());
        let mut names = Vec::new();
        if self.folder.is_dir() {
            for entry in fs::read_dir(&self.folder).with_context(what)? {
                let file = entry.with_context(what)?.file_name();
                let stem = file.to_str().and_then(|it| it.strip_suffix(EXTENSION));
                names.extend(stem.and_then(|it| name(it).ok()));
            }
        }
        names.sort();
        Ok(names)
    }

    /// The file of a profile that must exist.
    pub fn existing(&self, name: &str) -> Result<PathBuf> {
        let path = self.path(name);
        match path.try_exists().with_context(|| format!("cannot read {}", path.display()))? {
            true => Ok(path),
            false => Err(Failure::new(Exit::NotFound, format!("there is no profile {name}"))
                .next("`ottla profile list` shows the profiles, and `ottla profile use NAME` chooses one")
                .into()),
        }
    }

    /// Fails if a profile has this name.
    pub fn check_free(&self, name: &str) -> Result<()> {
        match self.path(name).exists() {
            true => Err(
                Failure::new(Exit::Failed, format!("the profile {name} exists"))
                    .next(command!("ottla profile set {} KEY=VALUE", name) + " changes it")
                    .into(),
            ),
            false => Ok(()),
        }
    }

    pub fn read(&self, name: &str) -> Result<ClientFile> {
        ClientFile::read(&self.existing(name)?)
    }

    pub fn write(&self, name: &str, settings: &BTreeMap<String, String>) -> Result<()> {
        let lines = settings
            .iter()
            .map(|(key, value)| text::properties::line(key, value));
        self.replace(&self.path(name), &String::from_iter(lines))
    }

    pub fn rename(&self, name: &str, new_name: &str) -> Result<()> {
        let path = self.existing(name)?;
        self.check_free(new_name)?;
        fs::rename(&path, self.path(new_name))
            .with_context(|| format!("cannot rename {}", path.display()))?;
        self.pass_on(name, Some(new_name))
    }

    pub fn delete(&self, name: &str) -> Result<()> {
        let path = self.existing(name)?;
        fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))?;
        self.pass_on(name, None)
    }

    /// If `name` is the current profile, `next` takes its place.
    fn pass_on(&self, name: &str, next: Option<&str>) -> Result<()> {
        match self.current()?.as_deref() == Some(name) {
            true => self.choose(next),
            false => Ok(()),
        }
    }

    /// The profile that `ottla profile use` has chosen.
    pub fn current(&self) -> Result<Option<String>> {
        let path = self.folder.join(CURRENT);
        // A service can have a home folder that it may not read.
        if !path.exists() {
            return Ok(None);
        }
        let wrong = |why| Failure::usage(format!("{}: {why}", path.display()));
        Ok(match text_file::read(&path)?.trim() {
            "" => None,
            text => Some(name(text).map_err(wrong)?),
        })
    }

    pub fn choose(&self, name: Option<&str>) -> Result<()> {
        self.replace(&self.folder.join(CURRENT), name.unwrap_or_default())
    }

    /// Readers see the old file or the new one, and other users can read neither at any time.
    fn replace(&self, path: &Path, text: &str) -> Result<()> {
        let draft = self.folder.join(format!(".draft-{}", std::process::id()));
        let write = || -> io::Result<()> {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&self.folder)?;
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&draft)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&draft, path)
        };
        write()
            .inspect_err(|_| drop(fs::remove_file(&draft)))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}
