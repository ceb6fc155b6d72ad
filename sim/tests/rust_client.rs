//! The consumers and the producer of the Rust client, with a simulated broker.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use env::{Clock, Either, Env, Mono, race};
use futures_util::{FutureExt, TryStreamExt};
use ottla_client::admin::{ConfigChange, NewTopic, Resource, ResourceKind, TopicRef};
use ottla_client::share::{Acknowledgement, ShareConsumer, ShareOptions};
use ottla_client::{
    Client, Config, Consumer, ConsumerRecord, GroupConsumer, GroupProtocol, Offset, OffsetSpec,
    Partitioner, ProducerRecord, RebalanceListener, Reset, Result, Start, Subscription,
    TopicPartition, TransactionError, TrySendError,
};
use ottla_sim::{SimEnv, check};

const SECOND: Duration = Duration::from_secs(1);
const PROTOCOLS: [GroupProtocol; 2] = [GroupProtocol::Consumer, GroupProtocol::Classic];

/// A broker with the topic `t`, which has two partitions.
#[derive(Clone)]
struct Site {
    env: SimEnv,
    config: Config,
    began: Mono,
}

fn run<F: Future<Output = ()> + Send + 'static>(test: impl Fn(Site) -> F) {
    check(0..1, |w| {
        w.broker().topic("t", 2).start();
        let config = Config::new("broker:9092").unwrap();
        w.run(|env| {
            let began = env.clock().mono();
            test(Site { env, config, began })
        });
    });
}

fn at(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

fn offsets(records: &[ConsumerRecord]) -> Vec<i64> {
    records.iter().map(|it| it.offset.0).collect()
}

impl Site {
    fn client(&self) -> Client<SimEnv> {
        Client::with_config(&self.env, self.config.clone())
    }

    /// Writes records of 100 bytes.
    async fn write(&self, partition: i32, count: usize) {
        let mut config = self.config.clone();
        config.producer.batch_bytes = 1_000;
        let producer = Client::with_config(&self.env, config).producer().unwrap();
        let record = ProducerRecord::new("t", vec![7; 100]).partition(partition);
        producer.send_all(vec![record; count]).await.unwrap();
    }

    /// Deletes `t`, and creates it again after `pause`, with `count` records.
    async fn replace_topic(&self, pause: Duration, count: usize) {
        let (mut admin, clock) = (self.client().admin(), self.env.clock());
        admin
            .delete_topics(&[TopicRef::Name("t".into())])
            .await
            .unwrap();
        clock.sleep_until(clock.mono().after(pause)).await;
        let topic = NewTopic::new("t").partitions(2);
        admin.create_topics(&[topic], false).await.unwrap();
        self.write(0, count).await;
    }

    fn consumer(&self) -> Consumer<SimEnv> {
        let mut consumer = self.client().consumer();
        consumer.assign([0, 1].map(|it| (at(it), Start::Place(OffsetSpec::Earliest))));
        consumer
    }

    fn member(&self, group: &str) -> Subscription<SimEnv> {
        let group = self.client().group(group).from_earliest().manual_commit();
        group.subscribe(["t"]).unwrap()
    }

    async fn committed(&self, group: &str) -> Option<i64> {
        let found = self.member(group).member().committed(&[at(0)]).await;
        found.unwrap().remove(&at(0)).map(|it| it.unwrap().offset.0)
    }

    fn now(&self) -> Mono {
        self.env.clock().mono()
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send + 'static {
        self.env.clock().sleep_until(self.now().after(time))
    }

    /// Cancels `work` at its first wait, and then lets some time pass.
    async fn glance<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        assert!(self.now() < self.began.after(120 * SECOND), "it starves");
        let result = work.now_or_never();
        self.sleep(Duration::from_millis(10)).await;
        result
    }
}

#[derive(Default)]
struct CommitWhenRevoked {
    has_committed: bool,
}

impl RebalanceListener<SimEnv> for CommitWhenRevoked {
    async fn revoked(
        &mut self,
        member: &mut GroupConsumer<SimEnv>,
        _: &[TopicPartition],
    ) -> Result<()> {
        member.commit_positions().await?;
        self.has_committed = true;
        Ok(())
    }
}

