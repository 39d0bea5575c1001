//! What passes over a stream between two nodes, in both directions.
//!
//! ```text
//! bytes 0..8   the call's number, u64 LE; the caller counts
//!       8      kind
//!       9..    payload, or the reason of a refusal in UTF-8
//! ```

use bytes::{Buf, BufMut, Bytes};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

pub(super) const HEAD_BYTES: usize = 9;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Call = 0,
    /// The caller no longer waits, or there will be no answer.
    GivenUp = 1,
    Answer = 2,
    Refusal = 3,
    /// The next bytes of a large call or answer, whose own frame follows the last of them.
    Part = 4,
    /// Acknowledges a part.
    Received = 5,
}

#[derive(Debug)]
pub(super) struct Frame {
    pub call: u64,
    pub kind: Kind,
    pub payload: Bytes,
}

pub(super) struct FrameCodec;

impl Codec for FrameCodec {
    type Encode = Frame;
    type Decode = Frame;
    type Encoder = FrameCodec;
    type Decoder = FrameCodec;

    fn encoder(&mut self) -> FrameCodec {
        FrameCodec
    }

    fn decoder(&mut self) -> FrameCodec {
        FrameCodec
    }
}

impl Encoder for FrameCodec {
    type Item = Frame;
    type Error = Status;

    fn encode(&mut self, frame: Frame, dst: &mut EncodeBuf<'_>) -> Result<(), Status> {
        dst.reserve(HEAD_BYTES + frame.payload.len());
        dst.put_u64_le(frame.call);
        dst.put_u8(frame.kind as u8);
        dst.put_slice(&frame.payload);
        Ok(())
    }
}

impl Decoder for FrameCodec {
    type Item = Frame;
    type Error = Status;

    fn decode(&mut self, src: &mut DecodeBuf<'_>) -> Result<Option<Frame>, Status> {
        if src.remaining() < HEAD_BYTES {
            return Err(Status::invalid_argument("frame cut short"));
        }
        let call = src.get_u64_le();
        let kind = match src.get_u8() {
            0 => Kind::Call,
            1 => Kind::GivenUp,
            2 => Kind::Answer,
            3 => Kind::Refusal,
            4 => Kind::Part,
            5 => Kind::Received,
            other => return Err(Status::invalid_argument(format!("frame of kind {other}"))),
        };
        Ok(Some(Frame { call, kind, payload: src.copy_to_bytes(src.remaining()) }))
    }
}
