//! The long fault outlasts each kind of timeout, with default values and with others.

use std::error::Error;
use std::future::pending;
use std::time::Duration;

use env::{Clock, Env};
use ottla_client::{Client, Config, ConsumerRecord, GroupProtocol, ProducerRecord};
use ottla_sim::rig::{Found, Rig};
use ottla_sim::{SimEnv, check, find};

use super::message_of;

const SECOND: Duration = Duration::from_secs(1);

/// The test must fail within a few seeds because of this fault, and pass that seed without it.
fn needs(fault: &str, test: impl Fn(&mut Rig, fn(&mut Rig))) -> Found {
    let found = find(0..8, |w| test(w, |_| {})).expect("a seed fails");
    assert!(found.faults.iter().any(|it| it.contains(fault)), "{found}");
    check([found.seed], |w| test(w, |w| _ = w.faults().only_short()));
    found
}

/// It also writes the records of partitions that it has lost meanwhile.
async fn copier(client: Client<SimEnv>) -> Result<(), Box<dyn Error>> {
    let out = client.producer()?;
    let group = client.group("copiers").from_earliest().manual_commit();
    let mut input = group.subscribe(["in"])?;
    loop {
        let batch = input.next().await?;
        out.send_all(batch.iter().map(copy)).await?;
        batch.commit().await?;
    }
}

fn copy(record: &ConsumerRecord) -> ProducerRecord {
    ProducerRecord::new("out", record.value.clone().unwrap_or_default())
}

fn classic(w: &mut Rig) -> Config {
    w.broker().topic("in", 2).topic("out", 1).start();
    let mut config = Config::new(&w.bootstrap()).unwrap();
    config.group.protocol = GroupProtocol::Classic;
    config
}

fn copiers_are_paused(w: &mut Rig, config: &Config, choose_faults: fn(&mut Rig)) {
    for name in ["a", "b"] {
        let config = config.clone();
        let service = w.service(name, move |env| {
            copier(Client::with_config(&env, config.clone()))
        });
        w.faults().pause(service);
    }
    choose_faults(w);
    let sent = w.produce("in", 200);
    w.heal_and_drain();
    sent.assert_each_once_in(&w.read_all("out"), copy);
}

#[test]
fn a_pause_outlasts_the_default_session() {
    let fault = "is paused for 57000 ms, to outlast its session timeout";
    let found = needs(fault, |w, choose_faults| {
        let config = classic(w);
        copiers_are_paused(w, &config, choose_faults);
    });
    assert!(found.words.contains("the output repeats"), "{found}");
}

#[test]
fn a_pause_outlasts_the_poll_interval() {
    let fault = "is paused for 42000 ms, to outlast its poll interval";
    let found = needs(fault, |w, choose_faults| {
        let mut config = classic(w);
        config.group.rebalance_timeout = 30 * SECOND;
        copiers_are_paused(w, &config, choose_faults);
    });
    assert!(found.words.contains("the output repeats"), "{found}");
}

async fn sleep(env: &SimEnv, time: Duration) {
    let clock = env.clock();
    clock.sleep_until(clock.mono().after(time)).await;
}

#[test]
fn a_cut_outlasts_the_delivery_timeout() {
    for timeout in [None, Some(200 * SECOND)] {
        let found = needs("to outlast its delivery timeout", |w, choose_faults| {
            w.broker().topic("out", 1).start();
            let mut config = Config::new(&w.bootstrap()).unwrap();
            config.producer.delivery_timeout = timeout.unwrap_or(config.producer.delivery_timeout);
            let service = w.service("writer", move |env| {
                let out = Client::with_config(&env, config.clone()).producer();
                async move {
                    let out = out.unwrap();
                    for _ in 0..20 {
                        let sent = out.send_all([ProducerRecord::new("out", "x")]).await;
                        assert!(sent.is_ok(), "the producer has given up");
                        sleep(&env, SECOND).await;
                    }
                    pending::<()>().await;
                }
            });
            w.faults().partition(service);
            choose_faults(w);
            w.run_for(20 * SECOND);
            w.heal_and_drain();
        });
        assert!(found.words.contains("has given up"), "{found}");
    }
}

fn a_transaction_is_paused(w: &mut Rig, choose_faults: fn(&mut Rig)) {
    w.broker().topic("out", 1).start();
    let mut config = Config::new(&w.bootstrap()).unwrap();
    config.transaction.timeout = 90 * SECOND;
    let service = w.service("writer", move |env| {
        let client = Client::with_config(&env, config.clone());
        async move {
            let mut out = client.transactional_producer("writer").await.unwrap();
            for _ in 0..20 {
                let transaction = out.begin().await.unwrap();
                let record = ProducerRecord::new("out", "x");
                let sent = transaction.send_all(vec![record]).await;
                sleep(&env, SECOND).await;
                let is_committed = sent.is_ok() && transaction.commit().await.is_ok();
                assert!(is_committed, "the transaction was aborted");
            }
            pending::<()>().await;
        }
    });
    w.faults().pause(service);
    choose_faults(w);
    w.run_for(20 * SECOND);
    w.heal_and_drain();
}

#[test]
fn a_pause_outlasts_the_transaction_timeout_and_is_all_that_shrinking_keeps() {
    let fault = "is paused for 102000 ms, to outlast its transaction timeout";
    let found = needs(fault, a_transaction_is_paused);
    assert!(found.words.contains("was aborted"), "{found}");
    let message = message_of(|| check([found.seed], |w| a_transaction_is_paused(w, |_| {})));
    assert!(message.contains(fault), "{message}");
    assert!(message.contains("-> 1 faults\n"), "{message}");
    std::fs::remove_file(message.split_once("open:   ").unwrap().1).unwrap();
}

/// The dead member keeps its partitions for longer than the usual 70 quiet seconds.
#[test]
fn the_end_of_a_run_waits_for_a_long_session() {
    check([0], |w| {
        let mut config = classic(w);
        config.group.session_timeout = 100 * SECOND;
        let service = w.service("copier", move |env| {
            copier(Client::with_config(&env, config.clone()))
        });
        w.run_for(5 * SECOND);
        w.faults().kill(service).every(SECOND);
        let sent = w.produce("in", 50);
        w.heal_and_drain();
        sent.assert_each_in(&w.read_all("out"), copy);
    });
}
