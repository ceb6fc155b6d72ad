//! Packs the program for this machine's architecture: an archive, a Debian package, a container
//! image and the Helm chart. See docs/operating/install.md.

mod debian;
mod image;

use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

use crate::{USAGE, cargo};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// As Debian and OCI name it.
const ARCHITECTURE: &str = "amd64";
/// Modes that do not depend on the builder's umask.
const READABLE: &str = "u=rwX,go=rX,a-s";

pub(crate) fn run(root: &Path, options: &[&str]) -> Result<()> {
    ensure!(
        cfg!(all(target_os = "linux", target_arch = "x86_64")),
        "packages can be made only on Linux for x86-64: use `cargo install`"
    );
    let target = root.join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()));
    let (mut binary, mut out) = (None, target.join("packages"));
    for option in options.chunks(2) {
        match option {
            ["--binary", file] => binary = Some(absolute(file)?),
            ["--out", dir] => out = absolute(dir)?,
            _ => bail!("{USAGE}"),
        }
    }
    if binary.is_none() {
        cargo(
            root,
            &["build", "--locked", "--profile=dist", "--bin=ottla"],
        )?;
    }
    let stage = Stage::new(root, &out)?;
    install(&stage, root, &binary.unwrap_or(target.join("dist/ottla")))?;
    let mut sums = String::new();
    for pack in [archive, debian::pack, image::pack, chart] {
        let name = pack(&stage)?;
        sums += &stage.run(&format!("sha256sum {name}"))?;
        fs::rename(stage.dir.join(&name), out.join(&name))?;
        println!("{}", out.join(name).display());
    }
    fs::write(out.join("SHA256SUMS"), sums)?;
    Ok(fs::remove_dir_all(stage.dir)?)
}

/// Fills the folder `usr`, from which all packages take their files.
fn install(stage: &Stage, root: &Path, binary: &Path) -> Result<()> {
    stage.copy(binary, "usr/bin/ottla")?;
    stage.run("strip usr/bin/ottla")?;
    let version = stage.run("usr/bin/ottla --version")?;
    ensure!(
        version.split_whitespace().nth(1) == Some(VERSION),
        "the program is {}, but these sources are {VERSION}: build it again",
        version.trim()
    );
    stage.run("usr/bin/ottla man usr/share/man/man1")?;
    stage.run("gzip -9nr usr/share/man")?;
    for (shell, file) in [
        ("bash", "bash-completion/completions/ottla"),
        ("fish", "fish/vendor_completions.d/ottla.fish"),
        ("zsh", "zsh/vendor-completions/_ottla"),
    ] {
        let script = stage.run(&format!("usr/bin/ottla completions {shell}"))?;
        stage.write(&format!("usr/share/{file}"), &script)?;
    }
    stage.copy(&root.join("LICENSE"), "usr/share/doc/ottla/copyright")?;
    stage.copy(&root.join("NOTICE"), "usr/share/doc/ottla/NOTICE")
}

fn archive(stage: &Stage) -> Result<String> {
    let name = format!("ottla-{VERSION}-linux-{ARCHITECTURE}.tar.gz");
    stage.tar(
        0,
        &format!("-czf {name} --transform=s/^usr/ottla-{VERSION}/ usr"),
    )?;
    Ok(name)
}

fn chart(stage: &Stage) -> Result<String> {
    let name = format!("ottla-{VERSION}-chart.tgz");
    stage.tar(
        0,
        &format!("-czf {name} --transform=s/^chart/ottla/ -C source chart"),
    )?;
    Ok(name)
}

/// A temporary folder. In it, `source` leads to crates/server/dist.
struct Stage {
    dir: PathBuf,
}

impl Stage {
    fn new(root: &Path, out: &Path) -> Result<Stage> {
        let dir = out.join(".ottla-stage");
        if dir.exists() {
            fs::remove_dir_all(&dir)?;
        }
        fs::create_dir_all(&dir)?;
        std::os::unix::fs::symlink(root.join("crates/server/dist"), dir.join("source"))?;
        Ok(Stage { dir })
    }

    /// Runs the words of `line` without a shell, and returns the output.
    fn run(&self, line: &str) -> Result<String> {
        let output = Command::new("env")
            .arg("LC_ALL=C")
            .args(line.split_whitespace())
            .current_dir(&self.dir)
            .stderr(Stdio::inherit())
            .output()?;
        ensure!(
            output.status.success(),
            "`{line}` failed ({})",
            output.status
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    fn tar(&self, owner: u32, args: &str) -> Result<()> {
        let owners = format!("--numeric-owner --owner={owner} --group={owner}");
        self.run(&format!(
            "tar --sort=name --mode={READABLE} {owners} {args}"
        ))?;
        Ok(())
    }

    fn copy(&self, from: &Path, to: &str) -> Result<()> {
        fs::copy(self.dir.join(from), self.create_parent(to)?)
            .with_context(|| format!("cannot copy {}", from.display()))?;
        Ok(())
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.create_parent(file)?, text)?)
    }

    fn create_parent(&self, file: &str) -> Result<PathBuf> {
        let path = self.dir.join(file);
        fs::create_dir_all(path.parent().unwrap_or(&self.dir))?;
        Ok(path)
    }
}
