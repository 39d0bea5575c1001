//! The sizes and parts of a figure, and the operators that compare sizes.

use super::outlines::edges;
use super::{checked, figure, is_at_most, is_below, operators, pair, point, unary};
use crate::args::{int4, mismatch};
use datum::figure::{Line, Point, Rectangle, Segment, is_close};
use datum::{Datum, Figure};
use expr::cast::geometry::{bounds, center};
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use std::f64::consts::PI;

pub(super) fn register(r: &mut Registry) {
    unary(r, "area", "box path circle", "float8", |args, _| checked(area(figure(args, 0)?), args));
    for name in ["length", "@-@"] {
        unary(r, name, "lseg path", "float8", |args, _| checked(length(figure(args, 0)?), args));
    }
    for (name, types) in [
        ("center", "box circle"),
        ("poly_center", "polygon"),
        ("box_center", "box"),
        ("circle_center", "circle"),
        ("@@", "box lseg polygon circle"),
    ] {
        unary(r, name, types, "point", |args, _| {
            checked(Figure::Point(center(figure(args, 0)?)), args)
        });
    }
    for name in ["npoints", "#"] {
        unary(r, name, "path polygon", "int4", |args, _| {
            Ok((figure(args, 0)?.vertices().len() as i32).into())
        });
    }
    r.strict("width(box) float8", |args, _| side(args, |own| own.x));
    r.strict("height(box) float8", |args, _| side(args, |own| own.y));
    r.strict("radius(circle) float8", |args, _| Ok(radius(args)?.into()));
    r.strict("diameter(circle) float8", |args, _| checked(2.0 * radius(args)?, args));
    r.strict("slope(point, point) float8", |args, _| {
        Ok(Segment(point(args, 0)?, point(args, 1)?).slope().into())
    });
    r.strict("isclosed(path) bool", |args, _| Ok(is_closed(args)?.into()));
    r.strict("isopen(path) bool", |args, _| Ok((!is_closed(args)?).into()));
    r.strict("figure_subscript(point, int4) float8", subscript);
    r.strict("figure_subscript(line, int4) float8", subscript);
    r.strict("figure_subscript(lseg, int4) point", subscript);
    r.strict("figure_subscript(box, int4) point", subscript);
    let sized = "lseg box path circle";
    operators(r, "<", sized, "bool", |args, _| by_size(args, is_below));
    operators(r, "<=", sized, "bool", |args, _| by_size(args, is_at_most));
    operators(r, ">", sized, "bool", |args, _| by_size(args, |a, b| is_below(b, a)));
    operators(r, ">=", sized, "bool", |args, _| by_size(args, |a, b| is_at_most(b, a)));
    operators(r, "=", "box path circle", "bool", |args, _| by_size(args, is_close));
    operators(r, "<>", "circle", "bool", |args, _| {
        by_size(args, |a, b| is_below(a, b) || is_below(b, a))
    });
    operators(r, "=", "line lseg", "bool", |args, _| Ok(are_same(args)?.into()));
    operators(r, "~=", "point box polygon circle", "bool", |args, _| Ok(are_same(args)?.into()));
    operators(r, "<>", "point lseg", "bool", |args, _| Ok((!are_same(args)?).into()));
}

/// An open path has none.
fn area(figure: &Figure) -> Option<f64> {
    match figure {
        Figure::Box(Rectangle { high, low }) => Some((high.x - low.x) * (high.y - low.y)),
        Figure::Circle { radius, .. } => Some(radius * radius * PI),
        Figure::Path { is_closed: true, .. } => {
            let twice = edges(figure).fold(0.0, |sum, Segment(a, b)| sum + a.x * b.y - a.y * b.x);
            Some(f64::abs(twice) / 2.0)
        }
        _ => None,
    }
}

fn length(figure: &Figure) -> f64 {
    edges(figure).fold(0.0, |sum, edge| sum + edge.length())
}

fn side(args: &[Datum], along: fn(Point) -> f64) -> EvalResult {
    let Rectangle { high, low } = bounds(figure(args, 0)?);
    checked(along(high) - along(low), args)
}

fn radius(args: &[Datum]) -> Result<f64> {
    match figure(args, 0)? {
        Figure::Circle { radius, .. } => Ok(*radius),
        _ => mismatch(args),
    }
}

fn is_closed(args: &[Datum]) -> Result<bool> {
    Ok(matches!(figure(args, 0)?, Figure::Path { is_closed: true, .. }))
}

/// Subscripts count from zero.
fn subscript(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let at = usize::try_from(int4(args, 1)?).unwrap_or(usize::MAX);
    Ok(match figure(args, 0)? {
        Figure::Lseg(Segment(a, b)) | Figure::Box(Rectangle { high: a, low: b }) => {
            [a, b].get(at).map(|own| Figure::Point(**own)).into()
        }
        other => other.numbers().get(at).copied().into(),
    })
}

/// Segments compare by length, paths by their number of points, and the others by area.
fn by_size(args: &[Datum], holds: fn(f64, f64) -> bool) -> EvalResult {
    let size = |figure: &Figure| match figure {
        Figure::Lseg(own) => own.length(),
        Figure::Path { points, .. } => points.len() as f64,
        other => area(other).unwrap_or(f64::NAN),
    };
    let (a, b) = pair(args)?;
    Ok(holds(size(a), size(b)).into())
}

fn are_same(args: &[Datum]) -> Result<bool> {
    let are_close = |a: [Point; 2], b: [Point; 2]| a[0].is_close_to(b[0]) && a[1].is_close_to(b[1]);
    Ok(match pair(args)? {
        (Figure::Point(a), Figure::Point(b)) => a.is_close_to(*b),
        (Figure::Line(a), Figure::Line(b)) => are_same_lines(*a, *b),
        (Figure::Lseg(a), Figure::Lseg(b)) => are_close([a.0, a.1], [b.0, b.1]),
        (Figure::Box(a), Figure::Box(b)) => are_close([a.high, a.low], [b.high, b.low]),
        (Figure::Circle { center: a, radius: r }, Figure::Circle { center: b, radius: s }) => {
            a.is_close_to(*b) && (is_close(*r, *s) || (r.is_nan() && s.is_nan()))
        }
        (Figure::Polygon(a), Figure::Polygon(b)) => are_same_cycles(a, b),
        _ => return mismatch(args),
    })
}

fn are_same_lines(a: Line, b: Line) -> bool {
    let pairs = [(a.a, b.a), (a.b, b.b), (a.c, b.c)];
    if pairs.iter().any(|(a, b)| a.is_nan() || b.is_nan()) {
        return pairs.iter().all(|(a, b)| Datum::Float8(*a) == Datum::Float8(*b));
    }
    let ratio = pairs.iter().find(|(_, b)| !is_close(*b, 0.0)).map_or(1.0, |(a, b)| a / b);
    pairs.iter().all(|(a, b)| is_close(*a, ratio * b))
}

/// From any vertex, in either direction.
fn are_same_cycles(a: &[Point], b: &[Point]) -> bool {
    let count = a.len();
    let agrees = |start: usize, step: usize| {
        a.iter()
            .inspect(|_| metering::step())
            .enumerate()
            .all(|(at, own)| own.is_close_to(b[(start + at * step) % count]))
    };
    count == b.len() && (0..count).any(|start| agrees(start, 1) || agrees(start, count - 1))
}
