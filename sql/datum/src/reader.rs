//! A cursor over one value in the binary format, from which each type reads its fields.

use crate::Result;
use sql_error::{SqlError, sqlstate};

pub(crate) struct Reader<'a> {
    pub(crate) rest: &'a [u8],
    /// The arrays and anonymous records around the value.
    pub(crate) depth: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8]> {
        metering::step();
        let (head, rest) = self.rest.split_at_checked(length).ok_or_else(|| {
            SqlError::new(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message")
        })?;
        self.rest = rest;
        Ok(head)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| bad_format())
    }

    pub(crate) fn i16(&mut self) -> Result<i16> {
        self.array().map(i16::from_be_bytes)
    }

    pub(crate) fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Result<i64> {
        self.array().map(i64::from_be_bytes)
    }

    pub(crate) fn f64(&mut self) -> Result<f64> {
        self.array().map(f64::from_be_bytes)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str> {
        text_of(std::mem::take(&mut self.rest))
    }

    pub(crate) fn count(&mut self) -> Result<usize> {
        usize::try_from(self.i32()?).map_err(|_| bad_format())
    }

    /// The text before the next zero byte.
    pub(crate) fn terminated_text(&mut self) -> Result<&'a str> {
        let length = self.rest.iter().position(|byte| *byte == 0).ok_or_else(bad_format)?;
        text_of(&self.take(length + 1)?[..length])
    }

    /// The text after a version byte, which must be 1.
    pub(crate) fn versioned_text(&mut self, ty: &impl std::fmt::Display) -> Result<&'a str> {
        match self.array()? {
            [1] => self.text(),
            [version] => Err(SqlError::new(
                sqlstate::INTERNAL_ERROR,
                format!("unsupported {ty} version number {version}"),
            )),
        }
    }

    /// The payload after a length; `None` for -1.
    pub(crate) fn sized(&mut self) -> Result<Option<&'a [u8]>> {
        match self.i32()? {
            -1 => Ok(None),
            length => self.take(usize::try_from(length).map_err(|_| bad_format())?).map(Some),
        }
    }
}

/// UTF-8 without zero bytes, or PostgreSQL's 22021.
pub fn text_of(bytes: &[u8]) -> Result<&str> {
    let invalid = |bytes: &[u8]| {
        let shown: Vec<String> = bytes.iter().take(4).map(|b| format!("0x{b:02x}")).collect();
        SqlError::new(
            sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
            format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" ")),
        )
    };
    let text = std::str::from_utf8(bytes).map_err(|e| {
        let at = e.valid_up_to();
        let end = e.error_len().map_or(bytes.len(), |n| at + n);
        invalid(&bytes[at..end])
    })?;
    if bytes.contains(&0) {
        return Err(invalid(&[0]));
    }
    Ok(text)
}

pub(crate) fn bad_format() -> SqlError {
    SqlError::new(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format")
}
