//! Constructors of figures, and the casts between them.

use super::measures::{bounds, center};
use super::{checked, figure, operators, point, unary};
use crate::args::{float8, int4, mismatch};
use crate::error::{EvalResult, ExprError, Result, check_bytes};
use crate::registry::{Invocation, Registry};
use datum::figure::{Point, Rectangle, Segment, is_close};
use datum::{Datum, Figure, FigureType, SqlType};
use metering::Metered;
use std::f64::consts::{PI, SQRT_2};

/// Of the polygon that a circle is cast to.
const CIRCLE_VERTICES: i32 = 12;

pub(super) fn register(r: &mut Registry) {
    for (name, sources) in [
        ("point", "lseg box polygon circle"),
        ("lseg", "box"),
        ("box", "point polygon circle"),
        ("path", "polygon"),
        ("polygon", "box path circle"),
        ("circle", "box polygon"),
    ] {
        unary(r, name, sources, name, |args, call| match call.result_type() {
            SqlType::Figure(to) => checked(convert(figure(args, 0)?, *to)?, args),
            _ => mismatch(args),
        });
    }
    r.strict("diagonal(box) lseg", |args, _| {
        Ok(convert(figure(args, 0)?, FigureType::Lseg)?.into())
    });
    r.strict("point(float8, float8) point", |args, _| {
        Ok(Figure::Point(Point { x: float8(args, 0)?, y: float8(args, 1)? }).into())
    });
    r.strict("lseg(point, point) lseg", |args, _| Ok(Figure::Lseg(segment(args)?).into()));
    r.strict("line(point, point) line", |args, _| match segment(args)? {
        Segment(a, b) if a.is_close_to(b) => Err(ExprError::invalid_parameter(
            "invalid line specification: must be two distinct points",
        )),
        segment => checked(Figure::Line(segment.line()), args),
    });
    r.strict("box(point, point) box", |args, _| {
        Ok(Figure::Box(Rectangle::new(point(args, 0)?, point(args, 1)?)).into())
    });
    r.strict("bound_box(box, box) box", |args, _| {
        Ok(Figure::Box(bounds(figure(args, 0)?).union(bounds(figure(args, 1)?))).into())
    });
    r.strict("circle(point, float8) circle", |args, _| match float8(args, 1)? {
        // A stored circle is checked when it is read.
        ..0.0 => Err(ExprError::invalid_parameter("the radius of a circle cannot be negative")),
        radius => Ok(Figure::Circle { center: point(args, 0)?, radius }.into()),
    });
    r.strict("polygon(int4, circle) polygon", |args, _| match figure(args, 1)? {
        Figure::Circle { center, radius } => {
            checked(inscribed(*center, *radius, int4(args, 0)?)?, args)
        }
        _ => mismatch(args),
    });
    r.strict("pclose(path) path", |args, _| with_closed(args, true));
    r.strict("popen(path) path", |args, _| with_closed(args, false));
    operators(r, "+", "path", "path", joined);
}

pub(crate) fn convert(from: &Figure, to: FigureType) -> Result<Figure> {
    let (frame, middle) = (bounds(from), center(from));
    Ok(match (from, to) {
        (_, FigureType::Point) => Figure::Point(middle),
        (_, FigureType::Lseg) => Figure::Lseg(Segment(frame.high, frame.low)),
        (Figure::Circle { radius, .. }, FigureType::Box) => {
            let corner = |by: f64| Point { x: middle.x + by, y: middle.y + by };
            Figure::Box(Rectangle::new(corner(radius / SQRT_2), corner(-radius / SQRT_2)))
        }
        (_, FigureType::Box) => Figure::Box(frame),
        (_, FigureType::Path) => Figure::Path { points: from.vertices().to_vec(), is_closed: true },
        (Figure::Path { is_closed: false, .. }, FigureType::Polygon) => {
            return Err(ExprError::invalid_parameter("open path cannot be converted to polygon"));
        }
        (Figure::Path { points, .. }, FigureType::Polygon) => Figure::Polygon(points.clone()),
        (Figure::Circle { radius, .. }, FigureType::Polygon) => {
            inscribed(middle, *radius, CIRCLE_VERTICES)?
        }
        (_, FigureType::Polygon) => Figure::Polygon(frame.corners().to_vec()),
        (Figure::Polygon(points), FigureType::Circle) => {
            let sum: f64 = points.iter().map(|own| own.distance(middle)).sum();
            Figure::Circle { center: middle, radius: sum / points.len() as f64 }
        }
        (_, FigureType::Circle) => {
            Figure::Circle { center: middle, radius: middle.distance(frame.high) }
        }
        (_, FigureType::Line) => return Err(ExprError::internal("no figure is cast to a line")),
    })
}

fn segment(args: &[Datum]) -> Result<Segment> {
    Ok(Segment(point(args, 0)?, point(args, 1)?))
}

/// A regular polygon, clockwise from the leftmost point of the circle.
fn inscribed(center: Point, radius: f64, count: i32) -> Result<Figure> {
    if is_close(radius, 0.0) {
        return Err(ExprError::unsupported_text(
            "cannot convert circle with radius zero to polygon",
        ));
    }
    if count < 2 {
        return Err(ExprError::invalid_parameter("must request at least 2 points"));
    }
    check_bytes(count as usize * size_of::<Point>())?;
    let vertex = |at: i32| {
        let angle = 2.0 * PI / f64::from(count) * f64::from(at);
        Point { x: center.x - radius * angle.cos(), y: center.y + radius * angle.sin() }
    };
    Ok(Figure::Polygon((0..count).map(vertex).metered().collect()))
}

fn with_closed(args: &[Datum], is_closed: bool) -> EvalResult {
    Ok(Figure::Path { points: figure(args, 0)?.vertices().to_vec(), is_closed }.into())
}

/// NULL unless both paths are open.
fn joined(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let (
        Figure::Path { points: a, is_closed: false },
        Figure::Path { points: b, is_closed: false },
    ) = super::pair(args)?
    else {
        return Ok(Datum::Null);
    };
    check_bytes((a.len() + b.len()) * size_of::<Point>())?;
    Ok(Figure::Path { points: [&a[..], b].concat(), is_closed: false }.into())
}
