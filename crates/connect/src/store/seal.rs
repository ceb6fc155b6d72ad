//! Encrypts the secrets of a stored connector, and signs its other settings.
//!
//! Whoever reads the topic or a backup sees masks. Whoever writes to the topic cannot move a secret to another host,
//! because the seal opens only with the settings that it was made for, and cannot pass for the operator, because
//! the seal names the author.
//!
//! A worker also knows the secrets and the author of the files on its own command line. It needs no key for those.

use serde::{Deserialize, Serialize};

use super::{Stored, encode};
use crate::plan::Author;
use crate::{Access, Config, Mistakes};

/// A configuration with its secrets.
#[derive(Clone)]
pub(crate) struct Opened {
    pub config: Config,
    pub author: Author,
    /// The author according to a seal that opens.
    pub signer: Option<Author>,
}

#[derive(Serialize, Deserialize)]
struct Content {
    secrets: Config,
    is_operators: bool,
}

impl Stored {
    /// The configuration with its secrets.
    pub fn open(&self, access: &Access) -> Result<Config, Mistakes> {
        self.open_to_run(access).map(|it| it.config)
    }

    /// As [`Stored::unseal`], but refuses a connector that lacks a signature which the worker needs.
    pub fn open_to_run(&self, access: &Access) -> Result<Opened, Mistakes> {
        let opened = self.unseal(access)?;
        if access.needs_signatures() && opened.signer.is_none() && opened.author == Author::User {
            return Err(Mistakes::of(
                "name",
                "The worker has --signed-only, and no worker with its key has stored this connector. If its settings \
                 are yours, sign them: send {} to PATCH /connectors/NAME/config.",
            ));
        }
        Ok(opened)
    }

    pub fn unseal(&self, access: &Access) -> Result<Opened, Mistakes> {
        let content = self.content(access);
        let signer = content.as_ref().ok().map(|it| match it.is_operators {
            true => Author::Operator,
            false => Author::User,
        });
        let config = match (content, self.withheld().next()) {
            (Ok(content), _) => (self.config.clone().into_iter().chain(content.secrets)).collect(),
            (Err(_), None) => self.config.clone(),
            (Err(why), Some(setting)) => {
                let file = access.files().find(|it| self.is_masked_form_of(it));
                let message = format!("The stored secret cannot be read. {why}");
                file.ok_or_else(|| Mistakes::of(setting, message))?.clone()
            }
        };
        let author = match access.files().any(|it| *it == config) {
            true => Author::Operator,
            false => signer.unwrap_or(Author::User),
        };
        Ok(Opened {
            config,
            author,
            signer,
        })
    }

    /// Moves the secrets from `config`, which must have them, into the seal. Without keys, it does nothing.
    ///
    /// # Errors
    /// The key cannot be had. The secrets are then removed all the same.
    pub fn close(&mut self, access: &Access, author: Author) -> Result<(), String> {
        let Some(keys) = access.keys() else {
            return Ok(());
        };
        let swap = |(name, mask): (&String, &String)| {
            Some((
                name.clone(),
                self.config.insert(name.clone(), mask.clone())?,
            ))
        };
        let content = Content {
            secrets: self.masks.iter().filter_map(swap).collect(),
            is_operators: author == Author::Operator,
        };
        self.seal = None;
        self.seal = Some(keys.seal(&encode(&content), &encode(&self.config))?);
        Ok(())
    }

    /// The settings whose secrets are not in `config`.
    pub fn withheld(&self) -> impl Iterator<Item = &String> {
        let is_withheld = |(name, mask): &(&String, &String)| self.config.get(*name) == Some(mask);
        self.masks.iter().filter(is_withheld).map(|(name, _)| name)
    }

    fn content(&self, access: &Access) -> Result<Content, String> {
        let sealed = self.seal.as_ref().ok_or(
            "A worker without a key has stored this connector from a file. Give all workers that file, or one --key-file.",
        )?;
        let keys = access.keys().ok_or("This worker has no key.")?;
        let bytes = keys.open(sealed, &encode(&self.config))?;
        // The error could quote a secret.
        serde_json::from_slice(&bytes).map_err(|_| "It has an unknown format.".to_owned())
    }

    fn is_masked_form_of(&self, file: &Config) -> bool {
        let fits = |(name, value): (&String, &String)| {
            self.masks.contains_key(name) || self.config.get(name) == Some(value)
        };
        file.keys().eq(self.config.keys()) && file.iter().all(fits)
    }
}
