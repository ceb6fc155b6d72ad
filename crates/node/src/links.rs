//! Finds the address and the login of a link's source. A login is only in a file of each node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use admin::connect::target::{BOOTSTRAP_KEY, ClientFile, shown_key};
use client::ClientOptions;
use env::Mutex;
use link::FoundSource;

const DIR_KEY: &str = "ottla.links.dir";

pub(crate) struct ClientFiles {
    dir: Option<PathBuf>,
    /// The files are read again and again.
    warned: Mutex<BTreeSet<String>>,
}

impl ClientFiles {
    pub fn new(settings: &crate::settings::Settings, config_file: Option<&Path>) -> ClientFiles {
        let beside = config_file.map(|it| it.with_file_name("links"));
        ClientFiles {
            dir: settings.get(DIR_KEY).map(PathBuf::from).or(beside),
            warned: Mutex::default(),
        }
    }

    fn read(&self, path: &Path) -> Result<FoundSource, String> {
        let file = ClientFile::read(path).map_err(|it| format!("{it:#}"))?;
        let origin = &file.origin;
        let address = file
            .settings
            .get(BOOTSTRAP_KEY)
            .ok_or_else(|| format!("{origin} lacks {BOOTSTRAP_KEY}"))?;
        let mut options = ClientOptions::new(address)
            .map_err(|it| format!("{BOOTSTRAP_KEY} in {origin}: {it}"))?;
        let (security, ignored) = file.security().map_err(|it| format!("{it:#}"))?;
        options.security = security;
        let notes = Vec::from_iter(ignored.into_iter().map(|key| {
            let key = shown_key(key, &file.settings[key]);
            format!(
                "{key} in {origin} is ignored: only {BOOTSTRAP_KEY} and security settings count"
            )
        }));
        let mut warned = self.warned.lock();
        for note in notes.iter().filter(|it| warned.insert((*it).clone())) {
            tracing::warn!(event = "link_warning", "{note}");
        }
        Ok((options, notes))
    }
}

impl link::Sources for ClientFiles {
    fn find(&self, link: &str, address: Option<&str>) -> Result<FoundSource, String> {
        let path = self
            .dir
            .as_ref()
            .map(|it| it.join(format!("{link}.properties")));
        // A file that may not be looked at counts, so that reading it gives the reason.
        let file = path.as_ref().filter(|it| it.try_exists().unwrap_or(true));
        match (file, address, &path) {
            (Some(file), None, _) => self.read(file),
            // Whoever may create links must not choose where a password is sent.
            (Some(file), Some(_), _) => Err(format!(
                "the link has --source and the client file {}; keep only the file, with {BOOTSTRAP_KEY}",
                file.display()
            )),
            (None, Some(address), _) => {
                let options = ClientOptions::new(address).map_err(|it| format!("--source: {it}"));
                Ok((options?, Vec::new()))
            }
            (None, None, Some(path)) => Err(format!(
                "a node lacks the client file {}; create it on each node, or give the link --source",
                path.display()
            )),
            (None, None, None) => Err(format!(
                "the link has no address; give it --source, or set {DIR_KEY} on each node to a directory with the client file {link}.properties"
            )),
        }
    }
}
