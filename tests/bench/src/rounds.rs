//! Measures clients that repeat a round of several requests, such as a transaction.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;

use crate::peer::Peer;
use crate::rows::{Meter, Sample, Times, quantiles};

pub(crate) trait Client {
    /// Returns the time of the part that is measured.
    async fn round(&mut self) -> Result<Duration>;
}

pub(crate) async fn measure(
    peer: &Peer,
    clients: &mut [impl Client],
    times: Times,
) -> Result<Sample> {
    try_join_all(clients.iter_mut().map(|it| repeat(it, times.warm_up))).await?;
    let meter = Meter::start(peer)?;
    let rounds = try_join_all(clients.iter_mut().map(|it| repeat(it, times.measure))).await?;
    let mut sample = Sample::default();
    meter.stop(&mut sample)?;
    let mut latency = Histogram::new(3)?;
    for round in rounds.iter().flatten() {
        latency.record(u64::try_from(round.as_nanos())?)?;
    }
    (sample.requests, sample.latency_us) = (latency.len(), quantiles(&latency));
    Ok(sample)
}

async fn repeat(client: &mut impl Client, time: Duration) -> Result<Vec<Duration>> {
    let (started, mut rounds) = (Instant::now(), Vec::new());
    while started.elapsed() < time {
        rounds.push(client.round().await?);
    }
    Ok(rounds)
}

pub(crate) fn block_on(run: impl Future<Output = Result<Sample>>) -> Result<Sample> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(run)
}
