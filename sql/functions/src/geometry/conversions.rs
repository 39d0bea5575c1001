//! Constructors of figures, and their casts as functions.

use super::{checked, figure, operators, point, unary};
use crate::args::{float8, int4, mismatch};
use datum::figure::{Point, Rectangle, Segment};
use datum::{Datum, Figure, FigureType, SqlType};
use expr::cast::geometry::{bounds, convert, inscribed};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use sql_error::SqlError;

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
        Segment(a, b) if a.is_close_to(b) => Err(SqlError::invalid_parameter(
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
        ..0.0 => Err(SqlError::invalid_parameter("the radius of a circle cannot be negative")),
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

fn segment(args: &[Datum]) -> Result<Segment> {
    Ok(Segment(point(args, 0)?, point(args, 1)?))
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
