//! The bytes of a large transaction's part in a command.
//!
//! ```text
//! bytes  0..8   start timestamp of the transaction, u64 LE
//!        8..12  sequence of the part, u32 LE
//!       12      1: written under a lock that leaves the key columns alone; else 0
//!       13..21  timestamp of the versions, u64 LE
//! block         for each write: u32 LE key length, u32 LE value length + 1, or 0 for a deletion
//! block         the user keys and values, one after the other
//!
//! a block       u32 LE length, u32 LE compressed length, LZ4 block
//! ```
//!
//! Neighboring keys and lengths are much alike. Compressed, a part costs the log, its flushes and the network a fraction of its size.

use super::{COMMAND_BYTES_MAX, take};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use core_domain::{LockMode, PackedWrites, Timestamp, TxnId};
use storage::HiddenPart;
use storage::hidden::Mark;

/// Bounds what a damaged length can make a replica allocate.
const BLOCK_BYTES_MAX: usize = 2 * COMMAND_BYTES_MAX;

pub(super) fn encode(HiddenPart { mark, at, writes }: &HiddenPart, out: &mut BytesMut) {
    out.put_u64_le(mark.start.0);
    out.put_u32_le(mark.sequence);
    out.put_u8(u8::from(mark.mode == LockMode::NoKeyExclusive));
    out.put_u64_le(at.0);
    let mut lengths = Vec::with_capacity(writes.len() * size_of::<[u32; 2]>());
    for write in writes.iter() {
        let value = write.value.map_or(0, |value| value.len() + 1);
        lengths.extend_from_slice(&(write.key.len() as u32).to_le_bytes());
        lengths.extend_from_slice(&(value as u32).to_le_bytes());
    }
    for block in [&lengths, writes.bytes()] {
        let compressed = lz4_flex::block::compress(block);
        out.put_u32_le(block.len() as u32);
        out.put_u32_le(compressed.len() as u32);
        out.put_slice(&compressed);
    }
}

/// Whether a replica would decode it.
pub(super) fn is_within_limits(part: &HiddenPart) -> bool {
    part.writes.bytes().len().max(part.writes.len() * size_of::<[u32; 2]>()) <= BLOCK_BYTES_MAX
}

pub(super) fn decode(bytes: &mut Bytes) -> Option<HiddenPart> {
    let (start, sequence) = (TxnId(bytes.try_get_u64_le().ok()?), bytes.try_get_u32_le().ok()?);
    let mode = match bytes.try_get_u8().ok()? {
        1 => LockMode::NoKeyExclusive,
        _ => LockMode::Exclusive,
    };
    let at = Timestamp(bytes.try_get_u64_le().ok()?);
    let lengths = take_block(bytes)?;
    let (pairs, _) = lengths.as_chunks::<4>().0.as_chunks::<2>();
    let lengths = pairs.iter().map(|pair| {
        let [key, value] = pair.map(|length| u32::from_le_bytes(length) as usize);
        (key, value.checked_sub(1))
    });
    let writes = PackedWrites::from_lengths(take_block(bytes)?, lengths)?;
    Some(HiddenPart { mark: Mark { start, sequence, mode }, at, writes })
}

fn take_block(bytes: &mut Bytes) -> Option<Vec<u8>> {
    let length = bytes.try_get_u32_le().ok()? as usize;
    let compressed = take(bytes).filter(|_| length <= BLOCK_BYTES_MAX)?;
    lz4_flex::block::decompress(&compressed, length).ok().filter(|block| block.len() == length)
}

#[cfg(test)]
mod tests {
    use super::super::{Body, Command, EngineOp};
    use super::*;
    use core_domain::{Generation, RangeId, WriteRef};
    use storage::Cf;

    fn command<'w>(writes: impl IntoIterator<Item = (&'w [u8], Option<&'w [u8]>)>) -> Command {
        let writes = writes.into_iter().map(|(key, value)| WriteRef { key, value, seen: None });
        let mark = Mark { start: TxnId(5), sequence: 2, mode: LockMode::NoKeyExclusive };
        let versions = Box::new(HiddenPart { mark, at: Timestamp(9), writes: writes.collect() });
        let body = Body::Part { versions, ops: vec![EngineOp::delete(Cf::Txn, &b"t"[..])] };
        Command { range: RangeId(7), generation: Generation(3), term: 4, body }
    }

    fn sample() -> Command {
        command([(&b"a"[..], Some(&b"xy"[..])), (&b"b"[..], None)])
    }

    #[test]
    fn a_part_has_its_documented_bytes_and_a_cut_one_is_refused() {
        let bytes = sample().encode();
        let hex: String = bytes[26..].iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(hex.starts_with("05000000000000000200000001090000000000000010000000"), "{hex}");
        assert!(hex.ends_with("040000000500000040617879620100000002000100000074"), "{hex}");
        assert_eq!(Command::decode(bytes.clone()).unwrap(), sample());
        for cut in 0..bytes.len() {
            assert!(Command::decode(bytes.slice(..cut)).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn a_part_is_packed_only_if_the_cluster_allows_that_and_it_fits() {
        let is_packed = |command: &Command, packs| {
            let bytes = command.encode_for_log(packs);
            assert!(bytes.len() <= COMMAND_BYTES_MAX);
            Command::has_part(&bytes)
        };
        assert!(is_packed(&sample(), true) && !is_packed(&sample(), false));
        let Body::Write { ops } = Command::decode(sample().encode_for_log(false)).unwrap().body
        else {
            panic!("plain writes")
        };
        assert_eq!(Vec::from_iter(ops.iter().map(|op| op.cf)), [Cf::Data, Cf::Data, Cf::Txn]);

        // The previous release sends such a row, and its replicas could not apply it packed.
        let zeros = vec![0; COMMAND_BYTES_MAX];
        assert!(!Command::has_part(
            &command([(&b"a"[..], Some(&zeros[..]))]).encode_for_log(false)
        ));

        let mut noise = 1u64;
        let bytes = std::iter::repeat_with(|| {
            noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (noise >> 56) as u8
        });
        let row: Vec<u8> = bytes.take(COMMAND_BYTES_MAX - 1000).collect();
        assert!(!is_packed(&command([(&b"a"[..], Some(&row[..]))]), true));
    }
}
