//! How a value that is stored outside its row becomes keys and values.
//!
//! ```text
//! key     /table/<id>/<2^32 - 2>/<value id, 16 bytes BE><chunk number, 4 bytes BE>
//! value   0, and the bytes as they are; or 1, and an LZ4 block
//! ```
//!
//! The row has a [`Pointer`], which gives the length of each chunk. Chunks are compressed one by one, so that a part of the
//! value can be read alone. Exactly one row points to a value.

use crate::IndexId;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, Span, TableId, Value};
use datum::external::Pointer;

/// The place of the chunks among a table's indexes.
pub const CHUNKS_INDEX: IndexId = u32::MAX - 1;

const PLAIN: u8 = 0;
const LZ4: u8 = 1;

/// All chunks of a table.
pub fn span(table: TableId) -> Span {
    Span::prefix(Key::index_prefix(table, CHUNKS_INDEX))
}

pub fn key(table: TableId, pointer: &Pointer, number: u32) -> Key {
    let prefix = Key::index_prefix(table, CHUNKS_INDEX);
    [prefix.as_slice(), &pointer.id.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

/// The keys of all chunks of a value.
pub fn keys(table: TableId, pointer: Pointer) -> impl Iterator<Item = Key> {
    pointer.chunks_of(&pointer.whole()).map(move |number| key(table, &pointer, number))
}

/// The id of the value that a chunk belongs to.
pub fn value_id(key: &[u8]) -> Option<u128> {
    Some(u128::from_be_bytes(*key.get(TABLE_KEY_HEADER..)?.first_chunk()?))
}

/// `scratch` only saves allocations.
pub fn encode(bytes: &[u8], scratch: &mut Vec<u8>) -> Value {
    scratch.resize(lz4_flex::block::get_maximum_output_size(bytes.len()), 0);
    match lz4_flex::block::compress_into(bytes, scratch) {
        // A smaller gain is not worth the time of each read.
        Ok(length) if length < bytes.len() - bytes.len() / 8 => {
            [&[LZ4], &scratch[..length]].concat()
        }
        _ => [&[PLAIN], bytes].concat(),
    }
    .into()
}

/// Fills `bytes`, which must have the chunk's length. False if the chunk is damaged.
#[must_use]
pub fn decode(stored: &[u8], bytes: &mut [u8]) -> bool {
    match stored {
        [PLAIN, plain @ ..] if plain.len() == bytes.len() => {
            bytes.copy_from_slice(plain);
            true
        }
        [LZ4, block @ ..] => {
            lz4_flex::block::decompress_into(block, bytes).is_ok_and(|length| length == bytes.len())
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_is_compressed_only_if_that_pays() {
        let noise: Vec<u8> = (0..=255).collect();
        for (bytes, kind) in [(vec![7; 256], LZ4), (noise, PLAIN)] {
            let stored = encode(&bytes, &mut Vec::new());
            assert_eq!(stored[0], kind);
            let mut read = [0; 257];
            assert!(decode(&stored, &mut read[..256]));
            assert_eq!(read[..256], bytes);
            assert!(!decode(&stored, &mut read) && !decode(&stored, &mut read[..255]));
        }
    }
}
