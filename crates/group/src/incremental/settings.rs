//! What a group takes from the cluster metadata.

use metadata::configs::key::Value;
use metadata::{ConfigResource, Image, ResourceType};
use protocol::Str;

/// The settings of one group: its own, or else the broker's.
#[derive(Clone, Copy)]
pub(crate) struct Settings<'a> {
    pub image: &'a Image,
    /// `consumer` or `streams`.
    pub protocol: &'static str,
    pub group_id: &'a Str,
}

impl Settings<'_> {
    /// `name` has no prefix, as in `session.timeout.ms`.
    pub fn int(&self, name: &str) -> i32 {
        let key = format!("group.{}.{name}", self.protocol);
        let resource = ConfigResource::new(ResourceType::Group, self.group_id.clone());
        let own = self.image.configs(&resource).get(&key["group.".len()..]);
        own.and_then(|text| text.trim().parse().ok())
            .unwrap_or_else(|| self.image.layers().int(&key))
    }

    /// A text or a list that only the broker has.
    pub fn words(&self, name: &str) -> Vec<String> {
        match self
            .image
            .layers()
            .broker_value(&format!("group.{}.{name}", self.protocol))
        {
            Some(Value::List(words)) => words,
            Some(Value::Text(word)) => vec![word],
            _ => Vec::new(),
        }
    }
}

/// A hash of the metadata that an assignment depends on (KIP-1101). It is in the log, so it must be
/// the same in every version and on every machine. The function is FNV-1a.
pub(crate) struct Fingerprint(u64);

impl Fingerprint {
    pub fn new() -> Fingerprint {
        Fingerprint(0xcbf2_9ce4_8422_2325)
    }

    pub fn add(&mut self, bytes: &[u8]) {
        self.add_count(bytes.len());
        self.mix(bytes);
    }

    pub fn add_count(&mut self, count: usize) {
        self.mix(&(count as u64).to_be_bytes());
    }

    pub fn finish(&self) -> i64 {
        self.0.cast_signed()
    }

    fn mix(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        }
    }
}
