//! The encoding of records that gain fields over time: descriptors, the node registry, the handshake.
//!
//! ```text
//! byte 0     version
//! bytes 1..  version 2: CBOR through serde, with fields and variants identified by name
//!            version 1: postcard, with fields and variants identified by position; only read
//! ```
//!
//! A record type may gain a variant, or a field marked `#[serde(default)]`. Renaming either needs
//! `#[serde(alias)]`. A reader ignores fields that it does not know, so [`FORMAT`] keeps older
//! binaries away from newer data.
//!
//! Version 1 is read into a frozen copy of the type as it was then, and [`upgrade`] re-encodes that
//! as version 2. The current type therefore only ever reads CBOR.
//!
//! Two shapes do not survive a round trip: `Some(None)`, and nesting deeper than [`DEPTH_MAX`].
//! Rows, keys and Raft log entries have their own, more compact encodings.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::fmt::Display;
use thiserror::Error;

/// The format of the data that this release writes (docs/formats.md). A data directory records it,
/// and nodes compare it when they connect, because they copy records to each other.
pub const FORMAT: u32 = 9;

/// The deepest nesting of structs, lists and variants that [`decode`] accepts.
pub const DEPTH_MAX: usize = 128;

const POSTCARD: u8 = 1;
const CBOR: u8 = 2;

/// `header`, followed by `value` in postcard: for records and messages whose fields never change.
///
/// # Panics
/// If `value` refuses to be serialized, which plain data never does.
pub fn with_postcard(mut header: Vec<u8>, value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    postcard::to_extend(value, &mut header).expect("plain data encodes into memory");
    header
}

/// A record that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("{record} has version {version}, which this release cannot read")]
    UnknownVersion { record: String, version: u8 },
    #[error("{record} is malformed: {reason}")]
    Malformed { record: String, reason: String },
}

/// Encodes `value` as version 2.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    let mut bytes = vec![CBOR];
    ciborium::into_writer(value, &mut bytes).expect("plain data encodes into memory");
    bytes
}

/// Decodes version 2. `name` identifies the record in errors.
///
/// # Errors
/// Another version, or bytes that are not exactly one `T`.
pub fn decode<T: DeserializeOwned>(name: impl Display, bytes: &[u8]) -> Result<T, RecordError> {
    let mut body = match bytes {
        [CBOR, body @ ..] => body,
        [version, ..] => {
            let (record, version) = (name.to_string(), *version);
            return Err(RecordError::UnknownVersion { record, version });
        }
        [] => return Err(malformed(name, "it is empty")),
    };
    let decoded = ciborium::de::from_reader_with_recursion_limit(&mut body, DEPTH_MAX);
    match decoded {
        Ok(value) if body.is_empty() => Ok(value),
        Ok(_) => Err(malformed(name, "bytes follow its end")),
        Err(error) => Err(malformed(name, describe(error))),
    }
}

/// Re-encodes a version 1 record, whose layout is `V1`, as version 2. Other versions are returned
/// as they are.
///
/// # Errors
/// Version 1 bytes that are not a `V1`.
pub fn upgrade<V1: Serialize + DeserializeOwned>(
    name: impl Display,
    bytes: &[u8],
) -> Result<Cow<'_, [u8]>, RecordError> {
    match bytes {
        [POSTCARD, body @ ..] => from_postcard::<V1>(name, body).map(Cow::Owned),
        _ => Ok(Cow::Borrowed(bytes)),
    }
}

/// As [`upgrade`], for a record that version 1 stored without a version byte. The caller must know
/// that no such record begins with the byte 2.
///
/// # Errors
/// Bytes that are neither version 2 nor a `V1`.
pub fn upgrade_unversioned<V1: Serialize + DeserializeOwned>(
    name: impl Display,
    bytes: &[u8],
) -> Result<Cow<'_, [u8]>, RecordError> {
    match bytes {
        [CBOR, ..] => Ok(Cow::Borrowed(bytes)),
        _ => from_postcard::<V1>(name, bytes).map(Cow::Owned),
    }
}

fn from_postcard<V1: Serialize + DeserializeOwned>(
    name: impl Display,
    body: &[u8],
) -> Result<Vec<u8>, RecordError> {
    match postcard::take_from_bytes::<V1>(body) {
        Ok((old, [])) => Ok(encode(&old)),
        Ok(_) => Err(malformed(name, "bytes follow its end")),
        Err(error) => Err(malformed(name, error)),
    }
}

fn malformed(name: impl Display, reason: impl Display) -> RecordError {
    RecordError::Malformed { record: name.to_string(), reason: reason.to_string() }
}

fn describe<E>(error: ciborium::de::Error<E>) -> String {
    use ciborium::de::Error;
    match error {
        Error::Io(_) => "it is truncated".to_owned(),
        Error::Syntax(offset) => format!("invalid CBOR at offset {offset}"),
        Error::Semantic(_, reason) => reason,
        Error::RecursionLimitExceeded => format!("it is nested more than {DEPTH_MAX} levels deep"),
    }
}

/// For `#[serde(with = "record::optional_bytes")]`: stores an `Option<Vec<u8>>` as a byte string.
/// By default serde writes a list of numbers, which takes up to twice the space.
pub mod optional_bytes {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(value: &Option<Vec<u8>>, to: S) -> Result<S::Ok, S::Error> {
        value.as_deref().map(Bytes::copy_from_slice).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<u8>>, D::Error> {
        Ok(Option::<Bytes>::deserialize(from)?.map(Vec::from))
    }
}
