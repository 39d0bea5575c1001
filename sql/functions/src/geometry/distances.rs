//! The distance between two figures, their nearest points, and where they cross.

use super::outlines::{distance_of_edges, edges, encloses, polygons_overlap};
use super::{checked, operators, pair};
use crate::args::mismatch;
use datum::figure::{Line, Point, Rectangle};
use datum::{Datum, Figure};
use expr::cast::geometry::bounds;
use expr::registry::Registry;
use expr::{EvalContext, EvalResult, Invocation, Result};

pub(super) fn register(r: &mut Registry) {
    let pairs = "point line lseg box path polygon circle \
        point:line line:point point:lseg lseg:point point:box box:point point:path path:point \
        point:polygon polygon:point point:circle circle:point \
        line:lseg lseg:line lseg:box box:lseg polygon:circle circle:polygon";
    operators(r, "<->", pairs, "float8", |args, call| {
        let (a, b) = pair(args)?;
        let (a, b) = if a.ty() <= b.ty() { (a, b) } else { (b, a) };
        checked(distance(a, b, call.ctx)?, args)
    });
    operators(r, "##", "point:line point:lseg point:box line:lseg lseg lseg:box", "point", nearest);
    operators(r, "#", "line lseg", "point", crossing);
    operators(r, "#", "box", "box", crossing);
}

/// The type of `a` is not after that of `b`.
fn distance(a: &Figure, b: &Figure, ctx: &EvalContext<'_>) -> Result<Option<f64>> {
    let beyond =
        |distance: f64, radius: f64| if distance < radius { 0.0 } else { distance - radius };
    Ok(Some(match (a, b) {
        (Figure::Point(a), _) => from_point(*a, b),
        (Figure::Line(a), Figure::Line(b)) => between_lines(*a, *b),
        (Figure::Line(a), Figure::Lseg(b)) => b.nearest_to_line(*a).1,
        (Figure::Lseg(a), Figure::Box(b)) => b.nearest_to_segment(*a).1,
        // As in PostgreSQL, that of their centers.
        (Figure::Box(a), Figure::Box(b)) => a.center().distance(b.center()),
        (Figure::Circle { center: a, radius: r }, Figure::Circle { center: b, radius: s }) => {
            beyond(a.distance(*b), r + s)
        }
        (_, Figure::Circle { center, radius }) => beyond(from_point(*center, a), *radius),
        (Figure::Polygon(_), _) if polygons_overlap(a, b, ctx)? => 0.0,
        _ => return distance_of_edges(a, b, ctx),
    }))
}

fn from_point(point: Point, figure: &Figure) -> f64 {
    match figure {
        Figure::Point(own) => point.distance(*own),
        Figure::Line(own) => own.distance(point),
        Figure::Box(own) => own.nearest(point).1,
        Figure::Circle { center, radius } => match point.distance(*center) - radius {
            ..0.0 => 0.0,
            outside => outside,
        },
        Figure::Polygon(_) if encloses(figure, point) => 0.0,
        _ => edges(figure).map(|edge| edge.nearest(point).1).reduce(f64::min).unwrap_or(0.0),
    }
}

fn between_lines(a: Line, b: Line) -> f64 {
    if a.crossing(b).is_some() {
        return 0.0;
    }
    let ratio = match () {
        () if !a.is_horizontal() && !b.is_horizontal() => a.a / b.a,
        () if !a.is_vertical() && !b.is_vertical() => a.b / b.b,
        () => 1.0,
    };
    (a.c - ratio * b.c).abs() / Point { x: a.a, y: a.b }.norm()
}

/// The point of the second figure that is nearest to the first. Parallels have none.
fn nearest(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let found = match pair(args)? {
        (Figure::Point(a), Figure::Line(b)) => b.nearest(*a).map(|own| (own, own.distance(*a))),
        (Figure::Point(a), Figure::Lseg(b)) => Some(b.nearest(*a)),
        (Figure::Point(a), Figure::Box(b)) => Some(b.nearest(*a)),
        (Figure::Line(a), Figure::Lseg(b)) => {
            let slope = if a.is_vertical() { f64::INFINITY } else { a.a / -a.b };
            (slope != b.slope()).then(|| b.nearest_to_line(*a))
        }
        (Figure::Lseg(a), Figure::Lseg(b)) => {
            (a.slope() != b.slope()).then(|| b.nearest_to_segment(*a))
        }
        (Figure::Lseg(a), Figure::Box(b)) => Some(b.nearest_to_segment(*a)),
        _ => return mismatch(args),
    };
    checked(
        found.filter(|(_, distance)| !distance.is_nan()).map(|(own, _)| Figure::Point(own)),
        args,
    )
}

fn crossing(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let found = match pair(args)? {
        (Figure::Line(a), Figure::Line(b)) => a.crossing(*b).map(Figure::Point),
        (Figure::Lseg(a), Figure::Lseg(b)) => a.crossing(*b).map(Figure::Point),
        (a, b) => {
            let (a, b) = (bounds(a), bounds(b));
            let corners = (Rectangle::new(a.high, b.high).low, Rectangle::new(a.low, b.low).high);
            a.overlaps(b).then(|| Figure::Box(Rectangle::new(corners.0, corners.1)))
        }
    };
    checked(found, args)
}
