//! The text form of a [`tid`](crate::tid), and which bytes are one.

use crate::tid::{SHORT_BYTES, short};
use crate::{Datum, TypeContext};
use sql_error::SqlError;
use std::fmt::Write;
use std::sync::Arc;

/// # Errors
/// 22P02.
pub(crate) fn parse(input: &str, ctx: &TypeContext) -> Result<Datum, SqlError> {
    let parsed = || {
        // PostgreSQL ignores what surrounds the parentheses.
        let inner = input.split_once('(')?.1.split_once(')')?.0;
        let (block, offset) = inner.split_once(',')?;
        // PostgreSQL also takes the negative number with the same bits.
        let block = block.trim().parse::<i64>().ok()?;
        let block =
            u32::try_from(block).ok().or(i32::try_from(block).ok().map(i32::cast_unsigned))?;
        let mut bytes = block.to_be_bytes().to_vec();
        match offset.trim().strip_prefix("0x").filter(|hex| !hex.is_empty()) {
            None => bytes.extend(offset.trim().parse::<u16>().ok()?.to_be_bytes()),
            Some(hex) => {
                bytes.extend([0, 0]);
                for at in (0..hex.len()).step_by(2) {
                    bytes.push(u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()?);
                }
            }
        }
        Some(short::imported(&bytes, ctx.tids.as_deref()))
    };
    parsed().ok_or_else(|| SqlError::invalid_syntax("tid", input))
}

pub(crate) fn format(tid: &Arc<[u8]>, ctx: &TypeContext, out: &mut String) {
    let tid = short::exported(tid, ctx.tids.as_deref());
    let Some((&[a, b, c, d, high, low], key)) = tid.split_first_chunk::<SHORT_BYTES>() else {
        return;
    };
    let _ = write!(out, "({},", u32::from_be_bytes([a, b, c, d]));
    let _ = if key.is_empty() {
        write!(out, "{}", u16::from_be_bytes([high, low]))
    } else {
        write!(out, "0x")
    };
    for byte in key {
        let _ = write!(out, "{byte:02x}");
    }
    out.push(')');
}

/// Whether `bytes` are the binary form of a value.
pub(crate) fn is_valid(bytes: &[u8]) -> bool {
    matches!(bytes, [_, _, _, _, _, _] | [_, _, _, _, 0, 0, ..])
}
