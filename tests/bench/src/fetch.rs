//! A consumer that fetches from all partitions of a topic, one request at a time.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use hdrhistogram::Histogram;

use crate::frames::{self, Produce};
use crate::peer::Peer;
use crate::rows::{Meter, Sample, Shape, Times, quantiles};

const FETCH_BYTES: i32 = 1 << 20;

/// Writes `bytes` to the topic, reads them once, and then measures how fast they are read again.
pub(crate) fn again(
    peer: &Peer,
    topic: &str,
    shape: Shape,
    bytes: usize,
    times: Times,
) -> Result<Sample> {
    let end = fill(peer, topic, shape, bytes)?;
    let mut consumer = Consumer::connect(peer, topic, shape)?;
    let warm = Instant::now() + times.warm_up;
    while !consumer.is_at(end) {
        consumer.fetch()?;
    }
    let mut fetch = || {
        if consumer.is_at(end) {
            consumer.offsets.fill(0);
        }
        consumer.fetch()
    };
    while Instant::now() < warm {
        fetch()?;
    }
    let until = Instant::now() + times.measure;
    measure(peer, || {
        (Instant::now() < until).then(&mut fetch).transpose()
    })
}

/// Fills the topic with `bytes`, and measures how they are read from the start, for the first time.
pub(crate) fn once(peer: &Peer, topic: &str, shape: Shape, bytes: usize) -> Result<Sample> {
    let end = fill(peer, topic, shape, bytes)?;
    let mut consumer = Consumer::connect(peer, topic, shape)?;
    measure(peer, || {
        (!consumer.is_at(end)).then(|| consumer.fetch()).transpose()
    })
}

/// Calls `fetch`, which gives the bytes that it read, until it gives nothing.
fn measure(peer: &Peer, mut fetch: impl FnMut() -> Result<Option<usize>>) -> Result<Sample> {
    let mut sample = Sample::default();
    let mut latency: Histogram<u64> = Histogram::new(3)?;
    let meter = Meter::start(peer)?;
    let mut before = Instant::now();
    while let Some(read) = fetch()? {
        sample.bytes += read as u64;
        sample.requests += 1;
        let now = Instant::now();
        latency.record(u64::try_from((now - before).as_nanos())?)?;
        before = now;
    }
    meter.stop(&mut sample)?;
    sample.latency_us = quantiles(&latency);
    Ok(sample)
}

struct Consumer<'a> {
    stream: TcpStream,
    topic: &'a str,
    record_bytes: usize,
    /// The next offset of each partition.
    offsets: Vec<i64>,
    answer: Vec<u8>,
}

impl<'a> Consumer<'a> {
    fn connect(peer: &Peer, topic: &'a str, shape: Shape) -> Result<Consumer<'a>> {
        Ok(Consumer {
            stream: connect(peer)?,
            topic,
            record_bytes: shape.record_bytes,
            offsets: vec![0; usize::try_from(shape.partitions)?],
            answer: Vec::new(),
        })
    }

    fn is_at(&self, end: i64) -> bool {
        self.offsets.iter().all(|offset| *offset >= end)
    }

    /// Fetches the next records. Returns the size of their values.
    fn fetch(&mut self) -> Result<usize> {
        let request = frames::fetch(self.topic, &self.offsets, FETCH_BYTES)?;
        self.stream.write_all(&request)?;
        receive(&mut self.stream, &mut self.answer)?;
        let records = frames::fetched(&self.answer, &mut self.offsets)?;
        if records == 0 {
            bail!("nothing was read at {:?}", self.offsets);
        }
        Ok(records * self.record_bytes)
    }
}

fn connect(peer: &Peer) -> Result<TcpStream> {
    let stream = TcpStream::connect(peer.leader(0))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    Ok(stream)
}

/// Writes `bytes` to the topic, the same to each partition. Returns the end offset of each partition.
fn fill(peer: &Peer, topic: &str, shape: Shape, bytes: usize) -> Result<i64> {
    let mut stream = connect(peer)?;
    let frames: Vec<Produce> = (0..shape.partitions)
        .map(|partition| Produce::new(topic, partition, shape, 1))
        .collect::<Result<_>>()?;
    let value_bytes = frames.first().context("a partition")?.value_bytes;
    let rounds = bytes.div_ceil(value_bytes * frames.len());
    let mut answer = Vec::new();
    for _ in 0..rounds {
        for frame in &frames {
            stream.write_all(&frame.request)?;
        }
        for frame in &frames {
            let size = receive(&mut stream, &mut answer)?;
            let mut whole = size.to_be_bytes().to_vec();
            whole.extend_from_slice(&answer);
            frame.answer(&whole)?.context("a whole answer")?;
        }
    }
    let records = rounds * value_bytes / shape.record_bytes;
    Ok(i64::try_from(records)?)
}

/// Reads a response without its size.
fn receive(stream: &mut TcpStream, answer: &mut Vec<u8>) -> Result<i32> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let size = i32::from_be_bytes(size);
    answer.resize(usize::try_from(size)?, 0);
    stream.read_exact(answer)?;
    Ok(size)
}
