//! Writes a request from its schema. Values come from short lists, so that requests meet the topics
//! and groups that earlier ones have made.

use bytes::Bytes;
use env::entropy::ChaCha8Rng;
use metadata::Image;
use protocol::{Str, Writer};
use records::{BatchBuilder, Codec};
use serde::Deserialize;
use types::{TimestampMs, Uuid};
use world::seed::Draw;

use super::Api;

/// A message, a struct or a field.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Schema<'a> {
    name: &'a str,
    #[serde(rename = "type")]
    kind: &'a str,
    entity_type: &'a str,
    versions: &'a str,
    nullable_versions: &'a str,
    tagged_versions: &'a str,
    fields: Vec<Schema<'a>>,
    common_structs: Vec<Schema<'a>>,
}

pub(super) struct Arguments<'a> {
    message: &'a Schema<'a>,
    version: i16,
    is_flexible: bool,
    only_reads: bool,
    image: &'a Image,
    dice: &'a mut ChaCha8Rng,
    out: Writer,
}

impl<'a> Arguments<'a> {
    /// A whole request. Only one that `only_reads` names what belongs to other clients.
    pub fn frame(
        api: &Api,
        version: i16,
        only_reads: bool,
        image: &Image,
        dice: &mut ChaCha8Rng,
    ) -> Bytes {
        let message: Schema<'_> =
            serde_json::from_str(api.schema).expect("the codec is made from it");
        let is_flexible = protocol::request_header_version(api.key, version) >= 2;
        let mut out = Writer::new();
        // The key, the version, the correlation id, and an empty client id.
        for word in [api.key.0, version, 0, 0, 0] {
            out.i16(word);
        }
        let mut arguments = Arguments {
            message: &message,
            version,
            is_flexible,
            only_reads,
            image,
            dice,
            out,
        };
        // The header ends like a struct.
        arguments.fields(&[]);
        arguments.fields(&message.fields);
        let body = arguments.out.into_bytes();
        [&(body.len() as u32).to_be_bytes()[..], &body]
            .concat()
            .into()
    }

    /// Whether a range such as `3+` or `0-4` contains the version.
    fn is_in(&self, versions: &str) -> bool {
        let (first, last) = versions
            .split_once(['-', '+'])
            .unwrap_or((versions, versions));
        first
            .parse()
            .is_ok_and(|first| (first..=last.parse().unwrap_or(i16::MAX)).contains(&self.version))
    }

    /// The first value is the usual one. Without usual values, requests would fail at their first check.
    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[if self.dice.chance(600_000) {
            0
        } else {
            self.dice.index(values.len())
        }]
    }

    fn fields(&mut self, fields: &'a [Schema<'a>]) {
        for field in fields {
            if !self.is_in(field.versions) || self.is_in(field.tagged_versions) {
                continue;
            }
            let is_null = self.is_in(field.nullable_versions) && self.dice.chance(400_000);
            let Some(element) = field.kind.strip_prefix("[]") else {
                self.value(field, field.kind, is_null);
                continue;
            };
            let len = match field.name {
                _ if is_null => -1,
                "Assignments" => self.pick(&[0, 1]),
                _ => self.pick(&[1, 0, 2, 3]),
            };
            if self.is_flexible {
                self.out.uvarint((len + 1) as u32);
            } else {
                self.out.i32(len);
            }
            for _ in 0..len {
                self.value(field, element, false);
            }
        }
        if self.is_flexible {
            self.out.uvarint(0);
        }
    }

    fn value(&mut self, field: &'a Schema<'a>, kind: &str, is_null: bool) {
        let number = |this: &mut Self, bits: u32| this.number(field, i64::MAX >> (64 - bits));
        match kind {
            "bool" => self.out.bool(self.dice.chance(300_000)),
            "int8" => {
                let it = number(self, 8);
                self.out.i8(it as i8);
            }
            "int16" | "uint16" => {
                let it = number(self, 16);
                self.out.i16(it as i16);
            }
            "int32" => {
                let it = number(self, 32);
                self.out.i32(it as i32);
            }
            "int64" | "float64" => {
                let it = number(self, 64);
                self.out.i64(it);
            }
            "uuid" => {
                let topic = self.image.topic(self.topic());
                self.out.uuid(topic.map_or(Uuid::ZERO, |it| it.id));
            }
            "string" => {
                let text = (!is_null).then(|| Str::from(self.text(field)));
                self.out
                    .opt_str(&text, self.is_flexible, true, "")
                    .expect("it is short");
            }
            "bytes" | "records" => {
                let mut batch = BatchBuilder::new(Codec::None);
                batch.append(
                    TimestampMs(self.pick(&[-1, 0, i64::MIN, i64::MAX])),
                    None,
                    None,
                    &[],
                );
                let mut bytes = batch.build();
                bytes.truncate(self.pick(&[usize::MAX, 0, 20]));
                self.out
                    .opt_bytes(&(!is_null).then_some(bytes), self.is_flexible, true, "")
                    .expect("it is short");
            }
            _ => {
                if kind == field.kind && self.is_in(field.nullable_versions) {
                    self.out.present(!is_null);
                }
                let common = self
                    .message
                    .common_structs
                    .iter()
                    .find(|it| it.name == kind);
                if !is_null {
                    self.fields(&common.unwrap_or(field).fields);
                }
            }
        }
    }

    fn number(&mut self, field: &Schema<'_>, max: i64) -> i64 {
        let usual = match field.name {
            // Other values would rightly weaken what the cluster promises.
            _ if field.entity_type == "brokerId" => return self.pick(&[-1, -2, 99]),
            "VoterId" | "ReplicationFactor" => return self.pick(&[-1, 0, 99]),
            "ElectionType" => return self.pick(&[0, 7]),
            "ResourceType" => 2,
            "NumPartitions" | "Acks" => 1,
            name if name.ends_with("Ms") || name.ends_with("Bytes") => 200,
            name if name.contains("Generation") || name.ends_with("LeaderEpoch") => -1,
            _ => 0,
        };
        self.pick(&[usual, -1, 0, 1, 2, -2, max, -max - 1])
    }

    fn topic(&mut self) -> &'static str {
        match self.only_reads && self.dice.coin() {
            true => self.pick(&["load-0", "__consumer_offsets", "table"]),
            false => self.pick(&["odd", "", "..", "ödd/", "__cluster_metadata"]),
        }
    }

    fn text(&mut self, field: &Schema<'_>) -> &'static str {
        match (field.entity_type, field.name) {
            ("topicName", _) | (_, "ResourceName") => self.topic(),
            ("groupId", _) if self.only_reads => self.pick(&["odd", "group-0", "team", ""]),
            (_, "MemberId") => self.pick(&["", "odd", "twin"]),
            (_, "Name") => self.pick(&[
                "retention.ms",
                "segment.ms",
                "max.message.bytes",
                "flush.ms",
                "",
            ]),
            (_, "Value") => self.pick(&["1000", "1", "0", "-1", "9223372036854775807", ""]),
            _ => self.pick(&["odd", "", "consumer", "(.*", "日\0"]),
        }
    }
}
