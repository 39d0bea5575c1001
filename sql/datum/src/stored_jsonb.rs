//! Reads the [payload](crate::codec) of a jsonb value in place, without building its tree.

use crate::jsonb_codec::jsonb_tag;
use crate::numeric_codec::read_numeric;
use crate::varint::{read_sized, read_varint};
use crate::{Jsonb, json};
use std::borrow::Cow;

/// The result of `-> path[0] -> … ->> path[last]`, which may be NULL. The outer `None`: the payload is damaged.
pub fn field_text<'a>(
    mut payload: &'a [u8],
    path: &[impl AsRef<str>],
) -> Option<Option<Cow<'a, [u8]>>> {
    for key in path {
        if !enter_member(&mut payload, key.as_ref())? {
            return Some(None);
        }
    }
    Some(match payload.split_first()? {
        (&jsonb_tag::NULL, _) => None,
        (&jsonb_tag::STRING, mut rest) => Some(read_sized(&mut rest)?.into()),
        _ => {
            let mut text = String::new();
            format(&mut payload, &mut text)?;
            Some(text.into_bytes().into())
        }
    })
}

/// The payload of an object's member.
pub(crate) fn member<'a>(mut payload: &'a [u8], key: &str) -> Option<&'a [u8]> {
    enter_member(&mut payload, key)?.then_some(())?;
    let mut rest = payload;
    skip_value(&mut rest)?;
    Some(&payload[..payload.len() - rest.len()])
}

/// The [size](Jsonb::size_bytes) of its tree. `None` unless `payload` is exactly one value, with its keys in order.
pub(crate) fn measure(mut payload: &[u8]) -> Option<usize> {
    measure_value(&mut payload).filter(|_| payload.is_empty())
}

fn measure_value(rest: &mut &[u8]) -> Option<usize> {
    let heap = match *rest.split_off_first()? {
        jsonb_tag::NULL | jsonb_tag::FALSE | jsonb_tag::TRUE => 0,
        jsonb_tag::NUMBER => read_numeric(read_sized(rest)?)?.heap_bytes(),
        jsonb_tag::STRING => read_utf8(rest)?.len(),
        jsonb_tag::ARRAY => {
            (0..read_varint(rest)?).map(|_| measure_value(rest)).sum::<Option<_>>()?
        }
        jsonb_tag::OBJECT => {
            let (count, mut last) = (read_varint(rest)?, None);
            let member = |_| {
                let key = read_utf8(rest)?;
                (last.replace((key.len(), key)) < Some((key.len(), key))).then_some(())?;
                Some(size_of::<Box<str>>() + key.len() + measure_value(rest)?)
            };
            (0..count).map(member).sum::<Option<_>>()?
        }
        _ => return None,
    };
    Some(size_of::<Jsonb>() + heap)
}

fn read_utf8<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    read_sized(rest).filter(|bytes| bytes.is_ascii() || std::str::from_utf8(bytes).is_ok())
}

/// Appends the text of the next value, as [`json::format`] does. `None` if it is damaged.
pub(crate) fn format(rest: &mut &[u8], out: &mut String) -> Option<()> {
    metering::step();
    let string = |rest: &mut &[u8], out: &mut String| {
        std::str::from_utf8(read_sized(rest)?).ok().map(|text| json::escape(text, out))
    };
    match *rest.split_off_first()? {
        jsonb_tag::NULL => out.push_str("null"),
        jsonb_tag::FALSE => out.push_str("false"),
        jsonb_tag::TRUE => out.push_str("true"),
        jsonb_tag::NUMBER => json::format(&Jsonb::Number(read_numeric(read_sized(rest)?)?), out),
        jsonb_tag::STRING => string(rest, out)?,
        tag @ (jsonb_tag::ARRAY | jsonb_tag::OBJECT) => {
            let is_object = tag == jsonb_tag::OBJECT;
            out.push(if is_object { '{' } else { '[' });
            for at in 0..read_varint(rest)? {
                out.push_str(if at > 0 { ", " } else { "" });
                if is_object {
                    string(rest, out)?;
                    out.push_str(": ");
                }
                format(rest, out)?;
            }
            out.push(if is_object { '}' } else { ']' });
        }
        _ => return None,
    }
    Some(())
}

/// Moves from the start of a value to that of its member `key`. False if it has none.
fn enter_member(rest: &mut &[u8], key: &str) -> Option<bool> {
    if *rest.split_off_first()? != jsonb_tag::OBJECT {
        return Some(false);
    }
    for _ in 0..read_varint(rest)? {
        if read_sized(rest)? == key.as_bytes() {
            return Some(true);
        }
        skip_value(rest)?;
    }
    Some(false)
}

fn skip_value(rest: &mut &[u8]) -> Option<()> {
    match *rest.split_off_first()? {
        jsonb_tag::NULL | jsonb_tag::FALSE | jsonb_tag::TRUE => Some(()),
        jsonb_tag::NUMBER | jsonb_tag::STRING => read_sized(rest).map(drop),
        jsonb_tag::ARRAY => (0..read_varint(rest)?).try_for_each(|_| skip_value(rest)),
        jsonb_tag::OBJECT => (0..read_varint(rest)?)
            .try_for_each(|_| read_sized(rest).and_then(|_| skip_value(rest))),
        _ => None,
    }
}
