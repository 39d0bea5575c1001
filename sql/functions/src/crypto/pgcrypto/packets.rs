//! The framing of OpenPGP: packets (RFC 4880, section 4) and the integers in them (section 3.2).

use super::corrupt;
use expr::work::STEP;
use expr::{EvalContext, Result};
use std::borrow::Cow;

pub(super) const SESSION_KEY_FOR_KEY: u8 = 1;
pub(super) const SESSION_KEY_FOR_PASSWORD: u8 = 3;
pub(super) const SECRET_KEY: u8 = 5;
pub(super) const PUBLIC_KEY: u8 = 6;
pub(super) const SECRET_SUBKEY: u8 = 7;
pub(super) const COMPRESSED: u8 = 8;
pub(super) const ENCRYPTED: u8 = 9;
pub(super) const MARKER: u8 = 10;
pub(super) const LITERAL: u8 = 11;
pub(super) const PUBLIC_SUBKEY: u8 = 14;
/// Encrypted together with a modification detection code.
pub(super) const PROTECTED: u8 = 18;

/// Bounds the time of one modular inversion, which cannot be cancelled.
const INTEGER_BITS_MAX: usize = 16_384;

/// The bytes that are still to be read.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or_else(corrupt)?;
        self.0 = rest;
        Ok(taken)
    }

    pub fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    /// Most significant byte first.
    fn number(&mut self, bytes: usize) -> Result<usize> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| (number << 8) | usize::from(*byte)))
    }

    pub fn integer(&mut self) -> Result<&'a [u8]> {
        match self.number(2)? {
            bits @ ..=INTEGER_BITS_MAX => self.take(bits.div_ceil(8)),
            _ => Err(corrupt()),
        }
    }

    /// The tag and the body of the next packet.
    pub fn packet(&mut self, ctx: &EvalContext<'_>) -> Result<Option<(u8, Cow<'a, [u8]>)>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        ctx.charge(STEP)?;
        let header = self.byte()?;
        match header >> 6 {
            0b11 => Ok(Some((header & 0x3f, self.body_in_parts(ctx)?))),
            0b10 => {
                let length = match header & 3 {
                    3 => self.0.len(),
                    width => self.number(1_usize << width)?,
                };
                Ok(Some(((header >> 2) & 0xf, self.take(length)?.into())))
            }
            _ => Err(corrupt()),
        }
    }

    fn body_in_parts(&mut self, ctx: &EvalContext<'_>) -> Result<Cow<'a, [u8]>> {
        let mut body = Vec::new();
        loop {
            let (length, is_last) = match self.number(1)? {
                short @ ..=191 => (short, true),
                high @ 192..=223 => (((high - 192) << 8) + self.number(1)? + 192, true),
                255 => (self.number(4)?, true),
                partial => (1_usize << (partial & 0x1f), false),
            };
            let part = self.take(length)?;
            if is_last && body.is_empty() {
                return Ok(part.into());
            }
            ctx.charge(STEP + length)?;
            body.extend_from_slice(part);
            if is_last {
                return Ok(body.into());
            }
        }
    }
}

/// A packet whose body consists of `parts`.
pub(super) fn packet(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let mut out = vec![0xc0 | tag];
    match parts.iter().map(|part| part.len()).sum::<usize>() {
        length @ ..=191 => out.push(length as u8),
        length @ 192..=8383 => out.extend(((length - 192) as u16 | 0xc000).to_be_bytes()),
        length => {
            out.push(255);
            out.extend((length as u32).to_be_bytes());
        }
    }
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

/// The number of bits, then the bytes.
pub(super) fn encode_integer(value: &[u8]) -> Vec<u8> {
    let value = without_leading_zeros(value);
    let bits = 8 * value.len() - value.first().map_or(0, |byte| byte.leading_zeros() as usize);
    [&(bits as u16).to_be_bytes()[..], value].concat()
}

/// For public values only: the time depends on the value.
pub(super) fn without_leading_zeros(value: &[u8]) -> &[u8] {
    &value[value.iter().take_while(|byte| **byte == 0).count()..]
}

pub(super) fn checksum(bytes: &[u8]) -> [u8; 2] {
    bytes.iter().fold(0_u16, |sum, byte| sum.wrapping_add(u16::from(*byte))).to_be_bytes()
}
