//! A user who tries everything at any node, with or without the right. It ignores `throttle_time_ms`,
//! and sometimes the end of its session.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use channel::{Channel, Credentials, Dialer, Progress};
use env::entropy::ChaCha8Rng;
use env::{Clock, Either, Env, race};
use protocol::{
    CreateAclsRequest, HeartbeatRequest, MetadataRequest, Request, decode_response, encode_request,
};
use security::Secret;
use security::acl::CLUSTER;
use security::acl::Operation::{Alter, Describe, Read, Write};
use security::acl::Resource::{Cluster, Group, Topic};
use security::quota::Kind;
use security::sasl::Mechanism;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use types::{BrokerId, ErrorCode, Mono};
use world::SimEnv;
use world::seed::Draw;

use super::requests::{self, VALUE_BYTES};
use super::{GROUP, HASH, PASSWORDS, TOPIC, Tenants, oracle};
use crate::cluster::{PORT, host_of, quorum_listener};
use crate::oracles::access::{Deed, Shown};
use crate::oracles::quotas::{CLOCK_RATIO_MAX, Usage, judge_wait};
use crate::scenario::node_id;
use crate::workloads::Client;

const WRITE: Deed = Deed::Use(Write, Topic, TOPIC);
const READ: Deed = Deed::Use(Read, Topic, TOPIC);
/// The number of the request that has the proof of a SCRAM login.
const PROOF: u32 = 3;

/// Ends when it has written and read after the last fault. So no quota starves it (Q2).
pub(super) async fn run(client: &Client, spec: &Tenants) {
    let mut tenant = Tenant {
        client,
        spec,
        dice: client.dice(),
        logins: PASSWORDS
            .map(|it| Credentials::new(Mechanism::Scram(HASH), &client.name, Secret::new(it))),
        usage: BTreeMap::new(),
        leader: None,
        offset: 0,
        to_do: vec![Kind::Produce, Kind::Fetch],
    };
    while !tenant.to_do.is_empty() {
        client.pause(&mut tenant.dice, 100).await;
        tenant.visit().await;
    }
}

struct Tenant<'a> {
    client: &'a Client,
    spec: &'a Tenants,
    dice: ChaCha8Rng,
    /// It tries the first one.
    logins: [Credentials; 2],
    /// For each process of a node.
    usage: BTreeMap<(BrokerId, u32, Kind), Usage>,
    leader: Option<BrokerId>,
    offset: i64,
    to_do: Vec<Kind>,
}

/// A connection, and its last request.
struct Visit {
    node: BrokerId,
    channel: Channel<SimEnv>,
    logged_in: Mono,
    sent: Mono,
    before: Shown,
    /// When the answer to a fetch arrived, and its `throttle_time_ms`.
    throttled: Option<(Mono, i32)>,
}

