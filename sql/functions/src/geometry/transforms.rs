//! Figures plus, minus, times and divided by a point, which counts as a complex number.

use super::{checked, figure, operators, point};
use crate::args::mismatch;
use datum::figure::{Point, Rectangle};
use datum::{Datum, Figure};
use expr::EvalResult;
use expr::registry::Registry;
use sql_error::SqlError;

const PAIRS: &str = "point box:point path:point circle:point";

pub(super) fn register(r: &mut Registry) {
    operators(r, "+", PAIRS, "left", |args, _| {
        let by = point(args, 1)?;
        mapped(args, |own| Point { x: own.x + by.x, y: own.y + by.y }, |radius| radius)
    });
    operators(r, "-", PAIRS, "left", |args, _| {
        let by = point(args, 1)?;
        mapped(args, |own| Point { x: own.x - by.x, y: own.y - by.y }, |radius| radius)
    });
    operators(r, "*", PAIRS, "left", |args, _| {
        let by = point(args, 1)?;
        let times =
            |own: Point| Point { x: own.x * by.x - own.y * by.y, y: own.x * by.y + own.y * by.x };
        mapped(args, times, |radius| radius * by.norm())
    });
    operators(r, "/", PAIRS, "left", |args, _| {
        let by = point(args, 1)?;
        let square = by.x * by.x + by.y * by.y;
        if square == 0.0 {
            return Err(SqlError::division_by_zero());
        }
        let divided = |own: Point| Point {
            x: (own.x * by.x + own.y * by.y) / square,
            y: (own.y * by.x - own.x * by.y) / square,
        };
        mapped(args, divided, |radius| radius / by.norm())
    });
}

fn mapped(
    args: &[Datum],
    moved: impl Fn(Point) -> Point,
    scaled: impl Fn(f64) -> f64,
) -> EvalResult {
    let result = match figure(args, 0)? {
        Figure::Point(own) => Figure::Point(moved(*own)),
        Figure::Box(own) => Figure::Box(Rectangle::new(moved(own.high), moved(own.low))),
        Figure::Path { points, is_closed } => Figure::Path {
            points: points.iter().copied().map(moved).collect(),
            is_closed: *is_closed,
        },
        Figure::Circle { center, radius } => {
            Figure::Circle { center: moved(*center), radius: scaled(*radius) }
        }
        Figure::Line(_) | Figure::Lseg(_) | Figure::Polygon(_) => return mismatch(args),
    };
    checked(result, args)
}
