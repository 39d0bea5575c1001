//! The keys and values of a tree. Numbers are big-endian in keys and little-endian in values.
//!
//! ```text
//! key                        value
//! 01                         the head: 01, height (u8), birth, version, root, next partition (u64 each)
//! 02 <partition>             its centroid (f32 each), which never changes
//! 03 <partition>             its members: see list.rs
//! 04 <level (u8)> <member>   the partition of that level that has the member (u64)
//! 05 <partition> <row>       nothing: a row without a point. Partition 0 is for undefined distances, and 1 for NULL.
//! ```
//!
//! A member of a leaf is a row's key. Any other member is the number of a partition, big-endian. Numbers are never reused. A tree
//! that has never had a row has no records. Keys that begin with 00 are left to the caller.

use crate::list::{List, PartitionId};
use crate::{Damaged, Point};
use bytes::Buf;
use bytes::Bytes;

pub const HEAD: u8 = 1;
const CENTROID: u8 = 2;
const LIST: u8 = 3;
const PLACE: u8 = 4;
pub const UNRANKED: u8 = 5;
const FORMAT: u8 = 1;

pub(crate) const UNDEFINED: PartitionId = 0;
pub(crate) const NULLS: PartitionId = 1;

#[derive(Clone, Copy)]
pub(crate) struct Head {
    /// The root's level.
    pub height: u8,
    /// The first version. With a partition's number, it identifies a centroid.
    pub birth: u64,
    /// Unique for each edit. With a partition's number, it identifies a list of members.
    pub version: u64,
    /// Stored as zero until a row has a point.
    pub root: Option<PartitionId>,
    pub next: PartitionId,
}

/// The rows that a record has as members. Each row of the tree is in one record.
///
/// # Errors
/// The record is malformed.
pub fn rows_in(key: &[u8], value: &[u8]) -> Result<Vec<Vec<u8>>, Damaged> {
    Ok(match key {
        [LIST, ..] => Some(List::decode(value)?)
            .filter(|list| list.level == 0)
            .map(|list| list.members())
            .unwrap_or_default(),
        [UNRANKED, rest @ ..] => {
            vec![rest.get(size_of::<PartitionId>()..).ok_or(Damaged)?.to_vec()]
        }
        _ => Vec::new(),
    })
}

pub(crate) fn centroid_key(id: PartitionId) -> Vec<u8> {
    [&[CENTROID][..], &id.to_be_bytes()].concat()
}

pub(crate) fn list_key(id: PartitionId) -> Vec<u8> {
    [&[LIST][..], &id.to_be_bytes()].concat()
}

pub(crate) fn place_key(level: u8, member: &[u8]) -> Vec<u8> {
    [&[PLACE, level], member].concat()
}

pub(crate) fn unranked_key(id: PartitionId, row: &[u8]) -> Vec<u8> {
    [&[UNRANKED][..], &id.to_be_bytes(), row].concat()
}

pub(crate) fn encode_centroid(centroid: &[f32]) -> Bytes {
    centroid.iter().flat_map(|value| value.to_le_bytes()).collect()
}

pub(crate) fn decode_centroid(value: &[u8]) -> Point {
    value.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect()
}

impl Head {
    pub const EMPTY: Self = Self { height: 0, birth: 0, version: 0, root: None, next: NULLS + 1 };

    pub fn encode(&self) -> Bytes {
        let numbers =
            [self.birth, self.version, self.root.unwrap_or(0), self.next].map(u64::to_le_bytes);
        [&[FORMAT, self.height], numbers.as_flattened()].concat().into()
    }

    pub fn decode(mut value: &[u8]) -> Result<Self, Damaged> {
        if value.try_get_u8()? != FORMAT {
            return Err(Damaged);
        }
        Ok(Self {
            height: value.try_get_u8()?,
            birth: value.try_get_u64_le()?,
            version: value.try_get_u64_le()?,
            root: Some(value.try_get_u64_le()?).filter(|id| *id != 0),
            next: value.try_get_u64_le()?,
        })
    }
}

impl From<bytes::TryGetError> for Damaged {
    fn from(_: bytes::TryGetError) -> Self {
        Self
    }
}
