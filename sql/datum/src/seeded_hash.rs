//! PostgreSQL's hashes of values, as it computes them on x86-64. Stored rows depend on them, so they never change.
//!
//! They are a variant of Bob Jenkins's lookup3, with its own initial state and last block, so a lookup3 library would give other
//! values. The hashes of 32 bits are the low halves of those with the seed zero.

use crate::{Cut, Datum, Hstore, Inet, Jsonb, Numeric, Range, SqlType, binary, citext, memcmp};
use std::net::IpAddr;

const JSON_ARRAY: u64 = 0x4000_0000_4000_0000;
const JSON_OBJECT: u64 = 0x2000_0000_2000_0000;

#[derive(Clone, Copy)]
pub struct Seed(pub u64);

impl Seed {
    /// A value that PostgreSQL cannot hash, or hashes by an OID as it does an enum, hashes its index key.
    pub fn hash_value(self, ty: &SqlType, value: &Datum) -> u64 {
        match value {
            Datum::Null => 0,
            Datum::Char(v) => self.hash_integer(v.cast_signed().into()),
            Datum::Timetz { micros, offset } => {
                self.hash_integer(*micros) ^ self.hash_integer(-i64::from(*offset))
            }
            // Only the low half of the span counts.
            Datum::Interval(v) => self.hash_integer(v.span_micros() as i64),
            Datum::Inet(v) => self.hash_inet(*v),
            Datum::Macaddr(v) => self.hash_bytes(v),
            Datum::Citext(v) => self.hash_bytes(citext::fold(v).as_bytes()),
            Datum::Hstore(v) => self.hash_hstore(v),
            Datum::Jsonb(v) => self.hash_jsonb(v),
            Datum::Range(v) => self.hash_range(v),
            Datum::Multirange(v) => {
                hash_sequence(1, v.ranges().iter().map(|own| self.hash_range(own)))
            }
            Datum::Macaddr8(v) => self.hash_bytes(v),
            Datum::Array(v) if *ty == SqlType::OidVector => {
                let oids = v.items.iter().filter_map(Datum::as_i64);
                self.hash_bytes(&Vec::from_iter(oids.flat_map(|oid| (oid as u32).to_le_bytes())))
            }
            Datum::Array(v) => {
                let element = ty.element_type().unwrap_or_else(|| v.element.clone());
                hash_sequence(1, v.items.iter().map(|item| self.hash_value(&element, item)))
            }
            Datum::Record(v) => hash_sequence(
                0,
                v.types.iter().zip(&v.fields).map(|(ty, own)| self.hash_value(ty, own)),
            ),
            _ => self.hash_scalar(ty, value),
        }
    }

    fn hash_inet(self, inet: Inet) -> u64 {
        self.hash_bytes(&match inet.address() {
            IpAddr::V4(address) => [&[2, inet.prefix()][..], &address.octets()].concat(),
            IpAddr::V6(address) => [&[3, inet.prefix()][..], &address.octets()].concat(),
        })
    }

    fn hash_range(self, range: &Range) -> u64 {
        let element = range.ty().element();
        let bound = |cut: &Cut| cut.value().map_or(0, |value| self.hash_value(&element, value));
        let (lower, upper) =
            range.cuts().map_or((0, 0), |(lower, upper)| (bound(lower), bound(upper)));
        append(self.hash_integer(range.flags().into()) ^ lower, upper)
    }

    /// Hashes PostgreSQL's stored form: the number of pairs, where each key and value ends, and then their bytes.
    fn hash_hstore(self, map: &Hstore) -> u64 {
        const MARK: u32 = 1 << 31;
        const IS_NULL: u32 = 1 << 30;
        let mut header = Vec::from((map.iter().len() as u32 | MARK).to_le_bytes());
        let mut texts = Vec::new();
        for (at, text) in map.texts().enumerate() {
            texts.extend(text.unwrap_or_default().bytes());
            let flags = if at == 0 { MARK } else { text.map_or(IS_NULL, |_| 0) };
            header.extend((texts.len() as u32 | flags).to_le_bytes());
        }
        self.hash_bytes(&[header, texts].concat())
    }

    fn hash_jsonb(self, root: &Jsonb) -> u64 {
        match root {
            Jsonb::Array(items) if items.is_empty() => self.0,
            Jsonb::Object(object) if object.is_empty() => self.0,
            Jsonb::Array(_) | Jsonb::Object(_) => self.add_jsonb(0, root),
            // PostgreSQL stores a lone scalar in an array.
            _ => self.add_jsonb(JSON_ARRAY, root),
        }
    }

