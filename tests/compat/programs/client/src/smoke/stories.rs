//! Transactions and groups, step by step. Each story panics if it fails. `sim/tests/services.rs`
//! runs them in the simulator.

use std::collections::BTreeSet;
use std::time::Duration;

use env::{Clock, race};
use futures_util::StreamExt;
use ottla_client::admin::{NewTopic, TopicRef, TransactionFilter};
use ottla_client::{
    Client, Config, ConsumerRecord, Env, ErrorCode, GroupBuilder, GroupConsumer, GroupProtocol,
    ProducerRecord, RebalanceListener, Result, Str, Subscription, TopicPartition, TransactionError,
    TransactionProtocol,
};

/// The names of all topics, groups and transactional ids start with `prefix`.
pub async fn run<E: Env>(env: &E, mut config: Config, prefix: &str) {
    config.group.heartbeat_interval = Duration::from_millis(200);
    for (transactions, groups) in [
        (TransactionProtocol::Newest, GroupProtocol::Newest),
        (TransactionProtocol::V1, GroupProtocol::Classic),
    ] {
        (config.transaction.protocol, config.group.protocol) = (transactions, groups);
        macro_rules! tell {
            ($($story:ident),*) => {$(
                let name = Str::from(format!("{prefix}-{groups:?}-{}", stringify!($story)));
                let client = Client::with_config(env, config.clone());
                let mut admin = client.admin();
                let topic = [NewTopic::new(name.clone()).partitions(2)];
                admin.create_topics(&topic, false).await.unwrap().remove(0).1.unwrap();
                let stage = Stage { env: env.clone(), client, name };
                Box::pin(stage.$story()).await;
                admin.delete_topics(&[TopicRef::Name(stage.name)]).await.unwrap();
            )*};
        }
        tell!(
            only_commits_are_read,
            a_successor_fences,
            offsets_follow_the_transaction,
            records_come_again,
            members_share,
            a_slow_member_loses,
            a_pattern
        );
    }
}

struct Stage<E: Env> {
    env: E,
    client: Client<E>,
    /// Of the topic, the group and the transactional id.
    name: Str,
}

impl<E: Env> Stage<E> {
    async fn only_commits_are_read(&self) {
        let mut producer = self
            .client
            .transactional_producer(self.name.clone())
            .await
            .unwrap();
        producer.begin().await.unwrap().commit().await.unwrap();
        let mut epochs = Vec::new();
        for fate in ["first", "aborted", "dropped", "failed", "unsent", "last"] {
            let transaction = producer.begin().await.unwrap();
            epochs.push(transaction.producer().1);
            let delivery = transaction.send(self.record(fate)).await.unwrap();
            if fate != "unsent" {
                delivery.await.unwrap();
            }
            match fate {
                "aborted" => transaction.abort().await.unwrap(),
                "dropped" | "unsent" => drop(transaction),
                "failed" => {
                    transaction
                        .send(self.record("nowhere").partition(9))
                        .await
                        .unwrap();
                    let error = transaction.commit().await.unwrap_err();
                    assert!(matches!(error, TransactionError::Aborted(_)), "{error}");
                }
                _ => transaction.commit().await.unwrap(),
            }
        }
        assert_eq!(epochs[0] != epochs[1], self.is_new(), "{epochs:?}");
        let mut member = self.member();
        assert_eq!(take(&mut member, 2).await, ["first", "last"]);
        member.close().await.unwrap();
    }

    async fn a_successor_fences(&self) {
        let mut zombie = self
            .client
            .transactional_producer(self.name.clone())
            .await
            .unwrap();
        let transaction = zombie.begin().await.unwrap();
        transaction
            .send(self.record("zombie"))
            .await
            .unwrap()
            .await
            .unwrap();

        let mut admin = self.client.admin();
        let open = admin.describe_transaction(&self.name).await.unwrap();
        assert_eq!(open.partitions, [TopicPartition::new(self.name.clone(), 0)]);
        let filter = TransactionFilter {
            producer_ids: vec![open.producer_id],
            ..TransactionFilter::default()
        };
        assert_eq!(
            admin.list_transactions(&filter).await.unwrap()[0].state,
            "Ongoing"
        );
        assert!(admin.fence_producer(&self.name).await.unwrap().1 > open.producer_epoch);

        let error = transaction.commit().await.unwrap_err();
        assert!(matches!(error, TransactionError::Fenced(_)), "{error}");
        assert!(matches!(
            zombie.begin().await,
            Err(TransactionError::Fenced(_))
        ));
        self.write(&["after"]).await;
        let mut member = self.member();
        assert_eq!(take(&mut member, 1).await, ["after"]);
        member.close().await.unwrap();
    }

    async fn offsets_follow_the_transaction(&self) {
        let mut producer = self
            .client
            .transactional_producer(self.name.clone())
            .await
            .unwrap();
        let mut input = self.member();
        for value in ["without a commit before", "with one"] {
            self.write(&[value]).await;
            assert_eq!(take(&mut input, 1).await, [value]);
            let (transaction, member) = (producer.begin().await.unwrap(), input.member());
            transaction
                .send_offsets(&member.positions(), &member.metadata())
                .await
                .unwrap();
            drop(transaction);
            member.rewind_to_committed();
            let batch = input.next().await.unwrap();
            assert_eq!(text(&batch[0]), value);
            batch
                .commit_in(producer.begin().await.unwrap())
                .await
                .unwrap();
        }
        input.close().await.unwrap();
    }

