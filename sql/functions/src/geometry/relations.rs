//! Where two figures are to each other: beside, within, overlapping, parallel.

use super::outlines::{edges, edges_cross, encloses, polygon_contains, polygons_overlap};
use super::{figure, is_at_most, operators, pair, point, unary};
use crate::args::mismatch;
use datum::figure::{Segment, is_close};
use datum::{Datum, Figure};
use expr::cast::geometry::bounds;
use expr::registry::Registry;
use expr::{EvalContext, EvalResult, Invocation, Kernel, Result};

/// Compares one coordinate of the bounds of the left figure with one of the right. Polygons have no tolerance.
macro_rules! position {
    ($left:ident.$corner:ident.$axis:ident $relation:tt $right:ident.$other:ident) => {
        |args, _| {
            let (a, b) = pair(args)?;
            let ($left, $right) = (bounds(a), bounds(b));
            let (own, other) = ($left.$corner.$axis, $right.$other.$axis);
            let are_equal = own == other || (is_close(own, other) && a.vertices().is_empty());
            Ok((if are_equal { 0.0 } else { own - other } $relation 0.0).into())
        }
    };
}

pub(super) fn register(r: &mut Registry) {
    let (all, extended) = ("point box polygon circle", "box polygon circle");
    let positions: [(&str, &str, Kernel); 12] = [
        ("<<", all, position!(a.high.x < b.low)),
        (">>", all, position!(a.low.x > b.high)),
        ("<<|", all, position!(a.high.y < b.low)),
        ("|>>", all, position!(a.low.y > b.high)),
        ("&<", extended, position!(a.high.x <= b.high)),
        ("&>", extended, position!(a.low.x >= b.low)),
        ("&<|", extended, position!(a.high.y <= b.high)),
        ("|&>", extended, position!(a.low.y >= b.low)),
        ("<^", "point", position!(a.high.y < b.low)),
        (">^", "point", position!(a.low.y > b.high)),
        ("<^", "box", position!(a.high.y <= b.low)),
        (">^", "box", position!(a.low.y >= b.high)),
    ];
    positions
        .into_iter()
        .for_each(|(symbol, types, kernel)| operators(r, symbol, types, "bool", kernel));
    operators(r, "&&", extended, "bool", meet);
    operators(r, "?#", "box lseg line path lseg:box lseg:line line:box", "bool", meet);
    let wholes = "box polygon circle box:point polygon:point circle:point";
    operators(r, "@>", wholes, "bool", |args, call| {
        Ok(contains(figure(args, 0)?, figure(args, 1)?, call.ctx)?.into())
    });
    // Unlike `<@`, it is false for every open path.
    operators(r, "@>", "path:point", "bool", |args, _| {
        let path = figure(args, 0)?;
        Ok((matches!(path, Figure::Path { is_closed: true, .. })
            && encloses(path, point(args, 1)?))
        .into())
    });
    let parts = "box polygon circle point:line point:lseg point:box point:path point:polygon point:circle \
        lseg:line lseg:box";
    operators(r, "<@", parts, "bool", |args, call| {
        Ok(contains(figure(args, 1)?, figure(args, 0)?, call.ctx)?.into())
    });
    register_directions(r);
}

fn register_directions(r: &mut Registry) {
    let tests: [(&str, &str, Kernel); 2] = [
        ("?-", "ishorizontal", |args, _| Ok(axes(args)?[0].into())),
        ("?|", "isvertical", |args, _| Ok(axes(args)?[1].into())),
    ];
    for (symbol, name, kernel) in tests {
        unary(r, symbol, "line lseg", "bool", kernel);
        unary(r, name, "line lseg", "bool", kernel);
        operators(r, symbol, "point", "bool", kernel);
        r.strict(format!("{name}(point, point) bool").leak(), kernel);
    }
    let tests: [(&str, &str, Kernel); 2] =
        [("?||", "isparallel", are_parallel), ("?-|", "isperp", are_perpendicular)];
    for (symbol, name, kernel) in tests {
        operators(r, symbol, "line lseg", "bool", kernel);
        r.strict(format!("{name}(line, line) bool").leak(), kernel);
        r.strict(format!("{name}(lseg, lseg) bool").leak(), kernel);
    }
}

