//! The hash that assigns rows to hash partitions. Stored rows depend on it, so it never changes.
//!
//! A dump loads each partition directly. Numbers, text, `bytea`, `uuid`, booleans, dates, times and timestamps
//! therefore hash as in PostgreSQL on a little-endian machine. That is a variant of Bob Jenkins's lookup3, with its own
//! initial state and last block, so a lookup3 library would give other values. Other types hash their index key.

use datum::{Datum, SqlType, binary, memcmp};

const SEED: u64 = 0x7a5b_2236_7996_dcfd;

/// The hash of a partition key. NULLs do not contribute.
pub fn hash_key(types: &[SqlType], key: &[Datum]) -> u64 {
    let values = types.iter().zip(key).filter(|(_, value)| !value.is_null());
    values.fold(0, |all, (ty, value)| {
        let terms = [0x49a0_f4dd_15e5_a8e3, all << 54, all >> 7];
        all ^ terms.into_iter().fold(hash_value(ty, value), u64::wrapping_add)
    })
}

fn hash_value(ty: &SqlType, value: &Datum) -> u64 {
    let wire_form = || {
        let mut bytes = Vec::new();
        binary::encode(value, ty, &mut bytes);
        bytes
    };
    match value {
        Datum::Bool(v) => hash_integer((*v).into()),
        Datum::Int2(v) => hash_integer((*v).into()),
        Datum::Int4(v) => hash_integer((*v).into()),
        Datum::Oid(v) => hash_integer((*v).into()),
        Datum::Int8(v) | Datum::Time(v) => hash_integer(*v),
        Datum::Float4(v) => hash_float((*v).into()),
        Datum::Float8(v) => hash_float(*v),
        // The wire form counts from PostgreSQL's epoch.
        Datum::Date(_) | Datum::Timestamp(_) | Datum::Timestamptz(_) => {
            hash_integer(wire_form().into_iter().fold(0, |all, byte| (all << 8) | i64::from(byte)))
        }
        Datum::Numeric(v) if !v.is_finite() => SEED,
        Datum::Numeric(v) if v.is_zero() => SEED - 1,
        Datum::Numeric(_) => {
            // Eight bytes of header, then digits of base 10,000 without zeros at either end.
            let mut bytes = wire_form();
            let weight = i16::from_be_bytes([bytes[2], bytes[3]]);
            bytes.chunks_mut(2).for_each(<[u8]>::reverse);
            hash_bytes(&bytes[8..]) ^ weight as u64
        }
        Datum::Text(v) if *ty == SqlType::Bpchar => hash_bytes(v.trim_end_matches(' ').as_bytes()),
        Datum::Text(v) => hash_bytes(v.as_bytes()),
        Datum::Bytea(v) => hash_bytes(v),
        Datum::Uuid(v) => hash_bytes(v),
        _ => {
            // Key types are indexable. Values that still have no key share one hash.
            let mut bytes = Vec::new();
            memcmp::encode(value, ty, false, false, &mut bytes)
                .map_or(SEED, |()| hash_bytes(&bytes))
        }
    }
}

/// Equal numbers have equal hashes, whatever their width.
fn hash_integer(value: i64) -> u64 {
    let high = if value < 0 { !value } else { value } >> 32;
    hash_bytes(&((value ^ high) as u32).to_le_bytes())
}

fn hash_float(value: f64) -> u64 {
    if value == 0.0 {
        return SEED;
    }
    let bits = if value.is_nan() { 0x7ff8 << 48 } else { value.to_bits() };
    hash_bytes(&bits.to_le_bytes())
}

fn hash_bytes(bytes: &[u8]) -> u64 {
    let mut state = State([(bytes.len() as u32).wrapping_add(0x9e37_79b9 + 3_923_095); 3]);
    state.add([(SEED >> 32) as u32, SEED as u32, 0]);
    state.mix();
    let (blocks, rest) = bytes.as_chunks::<12>();
    for block in blocks {
        state.add(words(block));
        state.mix();
    }
    let [a, b, c] = words(rest);
    state.add([a, b, c << 8]);
    state.finish()
}

/// Up to twelve bytes as little-endian words, padded with zeros.
fn words(bytes: &[u8]) -> [u32; 3] {
    let mut words = [0; 3];
    for (at, byte) in bytes.iter().enumerate() {
        words[at / 4] |= u32::from(*byte) << (at % 4 * 8);
    }
    words
}

struct State([u32; 3]);

impl State {
    fn add(&mut self, words: [u32; 3]) {
        self.0 = std::array::from_fn(|at| self.0[at].wrapping_add(words[at]));
    }

    fn mix(&mut self) {
        for bits in [4, 6, 8, 16, 19, 4] {
            let [a, b, c] = self.0;
            self.0 = [b, c.wrapping_add(b), a.wrapping_sub(c) ^ c.rotate_left(bits)];
        }
    }

    fn finish(self) -> u64 {
        let [mut a, mut b, mut c] = self.0;
        for bits in [14, 11, 25, 16, 4, 14, 24] {
            (a, b, c) = (b, (c ^ b).wrapping_sub(b.rotate_left(bits)), a);
        }
        (u64::from(a) << 32) | u64::from(b)
    }
}
