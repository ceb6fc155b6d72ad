//! Chooses how many rows a statement reads, so that it stays short, and keeps to the user's rate.

use std::time::Duration;

use env::{Clock, Env, Mono};

use super::Options;
use crate::{Context, ErrorKind, Result};

const FIRST_SIZE: u64 = 1024;
const SIZE_MAX: u64 = 32_768;
/// A statement is cancelled after about ten times this.
const QUICK: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Pace<E: Env> {
    context: Context<E>,
    rate: Option<u64>,
    patience: Duration,
    size: u64,
}

impl<E: Env> Pace<E> {
    pub fn new(context: &Context<E>, options: &Options) -> Pace<E> {
        Pace {
            context: context.clone(),
            rate: options.rate,
            patience: options.wait,
            size: FIRST_SIZE,
        }
    }

    /// The rows of another table can be much wider.
    pub fn reset(&mut self) {
        self.size = FIRST_SIZE;
    }

    /// Runs `step` with a number of rows, and again with fewer after a retriable error. `step` also returns how many
    /// it has read.
    pub async fn step<T>(
        &mut self,
        mut step: impl AsyncFnMut(u64) -> Result<(T, u64)>,
    ) -> Result<T> {
        let first = self.now();
        loop {
            let size = self.size.min(self.rate.map_or(u64::MAX, |it| it / 4));
            let (size, start) = (size.max(1), self.now());
            match step(size).await {
                Ok((result, rows)) => {
                    let time = self.now().since(start);
                    self.size = next_size(size, rows, time);
                    if let Some(rate) = self.rate {
                        let due = Duration::from_secs_f64(rows as f64 / rate as f64);
                        self.context.sleep(due.saturating_sub(time)).await;
                    }
                    return Ok(result);
                }
                Err(error)
                    if error.kind() == ErrorKind::Retriable
                        && self.now().since(first) < self.patience =>
                {
                    self.size = size / 8;
                    self.context.sleep(PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn now(&self) -> Mono {
        self.context.env().clock().mono()
    }
}

/// A step with few rows says nothing about a larger size.
fn next_size(size: u64, rows: u64, time: Duration) -> u64 {
    match time {
        _ if time > 6 * QUICK => size / 2,
        _ if rows < size / 4 => size,
        _ if time < QUICK => (4 * size).min(SIZE_MAX),
        _ if time < 3 * QUICK => (size + size.div_ceil(2)).min(SIZE_MAX),
        _ => size,
    }
}
