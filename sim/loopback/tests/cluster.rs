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

use client::{Client, Config, OffsetSpec, ProducerRecord, Start, TopicPartition};
use env_tokio::{Runtime, RuntimeOptions, TokioEnv};
use ottla_loopback::Cluster;

const PATIENCE: Duration = Duration::from_secs(300);

fn client(cluster: &Cluster) -> Client<TokioEnv> {
    let mut config = Config::new(&cluster.bootstrap()).unwrap();
    (config.client.timeout, config.producer.delivery_timeout) = (PATIENCE, PATIENCE);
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
