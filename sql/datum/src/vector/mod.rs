//! The types of the extension `vector` (pgvector): `vector`, `halfvec` and `sparsevec`.
//!
//! ```text
//! text.rs      [1,2,3] and {1:1,3:2}/5
//! binary.rs    the form on the wire and in rows; sort keys
//! distance.rs  distances, with the processor's vector instructions
//! ```

mod binary;
mod distance;
mod text;

use crate::{Result, float};
use half::f16;
use sql_error::{SqlError, sqlstate};

/// Of a dense vector, and of the elements of a sparse one that are not zero.
const ELEMENTS_MAX: usize = 16_000;
const SPARSE_DIMENSIONS_MAX: usize = 1_000_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum VectorType {
    Single,
    Half,
    Sparse,
}

/// Its elements are finite, and exact in the precision of its type.
#[derive(Debug, Clone)]
pub struct Vector {
    ty: VectorType,
    dimensions: usize,
    /// A sparse vector leaves out its zeros.
    values: Vec<f32>,
    /// Of a sparse vector's values: ascending, from zero. Empty for the others.
    positions: Vec<u32>,
}

impl VectorType {
    pub fn name(self) -> &'static str {
        match self {
            Self::Single => "vector",
            Self::Half => "halfvec",
            Self::Sparse => "sparsevec",
        }
    }

    pub fn dimensions_max(self) -> usize {
        if self == Self::Sparse { SPARSE_DIMENSIONS_MAX } else { ELEMENTS_MAX }
    }

    /// The nearest number in this type's precision, which may be infinite.
    pub fn round(self, value: f32) -> f32 {
        if self == Self::Half { f16::from_f32(value).to_f32() } else { value }
    }

    fn check_dimensions(self, dimensions: i64) -> Result<usize> {
        let (name, max) = (self.name(), self.dimensions_max());
        match usize::try_from(dimensions) {
            Ok(0) | Err(_) => Err(invalid(format!("{name} must have at least 1 dimension"))),
            Ok(count) if count > max => {
                Err(too_large(format!("{name} cannot have more than {max} dimensions")))
            }
            Ok(count) => Ok(count),
        }
    }

    fn element(self, value: f32) -> Result<f32> {
        match self.round(value) {
            rounded if rounded.is_finite() => Ok(rounded),
            _ if value.is_nan() => Err(invalid(format!("NaN not allowed in {}", self.name()))),
            _ if value.is_infinite() => {
                Err(invalid(format!("infinite value not allowed in {}", self.name())))
            }
            _ => {
                let mut text = String::new();
                float::format_f32(value, 1, &mut text);
                Err(self.out_of_range(&text))
            }
        }
    }

    fn out_of_range(self, number: &str) -> SqlError {
        SqlError::new(
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("\"{number}\" is out of range for type {}", self.name()),
        )
    }
}

impl Vector {
    /// From all of its elements, zeros included.
    ///
    /// # Errors
    /// 22000 for no elements, or one that is not finite; 22003 for one that the type cannot hold; 54000 for too many.
    pub fn new(ty: VectorType, mut values: Vec<f32>) -> Result<Self> {
        let dimensions = ty.check_dimensions(values.len() as i64)?;
        if ty == VectorType::Sparse {
            return Self::sparse(dimensions, (0..).zip(values));
        }
        // The test does not stop early, so that it is vectorized.
        if ty == VectorType::Half
            || values.iter().fold(false, |found, value| found | !value.is_finite())
        {
            values = values.into_iter().map(|value| ty.element(value)).collect::<Result<_>>()?;
        }
        Ok(Self { ty, dimensions, values, positions: Vec::new() })
    }

    fn sparse(dimensions: usize, entries: impl Iterator<Item = (i64, f32)>) -> Result<Self> {
        let mut vector =
            Self { ty: VectorType::Sparse, dimensions, values: Vec::new(), positions: Vec::new() };
        for (position, value) in entries.filter(|(_, value)| *value != 0.0) {
            let position = u32::try_from(position).ok().filter(|at| (*at as usize) < dimensions);
            let position = position.ok_or_else(|| invalid("sparsevec index out of bounds"))?;
            match vector.positions.last() {
                Some(last) if *last == position => {
                    return Err(invalid("sparsevec indices must not contain duplicates"));
                }
                Some(last) if *last > position => {
                    return Err(invalid("sparsevec indices must be in ascending order"));
                }
                _ => check_entry_count(vector.values.len() + 1)?,
            }
            vector.positions.push(position);
            vector.values.push(vector.ty.element(value)?);
        }
        Ok(vector)
    }

    pub fn ty(&self) -> VectorType {
        self.ty
    }

    pub fn dimensions(&self) -> usize {
        self.dimensions
    }

    /// Of a sparse vector, those that are not zero.
    pub fn values(&self) -> &[f32] {
        &self.values
    }

    /// Of a sparse vector's values, from zero.
    pub fn positions(&self) -> Option<&[u32]> {
        (self.ty == VectorType::Sparse).then_some(&self.positions)
    }

    pub fn size_bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(self.values.as_slice())
            + size_of_val(self.positions.as_slice())
    }

    /// Of a sparse vector.
    fn entries(&self) -> impl Iterator<Item = (u32, f32)> {
        self.positions.iter().copied().zip(self.values.iter().copied())
    }

    /// # Errors
    /// As [`new`](Self::new).
    pub fn convert(&self, to: VectorType) -> Result<Self> {
        match self.ty {
            from if from == to => Ok(self.clone()),
            VectorType::Single | VectorType::Half => Self::new(to, self.values.clone()),
            VectorType::Sparse => {
                let mut values = vec![0.0; to.check_dimensions(self.dimensions as i64)?];
                self.entries().for_each(|(position, value)| values[position as usize] = value);
                Self::new(to, values)
            }
        }
    }

    pub fn norm(&self) -> f64 {
        self.values.iter().fold(0.0, |sum, value| sum + f64::from(*value).powi(2)).sqrt()
    }

    /// With a length of one, or of zero.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn normalized(&self) -> Result<Self> {
        let norm = self.norm();
        let scaled = |value: f32| if norm > 0.0 { (f64::from(value) / norm) as f32 } else { 0.0 };
        match self.ty {
            VectorType::Sparse => Self::sparse(
                self.dimensions,
                self.entries().map(|(at, value)| (at.into(), scaled(value))),
            ),
            ty => Self::new(ty, self.values.iter().copied().map(scaled).collect()),
        }
    }

    /// # Errors
    /// 22000 if it has another number of dimensions.
    pub fn expect_dimensions(&self, expected: usize) -> Result<()> {
        match self.dimensions {
            found if found == expected => Ok(()),
            found => Err(invalid(format!("expected {expected} dimensions, not {found}"))),
        }
    }

    /// # Errors
    /// 22000 if the two have different numbers of dimensions.
    pub fn check_pair(&self, other: &Self) -> Result<()> {
        match (self.dimensions, other.dimensions) {
            (own, other) if own == other => Ok(()),
            (own, other) => {
                Err(invalid(format!("different {} dimensions {own} and {other}", self.ty.name())))
            }
        }
    }
}

fn check_entry_count(count: usize) -> Result<()> {
    if count > ELEMENTS_MAX {
        return Err(too_large(format!(
            "sparsevec cannot have more than {ELEMENTS_MAX} non-zero elements"
        )));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::DATA_EXCEPTION, message)
}

fn too_large(message: String) -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
}
