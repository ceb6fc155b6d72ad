//! Counts the instructions of the micro-benchmarks in `sim/src/bench`, and compares them with a
//! baseline.
//!
//! A loss is reported, but it is no error: other CPUs get other code for copies and checksums.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;

use crate::simulator;

const BASELINE: &str = "sim/src/bench/baseline.toml";
/// Each benchmark calls this function once, with the work that counts.
const COUNTED: &str = "ottla_sim::bench::counted";
/// For large blocks, the C library uses an instruction that valgrind counts once for each byte.
const NO_REP: &str =
    "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff";
const LOSS_PERCENT: f64 = 5.0;

#[derive(Debug, Deserialize)]
struct Row {
    name: String,
    unit: String,
    units: u64,
    /// For one unit.
    #[serde(skip)]
    instructions: u64,
}

/// With `save`, the counts become the baseline.
pub(crate) fn run(root: &Path, save: bool) -> Result<()> {
    let path = root.join(BASELINE);
    let baseline = toml::from_str(&std::fs::read_to_string(&path).context(BASELINE)?)?;
    let rows = count(root)?;
    print!("{}", report(&rows, &baseline));
    if save {
        let mut text =
            "# Instructions for one unit of work. `cargo xtask bench --save` writes this file.\n"
                .to_owned();
        for row in &rows {
            writeln!(text, "{} = {}", row.name, row.instructions)?;
        }
        std::fs::write(path, text).context(BASELINE)?;
        println!("wrote {BASELINE}");
    }
    Ok(())
}

/// For CI. Installs valgrind if it can. Without valgrind, the benchmarks only check their results.
pub(crate) fn in_ci(root: &Path) -> Result<()> {
    let apt = |line: &str| {
        let mut apt = Command::new("apt-get");
        succeeds(
            apt.args(line.split(' '))
                .env("DEBIAN_FRONTEND", "noninteractive"),
        )
    };
    let install = || apt("install -y -qq --no-install-recommends valgrind");
    if has_valgrind() || install() || (apt("update -qq") && install()) {
        return run(root, false);
    }
    eprintln!("   skipped: the counts of instructions (valgrind cannot be installed)");
    simulator::run(root, &["bench", "--rounds", "1"])
}

fn has_valgrind() -> bool {
    succeeds(Command::new("valgrind").arg("--version"))
}

fn succeeds(command: &mut Command) -> bool {
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|it| it.success())
}

fn count(root: &Path) -> Result<Vec<Row>> {
    ensure!(
        has_valgrind(),
        "valgrind is missing: install the package valgrind"
    );
    let program = simulator::build_as_in_ci(root)?;
    // The files stay, for callgrind_annotate.
    let dir = program.with_file_name("callgrind");
    if dir.exists() {
        std::fs::remove_dir_all(&dir)?;
    }
    std::fs::create_dir(&dir)?;
    let output = Command::new("valgrind")
        .args([
            "--quiet",
            "--tool=callgrind",
            "--callgrind-out-file=out",
            "--dump-line=no",
        ])
        .args(["--zero-before", "--dump-after"].map(|it| format!("{it}={COUNTED}")))
        .arg(&program)
        .args(["bench", "--rounds", "1", "--output", "json"])
        .env("GLIBC_TUNABLES", NO_REP)
        .current_dir(&dir)
        .output()?;
    if !output.status.success() {
        bail!(
            "a benchmark failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    let mut rows: Vec<Row> = serde_json::from_slice(&output.stdout)?;
    for (number, row) in (1..).zip(&mut rows) {
        let file = dir.join(&row.name);
        std::fs::rename(dir.join(format!("out.{number}")), &file)
            .with_context(|| format!("callgrind has seen no call of {COUNTED} for {}", row.name))?;
        let text = std::fs::read_to_string(&file)?;
        let total = text.lines().find_map(|line| line.strip_prefix("summary: "));
        row.instructions = total
            .context("callgrind wrote no summary")?
            .parse::<u64>()?
            / row.units;
    }
    Ok(rows)
}

fn report(rows: &[Row], baseline: &BTreeMap<String, u64>) -> String {
    let mut lines = vec!["benchmark       per       instructions   baseline    change".to_owned()];
    let mut losses = Vec::new();
    for Row {
        name,
        unit,
        instructions,
        ..
    } in rows
    {
        let mut line = format!("{name:<15} {unit:<9} {instructions:>12}");
        if let Some(&old) = baseline.get(name) {
            let percent = (*instructions as f64 / old as f64 - 1.0) * 100.0;
            line += &format!(" {old:>10} {percent:>+7.1} %");
            if percent >= LOSS_PERCENT {
                line += "  <<< SLOWER";
                losses.push(name.as_str());
            }
        }
        lines.push(line);
    }
    if !losses.is_empty() {
        lines.push(format!(
            "WARNING: {LOSS_PERCENT} % or more above the baseline: {}. If your change is the cause, \
             explain it in the commit, and run `cargo xtask bench --save`.",
            losses.join(", ")
        ));
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loss_of_five_percent_is_reported() {
        let row = |(name, instructions): (&str, u64)| Row {
            name: name.to_owned(),
            unit: "request".to_owned(),
            units: 1,
            instructions,
        };
        let rows = [
            ("faster", 500),
            ("near", 1_049),
            ("slower", 1_051),
            ("new", 9_000),
        ]
        .map(row);
        let baseline = ["faster", "near", "slower"]
            .map(|name| (name.to_owned(), 1_000))
            .into();
        let text = report(&rows, &baseline);
        assert!(text.contains("+5.1 %  <<< SLOWER"), "{text}");
        assert!(text.contains("above the baseline: slower. "), "{text}");
        assert!(!report(&rows[..2], &baseline).contains("WARNING"));
    }
}
