//! Finds a field in the [payload](crate::codec) of a jsonb value, and decodes nothing else.

use crate::codec::{jsonb_tag, read_jsonb};
use crate::varint::{read_sized, read_varint};
use std::borrow::Cow;

/// The result of `-> path[0] -> … ->> path[last]`, which may be NULL. The outer `None`: the payload is damaged.
pub fn field_text<'a>(mut payload: &'a [u8], path: &[String]) -> Option<Option<Cow<'a, [u8]>>> {
    for key in path {
        if !enter_member(&mut payload, key)? {
            return Some(None);
        }
    }
    Some(match payload.split_first()? {
        (&jsonb_tag::NULL, _) => None,
        (&jsonb_tag::STRING, mut rest) => Some(read_sized(&mut rest)?.into()),
        _ => {
            let mut text = String::new();
            crate::json::format(&read_jsonb(&mut payload)?, &mut text);
            Some(text.into_bytes().into())
        }
    })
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
