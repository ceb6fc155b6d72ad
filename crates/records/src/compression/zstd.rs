//! Zstandard, through the reference library.
//!
//! A frame can demand a window of up to 2 GiB. We allow 128 MiB, as Kafka does: high levels of Java
//! and Go demand that much, also for small batches. The window only takes address space until output
//! fills it. Our own frames need at most 8 MiB.

use std::io::{self, Read, Write};

use ::zstd::stream::read::Decoder;
use ::zstd::stream::write::Encoder;
use ::zstd::zstd_safe::{CParameter, DCtx, ResetDirective, get_frame_content_size};

use super::{Codec, CompressionError, malformed, read_all};

const LEVEL_DEFAULT: i32 = 3;
const LEVELS: std::ops::RangeInclusive<i32> = -131_072..=22;
const WINDOW_LOG_MAX: u32 = 23;
const FOREIGN_WINDOW_LOG_MAX: u32 = 27;
/// The window of Java's default level, 2 MiB, fits.
const KEPT_BYTES_MAX: usize = 4 << 20;

pub(super) fn compress(level: Option<i32>, data: &[u8]) -> Vec<u8> {
    let mut compressor = ::zstd::bulk::Compressor::new(level_in_range(level))
        .expect("a context fails only without memory");
    if data.len() > 1 << WINDOW_LOG_MAX {
        compressor
            .set_parameter(CParameter::WindowLog(WINDOW_LOG_MAX))
            .expect("23 is within the bounds of a window log");
    }
    compressor
        .compress(data)
        .expect("the output buffer has the bound that the library asks for")
}

/// Exactly `size` bytes must be written. The library chooses its tables by that number.
pub(super) fn writer<W: Write>(
    level: Option<i32>,
    size: usize,
    out: W,
) -> io::Result<Encoder<'static, W>> {
    let mut encoder = Encoder::new(out, level_in_range(level))?;
    encoder.set_pledged_src_size(Some(size as u64))?;
    if size > 1 << WINDOW_LOG_MAX {
        encoder.window_log(WINDOW_LOG_MAX)?;
    }
    Ok(encoder)
}

fn level_in_range(level: Option<i32>) -> i32 {
    level
        .unwrap_or(LEVEL_DEFAULT)
        .clamp(*LEVELS.start(), *LEVELS.end())
}

pub(super) fn decompress(data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
    let mut context = Context::default();
    read_all(Codec::Zstd, context.reader(data, limit)?, data.len(), limit)
}

/// The tables and the window of a decoder. They are allocated for the first frame.
#[derive(Default)]
pub(super) struct Context(Option<DCtx<'static>>);

impl Context {
    /// `limit` only saves work for frames that declare their size. The caller must count the bytes.
    pub(super) fn reader<'a>(
        &'a mut self,
        data: &'a [u8],
        limit: usize,
    ) -> Result<impl Read + 'a, CompressionError> {
        let codec = Codec::Zstd;
        if let Ok(Some(declared)) = get_frame_content_size(data)
            && declared > limit as u64
        {
            return Err(CompressionError::LimitExceeded { codec, limit });
        }
        let context = self.0.get_or_insert_with(DCtx::create);
        // The previous frame can have ended with an error.
        context
            .reset(ResetDirective::SessionOnly)
            .expect("a session can always be reset");
        let mut decoder = Decoder::with_context(data, context);
        decoder
            .window_log_max(FOREIGN_WINDOW_LOG_MAX)
            .map_err(|error| malformed(codec, &error))?;
        Ok(decoder)
    }

    /// Frees a large window that the `produced` bytes of the last frames have filled with memory.
    pub(super) fn free_if_large(&mut self, produced: usize) {
        self.0
            .take_if(|context| context.sizeof().min(produced) > KEPT_BYTES_MAX);
    }
}
