//! The stored payload of a jsonb value, written from a tree and read into one.

use crate::Jsonb;
use crate::numeric_codec::{push_numeric, read_numeric};
use crate::varint::{push_varint, read_sized, read_varint};

/// First byte of a jsonb value.
pub mod jsonb_tag {
    pub const NULL: u8 = 0;
    pub const FALSE: u8 = 1;
    pub const TRUE: u8 = 2;
    /// Sized numeric payload.
    pub const NUMBER: u8 = 3;
    /// Sized UTF-8.
    pub const STRING: u8 = 4;
    /// Varint count, then values.
    pub const ARRAY: u8 = 5;
    /// Varint count, then sized key and value each.
    pub const OBJECT: u8 = 6;
}

pub(crate) fn push_jsonb(value: &Jsonb, out: &mut Vec<u8>) {
    metering::step();
    let sized = |bytes: &[u8], out: &mut Vec<u8>| {
        metering::reserve(bytes.len());
        push_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    };
    match value {
        Jsonb::Null => out.push(jsonb_tag::NULL),
        Jsonb::Bool(false) => out.push(jsonb_tag::FALSE),
        Jsonb::Bool(true) => out.push(jsonb_tag::TRUE),
        Jsonb::Number(n) => {
            let mut payload = Vec::new();
            push_numeric(n, &mut payload);
            out.push(jsonb_tag::NUMBER);
            sized(&payload, out);
        }
        Jsonb::String(s) => {
            out.push(jsonb_tag::STRING);
            sized(s.as_bytes(), out);
        }
        Jsonb::Array(items) => {
            out.push(jsonb_tag::ARRAY);
            push_varint(items.len() as u64, out);
            items.iter().for_each(|item| push_jsonb(item, out));
        }
        Jsonb::Object(object) => {
            out.push(jsonb_tag::OBJECT);
            push_varint(object.len() as u64, out);
            for (key, item) in object.entries() {
                sized(key.as_bytes(), out);
                push_jsonb(item, out);
            }
        }
    }
}

pub(crate) fn read_jsonb(rest: &mut &[u8]) -> Option<Jsonb> {
    let (tag, after) = rest.split_first()?;
    *rest = after;
    let text = |rest: &mut &[u8]| std::str::from_utf8(read_sized(rest)?).ok().map(Box::from);
    Some(match *tag {
        jsonb_tag::NULL => Jsonb::Null,
        jsonb_tag::FALSE => Jsonb::Bool(false),
        jsonb_tag::TRUE => Jsonb::Bool(true),
        jsonb_tag::NUMBER => Jsonb::Number(read_numeric(read_sized(rest)?)?),
        jsonb_tag::STRING => Jsonb::String(text(rest)?),
        jsonb_tag::ARRAY => {
            let count = read_varint(rest)?;
            Jsonb::Array((0..count).map(|_| read_jsonb(rest)).collect::<Option<_>>()?)
        }
        jsonb_tag::OBJECT => {
            let count = read_varint(rest)?;
            // A damaged count must not reserve much.
            let mut entries = Vec::with_capacity(count.min(64) as usize);
            for _ in 0..count {
                entries.push((text(rest)?, read_jsonb(rest)?));
            }
            Jsonb::object(entries)
        }
        _ => return None,
    })
}
