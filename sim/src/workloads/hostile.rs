//! A client that sends invalid bytes, incomplete requests, and many requests at once. The broker
//! may close the connection. It must not crash, answer in the wrong order, or send invalid answers.
//! After the last fault it must answer all valid requests.

use bytes::{Buf, Bytes, BytesMut};
use env::entropy::ChaCha8Rng;
use env::{Clock, Connection, Either, Env, Network, race};
use protocol::{
    ApiVersionsRequest, FetchRequest, ListGroupsRequest, Message, MetadataRequest, Reader, Request,
    decode_response_header, encode_request, response_header_version,
};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use world::seed::Draw;

use super::start::Clients;
use super::{Client, Workload};
use crate::cluster::{PORT, host_of};
use crate::history::Needs;
use crate::oracles::wire::Wire;
use crate::scenario::Scenario;
use crate::swarm::Size;

/// A client that sends invalid or odd requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hostile {
    /// The number of requests.
    pub operations: u32,
    /// The longest pause between them, in ms.
    pub pause_ms_max: u64,
}

pub(super) const WORKLOAD: Workload = Workload {
    draw,
    start,
    remove: |search| search.thin(|it| &mut it.hostiles),
    reduce: |search| search.halve(|it| &mut it.hostiles, |it| &mut it.operations),
    ..Workload::NOTHING
};

fn draw(rng: &mut ChaCha8Rng, scenario: &mut Scenario, size: Size) {
    if rng.chance(size.pick(80_000, 300_000)) {
        scenario.hostiles.push(Hostile {
            operations: 5 + rng.below(size.pick(8, 30)) as u32,
            pause_ms_max: rng.magnitude(5, 300),
        });
    }
}

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    for (number, spec) in scenario.hostiles.iter().enumerate() {
        let (name, spec) = (format!("hostile-{number}"), spec.clone());
        clients.add(name, Needs::Everything, move |client, _| {
            run(client, spec.clone())
        });
    }
}

/// Sends as many requests as `spec` says.
pub async fn run(client: Client, spec: Hostile) {
    let mut dice = client.dice();
    for _ in 0..spec.operations {
        if client.history.is_draining() {
            break;
        }
        let until = client
            .env
            .clock()
            .mono()
            .after_ms(client.patience_ms as i64);
        let visit = visit(&client, &mut dice);
        race(visit, client.env.clock().sleep_until(until)).await;
        client.pause(&mut dice, spec.pause_ms_max).await;
    }
    client.history.finish(&client.name);
}

/// How long all answers of a pipeline may take without faults, in ms.
const ANSWERS_MS: i64 = 60_000;
/// How often to try again if the broker closes the connection.
const PIPELINES_MAX: u32 = 3;
/// How long to wait for an answer too many, in ms.
const EXTRA_MS: i64 = 100;

/// How many connections to reset before the pipeline.
const RESETS: u32 = 100;

/// Without faults: resets connections before the broker accepts them, then sends many requests at
/// once. Each must get one answer. Nothing is checked if the broker cannot be reached or its
/// process ends meanwhile.
pub async fn one_answer_each(client: &Client) {
    let mut dice = client.dice();
    let host = host_of(client.some_broker(&mut dice));
    // They cost as much as the rest of a short run.
    let resets = if dice.chance(30_000) { RESETS } else { 2 };
    for _ in 0..resets {
        // The network decides whether it is made.
        let _ = client.env.network().connect_and_reset(&host, PORT).await;
    }
    let mut hung_up = 0;
    for _ in 0..PIPELINES_MAX {
        let Ok(connection) = client.env.network().connect(&host, PORT).await else {
            client.sleep_ms(100).await;
            continue;
        };
        let (mut reader, mut writer) = connection.split();
        let mut wire = Wire::default();
        let clock = client.env.clock();
        let until = clock.mono().after_ms(ANSWERS_MS);
        let answers = pipeline(client, &mut dice, &mut wire, &mut reader, &mut writer);
        let closed = match race(answers, clock.sleep_until(until)).await {
            Either::First(Heard::All) => {
                let until = clock.mono().after_ms(EXTRA_MS);
                let extra = race(read_frame(&mut reader), clock.sleep_until(until)).await;
                if let Either::First(Some(_)) = extra {
                    let mut inner = client.history.lock();
                    wire.answered(-1, &mut inner.judge);
                }
                false
            }
            Either::First(Heard::Closed) => true,
            Either::Second(()) => false,
        };
        wire.silent(closed, &mut client.history.lock().judge);
        if !closed {
            client.history.exercised("pipeline-answered");
            return;
        }
        client.history.exercised("pipeline-hung-up");
        hung_up += 1;
        // A slow disk can still stall, and its node refuses clients meanwhile.
        client.sleep_ms(2_000).await;
    }
    // The broker's process may have ended once, but not each time.
    client.history.judge("W2", hung_up < PIPELINES_MAX, || {
        format!("the broker hung up on {hung_up} good pipelines in a row")
    });
}

async fn visit(client: &Client, dice: &mut ChaCha8Rng) {
    let host = host_of(client.some_broker(dice));
    let Ok(connection) = client.env.network().connect(&host, PORT).await else {
        return;
    };
    let (mut reader, mut writer) = connection.split();
    if dice.coin() {
        client.history.exercised("pipelined");
        let mut wire = Wire::default();
        pipeline(client, dice, &mut wire, &mut reader, &mut writer).await;
    } else {
        client.history.exercised("rubbish");
        rubbish(client, dice, &mut reader, &mut writer).await;
    }
}

/// How a pipeline ended.
enum Heard {
    /// All answers arrived.
    All,
    /// The connection was closed before.
    Closed,
}

