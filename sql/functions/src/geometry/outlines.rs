//! The edges of paths and polygons, and what they enclose.

use datum::Figure;
use datum::figure::{Point, Segment};
use expr::work::STEP;
use expr::{EvalContext, Result};

/// The closing edge comes first. A segment is its own edge.
pub(super) fn edges(figure: &Figure) -> impl Iterator<Item = Segment> {
    let points = figure.vertices();
    let first = match figure {
        Figure::Lseg(own) => Some(*own),
        Figure::Path { is_closed: false, .. } => None,
        _ => points.last().zip(points.first()).map(|(last, first)| Segment(*last, *first)),
    };
    first.into_iter().chain(points.windows(2).map(|pair| Segment(pair[0], pair[1])))
}

/// Whether the point is on the outline of a closed figure, or the outline winds around it.
pub(super) fn encloses(figure: &Figure, point: Point) -> bool {
    let turn = |Segment(a, b): Segment| {
        let side = (b.x - a.x) * (point.y - a.y) - (point.x - a.x) * (b.y - a.y);
        i64::from(a.y <= point.y && point.y < b.y && side > 0.0)
            - i64::from(b.y <= point.y && point.y < a.y && side < 0.0)
    };
    edges(figure).map(turn).sum::<i64>() != 0 || edges(figure).any(|edge| is_on(edge, point))
}

/// Stricter than [`Segment::contains`], which lets a point be further off the longer the segment is.
fn is_on(edge: Segment, point: Point) -> bool {
    edge.contains(point) && datum::figure::is_close(edge.nearest(point).1, 0.0)
}

pub(super) fn edges_cross(a: &Figure, b: &Figure, ctx: &EvalContext<'_>) -> Result<bool> {
    for own in edges(a) {
        ctx.charge(b.vertices().len() * STEP)?;
        if edges(b).any(|other| own.crossing(other).is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `None` if one of them has no edge.
pub(super) fn distance_of_edges(
    a: &Figure,
    b: &Figure,
    ctx: &EvalContext<'_>,
) -> Result<Option<f64>> {
    let mut distances = Vec::new();
    for own in edges(a) {
        ctx.charge(b.vertices().len() * STEP)?;
        distances.extend(edges(b).map(|other| own.nearest_to_segment(other).1).reduce(f64::min));
    }
    Ok(distances.into_iter().reduce(f64::min))
}

pub(super) fn polygons_overlap(a: &Figure, b: &Figure, ctx: &EvalContext<'_>) -> Result<bool> {
    let has_first =
        |outer, inner: &Figure| inner.vertices().iter().take(1).any(|own| encloses(outer, *own));
    Ok(has_first(a, b) || has_first(b, a) || edges_cross(a, b, ctx)?)
}

/// The outline of `outer` cuts each edge of `inner` into pieces, which are wholly inside or wholly outside.
pub(super) fn polygon_contains(
    outer: &Figure,
    inner: &Figure,
    ctx: &EvalContext<'_>,
) -> Result<bool> {
    for edge in edges(inner) {
        let crossings = edges(outer).filter_map(|own| edge.crossing(own));
        let touched = outer.vertices().iter().copied().filter(|own| is_on(edge, *own));
        let mut cuts = Vec::from_iter(crossings.chain(touched).chain([edge.0, edge.1]));
        cuts.sort_by(|a, b| a.distance(edge.0).total_cmp(&b.distance(edge.0)));
        let middles = cuts.windows(2).map(|piece| Segment(piece[0], piece[1]).middle());
        for point in middles.chain([edge.0]) {
            ctx.charge(outer.vertices().len() * STEP)?;
            if !encloses(outer, point) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
