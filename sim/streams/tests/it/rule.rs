//! The rule of Streams: if records are written in the order of their timestamps, the final results do
//! not depend on speed, lag, crashes or the number of partitions.
//!
//! Each seed runs one generated topology in four ways, as four applications beside one broker.

use client::admin::NewTopic;
use client::{Client, ProducerRecord};
use env::{Clock, Either, Entropy, Env, Spawner, race};
use ottla_streams_sim::{Deployment, Rig, SimEnv};
use rand_core::Rng;
use streams_runtime::{Handle, Memory, Streams};
use topology::{MILLISECOND, Plan, SECOND, TestDriver};

use crate::generated::{Case, Row};
use crate::instance::client;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Backlog,
    Live,
    OnePartition,
    Crashes,
}

pub fn four_ways(w: &mut Rig) {
    let broker = w.broker();
    (broker.setting("group.streams.initial.rebalance.delay.ms", "0")).start();
    let expected = of_driver(&Case::new(w.seed(), "app"));
    for way in [Way::Backlog, Way::Live, Way::OnePartition, Way::Crashes] {
        let case = Case::new(w.seed(), &format!("{way:?}"));
        let (plan, input) = (case.plan.clone(), case.input.clone());
        w.run(move |env| run(env, way, plan, input));
        let rows = w
            .read_all(&case.output)
            .into_iter()
            .map(|it| (it.key, it.value));
        assert_eq!(
            case.final_results(rows),
            expected,
            "{way:?} of {:?}",
            case.plan
        );
    }
}

/// The oracles judge a generated topology under all faults.
pub fn under_faults(w: &mut Rig) {
    let (case, seed) = (Case::new(w.seed(), "app"), w.seed());
    let app = Deployment::of(&case.plan)
        .configure(move |it| it.buffer_bytes(if seed % 2 == 0 { 1024 } else { 1 << 20 }))
        .start(w);
    match seed % 3 {
        0 => app.crash_in_commits(3),
        1 => _ = w.faults().pause(app.instances()[0]).every(SECOND),
        _ => app.all_faults(w),
    }
    w.produce_all(case.input);
    app.heal_and_verify(w);
}

fn of_driver(case: &Case) -> Vec<Row> {
    let mut driver = TestDriver::new(&case.plan);
    (case.input.iter()).for_each(|it| driver.pipe(it.clone()).unwrap());
    case.final_results(
        driver
            .records(&case.output)
            .into_iter()
            .map(|it| (it.key, it.value)),
    )
}

async fn run(env: SimEnv, way: Way, plan: Plan, input: Vec<ProducerRecord>) {
    let client = client(&env);
    create_topics(&client, &plan, if way == Way::OnePartition { 1 } else { 3 }).await;
    let (producer, mut dice) = (
        client.producer().unwrap(),
        env.entropy().stream("ways", way as u64),
    );
    let sleep = |ms: u32| {
        env.clock()
            .sleep_until(env.clock().mono().after_ms(ms.into()))
    };
    let (early, late) = input.split_at(match way {
        Way::Backlog | Way::OnePartition => input.len(),
        Way::Live => 0,
        Way::Crashes => input.len() / 2,
    });
    producer.send_all(early.to_vec()).await.unwrap();
    let (late, clock) = (late.to_vec(), env.clock().clone());
    let (done, mut is_written) = tokio::sync::oneshot::channel();
    env.spawner().spawn("input", async move {
        for (number, record) in late.into_iter().enumerate() {
            let pause_ms = if number % 10 == 0 { 1_000 } else { 20 };
            clock.sleep_until(clock.mono().after_ms(pause_ms)).await;
            producer.send_all([record]).await.unwrap();
        }
        done.send(()).unwrap();
    });
    for crashes_left in (0..if way == Way::Crashes { 9 } else { 1 }).rev() {
        let state = Memory::open(&env, format!("/{way:?}")).await.unwrap();
        // With small buffers, the waiting records are dropped and fetched again.
        let streams = Streams::new(client.clone(), plan.clone())
            .state(state)
            .commit_interval(200 * MILLISECOND)
            .buffer_bytes(if dice.next_u32() % 2 == 0 {
                1024
            } else {
                1 << 20
            });
        let handle = streams.handle();
        if crashes_left > 0 {
            let ended = race(streams.run(), sleep(200 + dice.next_u32() % 800)).await;
            assert!(matches!(ended, Either::Second(())), "{ended:?}");
            continue;
        }
        let end = async {
            (&mut is_written).await.unwrap();
            settle(&env, &handle).await;
        };
        streams.run_until(end).await.unwrap();
    }
}

async fn create_topics(client: &Client<SimEnv>, plan: &Plan, partitions: i32) {
    let parts = plan.subtopologies().iter();
    let names = parts.flat_map(|it| it.source_topics.iter().chain(&it.sink_topics));
    let names = std::collections::BTreeSet::from_iter(names).into_iter();
    let topics = Vec::from_iter(names.map(|it| NewTopic::new(it).partitions(partitions)));
    for (_, created) in client.admin().create_topics(&topics, false).await.unwrap() {
        created.unwrap();
    }
}

/// Waits until the instance has neither committed nor waited for three seconds.
async fn settle(env: &SimEnv, handle: &Handle) {
    let (clock, mut commits) = (env.clock(), 0);
    let (began, mut changed) = (clock.mono(), clock.mono());
    while clock.mono().since(changed) < 3 * SECOND {
        assert!(
            clock.mono().since(began) < 300 * SECOND,
            "{:?}",
            handle.trouble()
        );
        clock.sleep_until(clock.mono().after_ms(100)).await;
        let it = handle.metrics();
        if it.commits != commits || !it.time_held.is_zero() || !handle.is_ready() {
            (commits, changed) = (it.commits, clock.mono());
        }
    }
}
