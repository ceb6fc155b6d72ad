//! What the settings say about single columns: which are left out, masked, described, or a part of the key.

use connect::{Mistakes, Settings, Value};
use regex::Regex;
use sha2::Digest;

use super::filter::{Filter, is_in, pattern, patterns};

pub(super) struct ColumnRules {
    filter: Filter,
    masks: Vec<(Vec<Regex>, Mask)>,
    described_columns: Vec<Regex>,
    described_types: Vec<Regex>,
    keys: Vec<(Regex, Vec<Regex>)>,
}

#[derive(Clone)]
pub(super) enum Mask {
    Stars(usize),
    /// Version 1 hashes Java's serialization of the text, and version 2 its bytes.
    Hash {
        digest: fn(&[u8]) -> Vec<u8>,
        salt: String,
        is_serialized: bool,
    },
    Cut(usize),
}

impl ColumnRules {
    pub fn new(settings: &Settings) -> Result<ColumnRules, Mistakes> {
        let (mut masks, mut mistakes) = (Vec::new(), Mistakes::default());
        for family in ["column.mask.", "column.truncate.to."] {
            for (rest, list) in settings.family(family) {
                let name = format!("{family}{rest}");
                match Mask::parse(&name) {
                    Some(mask) => masks.push((patterns(Some(list)), mask)),
                    None => mistakes.add(name,
                        "The name must be like column.truncate.to.20.chars, column.mask.with.8.chars or \
                         column.mask.hash.v2.SHA-256.with.salt.SALT. The hashes are MD5, SHA-1, SHA-224, SHA-256, SHA-384 and SHA-512."),
                }
            }
        }
        let keys = settings.optional("message.key.columns").unwrap_or_default();
        mistakes.or(ColumnRules {
            filter: Filter::new(settings, "column"),
            masks,
            described_columns: patterns(settings.optional("column.propagate.source.type")),
            described_types: patterns(settings.optional("datatype.propagate.source.type")),
            keys: parse_keys(keys).expect("the setting was checked"),
        })
    }

    /// Here and below, `table` is `SCHEMA.TABLE`.
    pub fn shows(&self, table: &str, column: &str) -> bool {
        self.filter.admits(&format!("{table}.{column}"))
    }

    pub fn mask(&self, table: &str, column: &str) -> Option<&Mask> {
        let name = format!("{table}.{column}");
        Some(
            &self
                .masks
                .iter()
                .find(|(patterns, _)| is_in(patterns, &name))?
                .1,
        )
    }

    pub fn describes(&self, table: &str, column: &str, type_name: &str) -> bool {
        is_in(&self.described_columns, &format!("{table}.{column}"))
            || is_in(&self.described_types, &format!("{table}.{type_name}"))
    }

    /// The positions that `message.key.columns` chooses among `columns`, if it names the table.
    pub fn key(&self, table: &str, columns: &[&str]) -> Option<Vec<usize>> {
        let (_, parts) = self.keys.iter().find(|(it, _)| it.is_match(table))?;
        let mut key = Vec::new();
        for part in parts {
            for (position, name) in columns.iter().enumerate() {
                if part.is_match(name) && !key.contains(&position) {
                    key.push(position);
                }
            }
        }
        Some(key)
    }
}

pub(super) fn parse_keys(text: &str) -> Result<Vec<(Regex, Vec<Regex>)>, String> {
    let entry = |entry: &str| {
        let (table, columns) = entry
            .rsplit_once(':')
            .ok_or("Each entry must be like public.orders:id,region.")?;
        Ok((
            pattern(table)?,
            columns.split(',').map(pattern).collect::<Result<_, _>>()?,
        ))
    };
    text.split(';')
        .filter(|it| !it.trim().is_empty())
        .map(entry)
        .collect()
}

impl Mask {
    fn parse(name: &str) -> Option<Mask> {
        let length = |prefix| {
            name.strip_prefix(prefix)?
                .strip_suffix(".chars")?
                .parse::<u32>()
                .ok()
        };
        if let Some(length) = length("column.truncate.to.") {
            return Some(Mask::Cut(length as usize));
        }
        if let Some(length) = length("column.mask.with.") {
            return (length <= 1 << 20).then_some(Mask::Stars(length as usize));
        }
        let (algorithm, salt) = name
            .strip_prefix("column.mask.hash.")?
            .split_once(".with.salt.")?;
        let digest: fn(&[u8]) -> Vec<u8> =
            match &*algorithm.trim_start_matches("v2.").to_uppercase() {
                "MD5" => |it| md5::Md5::digest(it).to_vec(),
                "SHA-1" => |it| sha1::Sha1::digest(it).to_vec(),
                "SHA-224" => |it| sha2::Sha224::digest(it).to_vec(),
                "SHA-256" => |it| sha2::Sha256::digest(it).to_vec(),
                "SHA-384" => |it| sha2::Sha384::digest(it).to_vec(),
                "SHA-512" => |it| sha2::Sha512::digest(it).to_vec(),
                _ => return None,
            };
        Some(Mask::Hash {
            digest,
            salt: salt.to_owned(),
            is_serialized: !algorithm.starts_with("v2."),
        })
    }

    /// A hash is cut to `length_max`, the length of its column.
    pub fn apply(&self, value: &Value, length_max: usize) -> Value {
        match (self, value) {
            (Mask::Stars(length), _) => "*".repeat(*length).into(),
            (Mask::Cut(length), Value::String(text)) => {
                String::from_iter(text.chars().take(*length)).into()
            }
            (Mask::Cut(length), Value::Bytes(bytes)) => {
                bytes.slice(..bytes.len().min(*length)).into()
            }
            (
                Mask::Hash {
                    digest,
                    salt,
                    is_serialized,
                },
                Value::String(text),
            ) => {
                let bytes = if *is_serialized {
                    serialized(text)
                } else {
                    text.as_bytes().to_vec()
                };
                let hash = digest(&[salt.as_bytes(), &bytes].concat());
                let mut hash = base16ct::lower::encode_string(&hash);
                hash.truncate(length_max);
                hash.into()
            }
            _ => Value::Null,
        }
    }
}

/// A string in Java's Object Serialization Stream Protocol.
fn serialized(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for unit in text.encode_utf16() {
        let tail = |shift: u16| 0x80 | (unit >> shift & 0x3f) as u8;
        match unit {
            1..0x80 => bytes.push(unit as u8),
            0 | 0x80..0x800 => bytes.extend([0xc0 | (unit >> 6) as u8, tail(0)]),
            _ => bytes.extend([0xe0 | (unit >> 12) as u8, tail(6), tail(0)]),
        }
    }
    let length = match u16::try_from(bytes.len()) {
        Ok(short) => [&[0x74][..], &short.to_be_bytes()].concat(),
        Err(_) => [&[0x7c][..], &(bytes.len() as u64).to_be_bytes()].concat(),
    };
    [&[0xac, 0xed, 0, 5][..], &length, &bytes].concat()
}
