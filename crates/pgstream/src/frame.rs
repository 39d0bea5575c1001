//! The contents of CopyData messages after START_REPLICATION. Times are microseconds since 1970.

use crate::reader::{Reader, put_time};
use crate::{Error, Result};
use bytes::{BufMut, Bytes};
use datum::Lsn;

/// From the publisher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// XLogData, with one message of `pgoutput`.
    Data { at: Lsn, sent: i64, message: Bytes },
    /// Every transaction that commits below `end` has been sent.
    Keepalive { end: Lsn, sent: i64, wants_reply: bool },
}

/// From the consumer: a standby status update.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Feedback {
    pub written: Lsn,
    /// The consumer needs no transaction again that commits below it.
    pub flushed: Lsn,
    pub applied: Lsn,
    pub sent: i64,
    pub wants_reply: bool,
}

impl Frame {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Data { at, sent, message } => {
                out.put_u8(b'w');
                out.put_u64(at.0);
                out.put_u64(at.0);
                put_time(out, *sent);
                out.put_slice(message);
            }
            Self::Keepalive { end, sent, wants_reply } => {
                out.put_u8(b'k');
                out.put_u64(end.0);
                put_time(out, *sent);
                out.put_u8(u8::from(*wants_reply));
            }
        }
    }

    /// # Errors
    /// 08P01.
    pub fn decode(data: Bytes) -> Result<Self> {
        let mut input = Reader(data);
        match (input.u8()?, input.lsn()?) {
            (b'w', at) => {
                input.lsn()?;
                Ok(Self::Data { at, sent: input.time()?, message: input.0 })
            }
            (b'k', end) => {
                Ok(Self::Keepalive { end, sent: input.time()?, wants_reply: input.u8()? != 0 })
            }
            (tag, _) => Err(Error::protocol(format_args!("unexpected frame {tag:#04x}"))),
        }
    }
}

impl Feedback {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![b'r'];
        for position in [self.written, self.flushed, self.applied] {
            out.put_u64(position.0);
        }
        put_time(&mut out, self.sent);
        out.put_u8(u8::from(self.wants_reply));
        out
    }

    /// `None` for hot standby feedback, which means nothing to a logical slot.
    ///
    /// # Errors
    /// 08P01.
    pub fn decode(data: Bytes) -> Result<Option<Self>> {
        let mut input = Reader(data);
        match input.u8()? {
            b'r' => Ok(Some(Self {
                written: input.lsn()?,
                flushed: input.lsn()?,
                applied: input.lsn()?,
                sent: input.time()?,
                wants_reply: input.u8()? != 0,
            })),
            b'h' => Ok(None),
            tag => Err(Error::protocol(format_args!("unexpected feedback {tag:#04x}"))),
        }
    }
}