    async fn records_come_again(&self) {
        self.write(&["a", "b", "c"]).await;
        let mut member = self.member();
        member.next().await.unwrap().retry();
        assert_eq!(take(&mut member, 1).await, ["a"]);
        member.member().commit_positions().await.unwrap();
        member.close().await.unwrap();
        let mut member = self.member();
        assert_eq!(take(&mut member, 2).await, ["b", "c"]);
        member.close().await.unwrap();
    }

    async fn members_share(&self) {
        let mut a = self.member().on_rebalance(Owned::default());
        self.wait_until_it_has(&mut a, 2).await;
        let mut b = self.member().on_rebalance(Owned::default());
        while (a.listener().now.len(), b.listener().now.len()) != (1, 1) {
            race(race(a.next(), b.next()), self.sleep(500)).await;
            assert!(a.listener().now.is_disjoint(&b.listener().now));
        }
        let mut groups = self
            .client
            .admin()
            .describe_groups(std::slice::from_ref(&self.name))
            .await;
        assert_eq!(
            groups.remove(0).1.unwrap().group_type == "consumer",
            self.is_new()
        );
        a.close().await.unwrap();
        self.wait_until_it_has(&mut b, 2).await;
        assert_eq!(b.listener().lost, 0);
        b.close().await.unwrap();
    }

    async fn a_slow_member_loses(&self) {
        self.write(&["a"]).await;
        let mut config = self.client.config().clone();
        config.group.rebalance_timeout = Duration::from_secs(2);
        let group = Client::with_config(&self.env, config).group(self.name.clone());
        let slow = group
            .from_earliest()
            .manual_commit()
            .subscribe([self.name.clone()]);
        let mut slow = slow.unwrap().on_rebalance(Owned::default());
        let batch = slow.next().await.unwrap();
        let mut other = self.member().on_rebalance(Owned::default());
        self.wait_until_it_has(&mut other, 2).await;
        other.close().await.unwrap();

        let mut producer = self
            .client
            .transactional_producer(self.name.clone())
            .await
            .unwrap();
        let error = batch
            .commit_in(producer.begin().await.unwrap())
            .await
            .unwrap_err();
        assert!(error.cause().is_rebalance(), "{error}");
        assert_eq!(text(&slow.next().await.unwrap()[0]), "a");
        assert_eq!(slow.listener().lost, 2);
        slow.close().await.unwrap();
    }

    async fn a_pattern(&self) {
        self.write(&["a"]).await;
        let mut member = self.group().subscribe_pattern("(").unwrap();
        let error = member.next().await.err().unwrap();
        assert_eq!(
            error.code(),
            self.is_new()
                .then_some(ErrorCode::INVALID_REGULAR_EXPRESSION)
        );
        if self.is_new() {
            member
                .member()
                .subscribe_pattern(format!("{}.*", self.name.as_str()));
            assert_eq!(take(&mut member, 1).await, ["a"]);
        }
        member.close().await.unwrap();
    }

    fn is_new(&self) -> bool {
        self.client.config().group.protocol == GroupProtocol::Newest
    }

    fn record(&self, value: &'static str) -> ProducerRecord {
        ProducerRecord::new(self.name.clone(), value).partition(0)
    }

    async fn write(&self, values: &[&'static str]) {
        let records: Vec<ProducerRecord> = values.iter().map(|value| self.record(value)).collect();
        self.client
            .producer()
            .unwrap()
            .send_all(records)
            .await
            .unwrap();
    }

    fn group(&self) -> GroupBuilder<E> {
        self.client
            .group(self.name.clone())
            .from_earliest()
            .manual_commit()
            .read_committed()
    }

    fn member(&self) -> Subscription<E> {
        self.group().subscribe([self.name.clone()]).unwrap()
    }

    async fn wait_until_it_has(&self, member: &mut Subscription<E, Owned>, partitions: usize) {
        while member.listener().now.len() != partitions {
            member.next_until(self.sleep(500)).await.unwrap();
        }
    }

    async fn sleep(&self, ms: i64) {
        let clock = self.env.clock();
        clock.sleep_until(clock.mono().after_ms(ms)).await;
    }
}

async fn take<E: Env>(member: &mut Subscription<E>, count: usize) -> Vec<String> {
    member
        .stream()
        .take(count)
        .map(|record| text(&record.unwrap()))
        .collect()
        .await
}

fn text(record: &ConsumerRecord) -> String {
    String::from_utf8_lossy(record.value.as_deref().unwrap()).into_owned()
}

#[derive(Default)]
struct Owned {
    now: BTreeSet<TopicPartition>,
    lost: usize,
}

impl<E: Env> RebalanceListener<E> for Owned {
    async fn assigned(&mut self, _: &mut GroupConsumer<E>, added: &[TopicPartition]) -> Result<()> {
        assert!(added.iter().all(|at| self.now.insert(at.clone())));
        Ok(())
    }

    async fn revoked(&mut self, _: &mut GroupConsumer<E>, gone: &[TopicPartition]) -> Result<()> {
        assert!(gone.iter().all(|at| self.now.remove(at)));
        Ok(())
    }

    async fn lost(&mut self, gone: &[TopicPartition]) -> Result<()> {
        assert!(gone.iter().all(|at| self.now.remove(at)));
        self.lost += gone.len();
        Ok(())
    }
}