fn meet(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let (a, b) = pair(args)?;
    let are_near = || bounds(a).overlaps(bounds(b));
    Ok(Datum::Bool(match (a, b) {
        (Figure::Line(a), Figure::Line(b)) => a.crossing(*b).is_some(),
        (Figure::Line(a), Figure::Box(b)) => {
            b.sides().iter().any(|side| side.crossing_of_line(*a).is_some())
        }
        (Figure::Lseg(a), Figure::Line(b)) => a.crossing_of_line(*b).is_some(),
        (Figure::Lseg(a), Figure::Lseg(b)) => a.crossing(*b).is_some(),
        (Figure::Lseg(a), Figure::Box(b)) => b.meets(*a),
        _ if let Some(overlaps) = a.overlaps(b) => overlaps,
        (Figure::Path { .. }, _) => are_near() && edges_cross(a, b, call.ctx)?,
        (Figure::Polygon(_), _) => are_near() && polygons_overlap(a, b, call.ctx)?,
        _ => are_near(),
    }))
}

fn contains(whole: &Figure, part: &Figure, ctx: &EvalContext<'_>) -> Result<bool> {
    let covers = || {
        let (a, b) = (bounds(whole), bounds(part));
        let pairs =
            [(a.low.x, b.low.x), (a.low.y, b.low.y), (b.high.x, a.high.x), (b.high.y, a.high.y)];
        pairs.into_iter().all(|(lower, upper)| is_at_most(lower, upper))
    };
    Ok(match (whole, part) {
        (_, Figure::Lseg(Segment(a, b))) => {
            contains(whole, &Figure::Point(*a), ctx)? && contains(whole, &Figure::Point(*b), ctx)?
        }
        (Figure::Line(own), Figure::Point(point)) => own.contains(*point),
        (Figure::Box(own), Figure::Point(point)) => own.contains(*point),
        (Figure::Circle { center, radius }, Figure::Point(point)) => {
            center.distance(*point) <= *radius
        }
        (Figure::Lseg(_) | Figure::Path { is_closed: false, .. }, Figure::Point(point)) => {
            edges(whole).any(|edge| edge.contains(*point))
        }
        (_, Figure::Point(point)) => encloses(whole, *point),
        (Figure::Circle { center: a, radius: r }, Figure::Circle { center: b, radius: s }) => {
            is_at_most(a.distance(*b), r - s)
        }
        (Figure::Polygon(_), _) => covers() && polygon_contains(whole, part, ctx)?,
        _ => covers(),
    })
}

/// Whether a line, a segment or the way between two points is horizontal, and whether it is vertical.
fn axes(args: &[Datum]) -> Result<[bool; 2]> {
    let segment = match figure(args, 0)? {
        Figure::Line(own) => return Ok([own.is_horizontal(), own.is_vertical()]),
        Figure::Lseg(own) => *own,
        _ => Segment(point(args, 0)?, point(args, 1)?),
    };
    Ok([segment.is_horizontal(), segment.is_vertical()])
}

fn are_parallel(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    match pair(args)? {
        (Figure::Line(a), Figure::Line(b)) => Ok(a.crossing(*b).is_none().into()),
        (Figure::Lseg(a), Figure::Lseg(b)) => Ok(is_close(a.slope(), b.slope()).into()),
        _ => mismatch(args),
    }
}

fn are_perpendicular(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    Ok(Datum::Bool(match pair(args)? {
        (Figure::Line(a), Figure::Line(b)) if a.is_horizontal() => b.is_vertical(),
        (Figure::Line(a), Figure::Line(b)) if b.is_horizontal() => a.is_vertical(),
        (Figure::Line(a), Figure::Line(b)) => {
            !a.is_vertical() && !b.is_vertical() && is_close(a.a * b.a / (a.b * b.b), -1.0)
        }
        (Figure::Lseg(a), Figure::Lseg(b)) => is_close(a.slope(), b.cross_slope()),
        _ => return mismatch(args),
    }))
}
