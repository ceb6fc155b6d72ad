//! Uploads what a restore needs of this broker beside the chunks ([`tier::copies`]): the defaults of its topics,
//! and the schemas if it leads the registry's topic.
//!
//! The schemas go up at once, even if their topic is tiered, because a diskless record that names one does, too.

use std::ops::Range;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use env::{Clock, Env};
use flow::wait::pause;
use metadata::custody::Doubt;
use metadata::{Image, names};
use records::Batches;
use tier::copies::{Defaults, REFRESH_MS, defaults_of};
use tier::format::copies::{encode_defaults, encode_log};
use tier::key::{CopyKey, Subject};
use tokio::sync::Mutex;
use types::{Mono, Offset};

use super::local::{Led, READ_BYTES};
use super::upload::{Failure, Uploader};

const CHECK_MS: i64 = 1_000;
const SCHEMAS_CHECK_MS: i64 = 200;
/// While a large registry keeps changing, its uploads take at most one in so many seconds.
const REST_TIMES: i64 = 10;
/// A slow store is no reason to hold a small registry back. So a rest lasts at most 1 ms for so many bytes.
const REST_BYTES_PER_MS: usize = 1_000;

pub(super) struct Copies<'a, E: Env> {
    uploader: &'a Uploader<'a, E>,
    uploaded: Mutex<Uploaded>,
    /// The last flush of the operator after which all was uploaded.
    flushed: &'a AtomicI64,
}

/// Each with the time of its upload.
#[derive(Default)]
struct Uploaded {
    defaults: Option<(Defaults, Mono)>,
    schemas: Option<((Led, Offset), Mono)>,
    rests_until: Mono,
}

impl<'a, E: Env> Copies<'a, E> {
    pub fn new(uploader: &'a Uploader<'a, E>, flushed: &'a AtomicI64) -> Self {
        Copies {
            uploader,
            uploaded: Mutex::default(),
            flushed,
        }
    }

    /// Runs until the task is aborted.
    pub async fn run(&self) {
        loop {
            self.upload_unless_resting().await;
            let image = self.image();
            let check_ms = match image.spaces().and(image.topic(names::SCHEMAS_TOPIC)) {
                Some(_) => SCHEMAS_CHECK_MS,
                None => CHECK_MS,
            };
            let ms = check_ms.min(image.broker_config().objects.snapshot_interval_ms);
            drop(image);
            pause(self.uploader.env, ms).await;
        }
    }

    /// Does nothing for a while after a large upload that has taken long, and after a slow failure. An operator's
    /// flush ends that rest.
    pub async fn upload_unless_resting(&self) {
        let clock = self.uploader.env.clock();
        let began = clock.mono();
        let is_asked = self.flushed.load(Relaxed) < self.image().custody().flushes_asked;
        if !(self.uploaded.try_lock()).is_ok_and(|it| is_asked || it.rests_until <= began) {
            return;
        }
        let bytes = self.upload_changes().await;
        let (now, image) = (clock.mono(), self.image());
        let rest_ms = (now.since(began).as_millis() as i64 - SCHEMAS_CHECK_MS).max(0) * REST_TIMES;
        let rest_ms = bytes.map_or(rest_ms, |it| rest_ms.min((it / REST_BYTES_PER_MS) as i64));
        let rest_ms = rest_ms.min(image.broker_config().objects.snapshot_interval_ms);
        self.uploaded.lock().await.rests_until = now.after_ms(rest_ms);
    }

    /// Returns the size of the uploaded schemas, or `None` after a failure. The meter shows that, and the next call
    /// tries again.
    pub async fn upload_changes(&self) -> Option<usize> {
        let (mut uploaded, image) = (self.uploaded.lock().await, self.image());
        if image.spaces().is_none() || image.doubt().is_some_and(Doubt::hides_history) {
            return Some(0);
        }
        let mut bytes = Some(0);
        let clock = self.uploader.env.clock();
        let (defaults, now) = (defaults_of(&image), clock.mono());
        if is_due(&uploaded.defaults, &defaults, now) {
            let subject = Subject::Defaults(image.node_id());
            if self
                .put(subject, clock.wall().0.max(0), encode_defaults(&defaults))
                .await
            {
                uploaded.defaults = Some((defaults, now));
            } else {
                bytes = None;
            }
        }
        if let Some(topic) = image.topic(names::SCHEMAS_TOPIC)
            && let Some((led, offsets)) = self.uploader.stable_offsets(topic.id_of(0)).await
            && !offsets.is_empty()
            && is_due(&uploaded.schemas, &(led, offsets.end), now)
        {
            let log = self.read_log(led, offsets.clone()).await.ok()?;
            bytes = bytes.and(Some(log.len()));
            if !(self.put(Subject::Schemas(topic.id), offsets.end.0, log)).await {
                return None;
            }
            uploaded.schemas = Some(((led, offsets.end), now));
        }
        if bytes.is_some() {
            self.flushed.store(image.custody().flushes_asked, Relaxed);
        }
        bytes
    }

    async fn read_log(&self, led: Led, mut offsets: Range<Offset>) -> Result<Bytes, Failure> {
        let mut pieces = Vec::new();
        while !offsets.is_empty() {
            let read = self.uploader.read(led, offsets.start, READ_BYTES).await?;
            for batch in Batches::new(read.chunks.concat().into()) {
                let batch = batch.map_err(|_| Failure::Passing)?;
                if !offsets.is_empty() {
                    offsets.start = batch.header().next_offset().position();
                    pieces.push(batch.bytes().clone());
                }
            }
        }
        Ok(encode_log(&pieces))
    }

    async fn put(&self, subject: Subject, number: i64, bytes: Bytes) -> bool {
        let image = self.image();
        let Some(spaces) = image.spaces() else {
            return false;
        };
        let key = CopyKey {
            space: spaces.own,
            subject,
            end: image.position().0,
            number,
            nonce: self.uploader.nonce(),
        };
        self.uploader
            .cache
            .bucket
            .store_copy(key, bytes)
            .await
            .is_ok()
    }

    fn image(&self) -> std::sync::Arc<Image> {
        self.uploader.shards.replication.image()
    }
}

fn is_due<T: PartialEq>(uploaded: &Option<(T, Mono)>, current: &T, now: Mono) -> bool {
    (uploaded.as_ref()).is_none_or(|(it, at)| it != current || now >= at.after_ms(REFRESH_MS))
}
