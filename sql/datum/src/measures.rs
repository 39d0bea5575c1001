//! The lengths and precisions of types, as the information schema reports them.

use crate::{ColumnType, SqlType};

impl ColumnType {
    /// In characters or bits.
    pub fn maximum_length(&self) -> Option<i32> {
        self.length().or(self.bit_length()).filter(|_| !self.ty.is_array()).map(|n| n as i32)
    }

    /// Four bytes for each character, or the largest value there is.
    pub fn octet_length(&self) -> Option<i32> {
        match (&self.ty, self.length()) {
            (SqlType::Varchar | SqlType::Bpchar, Some(n)) => Some((n as i32).saturating_mul(4)),
            (SqlType::Text | SqlType::Varchar | SqlType::Bpchar, None) => Some(1 << 30),
            _ => None,
        }
    }

    /// In digits of [`Self::numeric_radix`].
    pub fn numeric_precision(&self) -> Option<i32> {
        match self.ty {
            SqlType::Int2 => Some(16),
            SqlType::Int4 => Some(32),
            SqlType::Int8 => Some(64),
            SqlType::Float4 => Some(24),
            SqlType::Float8 => Some(53),
            SqlType::Numeric => self.numeric_precision_scale().map(|(precision, _)| precision),
            _ => None,
        }
    }

    pub fn numeric_radix(&self) -> Option<i32> {
        match self.ty {
            SqlType::Numeric => Some(10),
            _ => self.numeric_precision().map(|_| 2),
        }
    }

    pub fn numeric_scale(&self) -> Option<i32> {
        match self.ty {
            SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => Some(0),
            SqlType::Numeric => self.numeric_precision_scale().map(|(_, scale)| scale),
            _ => None,
        }
    }

    /// The digits after the point of the seconds.
    pub fn datetime_precision(&self) -> Option<i32> {
        match self.ty {
            SqlType::Date => Some(0),
            SqlType::Time
            | SqlType::Timetz
            | SqlType::Timestamp
            | SqlType::Timestamptz
            | SqlType::Interval => Some(self.seconds_precision().map_or(6, |digits| digits as i32)),
            _ => None,
        }
    }
}
