//! Runs one load with one library, and prints its figures as JSON. `../rust_client.py` starts it.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "native: this program measures with the operating system"
)]

mod load;
mod meter;
mod with_ottla;
mod with_rdkafka;

use load::Load;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const USAGE: &str =
    "arguments: ottla|rdkafka produce|consume BOOTSTRAP TOPIC CODEC BATCH_BYTES BYTES RECORDS";

fn main() -> Result<()> {
    let args = Vec::from_iter(std::env::args().skip(1));
    let [
        library,
        task,
        bootstrap,
        topic,
        codec,
        batch_bytes,
        bytes,
        records,
    ] = &args[..]
    else {
        return Err(USAGE.into());
    };
    let load = Load::new(
        bootstrap,
        topic,
        codec,
        batch_bytes,
        bytes.parse()?,
        records.parse()?,
    );
    let figures = match (&**library, &**task) {
        ("ottla", "produce") => with_ottla::run(with_ottla::produce(load)),
        ("ottla", "consume") => with_ottla::run(with_ottla::consume(load)),
        ("rdkafka", "produce") => with_rdkafka::produce(&load),
        ("rdkafka", "consume") => with_rdkafka::consume(&load),
        _ => Err(USAGE.into()),
    }?;
    println!("{figures}");
    Ok(())
}
