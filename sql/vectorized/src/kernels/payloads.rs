//! Byte strings in Arrow arrays.

use arrow::array::{Array, AsArray, BinaryViewArray};
use arrow::datatypes::DataType;

/// An array whose values are the bytes that a row stores.
#[derive(Clone, Copy)]
pub enum Payloads<'a> {
    Variable {
        ends: &'a [i32],
        bytes: &'a [u8],
    },
    Fixed {
        length: usize,
        bytes: &'a [u8],
    },
    Views(&'a BinaryViewArray),
    /// Every row has this value.
    Constant(&'a [u8]),
}

impl<'a> Payloads<'a> {
    pub fn of(array: &'a dyn Array) -> Option<Self> {
        Some(match array.data_type() {
            DataType::Utf8 => {
                let own = array.as_string::<i32>();
                Self::Variable { ends: own.value_offsets(), bytes: own.value_data() }
            }
            DataType::Binary => {
                let own = array.as_binary::<i32>();
                Self::Variable { ends: own.value_offsets(), bytes: own.value_data() }
            }
            DataType::FixedSizeBinary(length) => Self::Fixed {
                length: *length as usize,
                bytes: array.as_fixed_size_binary().value_data(),
            },
            DataType::BinaryView => Self::Views(array.as_binary_view()),
            _ => return None,
        })
    }

    #[inline(always)]
    pub fn get(self, row: usize) -> &'a [u8] {
        match self {
            Self::Variable { ends, bytes } => &bytes[ends[row] as usize..ends[row + 1] as usize],
            Self::Fixed { length, bytes } => &bytes[row * length..][..length],
            Self::Views(array) => array.value(row),
            Self::Constant(bytes) => bytes,
        }
    }
}
