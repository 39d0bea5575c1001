//! The encoding of what the SQL layers of two nodes ask each other: a version byte, then postcard.

use bytes::Bytes;
use core_domain::record::with_postcard;
use serde::Serialize;
use serde::de::DeserializeOwned;

const FORMAT: u8 = 3;

pub fn encode<T: Serialize>(message: &T) -> Bytes {
    with_postcard(vec![FORMAT], message).into()
}

pub fn decode<T: DeserializeOwned>(message: &[u8]) -> Result<T, String> {
    match message.split_first() {
        Some((&FORMAT, rest)) => postcard::from_bytes(rest).map_err(|error| error.to_string()),
        _ => Err("a message of an unknown version: run the same release on all nodes".into()),
    }
}
