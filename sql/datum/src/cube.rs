//! The type of the extension `cube`: a point or a box of up to 100 dimensions.
//!
//! Rows store its binary form: the number of dimensions as u32, with the highest bit set for a point, and then the coordinates of one
//! corner or of both as float8, all big-endian. <https://www.postgresql.org/docs/18/cube.html>

use crate::figure::Scanner;
use crate::reader::Reader;
use crate::{Result, TypeContext, float};
use sql_error::{SqlError, sqlstate};

const POINT_BIT: u32 = 1 << 31;

#[derive(Debug, Clone)]
pub struct Cube {
    /// For each dimension, the coordinates of the two corners in the order in which they were given.
    extents: Vec<(f64, f64)>,
}

impl Cube {
    pub const DIMENSIONS_MAX: usize = 100;
    /// Of the sphere on which the values of `earth` lie, in meters.
    pub const EARTH_RADIUS: f64 = 6_378_168.0;

    /// # Errors
    /// 54000 for too many dimensions.
    pub fn new(extents: Vec<(f64, f64)>) -> Result<Self> {
        if extents.len() > Self::DIMENSIONS_MAX {
            let message =
                format!("A cube cannot have more than {} dimensions.", Self::DIMENSIONS_MAX);
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Self { extents })
    }

    pub fn extents(&self) -> &[(f64, f64)] {
        &self.extents
    }

    /// The lower and the upper coordinate in a dimension, from zero. Both are zero in one that it lacks.
    pub fn bounds(&self, dimension: usize) -> (f64, f64) {
        self.extents
            .get(dimension)
            .map_or((0.0, 0.0), |&(a, b)| if b < a { (b, a) } else { (a, b) })
    }

    pub fn is_point(&self) -> bool {
        self.extents.iter().all(|(a, b)| a == b || (a.is_nan() && b.is_nan()))
    }

    /// # Errors
    /// 23514 unless it is a value of `earth`.
    pub fn check_on_earth(&self) -> Result<()> {
        let radius = self.extents.iter().map(|(own, _)| own * own).sum::<f64>().sqrt();
        let broken = match () {
            () if self.extents.len() > 3 => "not_3d",
            () if !self.is_point() => "not_point",
            () if (radius / Self::EARTH_RADIUS - 1.0).abs() < 1e-6 => return Ok(()),
            () => "on_surface",
        };
        let message = format!("value for domain earth violates check constraint \"{broken}\"");
        Err(SqlError::new(sqlstate::CHECK_VIOLATION, message))
    }

    /// An equal cube that is the same for all equal ones.
    pub(crate) fn normalized(&self) -> Self {
        let plain = |own: f64| if own.is_nan() { f64::NAN } else { own + 0.0 };
        let bounds = (0..self.extents.len()).map(|at| self.bounds(at));
        Self { extents: bounds.map(|(low, high)| (plain(low), plain(high))).collect() }
    }

    /// Orders by the lower corner, the upper corner, and the number of dimensions. A missing coordinate counts as zero, so only those
    /// that are not zero are written, each after its sign and its dimension.
    pub(crate) fn sort_key(&self) -> Vec<u8> {
        let (lower, upper): (Vec<f64>, Vec<f64>) = self.normalized().extents.into_iter().unzip();
        let mut key = Vec::new();
        for corner in [lower, upper] {
            for (dimension, value) in (0u8..).zip(corner).filter(|(_, value)| *value != 0.0) {
                let (head, bits) = match value < 0.0 {
                    true => ([0, dimension], !value.to_bits()),
                    false => ([2, !dimension], value.to_bits()),
                };
                key.extend(head.into_iter().chain(bits.to_be_bytes()));
            }
            key.push(1);
        }
        key.push(self.extents.len() as u8);
        key
    }

    pub(crate) fn parse(input: &str) -> Result<Self> {
        let invalid = || SqlError::invalid_syntax("cube", input);
        let mut scanner = Scanner::new("cube", input);
        let has_brackets = scanner.accept('[');
        let (first, is_enclosed) = corner(&mut scanner)?;
        let second = match has_brackets || is_enclosed {
            true if scanner.accept(',') => Some(corner(&mut scanner)?),
            _ => None,
        };
        if has_brackets {
            second.as_ref().filter(|_| is_enclosed).ok_or_else(invalid)?;
            scanner.expect(']')?;
        }
        scanner.end()?;
        let second = match &second {
            Some((second, true)) if second.len() == first.len() => second,
            Some(_) => return Err(invalid()),
            None => &first,
        };
        let extents = first.iter().copied().zip(second.iter().copied());
        Self::new(extents.collect()).map_err(|error| invalid().with_detail(error.message.clone()))
    }

    pub(crate) fn format(&self, ctx: &TypeContext, out: &mut String) {
        for (at, corner) in self.corners().into_iter().enumerate() {
            out.push_str(if at == 0 { "(" } else { ",(" });
            for (at, value) in corner.into_iter().enumerate() {
                out.extend((at > 0).then_some(", "));
                float::format_f64(value, ctx.extra_float_digits, out);
            }
            out.push(')');
        }
    }

    /// One for a point, and otherwise two.
    fn corners(&self) -> Vec<Vec<f64>> {
        let (first, second) = self.extents.iter().copied().unzip();
        if self.is_point() { vec![first] } else { vec![first, second] }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let mark = if self.is_point() { POINT_BIT } else { 0 };
        out.extend((self.extents.len() as u32 | mark).to_be_bytes());
        out.extend(self.corners().into_iter().flatten().flat_map(f64::to_be_bytes));
    }

    pub(crate) fn read(r: &mut Reader<'_>) -> Result<Self> {
        let header = u32::from_be_bytes(r.array()?);
        let mut corner = || (0..header & !POINT_BIT).map(|_| r.f64()).collect::<Result<Vec<_>>>();
        let first = corner()?;
        let second = if header & POINT_BIT == 0 { corner()? } else { first.clone() };
        Self::new(first.into_iter().zip(second).collect())
    }
}

/// Its coordinates, and whether they are in parentheses.
fn corner(scanner: &mut Scanner<'_>) -> Result<(Vec<f64>, bool)> {
    let is_enclosed = scanner.accept('(');
    if is_enclosed && scanner.accept(')') {
        return Ok((Vec::new(), true));
    }
    let mut coordinates = vec![scanner.number()?];
    while scanner.accept(',') {
        coordinates.push(scanner.number()?);
    }
    if is_enclosed {
        scanner.expect(')')?;
    }
    Ok((coordinates, is_enclosed))
}
