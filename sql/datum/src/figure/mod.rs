//! The geometric types: points, lines, segments, boxes, paths, polygons and circles in the plane.
//!
//! They have no order. Rows store their binary form, in which every number is a big-endian float8:
//!
//! | type | bytes |
//! |---|---|
//! | point; lseg; box | x, y; its two ends; its upper right and lower left corner |
//! | line | A, B and C of Ax + By + C = 0 |
//! | path; polygon | closed u8, count i32, points; count i32, points |
//! | circle | center, radius |
//!
//! <https://www.postgresql.org/docs/18/datatype-geometric.html>

mod literal;
mod plane;

pub(crate) use literal::Scanner;
pub use plane::{Line, Point, Rectangle, Segment, is_at_most, is_close};

use crate::Result;
use crate::reader::Reader;
use sql_error::{SqlError, sqlstate};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum FigureType {
    Point,
    Line,
    Lseg,
    Box,
    Path,
    Polygon,
    Circle,
}

#[derive(Debug, Clone)]
pub enum Figure {
    Point(Point),
    Line(Line),
    Lseg(Segment),
    Box(Rectangle),
    /// It has at least one point, and so does a polygon.
    Path {
        points: Vec<Point>,
        is_closed: bool,
    },
    Polygon(Vec<Point>),
    Circle {
        center: Point,
        radius: f64,
    },
}

impl FigureType {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Point => "point",
            Self::Line => "line",
            Self::Lseg => "lseg",
            Self::Box => "box",
            Self::Path => "path",
            Self::Polygon => "polygon",
            Self::Circle => "circle",
        }
    }

    /// The OIDs of the type and of its array type.
    pub(crate) fn oids(self) -> (u32, u32) {
        match self {
            Self::Point => (600, 1017),
            Self::Line => (628, 629),
            Self::Lseg => (601, 1018),
            Self::Box => (603, 1020),
            Self::Path => (602, 1019),
            Self::Polygon => (604, 1027),
            Self::Circle => (718, 719),
        }
    }

    pub(crate) fn typlen(self) -> i16 {
        match self {
            Self::Point => 16,
            Self::Line | Self::Circle => 24,
            Self::Lseg | Self::Box => 32,
            Self::Path | Self::Polygon => -1,
        }
    }
}

impl Figure {
    /// `&&` of two boxes or two circles; `None` for other figures.
    pub fn overlaps(&self, other: &Self) -> Option<bool> {
        match (self, other) {
            (Self::Box(a), Self::Box(b)) => Some(a.overlaps(*b)),
            (Self::Circle { center: a, radius: r }, Self::Circle { center: b, radius: s }) => {
                Some(is_at_most(a.distance(*b), r + s))
            }
            _ => None,
        }
    }

    pub fn ty(&self) -> FigureType {
        match self {
            Self::Point(_) => FigureType::Point,
            Self::Line(_) => FigureType::Line,
            Self::Lseg(_) => FigureType::Lseg,
            Self::Box(_) => FigureType::Box,
            Self::Path { .. } => FigureType::Path,
            Self::Polygon(_) => FigureType::Polygon,
            Self::Circle { .. } => FigureType::Circle,
        }
    }

    /// Those of a path or a polygon.
    pub fn vertices(&self) -> &[Point] {
        match self {
            Self::Path { points, .. } | Self::Polygon(points) => points,
            _ => &[],
        }
    }

    /// In the order of the binary form.
    pub fn numbers(&self) -> Vec<f64> {
        metering::reserve(size_of_val(self.vertices()));
        let of = |points: &[Point]| points.iter().flat_map(|own| [own.x, own.y]).collect();
        match self {
            Self::Point(point) => of(&[*point]),
            Self::Line(line) => vec![line.a, line.b, line.c],
            Self::Lseg(segment) => of(&[segment.0, segment.1]),
            Self::Box(own) => of(&[own.high, own.low]),
            Self::Path { points, .. } | Self::Polygon(points) => of(points),
            Self::Circle { center, radius } => vec![center.x, center.y, *radius],
        }
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if let Self::Path { is_closed, .. } = self {
            out.push(u8::from(*is_closed));
        }
        if !self.vertices().is_empty() {
            out.extend((self.vertices().len() as i32).to_be_bytes());
        }
        out.extend(self.numbers().into_iter().flat_map(f64::to_be_bytes));
        out
    }

    pub(crate) fn read(ty: FigureType, r: &mut Reader<'_>) -> Result<Self> {
        let invalid = |what: &str| {
            let message = format!("invalid {what} in external \"{}\" value", ty.name());
            SqlError::new(sqlstate::INVALID_BINARY_REPRESENTATION, message)
        };
        let point = |r: &mut Reader<'_>| Ok(Point { x: r.f64()?, y: r.f64()? });
        let points = |r: &mut Reader<'_>| match r.count()? {
            0 => Err(invalid("number of points")),
            count => (0..count).map(|_| point(r)).collect::<Result<Vec<_>>>(),
        };
        Ok(match ty {
            FigureType::Point => Self::Point(point(r)?),
            FigureType::Line => match (Line { a: r.f64()?, b: r.f64()?, c: r.f64()? }) {
                line if line.is_degenerate() => return Err(invalid("line specification")),
                line => Self::Line(line),
            },
            FigureType::Lseg => Self::Lseg(Segment(point(r)?, point(r)?)),
            FigureType::Box => Self::Box(Rectangle::new(point(r)?, point(r)?)),
            FigureType::Path => Self::Path { is_closed: r.array()? != [0], points: points(r)? },
            FigureType::Polygon => Self::Polygon(points(r)?),
            FigureType::Circle => match (point(r)?, r.f64()?) {
                (_, radius) if radius < 0.0 => return Err(invalid("radius")),
                (center, radius) => Self::Circle { center, radius },
            },
        })
    }
}
