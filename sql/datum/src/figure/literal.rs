//! The text forms of figures. Most parentheses are optional on input: `((0,0),(1,1))`, `(0,0),(1,1)` and `0,0,1,1` are one box.

use super::{Figure, FigureType, Line, Point, Rectangle, Segment};
use crate::blanks::{TrimBlanks, is_blank};
use crate::{Result, TypeContext, float};
use sql_error::{SqlError, sqlstate};

impl Figure {
    pub(crate) fn parse(ty: FigureType, input: &str) -> Result<Self> {
        let mut scanner = Scanner::new(ty.name(), input);
        let figure = scanner.figure(ty)?;
        scanner.end().map(|()| figure)
    }

    pub(crate) fn format(&self, ctx: &TypeContext, out: &mut String) {
        let (open, close) = match self {
            Self::Point(_) | Self::Box(_) => ("", ""),
            Self::Line(_) => ("{", "}"),
            Self::Lseg(_) | Self::Path { is_closed: false, .. } => ("[", "]"),
            Self::Path { .. } | Self::Polygon(_) => ("(", ")"),
            Self::Circle { .. } => ("<", ">"),
        };
        out.push_str(open);
        let group = if self.ty() == FigureType::Line { 1 } else { 2 };
        for (at, numbers) in self.numbers().chunks(group).enumerate() {
            metering::step();
            out.extend((at > 0).then_some(','));
            out.extend((numbers.len() == 2).then_some('('));
            for (at, number) in numbers.iter().enumerate() {
                out.extend((at > 0).then_some(','));
                float::format_f64(*number, ctx.extra_float_digits, out);
            }
            out.extend((numbers.len() == 2).then_some(')'));
        }
        out.push_str(close);
    }
}

/// Reads numbers and the punctuation between them.
pub(crate) struct Scanner<'a> {
    type_name: &'static str,
    input: &'a str,
    /// It begins with no blank.
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub fn new(type_name: &'static str, input: &'a str) -> Self {
        Self { type_name, input, rest: input.trim_start_blanks() }
    }

    pub fn accept(&mut self, mark: char) -> bool {
        let rest = self.rest.strip_prefix(mark);
        self.rest = rest.unwrap_or(self.rest).trim_start_blanks();
        rest.is_some()
    }

    pub fn expect(&mut self, mark: char) -> Result<()> {
        self.accept(mark).then_some(()).ok_or_else(|| self.invalid())
    }

    pub fn end(&self) -> Result<()> {
        self.rest.is_empty().then_some(()).ok_or_else(|| self.invalid())
    }

    pub fn number(&mut self) -> Result<f64> {
        metering::step();
        let end = self.rest.find(|c| is_blank(c) || ",()[]<>{}".contains(c));
        let (digits, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest.trim_start_blanks();
        float::parse_f64(digits).map_err(|error| match error.sqlstate.as_str() {
            sqlstate::NUMERIC_VALUE_OUT_OF_RANGE => error,
            _ => self.invalid(),
        })
    }

    fn invalid(&self) -> SqlError {
        SqlError::invalid_syntax(self.type_name, self.input)
    }

    fn figure(&mut self, ty: FigureType) -> Result<Figure> {
        let count = self.input.matches(',').count() / 2 + 1;
        Ok(match ty {
            FigureType::Point => Figure::Point(self.point()?),
            FigureType::Line => Figure::Line(self.line()?),
            FigureType::Lseg => Figure::Lseg(self.segment()?),
            FigureType::Box => {
                let corners = self.points(2, false)?;
                Figure::Box(Rectangle::new(corners[0], corners[1]))
            }
            FigureType::Path => {
                let is_closed = !self.rest.starts_with('[');
                Figure::Path { points: self.points(count, true)?, is_closed }
            }
            FigureType::Polygon => Figure::Polygon(self.points(count, false)?),
            FigureType::Circle => self.circle()?,
        })
    }

    fn point(&mut self) -> Result<Point> {
        let is_enclosed = self.accept('(');
        let x = self.number()?;
        self.expect(',')?;
        let y = self.number()?;
        if is_enclosed {
            self.expect(')')?;
        }
        Ok(Point { x, y })
    }

    fn at_two_parentheses(&self) -> bool {
        self.rest.strip_prefix('(').is_some_and(|rest| rest.trim_start_blanks().starts_with('('))
    }

    fn points(&mut self, count: usize, may_be_open: bool) -> Result<Vec<Point>> {
        let is_open = may_be_open && self.accept('[');
        let is_enclosed = !is_open
            && (self.at_two_parentheses() || self.rest.rfind('(') == Some(0))
            && self.accept('(');
        let mut points = Vec::new();
        for _ in 0..count {
            points.push(self.point()?);
            self.accept(',');
        }
        if is_enclosed || (is_open && !self.accept(']')) {
            self.expect(')')?;
        }
        Ok(points)
    }

    fn segment(&mut self) -> Result<Segment> {
        self.points(2, true).map(|ends| Segment(ends[0], ends[1]))
    }

    fn line(&mut self) -> Result<Line> {
        let invalid = |why: &str| {
            let message = format!("invalid line specification: {why}");
            Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message))
        };
        if !self.accept('{') {
            let segment = self.segment()?;
            return match segment.0.is_close_to(segment.1) {
                true => invalid("must be two distinct points"),
                false => Ok(segment.line()),
            };
        }
        let mut before = |mark| self.number().and_then(|own| self.expect(mark).map(|()| own));
        let line = Line { a: before(',')?, b: before(',')?, c: before('}')? };
        if line.is_degenerate() { invalid("A and B cannot both be zero") } else { Ok(line) }
    }

    fn circle(&mut self) -> Result<Figure> {
        let is_enclosed = self.accept('<') || (self.at_two_parentheses() && self.accept('('));
        let center = self.point()?;
        self.accept(',');
        let radius = self.number()?;
        if radius < 0.0 || (is_enclosed && !self.accept('>') && !self.accept(')')) {
            return Err(self.invalid());
        }
        Ok(Figure::Circle { center, radius })
    }
}
