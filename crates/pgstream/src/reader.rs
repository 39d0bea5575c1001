//! The fields that messages are made of.

use crate::{Error, Result};
use bytes::{Buf, BufMut, Bytes};
use datum::Lsn;

/// The protocol counts microseconds from 2000, and Shanghai from 1970.
const EPOCH_MICROS: i64 = 946_684_800_000_000;

pub(crate) struct Reader(pub Bytes);

impl Reader {
    pub fn take(&mut self, count: usize) -> Result<Bytes> {
        if count > self.0.len() {
            return Err(Error::protocol("a message is cut short"));
        }
        Ok(self.0.split_to(count))
    }

    pub fn u8(&mut self) -> Result<u8> {
        Ok(self.take(1)?.get_u8())
    }

    pub fn u16(&mut self) -> Result<u16> {
        Ok(self.take(2)?.get_u16())
    }

    pub fn u32(&mut self) -> Result<u32> {
        Ok(self.take(4)?.get_u32())
    }

    pub fn lsn(&mut self) -> Result<Lsn> {
        Ok(Lsn(self.take(8)?.get_u64()))
    }

    pub fn time(&mut self) -> Result<i64> {
        Ok(self.take(8)?.get_i64().saturating_add(EPOCH_MICROS))
    }

    /// Bytes after their length.
    pub fn sized(&mut self) -> Result<Bytes> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    pub fn string(&mut self) -> Result<String> {
        let length = self.0.iter().position(|byte| *byte == 0).unwrap_or(self.0.len());
        Ok(String::from_utf8_lossy(&self.take(length + 1)?[..length]).into_owned())
    }
}

pub(crate) fn put_time(out: &mut Vec<u8>, micros: i64) {
    out.put_i64(micros.saturating_sub(EPOCH_MICROS));
}

pub(crate) fn put_string(out: &mut Vec<u8>, text: &str) {
    out.put_slice(text.as_bytes());
    out.put_u8(0);
}

pub(crate) fn put_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}
