//! Uses clusters as the tests of an application would.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    reason = "real sockets and real time"
)]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use client::{
    Acks, Client, CommittedOffset, Config, Connection, Offset, OffsetSpec, ProducerRecord, Start,
    TopicPartition,
};
use env::{Clock as _, Env as _};
use env_tokio::{Runtime, RuntimeOptions, TokioEnv};
use ottla_loopback::{ApiKey, Cluster, ErrorCode};
use protocol::Request;

const PATIENCE: Duration = Duration::from_secs(300);

fn client(cluster: &Cluster) -> Client<TokioEnv> {
    client_with(cluster, |_| {})
}

fn client_with(cluster: &Cluster, change: impl FnOnce(&mut Config)) -> Client<TokioEnv> {
    let mut config = Config::new(&cluster.bootstrap()).unwrap();
    (config.client.timeout, config.producer.delivery_timeout) = (PATIENCE, PATIENCE);
    change(&mut config);
    Client::with_config(&TokioEnv::current().unwrap(), config)
}

async fn write(cluster: &Cluster, value: &str) {
    let record = ProducerRecord::new("orders", value.to_owned());
    client(cluster)
        .producer()
        .unwrap()
        .send_all([record])
        .await
        .unwrap();
}

async fn read(cluster: &Cluster, count: usize) -> Vec<String> {
    let (mut consumer, mut values) = (client(cluster).consumer(), Vec::new());
    consumer.assign([(
        TopicPartition::new("orders", 0),
        Start::Place(OffsetSpec::Earliest),
    )]);
    while values.len() < count {
        let records = consumer.poll(PATIENCE).await.unwrap();
        assert!(!records.is_empty(), "only {values:?}");
        values.extend(
            records
                .into_iter()
                .map(|it| String::from_utf8(it.value.unwrap().into()).unwrap()),
        );
    }
    values
}

#[test]
fn records_survive_the_crash_of_each_node_and_clusters_stay_apart() {
    let runtime = Runtime::new(&RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let mut three = Cluster::builder()
            .nodes(3)
            .topic("orders", 1)
            .start()
            .unwrap();
        let mut one = Cluster::builder().topic("orders", 1).start().unwrap();
        write(&one, "alone").await;
        for id in 1..=3 {
            three.crash(id);
            write(&three, &format!("without {id}")).await;
            three.restart(id).unwrap();
        }
        one.restart(1).unwrap();
        assert_eq!(
            read(&three, 3).await,
            ["without 1", "without 2", "without 3"]
        );
        assert_eq!(read(&one, 1).await, ["alone"]);
    });
}

#[test]
fn a_paused_node_answers_later_and_a_crashed_one_never() {
    let mut cluster = Cluster::builder().start().unwrap();
    let mut connection = TcpStream::connect(cluster.bootstrap()).unwrap();
    let mut answers_within = |time| {
        // ApiVersions, version 0.
        connection
            .write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0])
            .unwrap();
        connection.set_read_timeout(Some(time)).unwrap();
        connection.read_exact(&mut [0; 4]).is_ok()
    };
    cluster.pause(1);
    assert!(!answers_within(Duration::from_millis(300)));
    cluster.resume(1);
    assert!(answers_within(PATIENCE));
    cluster.pause(1);
    cluster.crash(1);
    assert!(TcpStream::connect(cluster.bootstrap()).is_err());
}

#[test]
fn what_cannot_start_says_why() {
    let error = |builder: ottla_loopback::Builder| builder.start().err().unwrap().to_string();
    assert_eq!(error(Cluster::builder().nodes(0)), "a cluster needs a node");
    let refused = error(Cluster::builder().topic("no spaces", 1));
    assert!(refused.starts_with("topic no spaces: "), "{refused}");
    let typo = error(Cluster::builder().setting("num.partition", "3"));
    assert!(typo.contains("num.partition"), "{typo}");
    let wrong = error(Cluster::builder().setting("num.partitions", "many"));
    assert!(wrong.contains("num.partitions"), "{wrong}");
}

/// Runs a test with a cluster that has the topic `orders`.
fn with_nodes(count: u8, test: impl AsyncFnOnce(&Cluster)) {
    let cluster = Cluster::builder()
        .nodes(count)
        .topic("orders", 1)
        .start()
        .unwrap();
    Runtime::new(&RuntimeOptions::default())
        .unwrap()
        .block_on(test(&cluster));
}

async fn try_write(client: Client<TokioEnv>, value: &'static str) -> Option<ErrorCode> {
    let record = ProducerRecord::new("orders", value);
    let sent = client.producer().unwrap().send_all([record]).await;
    sent.err().map(|it| it.error.code().unwrap())
}

