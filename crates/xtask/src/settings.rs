//! `cargo xtask settings`: writes the documentation of all settings.

use std::path::Path;

use anyhow::{Context as _, Result, bail};

const PAGE: &str = "docs/reference/settings.md";

/// Writes the page. With `only_check`, only checks that it is up to date.
pub(crate) fn run(root: &Path, only_check: bool) -> Result<()> {
    let output = crate::as_from_a_shell(env!("CARGO"))
        .args(["run", "--quiet", "--package", "ottla-metadata"])
        .args(["--example", "settings_page"])
        .current_dir(root)
        .output()
        .context("cargo cannot be started")?;
    if !output.status.success() {
        bail!(
            "the page of settings cannot be written: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    let path = root.join(PAGE);
    if !only_check {
        return std::fs::write(path, output.stdout).context(PAGE);
    }
    if std::fs::read(path).unwrap_or_default() != output.stdout {
        bail!("{PAGE} is out of date: run `cargo xtask settings`");
    }
    Ok(())
}
