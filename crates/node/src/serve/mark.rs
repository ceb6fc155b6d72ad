//! Notices that the data directory is missing, by a mark outside it. An empty directory alone looks like a first start.
//!
//! The mark is a file in `ottla.data.marks.dir`. It is named after the path of the data directory, and has the options
//! of `ottla format` that give a new disk the same identity.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use admin::exit::{Exit, Failure};
use broker::BrokerConfig;

use crate::settings::cluster::VOTERS;
use crate::settings::{FORMATTED_FILE, Settings};

const KEY: &str = "ottla.data.marks.dir";
const IMAGE_ROOT: &str = "OTTLA_IMAGE_ROOT";
const IN_IMAGE: &str = "var/lib/ottla-marks";
const META: &str = "meta.properties";

pub(super) struct Mark {
    file: PathBuf,
    data: PathBuf,
}

impl Mark {
    /// `None` unless the settings or the image have a place for it.
    pub fn of(settings: &Settings, config: &BrokerConfig) -> Option<Mark> {
        let dir = match settings.get(KEY).map(str::trim) {
            Some("") => None,
            Some(dir) => Some(PathBuf::from(dir)),
            // As a setting, this would switch off the defaults of the image.
            None => std::env::var_os(IMAGE_ROOT)
                .map(|root| Path::new(&root).join(IN_IMAGE))
                .filter(|it| it.is_dir()),
        }?;
        let data = PathBuf::from_iter(std::path::absolute(&config.log_dir).ok()?.components());
        let name = data
            .to_string_lossy()
            .replace('%', "%25")
            .replace('/', "%2F");
        let file = dir.join(name);
        Some(Mark { file, data })
    }

    /// # Errors
    /// A node has run in the data directory, and that is no longer formatted.
    pub fn check(&self) -> Result<(), Failure> {
        // The node restores the first file from the second.
        let has = |name| self.data.join(name).try_exists().unwrap_or(true);
        if !self.file.exists() || has(META) || has("meta.properties.copy") {
            return Ok(());
        }
        let (data, options) = (self.data.display(), fs::read_to_string(&self.file));
        let text = format!(
            "the data directory {data} is missing or empty, but {} shows that a node has run there",
            self.file.display()
        );
        let command = format!("ottla format --data {data} {}", options.unwrap_or_default());
        let next = format!(
            "mount its disk or volume; if the data are lost for good, accept that with `{}`, as the node's user",
            command.trim()
        );
        Err(Failure::new(Exit::Precondition, text).next(next))
    }

    /// Call this when the directory is formatted. A node without a mark still runs.
    pub fn store(&self) {
        match self.try_store() {
            Ok(()) => {}
            // The image names a place for the mark, and many containers cannot write there.
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                tracing::info!(target: "ottla::commands::serve",
                    "{KEY} is read-only, so a missing data directory will look like a first start");
            }
            Err(error) => {
                tracing::warn!(target: "ottla::commands::serve", event = "data_mark_failed",
                    file = %self.file.display(), %error,
                    "the mark of the data directory cannot be written, so a missing directory will look like a first \
                     start: let the node's user write to {KEY}");
            }
        }
    }

    fn try_store(&self) -> io::Result<()> {
        let mut ids = fs::read_to_string(self.data.join(META))?;
        ids += &fs::read_to_string(self.data.join(FORMATTED_FILE)).unwrap_or_default();
        let option = |(key, option)| {
            let mut lines = ids.lines().filter_map(|it| it.split_once('='));
            let (_, value) = lines.find(|(name, _)| name.trim() == key)?;
            Some(format!("--{option}={}", value.trim()))
        };
        let options = [
            ("cluster.id", "cluster-id"),
            ("node.id", "node-id"),
            (VOTERS, "voters"),
        ];
        let text = Vec::from_iter(options.into_iter().filter_map(option)).join(" ") + "\n";
        if fs::read_to_string(&self.file).is_ok_and(|it| it == text) {
            return Ok(());
        }
        let dir = self.file.parent().expect("a mark is in a directory");
        fs::create_dir_all(dir)?;
        // Even a torn file is a mark.
        let mut file = File::create(&self.file)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        File::open(dir)?.sync_all()
    }
}