#[test]
fn hooks_take_turns_and_only_some_let_the_record_through() {
    with_nodes(1, async |cluster| {
        let on = || cluster.on(ApiKey::PRODUCE);
        let error = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        let refused = Some(error);
        on().fail(error);
        on().fail_after_effect(error);
        assert_eq!(try_write(client(cluster), "never").await, refused);
        assert_eq!(
            try_write(client(cluster), "in spite of the error").await,
            refused
        );

        let hooks = [
            on().times(2).fail(ErrorCode::NOT_ENOUGH_REPLICAS),
            on().lose_request(),
            on().lose_answer(),
        ];
        write(cluster, "once").await;
        assert_eq!(hooks.map(|it| it.hits()), [2, 1, 1]);

        // Without idempotence, only the lost answer makes a duplicate.
        let (_, _) = (on().lose_request(), on().lose_answer());
        let plain = client_with(cluster, |it| it.producer.idempotent = false);
        assert_eq!(try_write(plain, "twice").await, None);
        write(cluster, "last").await;
        assert_eq!(
            read(cluster, 5).await,
            ["in spite of the error", "once", "twice", "twice", "last"]
        );
    });
}

#[test]
fn no_batch_overtakes_a_first_one_that_a_hook_has_refused() {
    with_nodes(1, async |cluster| {
        let hook = (cluster.on(ApiKey::PRODUCE)).fail(ErrorCode::NOT_ENOUGH_REPLICAS);
        let eager = client_with(cluster, |it| {
            (it.producer.batch_bytes, it.producer.in_flight_max) = (1, 5);
        });
        let values: Vec<_> = (0..20).map(|n| n.to_string()).collect();
        let records = (values.iter()).map(|it| ProducerRecord::new("orders", it.clone()));
        eager.producer().unwrap().send_all(records).await.unwrap();
        assert_eq!((hook.hits(), read(cluster, 20).await), (1, values));
    });
}

#[test]
fn a_delayed_answer_comes_after_the_effect_and_acks_0_gets_none() {
    with_nodes(1, async |cluster| {
        cluster.on(ApiKey::PRODUCE).delay(10 * PATIENCE);
        let patient = client_with(cluster, |it| it.client.request_timeout = PATIENCE);
        let waiting = tokio::spawn(try_write(patient, "slow"));
        assert_eq!(read(cluster, 1).await, ["slow"]);
        let hook = cluster.on(ApiKey::PRODUCE).delay(Duration::from_millis(20));
        write(cluster, "quick").await;
        assert!(hook.hits() == 1 && !waiting.is_finished());

        // The answer to the next request must not be taken for that of the batch.
        let connection = connect(cluster, 0).await;
        let silent = protocol::ProduceRequest::default();
        connection.send_unanswered(&silent, 9).unwrap();
        cluster
            .on(ApiKey::HEARTBEAT)
            .fail(ErrorCode::NOT_COORDINATOR);
        let answer = ask(&connection, &protocol::HeartbeatRequest::default(), 4).await;
        assert_eq!(answer.error_code, ErrorCode::NOT_COORDINATOR.0);
        let careless = client_with(cluster, |it| {
            (it.producer.acks, it.producer.idempotent) = (Acks::None, false);
        });
        assert_eq!(try_write(careless, "unanswered").await, None);
        assert_eq!(read(cluster, 3).await, ["slow", "quick", "unanswered"]);
    });
}

#[test]
fn hooks_choose_by_node_and_client_and_spare_the_followers() {
    with_nodes(3, async |cluster| {
        let fetches = cluster.on(ApiKey::FETCH).always().lose_request();
        write(cluster, "replicated").await;
        assert_eq!(fetches.hits(), 0);
        fetches.remove();
        let error = ErrorCode::NOT_LEADER_OR_FOLLOWER;
        let fetches = cluster.on(ApiKey::FETCH).times(2).fail(error);
        assert_eq!(read(cluster, 1).await, ["replicated"]);
        assert_eq!(fetches.hits(), 2);

        let error = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        cluster.on(ApiKey::HEARTBEAT).node(2).always().fail(error);
        for index in 0..3 {
            let request = protocol::HeartbeatRequest::default();
            let answer = ask(&connect(cluster, index).await, &request, 4).await;
            assert_eq!(answer.error_code == error.0, index == 1);
        }

        let error = ErrorCode::OFFSET_METADATA_TOO_LARGE;
        cluster
            .on(ApiKey::OFFSET_COMMIT)
            .client("unlucky")
            .fail(error);
        let (group, partition) = ("readers".into(), TopicPartition::new("orders", 0));
        for (name, offset, expected) in [("lucky", 1, None), ("unlucky", 0, Some(error))] {
            let mut admin = client_with(cluster, |it| it.client.client_id = name.into()).admin();
            let offsets = [(
                partition.clone(),
                CommittedOffset::new(Offset(offset), None),
            )];
            let results = admin
                .alter_group_offsets(&group, &offsets.into())
                .await
                .unwrap();
            assert_eq!(
                results[&partition].as_ref().err().and_then(|it| it.code()),
                expected
            );
            let stored = admin.group_offsets(&group, None).await.unwrap();
            assert_eq!(stored[&partition].as_ref().unwrap().offset, Offset(1));
        }
    });
}

