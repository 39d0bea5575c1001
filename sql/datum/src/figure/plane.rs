//! Points, lines, segments and rectangles. As in PostgreSQL, numbers within a millionth of each other count as equal.

use crate::float::compare_floats;

const EPSILON: f64 = 1.0e-6;

pub fn is_close(a: f64, b: f64) -> bool {
    a == b || (a - b).abs() <= EPSILON
}

/// Below `b`, or within the tolerance of it.
pub fn is_at_most(a: f64, b: f64) -> bool {
    a < b || is_close(a, b)
}

#[derive(Debug, Clone, Copy)]
pub struct Point {
    pub x: f64,
    pub y: f64,
}

/// The points with `a·x + b·y + c = 0`.
#[derive(Debug, Clone, Copy)]
pub struct Line {
    pub a: f64,
    pub b: f64,
    pub c: f64,
}

#[derive(Debug, Clone, Copy)]
pub struct Segment(pub Point, pub Point);

/// Its sides are parallel to the axes.
#[derive(Debug, Clone, Copy)]
pub struct Rectangle {
    pub high: Point,
    pub low: Point,
}

impl Point {
    pub fn is_close_to(self, other: Self) -> bool {
        let pairs = [(self.x, other.x), (self.y, other.y)];
        match pairs.iter().any(|(a, b)| a.is_nan() || b.is_nan()) {
            true => pairs.iter().all(|(a, b)| compare_floats(*a, *b).is_eq()),
            false => pairs.iter().all(|(a, b)| is_close(*a, *b)),
        }
    }

    /// It rounds as PostgreSQL's does, unlike `f64::hypot`.
    pub fn norm(self) -> f64 {
        let (x, y) = (self.x.abs(), self.y.abs());
        let (long, short) = if x < y { (y, x) } else { (x, y) };
        match short / long {
            _ if x.is_infinite() || y.is_infinite() => f64::INFINITY,
            _ if short == 0.0 => long,
            ratio => long * (1.0 + ratio * ratio).sqrt(),
        }
    }

    pub fn distance(self, other: Self) -> f64 {
        Self { x: self.x - other.x, y: self.y - other.y }.norm()
    }
}

impl Line {
    pub fn through(point: Point, slope: f64) -> Self {
        match slope {
            _ if slope.is_infinite() => Self { a: -1.0, b: 0.0, c: point.x },
            0.0 => Self { a: 0.0, b: -1.0, c: point.y },
            _ => Self { a: slope, b: -1.0, c: point.y - slope * point.x + 0.0 },
        }
    }

    pub(super) fn is_degenerate(self) -> bool {
        self.is_horizontal() && self.is_vertical()
    }

    pub fn is_horizontal(self) -> bool {
        is_close(self.a, 0.0)
    }

    pub fn is_vertical(self) -> bool {
        is_close(self.b, 0.0)
    }

    pub fn contains(self, point: Point) -> bool {
        is_close(self.a * point.x + self.b * point.y + self.c, 0.0)
    }

    /// `None` for parallel lines.
    pub fn crossing(self, other: Self) -> Option<Point> {
        let (one, two) = if self.is_vertical() { (other, self) } else { (self, other) };
        if one.is_vertical() || is_close(two.a, one.a * (two.b / one.b)) {
            return None;
        }
        let x = (one.b * two.c - two.b * one.c) / (one.a * two.b - two.a * one.b);
        Some(Point { x: x + 0.0, y: -(one.a * x + one.c) / one.b + 0.0 })
    }

    /// Its point that is nearest to `point`. `None` if its numbers are not finite.
    pub fn nearest(self, point: Point) -> Option<Point> {
        let across = match self {
            _ if self.is_horizontal() => f64::INFINITY,
            _ if self.is_vertical() => 0.0,
            _ => self.b / self.a,
        };
        Self::through(point, across).crossing(self)
    }

    pub fn distance(self, point: Point) -> f64 {
        self.nearest(point).map_or(f64::NAN, |own| own.distance(point))
    }
}

impl Segment {
    pub fn length(self) -> f64 {
        self.0.distance(self.1)
    }

    pub fn is_horizontal(self) -> bool {
        is_close(self.0.y, self.1.y)
    }

    pub fn is_vertical(self) -> bool {
        is_close(self.0.x, self.1.x)
    }

    pub fn slope(self) -> f64 {
        match self {
            _ if self.is_vertical() => f64::INFINITY,
            _ if self.is_horizontal() => 0.0,
            Self(a, b) => (a.y - b.y) / (a.x - b.x),
        }
    }

    /// The slope of a perpendicular.
    pub fn cross_slope(self) -> f64 {
        match self {
            _ if self.is_vertical() => 0.0,
            _ if self.is_horizontal() => f64::INFINITY,
            Self(a, b) => (a.x - b.x) / (b.y - a.y),
        }
    }