#[test]
fn a_member_that_is_always_cancelled_joins_reads_commits_and_shares() {
    run(async |mut site| {
        site.write(0, 20).await;
        for protocol in PROTOCOLS {
            site.config.group.protocol = protocol;
            let group = &format!("{protocol:?}");
            let mut first = site
                .member(group)
                .on_rebalance(CommitWhenRevoked::default());
            let mut read = Vec::new();
            while read.len() < 20 {
                read.extend(
                    site.glance(first.next())
                        .await
                        .map_or(Vec::new(), |it| offsets(&it.unwrap())),
                );
            }
            assert_eq!(read, Vec::from_iter(0..20));
            let mut second = site.member(group);
            while second.metrics().assigned_partitions == 0 {
                assert!(
                    site.glance(race(first.next(), second.next()))
                        .await
                        .is_none()
                );
            }
            assert!(first.listener().has_committed);
            assert_eq!(site.committed(group).await, Some(20));
        }
    });
}

#[test]
fn automatic_commits_go_on_when_polls_are_cancelled() {
    run(async |site| {
        site.write(0, 3).await;
        let mut member = site
            .client()
            .group("g")
            .from_earliest()
            .subscribe(["t"])
            .unwrap();
        while member.metrics().commits == 0 {
            site.glance(member.next()).await;
        }
        assert_eq!(site.committed("g").await, Some(3));
    });
}

#[test]
fn a_share_consumer_that_is_always_cancelled_gets_each_record_once() {
    run(async |site| {
        let earliest = (
            "share.auto.offset.reset".to_owned(),
            ConfigChange::Set("earliest".to_owned()),
        );
        let changes = [(
            Resource {
                kind: ResourceKind::Group,
                name: "g".into(),
            },
            vec![earliest],
        )];
        site.client()
            .admin()
            .alter_configs(&changes, false)
            .await
            .unwrap();
        site.write(0, 6).await;
        let (client, options) = (site.config.client.clone(), ShareOptions::new("g"));
        let mut worker = ShareConsumer::new(&site.env, client, options, ["t"]).unwrap();
        let mut seen = Vec::new();
        while seen.len() < 6 {
            for task in site
                .glance(worker.poll(2))
                .await
                .into_iter()
                .flat_map(Result::unwrap)
            {
                worker.acknowledge(&task, Acknowledgement::Accept).unwrap();
                seen.push((task.record.offset.0, task.delivery_count));
            }
        }
        assert_eq!(seen, Vec::from_iter((0..6).map(|offset| (offset, 1))));
        worker.close().await.unwrap();
    });
}

#[test]
fn a_consumer_fetches_ahead_within_its_budget_and_serves_a_quiet_partition() {
    run(async |mut site| {
        site.write(0, 400).await;
        let options = &mut site.config.consumer;
        (options.poll_records_max, options.partition_bytes_max) = (1, 2_000);
        options.fetch_ahead_bytes = 20_000;
        let mut consumer = site.consumer();
        let (mut most, mut read) = (0, Vec::new());
        while read.len() < 401 {
            read.extend(consumer.poll(SECOND).await.unwrap());
            most = most.max(consumer.metrics().buffered_bytes);
            if read.len() == 50 {
                site.write(1, 1).await;
            }
            site.sleep(SECOND / 10).await;
        }
        // A share of the budget, and one response.
        assert!((10_000..=12_200).contains(&most), "{most}");
        let quiet = read.iter().position(|it| it.at == at(1)).unwrap();
        assert!(quiet < 60, "{quiet}");
        read.remove(quiet);
        assert_eq!(offsets(&read), Vec::from_iter(0..400));
        assert_eq!(
            (consumer.metrics().records, consumer.metrics().lag),
            (401, Some(0))
        );
    });
}

#[test]
fn a_seek_does_not_wait_for_a_fetch_ahead() {
    run(async |mut site| {
        site.write(0, 3).await;
        site.config.consumer.fetch_wait = 10 * SECOND;
        let mut consumer = site.consumer();
        let records = consumer.poll(SECOND).await.unwrap();
        consumer.rewind(&records);
        assert_eq!(offsets(&consumer.poll(SECOND).await.unwrap()), [0, 1, 2]);
    });
}

#[test]
fn fetched_records_come_before_a_reset() {
    run(async |mut site| {
        site.write(0, 100).await;
        let options = &mut site.config.consumer;
        (options.poll_records_max, options.partition_bytes_max) = (1, 2_000);
        let mut consumer = site.consumer();
        let mut read = consumer.poll(SECOND).await.unwrap();
        let trim = BTreeMap::from([(at(0), Some(Offset(100)))]);
        site.client()
            .admin()
            .delete_records(trim)
            .await
            .remove(&at(0))
            .unwrap()
            .unwrap();
        while consumer
            .position(&at(0))
            .is_none_or(|it| it.0 < Offset(100))
        {
            read.extend(consumer.poll(SECOND).await.unwrap());
            site.sleep(SECOND).await;
        }
        // These are the responses to the two fetches from before the trim.
        assert_eq!(offsets(&read), Vec::from_iter(0..32));
    });
}

