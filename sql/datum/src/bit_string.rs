//! `bit` and `bit varying`: a sequence of bits, numbered from the left.

use std::fmt::{self, Write as _};
use std::ops::Range;

use crate::{ColumnType, Result, SqlType};
use sql_error::{SqlError, sqlstate};

/// The derived order is PostgreSQL's: bit by bit, then the shorter first.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BitString {
    /// The first bit is the highest of the first byte. Unused bits of the last byte are zero.
    bytes: Vec<u8>,
    length: usize,
}

impl BitString {
    /// The most bits in a value, and the largest type modifier.
    pub const LENGTH_MAX: usize = 83_886_080;

    /// The first `length` bits of `bytes`, with zeros appended if these are too few.
    pub fn from_bytes(mut bytes: Vec<u8>, length: usize) -> Self {
        bytes.resize(length.div_ceil(8), 0);
        let unused = bytes.len() * 8 - length;
        if let Some(last) = bytes.last_mut() {
            *last &= u8::MAX << unused;
        }
        Self { bytes, length }
    }

    /// The lowest `length` bits of a number in two's complement.
    pub fn from_integer(number: i64, length: usize) -> Self {
        let count = length.div_ceil(8);
        let aligned = i128::from(number) << (count * 8 - length);
        let byte = |place: usize| (aligned >> (place * 8).min(127)).to_le_bytes()[0];
        Self::from_bytes((0..count).rev().map(byte).collect(), length)
    }

    /// Reads binary digits, with or without a leading `b`, or hexadecimal digits after an `x`.
    ///
    /// # Errors
    /// 22P02, 54000.
    pub fn parse(input: &str) -> Result<Self> {
        let (digits, width, name) = match input.strip_prefix(['x', 'X']) {
            Some(digits) => (digits, 4, "hexadecimal"),
            None => (input.strip_prefix(['b', 'B']).unwrap_or(input), 1, "binary"),
        };
        Self::check_length(digits.len() * width)?;
        let mut bits = Self::default();
        for c in digits.chars() {
            let digit = c.to_digit(1 << width).ok_or_else(|| {
                let message = format!("\"{c}\" is not a valid {name} digit");
                SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message)
            })?;
            (0..width).rev().for_each(|place| bits.push(digit >> place & 1 == 1));
        }
        Ok(bits)
    }

    /// # Errors
    /// 54000 beyond [`LENGTH_MAX`](Self::LENGTH_MAX).
    pub fn check_length(length: usize) -> Result<()> {
        if length <= Self::LENGTH_MAX {
            return Ok(());
        }
        let message =
            format!("bit string length exceeds the maximum allowed ({})", Self::LENGTH_MAX);
        Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
    }

    pub fn len(&self) -> usize {
        self.length
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// False beyond the end.
    pub fn get(&self, at: usize) -> bool {
        self.bytes.get(at / 8).is_some_and(|byte| byte & (0x80 >> (at % 8)) != 0)
    }

    pub fn bits(&self) -> impl Iterator<Item = bool> {
        self.slice(0..self.length)
    }

    /// The bits at those of these positions that exist.
    pub fn slice(&self, positions: Range<usize>) -> impl Iterator<Item = bool> {
        (positions.start..positions.end.min(self.length)).map(|at| self.get(at))
    }

    /// Combines two strings of one length, byte by byte.
    #[must_use]
    pub fn combine(&self, other: &Self, operation: fn(u8, u8) -> u8) -> Self {
        let bytes = self.bytes.iter().zip(&other.bytes).map(|(a, b)| operation(*a, *b));
        Self::from_bytes(bytes.collect(), self.length)
    }

    /// Fits the string to `bit(n)` or `bit varying(n)`. Only an explicit cast may cut or pad it.
    pub(crate) fn fit(&self, ty: &ColumnType, explicit: bool) -> Result<Self> {
        let limit = ty.bit_length().unwrap_or(self.length);
        let length = if ty.ty == SqlType::Bit { limit } else { limit.min(self.length) };
        if explicit || length == self.length {
            Ok(Self::from_bytes(self.bytes.clone(), length))
        } else if ty.ty == SqlType::Bit {
            let message = format!("bit string length {} does not match type {ty}", self.length);
            Err(SqlError::new(sqlstate::STRING_DATA_LENGTH_MISMATCH, message))
        } else {
            let message = format!("bit string too long for type {ty}");
            Err(SqlError::new(sqlstate::STRING_DATA_RIGHT_TRUNCATION, message))
        }
    }

    /// The length as four bytes, big endian.
    pub(crate) fn length_bytes(&self) -> [u8; 4] {
        u32::try_from(self.length).unwrap_or(u32::MAX).to_be_bytes()
    }

    /// The binary form: the length, then the bytes.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.length_bytes());
        out.extend(&self.bytes);
    }

    /// `None` unless `input` is what [`write`](Self::write) gives.
    pub(crate) fn read(input: &[u8]) -> Option<Self> {
        let (length, bytes) = input.split_first_chunk()?;
        let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
        (length <= Self::LENGTH_MAX && bytes.len() == length.div_ceil(8))
            .then(|| Self::from_bytes(bytes.to_vec(), length))
    }

    fn push(&mut self, bit: bool) {
        if self.length.is_multiple_of(8) {
            self.bytes.push(0);
        }
        self.bytes[self.length / 8] |= u8::from(bit) << (7 - self.length % 8);
        self.length += 1;
    }
}

impl FromIterator<bool> for BitString {
    fn from_iter<I: IntoIterator<Item = bool>>(bits: I) -> Self {
        let mut string = Self::default();
        bits.into_iter().for_each(|bit| string.push(bit));
        string
    }
}

impl fmt::Display for BitString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.bits().try_for_each(|bit| f.write_char(if bit { '1' } else { '0' }))
    }
}