async fn connect(cluster: &Cluster, index: usize) -> Connection<TokioEnv> {
    let (env, bootstrap) = (TokioEnv::current().unwrap(), cluster.bootstrap());
    let (host, port) = bootstrap
        .split(',')
        .nth(index)
        .unwrap()
        .split_once(':')
        .unwrap();
    let (options, deadline) = (
        client(cluster).config().client.clone(),
        env.clock().mono().after(PATIENCE),
    );
    Connection::connect(&env, &options, host, port.parse().unwrap(), deadline)
        .await
        .unwrap()
}

async fn ask<R: Request>(
    connection: &Connection<TokioEnv>,
    request: &R,
    version: i16,
) -> R::Response {
    let deadline = TokioEnv::current().unwrap().clock().mono().after(PATIENCE);
    connection
        .send(request, version)
        .unwrap()
        .answer(deadline)
        .await
        .unwrap()
}

/// Asks in each version about one partition, topic or group. `add` adds it to an empty request.
async fn is_refused_in_each_version<R: Request>(cluster: &Cluster, add: fn(&mut R, i16)) {
    let connection = connect(cluster, 0).await;
    let (first, last) = R::KEY.info().unwrap().stable_versions();
    for version in first..=last {
        let hook = cluster.on(R::KEY).fail(ErrorCode(77));
        let mut request = R::default();
        add(&mut request, version);
        let answer = format!("{:?}", ask(&connection, &request, version).await);
        assert!(
            hook.hits() == 1 && answer.contains("error_code: 77"),
            "version {version}: {answer}"
        );
    }
}

fn add<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push(T::default());
    &mut list[0]
}

#[test]
fn each_version_of_each_api_gets_its_error() {
    macro_rules! check {
        ($cluster:ident: $($request:ident $add:expr;)*) => {
            $(is_refused_in_each_version::<protocol::$request>($cluster, $add).await;)*
        };
    }
    with_nodes(1, async |cluster| {
        check! { cluster:
            ProduceRequest |it, _| {
                it.acks = 1;
                add(&mut add(&mut it.topic_data).partition_data);
            };
            FetchRequest |it, _| _ = add(&mut add(&mut it.topics).partitions);
            ListOffsetsRequest |it, _| _ = add(&mut add(&mut it.topics).partitions);
            OffsetCommitRequest |it, _| _ = add(&mut add(&mut it.topics).partitions);
            TxnOffsetCommitRequest |it, _| _ = add(&mut add(&mut it.topics).partitions);
            OffsetFetchRequest |it, version| match version {
                ..8 => _ = add(&mut add(it.topics.insert(Vec::new())).partition_indexes),
                8.. => _ = add(&mut it.groups),
            };
            FindCoordinatorRequest |it, version| it.coordinator_keys.extend((version >= 4).then(Default::default));
            AddPartitionsToTxnRequest |it, version| if version < 4 {
                add(&mut add(&mut it.v3_and_below_topics).partitions);
            };
            CreateTopicsRequest |it, _| _ = add(&mut it.topics);
            JoinGroupRequest |_, _| {};
            SyncGroupRequest |_, _| {};
            HeartbeatRequest |_, _| {};
            LeaveGroupRequest |_, _| {};
            ConsumerGroupHeartbeatRequest |_, _| {};
            ShareGroupHeartbeatRequest |_, _| {};
            ShareFetchRequest |_, _| {};
            ShareAcknowledgeRequest |_, _| {};
            InitProducerIdRequest |_, _| {};
            AddOffsetsToTxnRequest |_, _| {};
            EndTxnRequest |_, _| {};
        }
        // A fetch within a session ends the session, and leaves the hook for the full fetch.
        let hook = cluster.on(ApiKey::FETCH).fail(ErrorCode(77));
        let request = protocol::FetchRequest {
            session_id: 5,
            session_epoch: 1,
            ..Default::default()
        };
        let answer = ask(&connect(cluster, 0).await, &request, 12).await;
        assert_eq!(
            (ErrorCode(answer.error_code), hook.hits()),
            (ErrorCode::FETCH_SESSION_ID_NOT_FOUND, 0)
        );
    });
}

#[test]
#[should_panic = "cannot answer DescribeAcls (29) with an error, only Produce, Fetch, "]
fn an_error_that_no_hook_can_make_is_refused_at_once() {
    let cluster = Cluster::builder().start().unwrap();
    cluster
        .on(ApiKey::DESCRIBE_ACLS)
        .fail(ErrorCode::SECURITY_DISABLED);
}