/// Sends many requests at once. Some of them wait in the broker, so answers could get into the
/// wrong order.
async fn pipeline<R, W>(
    client: &Client,
    dice: &mut ChaCha8Rng,
    wire: &mut Wire,
    reader: &mut R,
    writer: &mut W,
) -> Heard
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let mut frames: Vec<Bytes> = Vec::new();
    let mut asked: Vec<Due> = Vec::new();
    let first = dice.below(1 << 30) as i32;
    for number in 0..1 + dice.below(12) as i32 {
        let id = first + number;
        let encoded = match dice.below(4) {
            // All versions in turn.
            0 => ask(
                &ApiVersionsRequest::default(),
                id,
                (id % 4) as i16,
                &mut asked,
            ),
            1 => ask(
                &MetadataRequest::default(),
                id,
                1 + (id % 12) as i16,
                &mut asked,
            ),
            2 => ask(
                &ListGroupsRequest::default(),
                id,
                (id % 5) as i16,
                &mut asked,
            ),
            _ => {
                let waits = FetchRequest {
                    max_wait_ms: dice.below(300) as i32,
                    min_bytes: 1,
                    max_bytes: 1000,
                    session_epoch: -1,
                    ..FetchRequest::default()
                };
                ask(&waits, id, 12, &mut asked)
            }
        };
        wire.sent(id);
        frames.extend(encoded);
    }
    let sends = async {
        for frame in frames {
            if writer.write_all(&frame).await.is_err() {
                return;
            }
        }
        let _ = writer.flush().await;
        std::future::pending::<()>().await;
    };
    let reads = async {
        for due in asked {
            let Some(frame) = read_frame(reader).await else {
                return Heard::Closed;
            };
            let header =
                decode_response_header(&mut Reader::new(frame.clone()), due.header_version);
            let mut inner = client.history.lock();
            let body = (due.decode)(frame, due.version);
            inner.judge.check("W7", body.is_ok(), || {
                let version = due.version;
                let error = body.expect_err("it is not");
                format!("an answer in version {version} cannot be read: {error}")
            });
            match header {
                Ok(id) => wire.answered(id, &mut inner.judge),
                Err(error) => inner.judge.check("W2", false, || error.to_string()),
            }
        }
        Heard::All
    };
    match race(reads, sends).await {
        Either::First(heard) => heard,
        Either::Second(()) => Heard::Closed,
    }
}

/// An expected answer.
struct Due {
    header_version: i16,
    version: i16,
    decode: fn(Bytes, i16) -> Result<(), String>,
}

/// Decodes an answer completely.
pub(super) fn decode<R: Request>(frame: Bytes, version: i16) -> Result<(), String> {
    let mut reader = Reader::new(frame);
    let header = response_header_version(R::KEY, version);
    decode_response_header(&mut reader, header).map_err(|error| error.to_string())?;
    R::Response::decode(&mut reader, version).map_err(|error| error.to_string())?;
    match reader.remaining() {
        0 => Ok(()),
        left => Err(format!("{left} bytes are left")),
    }
}

fn ask<R: Request>(request: &R, id: i32, version: i16, asked: &mut Vec<Due>) -> Vec<Bytes> {
    asked.push(Due {
        header_version: response_header_version(R::KEY, version),
        version,
        decode: decode::<R>,
    });
    encode_request(id, Some("hostile"), request, version).expect("it can be sent")
}

/// Reads a frame. Returns `None` if the connection is closed.
pub(super) async fn read_frame<R: AsyncRead + Unpin>(reader: &mut R) -> Option<Bytes> {
    let mut size = [0; 4];
    reader.read_exact(&mut size).await.ok()?;
    let size = usize::try_from((&size[..]).get_i32()).ok()?;
    let mut frame = BytesMut::zeroed(size.min(1 << 20));
    reader.read_exact(&mut frame).await.ok()?;
    Some(frame.freeze())
}

/// Sends invalid bytes.
async fn rubbish<R, W>(client: &Client, dice: &mut ChaCha8Rng, reader: &mut R, writer: &mut W)
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let mut asked = Vec::new();
    let good: Vec<u8> = ask(&MetadataRequest::default(), 1, 12, &mut asked)
        .iter()
        .flat_map(|part| part.to_vec())
        .collect();
    let bytes: Vec<u8> = match dice.below(6) {
        // Random bytes.
        0 => (0..dice.magnitude(1, 4096))
            .map(|_| dice.word() as u8)
            .collect(),
        // A length that is too large, or negative.
        1 => {
            let length = [i32::MAX, -1, i32::MIN, 0, 1 << 29][dice.index(5)];
            length.to_be_bytes().to_vec()
        }
        // An incomplete frame.
        2 => good[..1 + dice.index(good.len() - 1)].to_vec(),
        // A frame with a flipped bit after its length.
        3 => {
            let mut bytes = good;
            let at = 4 + dice.index(bytes.len() - 4);
            bytes[at] ^= 1 << dice.below(8);
            bytes
        }
        // An unknown API or version.
        4 => {
            let mut bytes = good;
            bytes[4 + dice.index(4)] = dice.word() as u8;
            bytes
        }
        // A frame of zeros.
        _ => {
            let len = dice.below(200) as usize;
            let mut bytes = (len as i32).to_be_bytes().to_vec();
            bytes.resize(4 + len, 0);
            bytes
        }
    };
    if writer.write_all(&bytes).await.is_err() || writer.flush().await.is_err() {
        return;
    }
    // The broker must answer or close the connection.
    let until = client.env.clock().mono().after_ms(300);
    let end = race(read_frame(reader), client.env.clock().sleep_until(until)).await;
    if let Either::First(None) = end {
        client.history.exercised("rubbish-hung-up");
    }
}
