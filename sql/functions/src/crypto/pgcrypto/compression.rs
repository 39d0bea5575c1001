//! The body of a compressed packet (RFC 4880, section 5.6): the algorithm's number, then the data.
//!
//! Both directions work in chunks, so that a cancel or the memory limit stops a small message that expands to a
//! gigabyte.

use super::{CHUNK_BYTES, corrupt, failure};
use expr::limits::check_bytes;
use expr::{EvalContext, Result};
use miniz_oxide::deflate::core::CompressorOxide;
use miniz_oxide::deflate::stream::deflate;
use miniz_oxide::inflate::stream::{InflateState, inflate};
use miniz_oxide::{DataFormat, MZFlush, MZStatus, StreamResult};

pub(super) const NONE: u8 = 0;

pub(super) fn compress(
    algorithm: u8,
    level: u8,
    data: &[u8],
    ctx: &EvalContext<'_>,
) -> Result<Vec<u8>> {
    let mut state = Box::<CompressorOxide>::default();
    state.set_format_and_level(format(algorithm)?, level);
    in_chunks(data, vec![algorithm], ctx, |input, output| {
        let flush = if input.is_empty() { MZFlush::Finish } else { MZFlush::None };
        deflate(&mut state, input, output, flush)
    })
}

pub(super) fn decompress(body: &[u8], ctx: &EvalContext<'_>) -> Result<Vec<u8>> {
    let (algorithm, data) = body.split_first().ok_or_else(corrupt)?;
    if *algorithm == NONE {
        return Ok(data.to_vec());
    }
    let mut state = InflateState::new_boxed(format(*algorithm)?);
    in_chunks(data, Vec::new(), ctx, |input, output| {
        inflate(&mut state, input, output, MZFlush::None)
    })
}

fn format(algorithm: u8) -> Result<DataFormat> {
    match algorithm {
        1 => Ok(DataFormat::Raw),
        2 => Ok(DataFormat::Zlib),
        _ => Err(failure("Unsupported compression algorithm")),
    }
}

/// Appends what `step` makes of `input` to `out`.
fn in_chunks(
    mut input: &[u8],
    mut out: Vec<u8>,
    ctx: &EvalContext<'_>,
    mut step: impl FnMut(&[u8], &mut [u8]) -> StreamResult,
) -> Result<Vec<u8>> {
    ctx.facts.expect_long_computation();
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        ctx.charge(CHUNK_BYTES)?;
        let done = step(&input[..input.len().min(CHUNK_BYTES)], &mut buffer);
        input = &input[done.bytes_consumed..];
        check_bytes(out.len() + done.bytes_written)?;
        out.extend_from_slice(&buffer[..done.bytes_written]);
        match done.status {
            Ok(MZStatus::StreamEnd) => return Ok(out),
            Ok(MZStatus::Ok) if done.bytes_consumed + done.bytes_written > 0 => {}
            _ => return Err(corrupt()),
        }
    }
}
