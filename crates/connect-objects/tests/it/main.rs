//! Tests of the object sink. `tests/connect/object_sink.py` has those with a real store and with DuckDB.

#![allow(clippy::unwrap_used, reason = "tests")]

mod content;
mod crashes;
mod ranges;
mod s3_sink;

use std::collections::BTreeMap;
use std::sync::Arc;

use connect::{
    Assignment, Bytes, Config, Connector, ConsumerRecord, Context, Data, Delivery, Flush, Mistakes,
    Offset, Position, Record, Resources, Settings, Sink, SinkContext, SinkRecord, SinkRequest,
    TopicPartition,
};
use env::{Either, race};
use ottla_connect_objects::{ObjectSink, OwnStore};
use parquet::data_type::Int32Type;
use parquet::file::writer::SerializedFileWriter;
use world::objects::{Bucket, BucketProfile};
use world::{NodeId, Profile, SimEnv, World};

/// Plays the worker for one partition, without a broker.
struct Rig {
    world: World,
    node: NodeId,
    bucket: Bucket,
    commits: Vec<Position>,
    rejections: Vec<String>,
}

impl Rig {
    fn new() -> Rig {
        seed_hashers();
        let mut world = World::new(0, Profile::calm());
        let node = world.start_node("worker", |_| std::future::pending());
        let bucket = Bucket::new(&world, 0, BucketProfile::calm());
        Rig {
            world,
            node,
            bucket,
            commits: Vec::new(),
            rejections: Vec::new(),
        }
    }

    /// Runs one task from the last commit to its close.
    fn run(&mut self, pairs: &[(&str, &str)], records: impl IntoIterator<Item = (i64, Record)>) {
        let (env, bucket) = (self.world.env(self.node), self.bucket.clone());
        let resources =
            Resources::default().with(OwnStore(Arc::new(move |env: &SimEnv| bucket.store(env))));
        let (context, mut requests) = SinkContext::new(Context::new(
            &env,
            "files",
            settings(pairs).unwrap(),
            resources,
        ));
        let at = TopicPartition::new("orders", 2);
        let mut assignment = Assignment::new([(at.clone(), self.commits.last().cloned())].into());
        let mut records = Vec::from_iter(
            records
                .into_iter()
                .map(|(offset, record)| delivered(&at, offset, record)),
        );
        let task = async move {
            let mut sink = ObjectSink::open(context, &mut assignment).await?;
            records.retain(|it| Some(it.original.offset) >= assignment.start(&at));
            let ends =
                BTreeMap::from_iter(records.last().map(|it| (at, it.original.offset.plus(1))));
            sink.put(Delivery { records, ends }).await?;
            sink.flush(Flush::Closing).await
        };
        let served = self.world.block_on(self.node, async move {
            let (mut task, mut served) = (Box::pin(task), Vec::new());
            loop {
                match race(&mut task, requests.recv()).await {
                    Either::First(result) => return result.map(|()| served),
                    Either::Second(request) => {
                        let (request, respond) = request.unwrap();
                        respond.send(Ok(())).unwrap();
                        served.push(request);
                    }
                }
            }
        });
        for request in served.unwrap().unwrap() {
            match request {
                SinkRequest::Commit(positions) => self.commits.extend(positions.into_values()),
                SinkRequest::Reject(record, why) => {
                    self.rejections.push(format!("{}: {why}", record.offset.0))
                }
            }
        }
    }

    /// Runs a task with these values at the offsets from 0.
    fn write(&mut self, pairs: &[(&str, &str)], values: impl IntoIterator<Item = Data>) {
        self.run(
            pairs,
            (0..).zip(values.into_iter().map(|it| Record::new("orders", it))),
        );
    }

    fn keys(&self) -> Vec<String> {
        self.bucket.objects().into_keys().collect()
    }

    fn files(&self) -> Vec<Bytes> {
        self.bucket.objects().into_values().collect()
    }
}

/// The first JSON object of a thread and the first dictionary of Parquet seed their hashers from the system,
/// which no task may do. The seeds change no file.
fn seed_hashers() {
    drop(connect::json!({}));
    let schema =
        parquet::schema::parser::parse_message_type("message row { required int32 a; }").unwrap();
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::default()).unwrap();
    let mut group = file.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    column
        .typed::<Int32Type>()
        .write_batch(&[0], None, None)
        .unwrap();
}

fn settings(pairs: &[(&str, &str)]) -> Result<Settings, Mistakes> {
    let mut description = ObjectSink::<SimEnv>::describe();
    let location = match pairs.iter().any(|(name, _)| *name == "format.class") {
        true => {
            description = description.dialects.remove(0);
            ("s3.bucket.name", "unused")
        }
        false => ("store.location", "/unused"),
    };
    let all = [location].into_iter().chain(pairs.iter().copied());
    let config: Config = all
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let settings = description.definition.parse(&config)?;
    ObjectSink::<SimEnv>::check(&settings).or(settings)
}

fn delivered(at: &TopicPartition, offset: i64, record: Record) -> SinkRecord {
    let original = ConsumerRecord {
        at: at.clone(),
        offset: Offset(offset),
        timestamp: types::TimestampMs::NONE,
        timestamp_type: client::TimestampType::CreateTime,
        leader_epoch: types::LeaderEpoch(0),
        key: None,
        value: None,
        headers: Vec::new(),
    };
    let event = connect::Event::of(&record, &original);
    SinkRecord {
        record,
        original,
        event,
    }
}

#[test]
fn settings_that_do_not_fit_together_are_refused_at_once() {
    let pairs = [
        ("store.location", "s3://bucket"),
        ("aws.access.key.id", "id"),
        ("azblob.account.key", "hunter2"),
        ("compression", "gzip"),
    ];
    assert_eq!(
        settings(&pairs).unwrap_err().to_string(),
        "aws.secret.access.key: A location with s3:// needs this setting, or store.credentials=role.
azblob.account.key: This setting has no effect with this store.location.
compression: The format parquet takes snappy or none."
    );
    for pair in [
        ("path.format", "../${topic}"),
        ("path.format", "/a"),
        ("path.format", "'day'=dd"),
        ("path.format", "${topic}/YYYY/MM"),
        ("s3.region", "other.test/"),
        ("store.location", "ftp://a"),
    ] {
        assert_eq!(settings(&[pair]).unwrap_err().0[0].setting, pair.0);
    }
}

/// To open a task sends no request.
#[test]
fn the_role_of_the_worker_needs_a_permission() {
    let mut rig = Rig::new();
    let settings = settings(&[
        ("store.location", "s3://bucket"),
        ("store.credentials", "role"),
    ]);
    let context = Context::new(
        &rig.world.env(rig.node),
        "files",
        settings.unwrap(),
        Resources::default(),
    );
    let opened = rig.world.block_on(rig.node, async move {
        let (context, _) = SinkContext::new(context);
        ObjectSink::open(context, &mut Assignment::default())
            .await
            .map(drop)
    });
    assert!(
        opened
            .unwrap()
            .unwrap_err()
            .message()
            .contains("--allow-cloud-role")
    );
}
