//! jsonb in keys, in the order of [`Jsonb`]'s `cmp`: by kind, containers then by size, then part by part.
//!
//! | value | bytes |
//! |---|---|
//! | the empty array as the whole value | 00 |
//! | null | 01 |
//! | string | 02, as text |
//! | number | 03, as numeric |
//! | false, true | 04, 05 |
//! | array | 06, count u32, the elements |
//! | object | 07, count u32, each key as text and its value |

use super::{Reader, decode_numeric, encode_numeric, push_bytes};
use crate::Jsonb;
use crate::json::DEPTH_MAX;

const EMPTY_DOCUMENT: u8 = 0;
const NULL: u8 = 1;
const STRING: u8 = 2;
const NUMBER: u8 = 3;
const FALSE: u8 = 4;
const TRUE: u8 = 5;
const ARRAY: u8 = 6;
const OBJECT: u8 = 7;

pub(super) fn encode(document: &Jsonb, out: &mut Vec<u8>) {
    match document {
        Jsonb::Array(items) if items.is_empty() => out.push(EMPTY_DOCUMENT),
        other => encode_part(other, out),
    }
}

fn encode_part(value: &Jsonb, out: &mut Vec<u8>) {
    let push_header = |kind: u8, count: usize, out: &mut Vec<u8>| {
        out.push(kind);
        out.extend(u32::try_from(count).unwrap_or(u32::MAX).to_be_bytes());
    };
    match value {
        Jsonb::Null => out.push(NULL),
        Jsonb::Bool(truth) => out.push(if *truth { TRUE } else { FALSE }),
        Jsonb::String(text) => {
            out.push(STRING);
            push_bytes(text.as_bytes(), out);
        }
        Jsonb::Number(number) => {
            out.push(NUMBER);
            encode_numeric(number, out);
        }
        Jsonb::Array(items) => {
            push_header(ARRAY, items.len(), out);
            items.iter().for_each(|item| encode_part(item, out));
        }
        Jsonb::Object(object) => {
            push_header(OBJECT, object.len(), out);
            for (key, value) in object.entries() {
                push_bytes(key.as_bytes(), out);
                encode_part(value, out);
            }
        }
    }
}

pub(super) fn decode(r: &mut Reader<'_>) -> Option<Jsonb> {
    decode_part(r, DEPTH_MAX)
}

fn decode_part(r: &mut Reader<'_>, levels_left: u32) -> Option<Jsonb> {
    let text = |r: &mut Reader<'_>| String::from_utf8(r.bytes()?).ok().map(Box::from);
    let part = |r: &mut Reader<'_>| decode_part(r, levels_left.checked_sub(1)?);
    let count = |r: &mut Reader<'_>| r.array().map(u32::from_be_bytes);
    Some(match r.byte()? {
        EMPTY_DOCUMENT => Jsonb::Array(Vec::new()),
        NULL => Jsonb::Null,
        STRING => Jsonb::String(text(r)?),
        NUMBER => Jsonb::Number(decode_numeric(r)?),
        FALSE => Jsonb::Bool(false),
        TRUE => Jsonb::Bool(true),
        ARRAY => Jsonb::Array((0..count(r)?).map(|_| part(r)).collect::<Option<_>>()?),
        OBJECT => {
            let entries = (0..count(r)?).map(|_| Some((text(r)?, part(r)?)));
            Jsonb::object(entries.collect::<Option<_>>()?)
        }
        _ => return None,
    })
}
