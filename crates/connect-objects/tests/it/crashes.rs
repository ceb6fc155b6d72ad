//! Runs the sink in the test kit, with a bucket that fails too.

#![allow(
    clippy::disallowed_methods,
    reason = "a variable selects the longer run"
)]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use client::ProducerRecord;
use connect::{Bytes, Config, Json, Worker, json};
use connect_kit::{SimEnv, SinkTest, Subject, TOPIC, Violation, World, check_sink};
use env::{Clock, Env};
use ottla_connect_objects::{ObjectSink, OwnStore};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::RowAccessor;
use world::objects::{Access, Bucket, BucketProfile};
use world::seed::Draw;

/// The seed chooses the format, the folders, and what ends a range.
struct Test {
    seed: u64,
    bucket: Arc<OnceLock<Bucket>>,
    /// The numbers in each file that has been read.
    read: Mutex<BTreeMap<Bytes, Vec<u64>>>,
}

impl Subject for Test {
    fn worker(&self) -> Worker<SimEnv> {
        let bucket = self.bucket.get().unwrap().clone();
        let store = OwnStore(Arc::new(move |env: &SimEnv| bucket.store(env)));
        Worker::new().sink::<ObjectSink<SimEnv>>().provide(store)
    }

    fn config(&self) -> Config {
        let limits = [
            ("flush.size", "4"),
            ("buffer.bytes", "4000"),
            ("compression", "none"),
        ];
        let settings = [
            ("connector.class", "ObjectSink"),
            ("store.location", "/unused"),
            ("format", ["parquet", "jsonl"][self.seed as usize % 2]),
            (
                "path.format",
                ["${topic}", "rest=${value.rest}"][self.seed as usize / 2 % 2],
            ),
            ("rotate.schedule.interval.ms", "700"),
            limits[self.seed as usize % 3],
            ("value.converter", "JsonConverter"),
            ("errors.tolerance", "all"),
        ];
        settings
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into()
    }

    fn set_up(&self, world: &mut World) {
        crate::seed_hashers();
        let mut rng = world.stream("outages", 0);
        let mut profile = BucketProfile::swarm(&mut rng);
        // A late write must arrive before the run ends.
        profile.delay_ns_max = profile.delay_ns_max.min(5_000_000_000);
        // An upload that fails and still takes effect is what makes duplicates.
        profile.lost_response_ppm = rng.below(600_000) as u32;
        let bucket = Bucket::new(world, 0, profile);
        assert!(self.bucket.set(bucket.clone()).is_ok());
        let pauses: Vec<u64> = (0..8)
            .map(|index| rng.below([4000, 1500][index % 2]))
            .collect();
        world.start_node("outages", move |env| {
            let (bucket, pauses) = (bucket.clone(), pauses.clone());
            async move {
                for (ms, access) in pauses
                    .into_iter()
                    .zip([Access::Outage, Access::Open].repeat(4))
                {
                    let clock = env.clock();
                    clock
                        .sleep_until(clock.mono().after(Duration::from_millis(ms)))
                        .await;
                    bucket.set_access(access);
                }
                bucket.heal();
                std::future::pending().await
            }
        });
    }
}

impl SinkTest for Test {
    fn is_exactly_once(&self) -> bool {
        true
    }

    /// There are two schemas, and some records have a field that the sink refuses.
    fn record(&self, number: u64) -> ProducerRecord {
        let third = match number {
            _ if number.is_multiple_of(13) => "kafka_offset",
            _ if number.is_multiple_of(5) => "old",
            _ => "new",
        };
        let fields = ["number", "rest", third].map(|it| json!({"type": "int64", "field": it}));
        let payload = json!({"number": number, "rest": number % 2, third: 0});
        let envelope = json!({"schema": {"type": "struct", "fields": fields}, "payload": payload});
        ProducerRecord::new(TOPIC, envelope.to_string())
    }

    fn stored(&self) -> Vec<u64> {
        let mut read = self.read.lock().unwrap();
        let files = self.bucket.get().unwrap().objects().into_values();
        files
            .flat_map(|file| read.entry(file).or_insert_with_key(numbers).clone())
            .collect()
    }
}

fn numbers(file: &Bytes) -> Vec<u64> {
    if file.starts_with(b"PAR1") {
        let reader = SerializedFileReader::new(file.clone()).unwrap();
        let rows = reader.get_row_iter(None).unwrap();
        return rows
            .map(|it| it.unwrap().get_long(0).unwrap() as u64)
            .collect();
    }
    let rows = serde_json::Deserializer::from_slice(file).into_iter::<Json>();
    rows.map(|it| it.unwrap()["number"].as_u64().unwrap())
        .collect()
}

fn check(seed: u64) -> Result<(), Violation> {
    let bucket = Arc::<OnceLock<Bucket>>::default();
    check_sink(
        seed,
        Test {
            seed,
            bucket: bucket.clone(),
            read: Mutex::default(),
        },
    )?;
    let reused = bucket.get().unwrap().reused_keys();
    assert!(
        reused.is_empty(),
        "seed {seed}: {reused:?} had two contents"
    );
    Ok(())
}

#[test]
fn each_record_is_stored_once() {
    let is_long = std::env::var("OTTLA_TESTS").is_ok_and(|it| it == "all");
    let seeds = 0..if is_long { 200 } else { 4 };
    assert_eq!(
        Vec::from_iter(seeds.filter_map(|seed| check(seed).err())),
        []
    );
}

#[cfg(planted)]
mod planted {
    use super::check;

    fn assert_found(bug: &str, detail: &str) {
        // The schedule decides which of its effects a bug shows first.
        let mut found = (0..40).filter_map(|seed| check(seed).err());
        assert!(
            switches::with(bug, || found
                .any(|it| it.invariant == "CO3" && it.detail.contains(detail))),
            "no seed finds {bug}"
        );
    }

    #[test]
    fn an_upload_without_an_announcement_breaks_co3() {
        assert_found("connect-objects-uploads-without-an-announcement", "twice");
    }

    #[test]
    fn an_ignored_announcement_breaks_co3() {
        assert_found("connect-objects-ignores-an-announced-range", "twice");
    }

    #[test]
    fn a_commit_before_the_upload_breaks_co3() {
        assert_found(
            "connect-objects-commits-the-end-before-the-upload",
            "before it was stored",
        );
    }
}
