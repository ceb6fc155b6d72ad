//! How many bytes a follower asks for in one fetch (docs/internals/replication.md).
//!
//! Both brokers spend time on each batch, and 10 MiB can have over 100,000. Producers would wait
//! for all of them. So the window starts small, and grows only while the answers have few batches.

use protocol::FetchResponse;
use records::BatchHeader;
use types::{Mono, knob};

const FIRST_BYTES: usize = 256 * 1024;
/// A follower appends so many batches in about 2 ms.
const BATCHES_MAX: usize = 1_024;
/// The answer of a long round may have more. Otherwise a follower with a distant leader or a slow
/// disk might never catch up.
const BATCHES_PER_MS: usize = 100;
/// After so long with full answers, they may have so many times as many batches. That is more than
/// a shard of the leader takes from producers.
const PATIENCE_MS: i64 = 10_000;
const HURRY: usize = 4;

pub(super) struct Window {
    bytes: usize,
    last_answer: Option<Mono>,
    /// All answers were full since then.
    behind_since: Option<Mono>,
}

/// The records in an answer.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    bytes: usize,
    batches: usize,
}

impl Load {
    pub fn of(response: &FetchResponse) -> Load {
        let mut load = Load::default();
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        for records in partitions.flat_map(|it| &it.records) {
            load.bytes += records.len();
            let bytes = records.clone().into_bytes();
            let mut rest = &bytes[..];
            while let Ok(header) = BatchHeader::parse(rest) {
                load.batches += 1;
                rest = rest.get(header.total_size()..).unwrap_or_default();
            }
        }
        load
    }
}

impl Window {
    pub fn new() -> Window {
        Window {
            bytes: FIRST_BYTES,
            last_answer: None,
            behind_since: None,
        }
    }

    /// `setting` is `replica.fetch.response.max.bytes`.
    pub fn bytes_max(&self, setting: i32) -> i32 {
        i32::try_from(self.bytes).map_or(setting, |bytes| bytes.min(setting))
    }

    /// The next answer can be full of batches whose size is not known yet.
    pub fn narrow(&mut self) {
        self.bytes = self.bytes.min(FIRST_BYTES);
    }

    pub fn answered(&mut self, now: Mono, load: Load) {
        // A full answer can have less than half: the leader keeps a part for partitions in sync, and
        // sends only whole batches.
        let is_full = load.bytes >= self.bytes / 4;
        self.behind_since = self.behind_since.or(Some(now)).filter(|_| is_full);
        let round = now.since(self.last_answer.replace(now).unwrap_or(now));
        let mut batches_max = knob!("batches in a response to a follower": BATCHES_MAX)
            .max(round.as_millis() as usize * BATCHES_PER_MS);
        if (self.behind_since).is_some_and(|it| now >= it.after_ms(PATIENCE_MS)) {
            batches_max *= HURRY;
        }
        if load.batches > batches_max {
            // What the leader sends beyond the window is in large batches.
            self.bytes = (load.bytes.min(self.bytes) * batches_max).div_ceil(load.batches);
        } else if is_full && 2 * load.batches <= batches_max {
            self.bytes *= 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::fetch_response::{FetchableTopicResponse, PartitionData};
    use records::{BatchBuilder, Codec};
    use types::TimestampMs;

    use super::*;

    const SETTING: i32 = 10 << 20;

    /// Notes an answer that comes `ms` after the one before. The node has run for an hour.
    fn answer(window: &mut Window, ms: i64, bytes: usize, batches: usize) {
        let before = window.last_answer.unwrap_or(Mono(0).after_ms(3_600_000));
        window.answered(before.after_ms(ms), Load { bytes, batches });
    }

    /// The batches of each answer while a follower catches up.
    fn catch_up(window: &mut Window, batch_bytes: usize, ms: i64) -> [usize; 8] {
        [(); 8].map(|()| {
            let batches = (window.bytes_max(SETTING) as usize / 4 * 3 / batch_bytes).max(1);
            answer(window, ms, batches * batch_bytes, batches);
            batches
        })
    }

    #[test]
    fn larger_batches_get_the_whole_setting() {
        for batch_bytes in [16_000, 200_000, 1_000_000] {
            let mut window = Window::new();
            catch_up(&mut window, batch_bytes, 1);
            assert_eq!(window.bytes_max(SETTING), SETTING, "{batch_bytes}");
            assert_eq!(window.bytes_max(1_000), 1_000);
        }
    }

    #[test]
    fn an_answer_has_few_tiny_batches_unless_a_round_takes_long() {
        let near = catch_up(&mut Window::new(), 80, 1);
        assert!(
            near[0] < 2_500 && near[1..].iter().all(|it| (512..=1_024).contains(it)),
            "{near:?}"
        );
        let far = catch_up(&mut Window::new(), 80, 200);
        assert!(far[7] > 10_000, "{far:?}");
    }

    #[test]
    fn a_follower_that_stays_behind_hurries_until_it_has_caught_up() {
        let mut window = Window::new();
        let last = Vec::from_iter((0..64).map(|_| catch_up(&mut window, 80, 20)[7]));
        assert!(last[61] <= 2_000 && last[63] > 4_000, "{last:?}");
        answer(&mut window, 20, 80, 1);
        assert!(catch_up(&mut window, 80, 20)[1] <= 2_000);
    }

    #[test]
    fn only_many_tiny_batches_close_the_window() {
        let mut window = Window::new();
        catch_up(&mut window, 16_000, 1);
        for (bytes, batches) in [(0, 0), (80, 1)] {
            answer(&mut window, 1, bytes, batches);
        }
        assert_eq!(window.bytes_max(SETTING), SETTING);
        assert!(catch_up(&mut window, 80, 1)[1] <= BATCHES_MAX);
    }

    #[test]
    fn large_batches_beyond_the_window_do_not_open_it_for_tiny_ones() {
        let mut window = Window::new();
        answer(
            &mut window,
            1,
            FIRST_BYTES + 2_000_000,
            FIRST_BYTES / 80 + 2,
        );
        assert!(catch_up(&mut window, 80, 1)[0] <= BATCHES_MAX);
    }

    #[test]
    fn the_batches_of_all_partitions_count() {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.append(TimestampMs(1), None, None, &[]);
        let batch = builder.build();
        let partitions = [3, 0, 2].map(|batches| PartitionData {
            records: Some(bytes::Bytes::from(batch.repeat(batches)).into()),
            ..Default::default()
        });
        let load = Load::of(&FetchResponse {
            responses: vec![FetchableTopicResponse {
                partitions: partitions.into(),
                ..Default::default()
            }],
            ..Default::default()
        });
        assert_eq!((load.bytes, load.batches), (5 * batch.len(), 5));
    }
}
