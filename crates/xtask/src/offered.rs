//! Checks the crates that are offered to users: that they can be packaged, and that their API is kept.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Result, ensure};

use crate::{as_from_a_shell, cargo, command, simulator, workspaces};

/// The last released commit.
const RELEASED: &str = "86663287";

/// The crates that the guides offer, and those whose items they re-export as their own.
const API: &str = "client env env-tokio pki streams streams-runtime topology streams-sim sim loopback \
    registry-http registry schema connect-server connect connect-data connect-kit";

/// The items of the released commit that the comparison leaves out, each with its file.
const LEFT_OUT: &[(&str, &str)] = &[
    // No guide offers it.
    ("crates/topology/src/lib.rs", "pub mod runtime {"),
    // It is a re-export from `client`, and the tool cannot follow one into another crate.
    (
        "crates/topology/src/lib.rs",
        "pub use partitioner::Partitioner;",
    ),
];

/// Packages each crate that may be published, and builds it from its archive. Publishes nothing.
pub(crate) fn package(root: &Path, options: &[&str]) -> Result<()> {
    let metadata = workspaces::metadata(root, "Cargo.toml", &["--no-deps"])?;
    let mut args = vec!["package"];
    for package in metadata.packages.iter().filter(|it| it.publish.is_none()) {
        args.extend(["-p", &package.name]);
    }
    cargo(root, &[&args, options].concat())
}

/// Compares the API with that of the released commit. Installs `cargo-semver-checks` if it is missing.
pub(crate) fn semver(root: &Path) -> Result<()> {
    let tools = simulator::target(root).join("tools");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(std::env::split_paths(&path).chain([tools.join("bin")]))?;
    let checker = || {
        let mut command = as_from_a_shell(env!("CARGO"));
        command
            .arg("semver-checks")
            .env("PATH", &path)
            .current_dir(root);
        command
    };
    let version = checker().arg("--version").stderr(Stdio::null()).status()?;
    if !version.success() {
        let tools = tools.to_string_lossy();
        cargo(
            root,
            &[
                "install",
                "--locked",
                "--debug",
                "--root",
                &tools,
                "cargo-semver-checks",
            ],
        )?;
    }
    let mut check = checker();
    // The tool makes a project for each crate and commit. These share their compiled dependencies.
    let shared = simulator::target(root).join("semver-checks/build");
    check.env("CARGO_BUILD_BUILD_DIR", shared);
    // Without the type, the version 0.1.0 would allow any change.
    check.args(["--release-type", "minor", "--default-features"]);
    check.arg("--baseline-root").arg(export_released(root)?);
    for name in API.split(' ') {
        check.args(["-p", &format!("ottla-{name}")]);
    }
    ensure!(
        check.status()?.success(),
        "a program that was written for {RELEASED} can break"
    );
    Ok(())
}

/// Writes the sources of the released commit, with the items of [`LEFT_OUT`] hidden. Returns their folder.
fn export_released(root: &Path) -> Result<PathBuf> {
    let dir = simulator::target(root).join("semver-checks").join(RELEASED);
    fs::create_dir_all(&dir)?;
    let archive = dir.with_extension("tar");
    let archive = archive.to_string_lossy();
    command(root, "git", &["archive", "--output", &archive, RELEASED])?;
    command(&dir, "tar", &["-xf", &archive])?;
    for (file, item) in LEFT_OUT {
        let path = dir.join(file);
        let text = fs::read_to_string(&path)?;
        ensure!(text.contains(item), "{file} of {RELEASED} lacks `{item}`");
        fs::write(&path, text.replace(item, &format!("#[doc(hidden)] {item}")))?;
    }
    // No guide offers the feature `mutants`. The tool passes over a name with an underscore.
    let mut grep = as_from_a_shell("git");
    grep.args(["grep", "-l", "mutants", RELEASED, "--", "*Cargo.toml"]);
    for manifest in String::from_utf8(grep.current_dir(root).output()?.stdout)?.lines() {
        let path = dir.join(&manifest[RELEASED.len() + 1..]);
        fs::write(
            &path,
            fs::read_to_string(&path)?.replace("mutants", "_mutants"),
        )?;
    }
    Ok(dir)
}
