//! `pg_lsn`, a position in a log. Its text is the two halves of the number in hexadecimal: `16/B374D848`.

use crate::Result;
use serde::{Deserialize, Serialize};
use sql_error::SqlError;
use std::fmt;
use std::str::FromStr;

/// A log sequence number.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Lsn(pub u64);

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & 0xFFFF_FFFF)
    }
}

impl FromStr for Lsn {
    type Err = SqlError;

    /// Each half has one to eight digits. Signs and blanks are 22P02.
    fn from_str(input: &str) -> Result<Self> {
        let half = |digits: &str| {
            let is_valid = digits.len() <= 8 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            u64::from_str_radix(digits, 16).ok().filter(|_| is_valid)
        };
        input
            .split_once('/')
            .and_then(|(high, low)| Some(Self((half(high)? << 32) | half(low)?)))
            .ok_or_else(|| SqlError::invalid_syntax("pg_lsn", input))
    }
}