    fn add_jsonb(self, all: u64, value: &Jsonb) -> u64 {
        match value {
            Jsonb::Null => append(all, self.0.wrapping_add(1)),
            Jsonb::Bool(v) => append(all, self.hash_integer((*v).into())),
            Jsonb::Number(v) => append(all, self.hash_numeric(v)),
            Jsonb::String(v) => append(all, self.hash_bytes(v.as_bytes())),
            Jsonb::Array(items) => {
                items.iter().fold(all ^ JSON_ARRAY, |all, item| self.add_jsonb(all, item))
            }
            Jsonb::Object(object) => {
                object.entries().iter().fold(all ^ JSON_OBJECT, |all, entry| {
                    self.add_jsonb(append(all, self.hash_bytes(entry.0.as_bytes())), &entry.1)
                })
            }
        }
    }

    /// As [`Self::hash_value`], but only for numbers, strings, dates and timestamps, `time`, `uuid` and `pg_lsn`.
    pub fn hash_scalar(self, ty: &SqlType, value: &Datum) -> u64 {
        match value {
            Datum::Bool(v) => self.hash_integer((*v).into()),
            Datum::Int2(v) => self.hash_integer((*v).into()),
            Datum::Int4(v) => self.hash_integer((*v).into()),
            Datum::Oid(v) => self.hash_integer((*v).into()),
            Datum::Int8(v) | Datum::Time(v) => self.hash_integer(*v),
            Datum::Lsn(v) => self.hash_integer(v.0.cast_signed()),
            Datum::Float4(v) => self.hash_float((*v).into()),
            Datum::Float8(v) => self.hash_float(*v),
            // The wire form counts from PostgreSQL's epoch.
            Datum::Date(_) | Datum::Timestamp(_) | Datum::Timestamptz(_) => {
                let bytes = wire_form(value, ty).into_iter();
                self.hash_integer(bytes.fold(0, |all, byte| (all << 8) | i64::from(byte)))
            }
            Datum::Numeric(v) => self.hash_numeric(v),
            Datum::Text(v) if *ty == SqlType::Bpchar => {
                self.hash_bytes(v.trim_end_matches(' ').as_bytes())
            }
            Datum::Text(v) => self.hash_bytes(v.as_bytes()),
            Datum::Bytea(v) => self.hash_bytes(v),
            Datum::Uuid(v) => self.hash_bytes(v),
            _ => {
                // Key types are indexable. Values that still have no key share one hash.
                let mut bytes = Vec::new();
                memcmp::encode(value, ty, false, false, &mut bytes)
                    .map_or(self.0, |()| self.hash_bytes(&bytes))
            }
        }
    }

    fn hash_numeric(self, value: &Numeric) -> u64 {
        if !value.is_finite() {
            return self.0;
        }
        if value.is_zero() {
            return self.0.wrapping_sub(1);
        }
        // Eight bytes of header, then digits of base 10,000 without zeros at either end.
        let mut bytes = wire_form(&Datum::Numeric(value.clone()), &SqlType::Numeric);
        let weight = i16::from_be_bytes([bytes[2], bytes[3]]);
        bytes.chunks_mut(2).for_each(<[u8]>::reverse);
        self.hash_bytes(&bytes[8..]) ^ weight as u64
    }

    /// Equal numbers have equal hashes, whatever their width.
    fn hash_integer(self, value: i64) -> u64 {
        let high = if value < 0 { !value } else { value } >> 32;
        self.hash_bytes(&((value ^ high) as u32).to_le_bytes())
    }

    fn hash_float(self, value: f64) -> u64 {
        if value == 0.0 {
            return self.0;
        }
        let bits = if value.is_nan() { 0x7ff8 << 48 } else { value.to_bits() };
        self.hash_bytes(&bits.to_le_bytes())
    }

    fn hash_bytes(self, bytes: &[u8]) -> u64 {
        let mut state = State([(bytes.len() as u32).wrapping_add(0x9e37_79b9 + 3_923_095); 3]);
        if self.0 != 0 {
            state.add([(self.0 >> 32) as u32, self.0 as u32, 0]);
            state.mix();
        }
        let (blocks, rest) = bytes.as_chunks::<12>();
        for block in blocks {
            state.add(words(block));
            state.mix();
        }
        let [a, b, c] = words(rest);
        state.add([a, b, c << 8]);
        state.finish()
    }
}

fn hash_sequence(initial: u64, hashes: impl Iterator<Item = u64>) -> u64 {
    hashes.fold(initial, |all, hash| all.wrapping_mul(31).wrapping_add(hash))
}

/// Rotates each half of `all` by one bit, and mixes `hash` in.
fn append(all: u64, hash: u64) -> u64 {
    let [high, low] = [all >> 32, all].map(|half| u64::from((half as u32).rotate_left(1)));
    ((high << 32) | low) ^ hash
}

fn wire_form(value: &Datum, ty: &SqlType) -> Vec<u8> {
    let mut bytes = Vec::new();
    binary::encode(value, ty, &mut bytes);
    bytes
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
