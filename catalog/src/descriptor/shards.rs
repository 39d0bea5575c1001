//! The option `shards` of a B-tree index, which spreads its keys over that many parts of the keyspace.

use crate::{IndexDescriptor, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};
use std::ops::RangeInclusive;

pub const OPTION: &str = "shards";

/// A scan of a range of values makes a request for each shard.
pub const COUNTS: RangeInclusive<u8> = 2..=64;

impl IndexDescriptor {
    /// What its options ask for. It is stored as its field `shards` says.
    ///
    /// # Errors
    /// 22023 for an invalid count, 0A000 for an index that cannot have shards.
    pub fn requested_shards(&self) -> Result<Option<u8>> {
        let invalid = |message: String| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message);
        let mut values = self.options.iter().filter(|(name, _)| name == OPTION);
        let Some((_, value)) = values.next() else { return Ok(None) };
        if values.next().is_some() {
            return Err(invalid(format!("parameter \"{OPTION}\" specified more than once")));
        }
        if !self.exclusion.is_empty() {
            return Err(SqlError::unsupported(
                "shards for an exclusion constraint or a temporal key",
            ));
        }
        if self.method != "btree" {
            let what = format_args!("shards for access method \"{}\"", self.method);
            return Err(SqlError::unsupported(what));
        }
        let number: i64 = value.parse().map_err(|_| {
            invalid(format!("invalid value for integer option \"{OPTION}\": {value}"))
        })?;
        let count = u8::try_from(number).ok().filter(|count| COUNTS.contains(count));
        count.map(Some).ok_or_else(|| {
            let (least, most) = (COUNTS.start(), COUNTS.end());
            invalid(format!("value {value} out of bounds for option \"{OPTION}\""))
                .with_detail(format!("Valid values are between \"{least}\" and \"{most}\"."))
        })
    }
}

impl TableDescriptor {
    /// How many shards the index with this id has; `None` if it is not sharded.
    pub fn shards_of(&self, index: crate::IndexId) -> Option<u8> {
        self.index_by_id(index)?.shards
    }
}
