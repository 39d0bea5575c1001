//! Casts between the geometric types.

use crate::error::Result;
use crate::limits::check_bytes;
use datum::figure::{Point, Rectangle, Segment, is_close};
use datum::{Figure, FigureType};
use metering::Metered;
use sql_error::SqlError;
use std::f64::consts::{PI, SQRT_2};

/// Of the polygon that a circle is cast to.
const CIRCLE_VERTICES: i32 = 12;

pub fn convert(from: &Figure, to: FigureType) -> Result<Figure> {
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
            return Err(SqlError::invalid_parameter("open path cannot be converted to polygon"));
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
        (_, FigureType::Line) => return Err(SqlError::internal("no figure is cast to a line")),
    })
}

/// A regular polygon, clockwise from the leftmost point of the circle.
pub fn inscribed(center: Point, radius: f64, count: i32) -> Result<Figure> {
    if is_close(radius, 0.0) {
        return Err(SqlError::unsupported_text(
            "cannot convert circle with radius zero to polygon",
        ));
    }
    if count < 2 {
        return Err(SqlError::invalid_parameter("must request at least 2 points"));
    }
    check_bytes(count as usize * size_of::<Point>())?;
    let vertex = |at: i32| {
        let angle = 2.0 * PI / f64::from(count) * f64::from(at);
        Point { x: center.x - radius * angle.cos(), y: center.y + radius * angle.sin() }
    };
    Ok(Figure::Polygon((0..count).map(vertex).metered().collect()))
}

/// The smallest rectangle that contains it. A line has none.
pub fn bounds(figure: &Figure) -> Rectangle {
    let of_point = |own: &Point| Rectangle { high: *own, low: *own };
    match figure {
        Figure::Point(own) => of_point(own),
        Figure::Lseg(own) => Rectangle::new(own.0, own.1),
        Figure::Box(own) => *own,
        Figure::Circle { center, radius } => {
            let corner = |by: f64| Point { x: center.x + by, y: center.y + by };
            Rectangle { high: corner(*radius), low: corner(-radius) }
        }
        other => {
            let all = other.vertices().iter().map(of_point).reduce(Rectangle::union);
            all.unwrap_or(of_point(&Point { x: f64::NAN, y: f64::NAN }))
        }
    }
}

/// That of a polygon is the mean of its vertices.
pub fn center(figure: &Figure) -> Point {
    match figure {
        Figure::Point(center) | Figure::Circle { center, .. } => *center,
        Figure::Polygon(points) => {
            let mean =
                |of: fn(&Point) -> f64| points.iter().map(of).sum::<f64>() / points.len() as f64;
            Point { x: mean(|own| own.x) + 0.0, y: mean(|own| own.y) + 0.0 }
        }
        other => bounds(other).center(),
    }
}
