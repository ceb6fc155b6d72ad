//! `kafka-dump-log.sh`. `ottla log dump` prints the same rows, and also reads whole directories.

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use admin::connect;
use admin::output::{self, Output};
use anyhow::{Context as _, Result};
use clap::Parser;
use env::Env as _;
use storage::format::names::{self, parse_segment_file};
use storage::tools::{DumpOptions, Row, dump};

use super::Script;

/// Print the batches of log segments, and the entries of their indexes.
#[derive(Debug, Parser)]
pub(super) struct DumpLog {
    /// The files.
    #[arg(long, value_name = "FILE,...", value_delimiter = ',', required = true)]
    files: Vec<PathBuf>,
    /// Print a line for each record.
    #[arg(long)]
    deep_iteration: bool,
    /// The same with keys and values.
    #[arg(long)]
    print_data_log: bool,
    /// Print only the keys and values of records.
    #[arg(long)]
    skip_record_metadata: bool,
}

const DECODER: &str = "keys and values are printed as text";
const VERIFY: &str = "use `ottla log verify`";

impl Script for DumpLog {
    const UNSUPPORTED: &[(&str, &str)] = &[
        ("--offsets-decoder", DECODER),
        ("--transaction-log-decoder", DECODER),
        ("--cluster-metadata-decoder", DECODER),
        ("--remote-log-metadata-decoder", DECODER),
        ("--share-group-state-decoder", DECODER),
        ("--key-decoder-class", DECODER),
        ("--value-decoder-class", DECODER),
        ("--index-sanity-check", VERIFY),
        ("--verify-index-only", VERIFY),
        ("--max-message-size", VERIFY),
        ("--max-bytes", "pipe the output to `head`"),
    ];

    fn run(self) -> Result<()> {
        let options = DumpOptions {
            records: self.deep_iteration || self.print_data_log,
            payloads: true,
            ..DumpOptions::default()
        };
        connect::run(None, async |env, _| {
            let mut out = BufWriter::new(output::stdout(Output::Table));
            for path in &self.files {
                writeln!(out, "Dumping {}", path.display())?;
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                if let Some((base, names::LOG)) = parse_segment_file(&name) {
                    writeln!(out, "Log starting offset: {base}")?;
                }
                let (mut is_control, mut written) = (false, Ok(()));
                let print = |row| {
                    if written.is_ok() {
                        written = self.print(&mut out, row, &mut is_control);
                    }
                };
                let dumped = dump(env.disk(), path, options, print).await;
                dumped.with_context(|| format!("cannot print {}", path.display()))?;
                written?;
            }
            Ok(out.flush()?)
        })
    }
}

impl DumpLog {
    /// `is_control` says whether the last batch is a control batch.
    fn print(&self, out: &mut impl Write, row: Row, is_control: &mut bool) -> io::Result<()> {
        let mut record = match row {
            // Kafka's segments have no space that is allocated in advance.
            Row::Garbage { zeros: true, .. } => return Ok(()),
            Row::Record(record) => record,
            row => {
                *is_control = matches!(&row, Row::Batch(it) if it.header.attributes.is_control());
                return writeln!(out, "{row}");
            }
        };
        record.payloads = self.print_data_log && !*is_control;
        if !self.skip_record_metadata {
            return writeln!(out, "{record}");
        }
        let mut start = "| ";
        for (name, bytes) in [("key", &record.key), ("payload", &record.value)] {
            if let Some(bytes) = bytes.as_ref().filter(|_| record.payloads) {
                write!(out, "{start}{name}: {}", String::from_utf8_lossy(bytes))?;
                start = " ";
            }
        }
        writeln!(out)
    }
}
