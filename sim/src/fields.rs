//! Compares the requests of the simulated clients with those of real ones, field by field.
//!
//! A field has a few forms, such as null, empty, -1 or set, and each can take another path through a broker. A form
//! that real clients send and no simulated one does is a gap of the simulator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;

use bytes::{Buf, Bytes};
use clap::Args;
use protocol::{ApiKey, Reader, decode_request_header};

use crate::cli::SimError;
use crate::recording::{Message, Value, What};
use crate::run::record;
use crate::swarm;

/// The options of `fields`.
#[derive(Debug, Args)]
pub struct Fields {
    /// Recorded packets. Each line has the number of the connection, the sender's port, and the payload in hexadecimal.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Number of seeds, from 0 on.
    #[arg(long, value_name = "N", default_value_t = 200)]
    seeds: u64,
}

/// Lists the forms that only real clients send, with these clients.
pub(crate) fn run(args: &Fields) -> Result<String, SimError> {
    let text = std::fs::read_to_string(&args.file);
    let mut real = real_forms(&text.map_err(|error| SimError::File(args.file.clone(), error))?);
    let all = real.len();
    if all == 0 {
        return Err(SimError::Usage(format!(
            "{} has no request of a client that names its software; record it as docs/internals/simulator.md says",
            args.file.display()
        )));
    }
    for scenario in (0..args.seeds).map(swarm::draw) {
        let (_, recording) = record(&scenario);
        // No oracle knows what these must be answered.
        let is_judged = |machine: usize| {
            let name = &recording.machines[machine];
            !["node-", "hostile", "explorer"]
                .iter()
                .any(|it| name.starts_with(it))
        };
        for entry in &recording.entries {
            if let What::Message(message) = &entry.what
                && message.request.is_none()
                && entry.machine.is_some_and(is_judged)
            {
                for form in forms(message) {
                    real.remove(&form);
                }
            }
        }
    }
    let mut text = String::new();
    for (form, clients) in &real {
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "{form}: {}",
            Vec::from_iter(clients.clone()).join(", ")
        );
    }
    let _ = writeln!(
        text,
        "real clients send {all} forms, and {} seeds lack {} of them",
        args.seeds,
        real.len()
    );
    Ok(text)
}

/// Each form with the programs that send it. A packet counts if it begins with a whole request.
fn real_forms(packets: &str) -> BTreeMap<String, BTreeSet<String>> {
    let (mut software, mut found) = (BTreeMap::new(), BTreeMap::<_, BTreeSet<_>>::new());
    for (sender, payload) in packets.lines().filter_map(|it| it.rsplit_once('\t')) {
        let mut bytes = Bytes::from(base16ct::mixed::decode_vec(payload).unwrap_or_default());
        while let Some(message) = next_request(&mut bytes) {
            if message.api == ApiKey::API_VERSIONS {
                let fields = Value::parse(&message.fields().unwrap_or_default());
                let name = fields.get("client_software_name").and_then(Value::text);
                software.insert(sender, name.unwrap_or_default().to_owned());
            }
            let name = software.get(sender);
            if let Some(name) = name.filter(|it| !it.is_empty() && !it.starts_with("ottla")) {
                for form in forms(&message) {
                    found.entry(form).or_default().insert(name.clone());
                }
            }
        }
    }
    found
}

fn next_request(bytes: &mut Bytes) -> Option<Message> {
    let size = bytes.try_get_u32().ok()? as usize;
    let frame = (size <= bytes.len()).then(|| bytes.split_to(size))?;
    let header = decode_request_header(&mut Reader::new(frame.clone())).ok()?;
    Some(Message {
        to: 0,
        arrived_ns: None,
        api: header.api_key,
        version: header.api_version,
        request: None,
        frame,
    })
}

/// Such as `Fetch.topics.partitions.last_fetched_epoch is -1`.
fn forms(request: &Message) -> Vec<String> {
    let mut forms = Vec::new();
    if let Some(fields) = request.fields() {
        add_forms(request.api.name(), &Value::parse(&fields), &mut forms);
    }
    forms
}

fn add_forms(path: &str, value: &Value, forms: &mut Vec<String>) {
    let form = match value {
        Value::Struct(_, fields) => {
            for (name, value) in fields {
                add_forms(&format!("{path}.{name}"), value, forms);
            }
            return;
        }
        Value::List(items) => {
            items.iter().for_each(|it| add_forms(path, it, forms));
            ["empty", "one", "several"][items.len().min(2)]
        }
        Value::Atom(text) => match text.as_str() {
            "None" => "null",
            "\"\"" | "0 bytes" | "AAAAAAAAAAAAAAAAAAAAAA" => "empty",
            "true" | "false" | "0" | "-1" | "-2" => text,
            _ => "set",
        },
    };
    forms.push(format!("{path} is {form}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_belongs_to_the_software_of_its_connection() {
        // ApiVersions 3 from `kgo`, and Metadata 1 for all topics.
        let (hello, metadata) = (
            "000000120012000300000001ffff00046b676f023100",
            "0000000e0003000100000002ffffffffffff",
        );
        let forms = real_forms(&format!("1\t{hello}{metadata}\n"));
        assert_eq!(Vec::from_iter(&forms["Metadata.topics is null"]), ["kgo"]);
        let forms = real_forms(&format!(
            "1\t{hello}\n2\t{metadata}\n1\t{}\n",
            &metadata[..20]
        ));
        assert!(!forms.contains_key("Metadata.topics is null"));
    }
}