    pub fn middle(self) -> Point {
        Point { x: (self.0.x + self.1.x) / 2.0, y: (self.0.y + self.1.y) / 2.0 }
    }

    pub fn line(self) -> Line {
        Line::through(self.0, self.slope())
    }

    pub fn contains(self, point: Point) -> bool {
        is_close(point.distance(self.0) + point.distance(self.1), self.length())
    }

    pub fn crossing_of_line(self, line: Line) -> Option<Point> {
        let point = self.line().crossing(line).filter(|point| self.contains(*point))?;
        [self.0, self.1].into_iter().find(|end| end.is_close_to(point)).or(Some(point))
    }

    pub fn crossing(self, other: Self) -> Option<Point> {
        self.crossing_of_line(other.line()).filter(|point| other.contains(*point))
    }

    /// Its point that is nearest to `line`, and how far that is from it.
    pub fn nearest_to_line(self, line: Line) -> (Point, f64) {
        let [first, last] = [self.0, self.1].map(|end| (end, line.distance(end)));
        let end = if first.1 < last.1 { first } else { last };
        self.crossing_of_line(line).map_or(end, |point| (point, 0.0))
    }

    /// Its point that is nearest to `point`, and their distance.
    pub fn nearest(self, point: Point) -> (Point, f64) {
        let (own, _) = self.nearest_to_line(Line::through(point, self.cross_slope()));
        (own, own.distance(point))
    }

    /// Its point that is nearest to `other`, and how far that is from it.
    pub fn nearest_to_segment(self, other: Self) -> (Point, f64) {
        let of_own_ends = [self.0, self.1].map(|end| (end, other.nearest(end).1));
        let others = [self.nearest(other.1), of_own_ends[0], of_own_ends[1]];
        let apart = others.into_iter().fold(self.nearest(other.0), nearer);
        self.crossing(other).map_or(apart, |point| (point, 0.0))
    }
}

impl Rectangle {
    pub fn overlaps(self, other: Self) -> bool {
        let reaches =
            |a: Self, b: Self| is_at_most(a.low.x, b.high.x) && is_at_most(a.low.y, b.high.y);
        reaches(self, other) && reaches(other, self)
    }

    /// Between two opposite corners.
    pub fn new(a: Point, b: Point) -> Self {
        let sorted = |a: f64, b: f64| if compare_floats(a, b).is_lt() { (b, a) } else { (a, b) };
        let (x, y) = (sorted(a.x, b.x), sorted(a.y, b.y));
        Self { high: Point { x: x.0, y: y.0 }, low: Point { x: x.1, y: y.1 } }
    }

    /// The smallest that contains both.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            high: Self::new(self.high, other.high).high,
            low: Self::new(self.low, other.low).low,
        }
    }

    pub fn center(self) -> Point {
        Segment(self.high, self.low).middle()
    }

    pub fn contains(self, point: Point) -> bool {
        (self.low.x..=self.high.x).contains(&point.x)
            && (self.low.y..=self.high.y).contains(&point.y)
    }

    /// Clockwise from the lower left one.
    pub fn corners(self) -> [Point; 4] {
        let Self { high, low } = self;
        [low, Point { x: low.x, y: high.y }, high, Point { x: high.x, y: low.y }]
    }

    pub fn sides(self) -> [Segment; 4] {
        let [low, upper_left, high, lower_right] = self.corners();
        [(low, upper_left), (high, upper_left), (low, lower_right), (high, lower_right)]
            .map(|(from, to)| Segment(from, to))
    }

    pub fn meets(self, segment: Segment) -> bool {
        self.contains(segment.0)
            || self.contains(segment.1)
            || self.sides().iter().any(|side| side.crossing(segment).is_some())
    }

    /// Its point that is nearest to `point`, and their distance.
    pub fn nearest(self, point: Point) -> (Point, f64) {
        let [first, others @ ..] = self.sides().map(|side| side.nearest(point));
        if self.contains(point) { (point, 0.0) } else { others.into_iter().fold(first, nearer) }
    }

    /// Its point that is nearest to `segment`, and how far that is from it.
    pub fn nearest_to_segment(self, segment: Segment) -> (Point, f64) {
        if self.meets(segment) {
            return (segment.nearest(self.center()).0, 0.0);
        }
        let [first, others @ ..] = self.sides().map(|side| side.nearest_to_segment(segment));
        others.into_iter().fold(first, nearer)
    }
}

fn nearer(best: (Point, f64), next: (Point, f64)) -> (Point, f64) {
    if compare_floats(next.1, best.1).is_lt() { next } else { best }
}
