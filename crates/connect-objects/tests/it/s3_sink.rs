//! The formats and the folders of Confluent's S3 sink.

use std::time::Duration;

use apache_avro::types::Value as Avro;
use connect::{Data, Record, Schema, Struct, Type};

use crate::Rig;

const AVRO: (&str, &str) = (
    "format.class",
    "io.confluent.connect.s3.format.avro.AvroFormat",
);

fn numbers(count: i64) -> impl Iterator<Item = Data> {
    let schema = Schema::structure([("the number", Schema::of(Type::Int64))])
        .optional(true)
        .build();
    (0..count).map(move |it| Struct::new(schema.clone(), [(it << 40).into()]).into())
}

#[test]
fn another_library_reads_the_avro_files() {
    for codec in ["null", "deflate"] {
        let mut rig = Rig::new();
        rig.write(
            &[AVRO, ("flush.size", "99999"), ("avro.codec", codec)],
            numbers(20_000),
        );
        let [file] = &rig.files()[..] else {
            panic!("{:?}", rig.keys())
        };
        let read = apache_avro::Reader::new(&file[..])
            .unwrap()
            .map(Result::unwrap);
        let row = |it: i64| Avro::Record(vec![("the_number".to_owned(), Avro::Long(it << 40))]);
        assert!(read.eq((0..20_000).map(row)));
    }
}

#[test]
fn bytes_get_their_separator_and_their_extension() {
    let settings = [
        (
            "format.class",
            "io.confluent.connect.s3.format.bytearray.ByteArrayFormat",
        ),
        ("flush.size", "9"),
        ("format.bytearray.extension", ".csv"),
        ("format.bytearray.separator", r"\r\n"),
    ];
    let mut rig = Rig::new();
    rig.write(
        &settings,
        [
            Data::schemaless("a"),
            Data::default(),
            Data::schemaless("b"),
        ],
    );
    assert_eq!(rig.files(), ["a\r\nb\r\n"]);
    assert!(
        rig.keys()[0].starts_with("topics/orders/partition=2/") && rig.keys()[0].ends_with(".csv")
    );
    assert_eq!(rig.rejections.len(), 1);
}

#[test]
fn a_repeated_range_keeps_the_folder_of_its_first_clock() {
    let settings = [
        AVRO,
        ("flush.size", "9"),
        (
            "partitioner.class",
            "io.confluent.connect.storage.partitioner.TimeBasedPartitioner",
        ),
        ("partition.duration.ms", "60000"),
        ("path.format", "HH/mm"),
        ("timezone", "+05:30"),
    ];
    let mut first = Rig::new();
    first.write(&settings, numbers(3));
    // The next task has an empty bucket, the announcement, and a later clock.
    let mut second = Rig::new();
    second.commits = first.commits[..1].to_vec();
    let clock = env::Env::clock(&second.world.env(second.node)).clone();
    let wait = async move {
        env::Clock::sleep_until(
            &clock,
            env::Clock::mono(&clock).after(Duration::from_secs(90)),
        )
        .await
    };
    second.world.block_on(second.node, wait).unwrap();
    second.run(
        &settings,
        (0..).zip(numbers(4).map(|it| Record::new("orders", it))),
    );
    let folders = Vec::from_iter(
        second
            .keys()
            .into_iter()
            .map(|it| it.rsplit_once('/').unwrap().0.to_owned()),
    );
    assert!(
        second.keys().contains(&first.keys()[0]) && folders.len() == 2 && folders[0] != folders[1]
    );
}

#[test]
fn keys_and_headers_get_files_with_the_rows_of_their_values() {
    let json = "io.confluent.connect.s3.format.json.JsonFormat";
    let settings = [
        ("format.class", json),
        ("flush.size", "9"),
        ("store.kafka.keys", "true"),
        ("keys.format.class", json),
        ("store.kafka.headers", "true"),
        ("headers.format.class", json),
        ("behavior.on.null.values", "write"),
    ];
    let record = |key, value| Record::new("orders", value).with_key(Data::schemaless(key));
    let records = [
        record(Some("a"), Data::schemaless(1)).with_header("h", Data::schemaless("x")),
        record(None, Data::schemaless(2)),
        record(Some("c"), Data::default()),
    ];
    let mut rig = Rig::new();
    rig.run(&settings, (0..).zip(records));
    let file = |(key, content): (String, connect::Bytes)| {
        let (folder, kind) = (
            key.split('/').nth(2).unwrap(),
            key.split_once('.').unwrap().1,
        );
        format!("{folder} {kind} {}", str::from_utf8(&content).unwrap())
    };
    assert_eq!(
        String::from_iter(rig.bucket.objects().into_iter().map(file)),
        r#"partition=2 headers.json [{"key":"h","value":"x"}]
partition=2 json 1
partition=2 keys.json "a"
tombstone headers.json []
tombstone keys.json "c"
"#
    );
    assert!(rig.rejections[0].starts_with("1: it has no key"));
}
