//! Records a profile of the program under load, and lets it guide the compiler
//! (docs/internals/design-notes.md).

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::architecture::Architecture;

/// The profile `dist` compiles for size. A function is compiled for speed if the training has run a part of it so often.
const HOT_COUNT: u32 = 10_000;

/// The usual limits of 3000 and 325 make the program too large, and no faster. The second applies
/// where code without a profile calls a hot function.
const LESS_INLINING: &str = "-Cllvm-args=-hot-callsite-threshold=300 -inlinehint-threshold=50";

/// Orders the blocks of cold functions so that they need fewer jumps. The limit bounds the time for that.
const SMALL_LAYOUT: &str =
    "-Cllvm-args=-apply-ext-tsp-for-size -ext-tsp-block-placement-max-blocks=3000";

/// The counts must fit the hot functions as they are compiled later.
const ALL_FOR_SPEED: &str = "-Cllvm-args=-force-remove-attribute=optsize";

/// Builds the program twice, with the training in between. Returns its path.
pub(super) fn build(root: &Path, target: &Path, architecture: Architecture) -> Result<PathBuf> {
    let tool = llvm_profdata(root)?;
    ensure!(
        Command::new("openssl").arg("version").output().is_ok(),
        "the training needs openssl for a certificate: install it, or add --plain"
    );
    let profile = record(root, target, architecture, &tool)?;
    let mut show = Command::new(tool);
    show.args(["show", "--all-functions"]).arg(&profile);
    let shown = show.arg(format!("--value-cutoff={HOT_COUNT}")).output()?;
    let flags = flags_for_speed(&String::from_utf8(shown.stdout)?);
    ensure!(!flags.is_empty(), "{show:?} lists no function");
    // They are too many for a command line.
    let list = profile.with_file_name("flags");
    fs::write(&list, flags)?;
    architecture.build(
        root,
        target,
        &[
            &format!("-Cprofile-use={}", profile.display()),
            LESS_INLINING,
        ],
        &[&format!("@{}", list.display()), SMALL_LAYOUT],
    )
}

/// A line for each function that `llvm-profdata show` has listed.
fn flags_for_speed(shown: &str) -> String {
    let names = shown.lines().filter_map(|line| {
        let name = line.strip_prefix("  ")?.strip_suffix(':')?;
        // A private function has its module before its name.
        name.rsplit(';').next().filter(|it| !it.contains(' '))
    });
    let flag = |name| format!("-Cllvm-args=-force-remove-attribute={name}:optsize\n");
    names.map(flag).collect()
}

/// Builds a program that counts its branches, and runs the loads on it. Returns the path of the profile.
fn record(root: &Path, target: &Path, architecture: Architecture, tool: &Path) -> Result<PathBuf> {
    let dir = target.join("training");
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    let (program, counts, profile) = (dir.join("ottla"), dir.join("counts"), dir.join("profile"));
    // It is slow, so it must not stay where the real program is expected.
    let built = architecture.build(root, target, &["-Cprofile-generate"], &[ALL_FOR_SPEED])?;
    fs::rename(built, &program)?;
    let mut train = Command::new(root.join("tests/bench/train.sh"));
    // With `%m`, all processes add to one file.
    train.env("LLVM_PROFILE_FILE", counts.join("%m.profraw"));
    succeed(train.arg(&program).arg(dir.join("data")))?;
    let mut merge = Command::new(tool);
    // Functions that never ran are left out. If they counted as cold, the compiler would not even
    // inline what has a single caller, and the program would grow.
    merge.args(["merge", "--sparse", "-o"]);
    succeed(merge.arg(&profile).arg(counts))?;
    Ok(profile)
}

/// The tool must be of the compiler's version of LLVM. Installs it if it is missing.
fn llvm_profdata(root: &Path) -> Result<PathBuf> {
    let mut rustc = Command::new("rustc");
    let printed = rustc.arg("--print=target-libdir").current_dir(root);
    let libraries = String::from_utf8(printed.output()?.stdout)?;
    let tool = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    if !tool.exists() {
        crate::command(root, "rustup", &["component", "add", "llvm-tools"])
            .context("llvm-profdata is missing: install it, or add --plain")?;
    }
    Ok(tool)
}

fn succeed(command: &mut Command) -> Result<()> {
    let status = command.status()?;
    ensure!(status.success(), "{command:?} failed ({status})");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_listed_function_gets_a_flag() {
        let shown = "Counters:\n  ottla.1-cgu.0;_ZN1aE:\n    Hash: 0x1\n    Counters: 2\n  _ZN1bE:\n\
                     \x20   Indirect Target Results:\nFunctions shown: 2\n";
        assert_eq!(
            flags_for_speed(shown),
            "-Cllvm-args=-force-remove-attribute=_ZN1aE:optsize\n\
             -Cllvm-args=-force-remove-attribute=_ZN1bE:optsize\n"
        );
    }
}
