//! Many producers write to few partitions on a slow disk.

use broker::Limits;
use env::{Clock, Env};
use futures_util::future::join_all;
use protocol::{ProduceRequest, Str};
use world::Profile;

use crate::answers::produce;
use crate::site::{Site, Wire, limits, pause};

/// After 256 writes without a sync, any log waits, because its claim is full.
const PRODUCERS: usize = 240;
const MS: u64 = 1_000_000;

/// A node with the topic `orders`. A write and a sync take about so long.
fn site(write_ns: u64, sync_ns: u64, settings: &[(&str, &str)]) -> Site {
    let mut profile = Profile::calm();
    (profile.disk.write_ns, profile.disk.sync_ns) = (write_ns, sync_ns);
    let mut site = Site::with(profile, limits(), settings);
    site.client(|env| async move {
        let (mut wire, topic) = (Wire::connect(&env).await, Str::from("orders"));
        wire.create(&topic, 1).await;
        wire.ask(&produce(&topic, 100), 9, 5_000).await.unwrap();
    });
    site
}

/// Each millisecond, another producer sends a record. Returns the `acks` of those that have their
/// answer within `ms`.
fn answered_within(site: &mut Site, ms: i64, acks_of: fn(i64) -> i16) -> Vec<i16> {
    site.client(|env| async move {
        let env = &env;
        let producers = (0..PRODUCERS as i64).map(|number| async move {
            pause(env, number).await;
            let request = ProduceRequest {
                acks: acks_of(number),
                ..produce(&Str::from("orders"), 100)
            };
            let answer = Wire::connect(env).await.ask(&request, 9, ms).await?;
            assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
            Some(request.acks)
        });
        join_all(producers).await.into_iter().flatten().collect()
    })
}

#[test]
fn batches_that_arrive_during_a_sync_share_a_write() {
    let mut site = site(MS / 100, 40 * MS, &[]);
    let before = site.disk_calls();
    assert_eq!(answered_within(&mut site, 5_000, |_| -1).len(), PRODUCERS);
    let calls = site.disk_calls() - before;
    assert!(calls < PRODUCERS as u64 / 3, "{calls} calls");
}

#[test]
fn steady_writes_do_not_keep_a_sync_waiting() {
    let mut site = site(5 * MS, MS / 10, &[]);
    assert_eq!(answered_within(&mut site, 150, |_| -1).len(), PRODUCERS);
}

#[test]
fn a_producer_with_acks_1_does_not_wait_for_the_sync_of_others() {
    let mut site = site(MS / 100, 40 * MS, &[]);
    let every_tenth = |number| if number % 10 == 5 { 1 } else { -1 };
    let fast = answered_within(&mut site, 10, every_tenth);
    let fast = fast.iter().filter(|acks| **acks == 1).count();
    assert!(fast >= PRODUCERS / 10 - 2, "{fast} fast answers");
}

#[test]
fn a_topic_that_only_replicates_does_not_wait_for_its_flush() {
    let settings = [
        ("ottla.durability", "replicated"),
        ("log.flush.interval.ms", "1"),
    ];
    let mut site = site(MS / 100, 40 * MS, &settings);
    site.client(|env| async move { pause(&env, 1_000).await });
    let fast = answered_within(&mut site, 10, |_| -1).len();
    assert!(fast >= PRODUCERS * 9 / 10, "{fast} fast answers");
}

/// Syncs differ much in length, so this counts them: each ends with a burst of answers.
#[test]
pub fn busy_logs_get_each_sync_of_the_journal() {
    let mut profile = Profile::calm();
    (profile.disk.write_ns, profile.disk.sync_ns) = (MS / 100, 10 * MS);
    let limits = Limits {
        journal_bytes: 16 << 20,
        ..limits()
    };
    let answered = Site::with(profile, limits, &[]).client(|env| async move {
        let (env, topic) = (&env, &Str::from("orders"));
        Wire::connect(env).await.create(topic, 4).await;
        let producers = (0..4_000).map(|number| async move {
            pause(env, number.into()).await;
            let (mut wire, mut request) = (Wire::connect(env).await, produce(topic, 100));
            request.topic_data[0].partition_data[0].index = number % 4;
            wire.ask(&request, 9, 60_000).await.expect("an answer");
            env.clock().mono()
        });
        join_all(producers).await
    });
    let [of_all, of_one] = [1, 4].map(|step| {
        let mut times = Vec::from_iter(answered.iter().step_by(step));
        times.sort_unstable();
        times.chunk_by(|a, b| **b < a.after_ms(3)).count()
    });
    assert!(
        of_all > 20 && of_one > of_all * 3 / 4,
        "{of_one} of {of_all}"
    );
}