#[test]
fn a_topic_that_is_created_again_is_read_from_its_start() {
    run(|mut site| async move {
        site.write(0, 3).await;
        let mut consumer = site.consumer();
        site.config.consumer.reset = Reset::Fail;
        let mut strict = site.consumer();
        for consumer in [&mut consumer, &mut strict] {
            assert_eq!(consumer.poll(SECOND).await.unwrap().len(), 3);
        }
        // The first new topic has the old position, and the second ends before it.
        for count in [5, 2] {
            site.replace_topic(Duration::ZERO, count).await;
            let records = consumer.poll(5 * SECOND).await.unwrap();
            assert_eq!(offsets(&records), Vec::from_iter(0..count as i64));
            let error = strict.poll(5 * SECOND).await.unwrap_err();
            assert!(error.to_string().contains("created again"), "{error}");
        }
        strict.seek(&at(0), Start::Offset(Offset(1), None)).unwrap();
        strict.unassign(&at(1));
        assert_eq!(offsets(&strict.poll(5 * SECOND).await.unwrap()), [1]);
    });
}

#[test]
fn a_member_does_not_commit_its_old_position_for_a_new_topic() {
    for protocol in PROTOCOLS {
        run(|site| async move {
            site.write(0, 3).await;
            let group = site.client().group("g").from_earliest().protocol(protocol);
            let mut member = group.subscribe(["t"]).unwrap();
            assert_eq!(member.next().await.unwrap().len(), 3);
            let read = async { offsets(&member.next().await.unwrap()) };
            // An automatic commit is due while the topic is gone.
            let replace = site.replace_topic(6 * SECOND, 5);
            let (read, ()) = futures_util::future::join(read, replace).await;
            assert_eq!(read, [0, 1, 2, 3, 4], "{protocol:?}");
        });
    }
}

#[test]
fn a_commit_of_a_deleted_topics_records_skips_nothing_in_the_new_one() {
    for protocol in PROTOCOLS {
        for way in ["batch", "positions", "transaction"] {
            run(move |site| async move {
                site.write(0, 3).await;
                let group = site.client().group("g").from_earliest().protocol(protocol);
                let mut member = group.manual_commit().subscribe(["t"]).unwrap();
                let mut producer = site.client().transactional_producer("p").await.unwrap();
                let batch = member.next().await.unwrap();
                assert_eq!(batch.len(), 3);
                site.replace_topic(Duration::ZERO, 5).await;
                match way {
                    "batch" => batch.commit().await.unwrap(),
                    "positions" => {
                        drop(batch);
                        let error = member.member().commit_positions().await.unwrap_err();
                        assert!(error.to_string().contains("was deleted"), "{error}");
                    }
                    _ => {
                        let committed = batch.commit_in(producer.begin().await.unwrap()).await;
                        let error = committed.unwrap_err();
                        assert!(error.to_string().contains("was deleted"), "{error}");
                    }
                }
                let committed = member.member().committed(&[at(0)]).await.unwrap();
                assert!(committed.is_empty(), "{protocol:?}, {way}: {committed:?}");
                let read = offsets(&member.next().await.unwrap());
                assert_eq!(read, [0, 1, 2, 3, 4], "{protocol:?}, {way}");
            });
        }
    }
}

#[test]
fn a_pause_holds_back_what_was_fetched() {
    run(async |mut site| {
        site.write(0, 10).await;
        site.config.consumer.poll_records_max = 4;
        let mut consumer = site.consumer();
        assert_eq!(offsets(&consumer.poll(SECOND).await.unwrap()), [0, 1, 2, 3]);
        let fetched = consumer.metrics().fetched_bytes;
        consumer.pause(&at(0), true).unwrap();
        assert_eq!(consumer.poll(SECOND).await.unwrap(), []);
        site.write(1, 1).await;
        assert_eq!(consumer.poll(SECOND).await.unwrap()[0].at, at(1));
        consumer.pause(&at(0), false).unwrap();
        assert_eq!(offsets(&consumer.poll(SECOND).await.unwrap()), [4, 5, 6, 7]);
        assert!(consumer.metrics().fetched_bytes < fetched + 200);
    });
}

#[test]
fn a_dropped_stream_keeps_what_was_fetched() {
    run(async |site| {
        site.write(0, 20).await;
        let mut member = site.member("g");
        for offset in 0..20 {
            let record = member.stream().try_next().await.unwrap().unwrap();
            assert_eq!(record.offset.0, offset);
            assert_eq!(member.member().positions()[&at(0)].offset.0, offset + 1);
        }
        assert!(member.metrics().consumer.fetched_bytes < 20 * 150);
    });
}

