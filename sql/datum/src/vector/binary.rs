//! The binary form of vectors, which rows store too. All numbers are big-endian.
//!
//! ```text
//! vector, halfvec   dimensions (i16), zero (i16), the elements (f32 or f16)
//! sparsevec         dimensions, count, zero (i32 each), the positions from zero (i32), the values (f32)
//! ```

use super::{Vector, VectorType, check_entry_count, invalid};
use crate::Result;
use crate::reader::Reader;
use half::f16;

impl Vector {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        if self.ty == VectorType::Sparse {
            let header = [self.dimensions as u32, self.values.len() as u32, 0];
            out.extend(
                header.iter().chain(&self.positions).flat_map(|number| number.to_be_bytes()),
            );
        } else {
            out.extend([self.dimensions as u16, 0].map(u16::to_be_bytes).as_flattened());
        }
        match self.ty {
            VectorType::Half => {
                out.extend(self.values.iter().flat_map(|value| f16::from_f32(*value).to_be_bytes()))
            }
            VectorType::Single | VectorType::Sparse => {
                out.extend(self.values.iter().flat_map(|value| value.to_be_bytes()))
            }
        }
    }

    pub(crate) fn read(ty: VectorType, reader: &mut Reader<'_>) -> Result<Self> {
        if ty == VectorType::Sparse {
            return Self::read_sparse(reader);
        }
        let dimensions = ty.check_dimensions(i16::from_be_bytes(reader.array()?).into())?;
        check_unused(i16::from_be_bytes(reader.array()?).into())?;
        let values = match ty {
            VectorType::Half => {
                numbers(reader, dimensions, |bytes| f16::from_be_bytes(bytes).to_f32())?
            }
            _ => numbers(reader, dimensions, f32::from_be_bytes)?,
        };
        Self::new(ty, values)
    }

    fn read_sparse(reader: &mut Reader<'_>) -> Result<Self> {
        let [dimensions, count, unused] =
            [reader.array()?, reader.array()?, reader.array()?].map(i32::from_be_bytes);
        let dimensions = VectorType::Sparse.check_dimensions(dimensions.into())?;
        let count = usize::try_from(count)
            .map_err(|_| invalid("sparsevec cannot have negative number of elements"))?;
        check_entry_count(count)?;
        check_unused(unused)?;
        let (positions, values) = (
            numbers(reader, count, i32::from_be_bytes)?,
            numbers(reader, count, f32::from_be_bytes)?,
        );
        if values.contains(&0.0) {
            return Err(invalid("binary representation of sparsevec cannot contain zero values"));
        }
        Self::sparse(dimensions, positions.into_iter().map(i64::from).zip(values))
    }

    /// Orders element by element, and then by the number of dimensions.
    pub(crate) fn sort_key(&self) -> Vec<u8> {
        let ordered =
            |value: f32| if value < 0.0 { !value.to_bits() } else { value.to_bits() | 1 << 31 };
        if self.ty != VectorType::Sparse {
            return self.values.iter().flat_map(|value| ordered(*value).to_be_bytes()).collect();
        }
        // The earlier a negative element comes, the lower the vector, and the reverse for a positive one. The end is lowest of all.
        let entries = self
            .entries()
            .flat_map(|(at, value)| [if value < 0.0 { at } else { !at }, ordered(value)]);
        entries.chain([self.dimensions as u32]).flat_map(u32::to_be_bytes).collect()
    }

    /// Equal vectors have the same bytes after this.
    pub(crate) fn without_negative_zeros(&self) -> Self {
        Self {
            values: self.values.iter().map(|value| value + 0.0).collect(),
            positions: self.positions.clone(),
            ..*self
        }
    }
}

fn numbers<T, const N: usize>(
    reader: &mut Reader<'_>,
    count: usize,
    decode: impl Fn([u8; N]) -> T,
) -> Result<Vec<T>> {
    Ok(reader.take(count * N)?.as_chunks().0.iter().copied().map(decode).collect())
}

fn check_unused(field: i32) -> Result<()> {
    if field == 0 { Ok(()) } else { Err(invalid(format!("expected unused to be 0, not {field}"))) }
}
