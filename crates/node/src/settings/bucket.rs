//! Opens the bucket that the settings name.

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use env::ObjectStore;
use objects::Credentials;

use super::Settings;

pub const URL: &str = "ottla.objects.url";
pub const CREDENTIALS: &str = "ottla.objects.credentials";

/// `None` without [`URL`]. It sends no request, so a store that is down is no error.
///
/// # Errors
/// The URL or a variable is wrong, or the keys are missing.
pub fn open(settings: &Settings) -> Result<Option<Arc<dyn ObjectStore>>> {
    let credentials = match settings.get(CREDENTIALS).map(str::trim) {
        Some("role") => Credentials::Role,
        _ => Credentials::Keys,
    };
    let Some(url) = settings.get(URL) else {
        if credentials == Credentials::Role {
            bail!("{CREDENTIALS}=role needs a bucket: set {URL}");
        }
        return Ok(None);
    };
    Ok(Some(objects::open(url.trim(), credentials).context(URL)?))
}