#[test]
fn no_commit_passes_an_unfinished_record() {
    run(async |mut site| {
        site.write(0, 4).await;
        for protocol in PROTOCOLS {
            site.config.group.protocol = protocol;
            let group = &format!("{protocol:?}");
            let mut member = site
                .client()
                .group(group)
                .from_earliest()
                .subscribe(["t"])
                .unwrap();
            let progress = member.track_progress();
            let (mut stream, mut records) = (member.stream(), Vec::new());
            for _ in 0..4 {
                records.push(stream.try_next().await.unwrap().unwrap());
            }
            for (finished, committed) in [(2, 0), (0, 1)] {
                progress.finish(&records[finished]);
                progress.commit().await.unwrap();
                assert_eq!(site.committed(group).await, Some(committed));
            }
            progress.finish(&records[1]);
            race(stream.try_next(), site.sleep(7 * SECOND)).await;
            assert_eq!(
                (site.committed(group).await, progress.unfinished()),
                (Some(3), 1)
            );
            drop(stream);
            member.close().await.unwrap();
            // The partition may have another owner.
            progress.finish(&records[3]);
            progress.commit().await.unwrap();
            assert_eq!(site.committed(group).await, Some(3));
        }
    });
}

#[test]
fn the_records_of_an_aborted_transaction_come_again() {
    run(async |mut site| {
        site.write(0, 4).await;
        site.config.consumer.poll_records_max = 1;
        let mut member = site.member("g");
        let mut out = site.client().transactional_producer("p").await.unwrap();
        // The producer does not know the member yet, so only the next commit can notice the gap.
        assert_eq!(offsets(&member.next().await.unwrap()), [0]);
        out.begin().await.unwrap().abort().await.unwrap();
        let batch = member.next().await.unwrap();
        let refused = batch.commit_in(out.begin().await.unwrap()).await;
        assert!(
            matches!(refused, Err(TransactionError::Aborted(_))),
            "{refused:?}"
        );
        for offset in 0..3 {
            assert_eq!(offsets(&member.next().await.unwrap()), [offset]);
            drop(out.begin().await.unwrap());
            let batch = member.next().await.unwrap();
            assert_eq!(offsets(&batch), [offset]);
            // A program that still has the batch can try again with it.
            drop(out.begin().await.unwrap());
            batch.commit_in(out.begin().await.unwrap()).await.unwrap();
        }

        let mut member = site.member("attached");
        let mut out = site.client().transactional_producer("q").await.unwrap();
        out.attach(member.member());
        for _ in 0..2 {
            assert_eq!(offsets(&member.next().await.unwrap()), [0]);
            out.begin().await.unwrap().abort().await.unwrap();
        }
    });
}

#[test]
fn a_producer_follows_its_partitioner_and_reports_a_full_buffer() {
    run(async |mut site| {
        let options = &mut site.config.producer;
        (options.buffer_bytes, options.request_bytes_max) = (1_000, 1_000);
        options.partitioner = Partitioner::custom(|key, _| key[0].into());
        let producer = site.client().producer().unwrap();
        let record = |key| ProducerRecord::new("t", vec![7; 300]).key(vec![key]);
        let [placed, misplaced] = [1, 2].map(|key| producer.try_send(record(key)).unwrap());
        let full = producer.try_send(record(0)).unwrap_err();
        assert_eq!(full, TrySendError::Full(Box::new(record(0))));
        assert!(producer.metrics().buffered_bytes > 600);
        assert_eq!(placed.await.unwrap().partition, 1);
        let error = misplaced.await.unwrap_err().to_string();
        assert!(error.ends_with("Partition 2 does not exist."), "{error}");
        assert_eq!(
            producer
                .try_send(record(0))
                .unwrap()
                .await
                .unwrap()
                .partition,
            0
        );
        let it = producer.metrics();
        assert_eq!(
            (it.delivered_records, it.failed_records, it.buffered_bytes),
            (2, 1, 0)
        );
    });
}

#[test]
fn a_member_closes_within_its_deadline() {
    struct Stuck;

    impl RebalanceListener<SimEnv> for Stuck {
        async fn revoked(
            &mut self,
            _: &mut GroupConsumer<SimEnv>,
            _: &[TopicPartition],
        ) -> Result<()> {
            std::future::pending().await
        }
    }

    run(async |site| {
        site.write(0, 1).await;
        let mut member = site.member("g").on_rebalance(Stuck);
        member.next().await.unwrap();
        let closed = race(pin!(member.close_within(SECOND)), site.sleep(2 * SECOND)).await;
        assert!(matches!(
            closed,
            Either::First(Err(ottla_client::Error::Timeout { .. }))
        ));
    });
}