/// `None` ends a visit.
impl Tenant<'_> {
    async fn visit(&mut self) -> Option<()> {
        let (client, cluster) = (self.client, &self.client.scenario.cluster);
        let any = node_id(self.dice.index(cluster.nodes.len()));
        let node = self
            .leader
            .take()
            .filter(|_| self.dice.chance(700_000))
            .unwrap_or(any);
        let is_broker = cluster.brokers().contains(&node);
        let (host, port) = (
            host_of(node),
            if is_broker {
                PORT
            } else {
                quorum_listener(cluster).1
            },
        );
        let channel = self
            .in_time(Dialer::default().dial(&client.env, &host, port, ""))
            .await?
            .ok()?;
        let now = self.now();
        let visit = &mut Visit {
            node,
            channel,
            logged_in: now,
            sent: now,
            before: Shown::default(),
            throttled: None,
        };
        self.log_in(visit).await?;
        if is_broker {
            self.list_topics(visit).await?;
        }
        for _ in 0..self.dice.magnitude(1, 12) {
            match self.dice.below(if is_broker { 30 } else { 4 }) {
                0..2 => self.log_in(visit).await?,
                2..4 => self.administer(visit).await?,
                4..6 => self.send_heartbeat(visit).await?,
                6 => {
                    let short_ms = self
                        .spec
                        .session_ms
                        .filter(|ms| *ms < 3_000 && !client.history.is_draining());
                    // By then the session has ended even by the slowest clock.
                    let ms = short_ms? as f64 * CLOCK_RATIO_MAX * 1.05;
                    client.sleep_ms(ms as u64).await;
                    self.list_topics(visit).await?;
                }
                7..19 => self.write(visit).await?,
                _ => self.read(visit).await?,
            }
        }
        Some(())
    }

    async fn log_in(&mut self, visit: &mut Visit) -> Option<()> {
        visit.before = self.shown(visit);
        let is_slow = self.dice.chance(200_000) && !self.client.history.is_draining();
        let slow_ms = self.dice.between(1, 400);
        let (login, channel) = (&self.logins[0], &mut visit.channel);
        let password = PASSWORDS
            .into_iter()
            .find(|it| it.as_bytes() == login.secret.expose())?;
        let mut login = login.login(&self.client.env, "");
        let (mut result, mut steps) = (login.begin(), 0);
        while let Ok(Progress::Send(frame)) = &result {
            steps += 1;
            // A slow client hashes its password, and the node goes on meanwhile.
            if steps == PROOF && is_slow {
                self.client.sleep_ms(slow_ms).await;
            }
            let answer = self.in_time(exchange(channel, &frame.concat())).await?;
            result = answer.and_then(|it| login.receive(it.into()));
        }
        let is_accepted = match &result {
            Ok(_) => true,
            Err(error) if error.kind() != ErrorKind::PermissionDenied => return None,
            // A broker that sends a wrong proof has accepted the client's.
            Err(error) => error.to_string().contains("not confirmed"),
        };
        self.decided(visit, Deed::LogIn(password), is_accepted);
        if !is_accepted {
            self.logins.swap(0, 1);
        }
        visit.logged_in = self.now();
        result.ok().map(drop)
    }

    async fn list_topics(&mut self, visit: &mut Visit) -> Option<()> {
        let request = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let topics = self.call(visit, &request, 12).await?.topics;
        let topic = topics.iter().find(|it| it.name.as_deref() == Some(TOPIC));
        self.decided(visit, Deed::Use(Describe, Topic, TOPIC), topic.is_some());
        self.leader = topic
            .map(|it| BrokerId(it.partitions[0].leader_id))
            .filter(|it| it.0 > 0);
        Some(())
    }

    /// The rule is not valid, so it changes nothing.
    async fn administer(&self, visit: &mut Visit) -> Option<()> {
        let request = CreateAclsRequest {
            creations: vec![Default::default()],
        };
        let code = self.call(visit, &request, 3).await?.results[0].error_code;
        self.decided(
            visit,
            Deed::Use(Alter, Cluster, CLUSTER),
            code != Cluster.refusal().0,
        );
        Some(())
    }

    async fn send_heartbeat(&self, visit: &mut Visit) -> Option<()> {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            ..Default::default()
        };
        let code = self.call(visit, &request, 4).await?.error_code;
        self.decided(
            visit,
            Deed::Use(Read, Group, GROUP),
            code != Group.refusal().0,
        );
        Some(())
    }

    async fn write(&mut self, visit: &mut Visit) -> Option<()> {
        let record = oracle(self.client, |it, _| it.new_record());
        let answer = self.call(visit, &requests::produce(record), 9).await?;
        let code = ErrorCode(answer.responses[0].partition_responses[0].error_code);
        self.decided(visit, WRITE, code != Topic.refusal());
        if code == Topic.refusal() {
            oracle(self.client, |it, judge| it.met(record, false, judge));
        }
        self.served(visit, Kind::Produce, code, 1, answer.throttle_time_ms)
    }

    async fn read(&mut self, visit: &mut Visit) -> Option<()> {
        let request = requests::fetch(
            std::mem::take(&mut self.offset),
            self.dice.magnitude(50, 800) as i32,
        );
        let mut answer = self.call(visit, &request, 12).await?;
        visit.throttled = Some((self.now(), answer.throttle_time_ms)).filter(|it| it.1 > 0);
        let partition = answer.responses.pop()?.partitions.pop()?;
        let (code, records) = (
            ErrorCode(partition.error_code),
            requests::numbers(partition.records),
        );
        oracle(self.client, |it, judge| {
            for record in &records {
                it.met(*record, true, judge);
                visit.before = visit.before.max(it.shown_before(*record, visit.node));
            }
        });
        self.decided(visit, READ, code != Topic.refusal() || !records.is_empty());
        // Often at the end, where a fetch waits.
        self.offset = (partition.high_watermark - [0, 0, 3][self.dice.index(3)]).max(0);
        self.served(
            visit,
            Kind::Fetch,
            code,
            records.len(),
            answer.throttle_time_ms,
        )
    }

    fn served(
        &mut self,
        visit: &Visit,
        kind: Kind,
        code: ErrorCode,
        records: usize,
        throttle_ms: i32,
    ) -> Option<()> {
        let (history, now) = (&self.client.history, self.now());
        if !code.is_none() {
            history.met(&self.client.name, &code);
            return (code == Topic.refusal()).then_some(());
        }
        if throttle_ms > 0 {
            history.exercised("tenant-throttled");
        }
        if records > 0 && history.is_draining() {
            self.to_do.retain(|it| *it != kind);
        }
        let windows = self
            .client
            .scenario
            .cluster
            .number("quota.window.num")
            .unwrap_or(11);
        let usage = self.usage.entry((visit.node, visit.before.stops, kind));
        let usage = usage.or_insert_with(|| Usage::new(self.spec.bytes_per_second, windows - 1));
        usage.add(
            visit.sent,
            now,
            records * VALUE_BYTES,
            &mut history.lock().judge,
        );
        Some(())
    }

    fn decided(&self, visit: &Visit, deed: Deed, is_allowed: bool) {
        oracle(self.client, |it, judge| {
            it.decided(
                (visit.node, visit.before),
                &self.client.name,
                deed,
                is_allowed,
                judge,
            );
        });
    }

    async fn call<R: Request>(
        &self,
        visit: &mut Visit,
        request: &R,
        version: i16,
    ) -> Option<R::Response> {
        (visit.before, visit.sent) = (self.shown(visit), self.now());
        let frame = encode_request(0, None, request, version)
            .expect("it is valid")
            .concat();
        let answer = self.in_time(exchange(&mut visit.channel, &frame)).await?;
        // The clock of a paused machine can stand still.
        let may_have_frozen = self.client.history.count_of("pause") > 0;
        let age = visit.sent.since(visit.logged_in);
        if self
            .spec
            .session_ms
            .is_some_and(|ms| age.as_millis() as f64 > ms as f64 * CLOCK_RATIO_MAX)
        {
            self.client
                .history
                .judge("A4", answer.is_err() || may_have_frozen, || {
                    format!("node {} answers {age:?} after the login", visit.node.0)
                });
        }
        // Only on a calm network does an answer arrive when it is sent.
        let scenario = &self.client.scenario;
        if let Some((told, throttle_ms)) = visit.throttled.take()
            && answer.is_ok()
            && scenario.faults.is_empty()
            && !scenario.world.network
        {
            let judge = &mut self.client.history.lock().judge;
            judge_wait(throttle_ms, self.now().since(told), judge);
        }
        let decoded = decode_response::<R>(answer.ok()?.into(), version);
        Some(decoded.expect("a broker sends valid answers").1)
    }

    /// While there are faults, it rather tries another node than wait.
    async fn in_time<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let ms = if self.client.history.is_draining() {
            5_000
        } else {
            1_200
        };
        match race(work, self.client.sleep_ms(ms)).await {
            Either::First(done) => Some(done),
            Either::Second(()) => None,
        }
    }

    fn shown(&self, visit: &Visit) -> Shown {
        oracle(self.client, |it, _| it.shown(visit.node))
    }

    fn now(&self) -> Mono {
        self.client.env.clock().mono()
    }
}

async fn exchange(channel: &mut Channel<SimEnv>, frame: &[u8]) -> std::io::Result<Vec<u8>> {
    let Channel { reader, writer, .. } = channel;
    writer.write_all(frame).await?;
    writer.flush().await?;
    let mut answer = vec![0; reader.read_u32().await? as usize];
    reader.read_exact(&mut answer).await.map(|_| answer)
}
