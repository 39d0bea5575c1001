//! Reads arrays `{1,"a b",NULL}`; reads and writes vectors `1 2 3`.

use std::sync::Arc;

use crate::blanks::{TrimBlanks, is_blank};
use crate::{ArrayDim, ArrayValue, ColumnType, Datum, Result, SqlType, TypeContext};
use sql_error::{SqlError, sqlstate};
use std::num::IntErrorKind;

/// Most dimensions of an array (`MAXDIM`).
const DIMS_MAX: usize = 6;

pub(super) fn parse(element: &ColumnType, input: &str, ctx: &TypeContext) -> Result<Datum> {
    let mut reader = Reader {
        input,
        rest: input.trim_start_blanks(),
        element,
        ctx,
        items: Vec::new(),
        lengths: Vec::new(),
    };
    let bounds = reader.bounds()?;
    if !reader.rest.starts_with('{') {
        return Err(reader.malformed(if bounds.is_empty() {
            "Array value must start with \"{\" or dimension information."
        } else {
            "Array contents must start with \"{\"."
        }));
    }
    reader.braces(0)?;
    if !reader.rest.trim_blanks().is_empty() {
        return Err(reader.malformed("Junk after closing right brace."));
    }
    let Reader { items, lengths, .. } = &reader;
    if items.is_empty() {
        return Ok(Datum::Array(Arc::new(ArrayValue::empty(element.ty.clone()))));
    }
    let dims: Vec<ArrayDim> = if bounds.is_empty() {
        lengths.iter().map(|&length| ArrayDim { length: length as i32, lower: 1 }).collect()
    } else {
        let matches = bounds.len() == lengths.len()
            && bounds.iter().zip(lengths).all(|(dim, &length)| dim.length as usize == length);
        if !matches {
            return Err(reader.malformed("Specified array dimensions do not match array contents."));
        }
        bounds
    };
    let items = std::mem::take(&mut reader.items);
    Ok(Datum::Array(Arc::new(ArrayValue { element: element.ty.clone(), dims, items })))
}

struct Reader<'a> {
    input: &'a str,
    rest: &'a str,
    element: &'a ColumnType,
    ctx: &'a TypeContext,
    items: Vec<Datum>,
    /// Of each depth, as the first brace at that depth closed.
    lengths: Vec<usize>,
}

impl Reader<'_> {
    fn malformed(&self, detail: &str) -> SqlError {
        SqlError::new(
            sqlstate::INVALID_TEXT_REPRESENTATION,
            format!("malformed array literal: \"{}\"", self.input),
        )
        .with_detail(detail)
    }

    fn skip_blanks(&mut self) {
        self.rest = self.rest.trim_start_blanks();
    }

    /// `[1:2][0:3]=`
    fn bounds(&mut self) -> Result<Vec<ArrayDim>> {
        let mut dims = Vec::new();
        while let Some(rest) = self.rest.strip_prefix('[') {
            metering::step();
            if !rest
                .trim_start_blanks()
                .starts_with(|c: char| c.is_ascii_digit() || c == '-' || c == '+')
            {
                return Err(
                    self.malformed("\"[\" must introduce explicitly-specified array dimensions.")
                );
            }
            let (inside, after) = rest
                .split_once(']')
                .ok_or_else(|| self.malformed("Missing \"]\" in array dimensions."))?;
            let (lower, upper) = inside.split_once(':').unwrap_or(("1", inside));
            let parse = |s: &str| {
                s.trim_blanks().parse::<i32>().map_err(|error| match error.kind() {
                    IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => SqlError::new(
                        sqlstate::PROGRAM_LIMIT_EXCEEDED,
                        "array bound is out of integer range",
                    ),
                    _ => self.malformed("Missing array dimension value."),
                })
            };
            let (lower, upper) = (parse(lower)?, parse(upper)?);
            if upper < lower {
                return Err(SqlError::new(
                    sqlstate::ARRAY_SUBSCRIPT_ERROR,
                    "upper bound cannot be less than lower bound",
                ));
            }
            let length = i64::from(upper) - i64::from(lower) + 1;
            let length = i32::try_from(length).map_err(|_| {
                SqlError::new(
                    sqlstate::PROGRAM_LIMIT_EXCEEDED,
                    "array size exceeds the maximum allowed (134217727)",
                )
            })?;
            dims.push(ArrayDim { length, lower });
            self.rest = after.trim_start_blanks();
        }
        if dims.is_empty() {
            return Ok(dims);
        }
        match self.rest.strip_prefix('=') {
            Some(rest) => self.rest = rest.trim_start_blanks(),
            None => return Err(self.malformed("Missing \"=\" after array dimensions.")),
        }
        Ok(dims)
    }

    /// At an opening brace.
    fn braces(&mut self, depth: usize) -> Result<()> {
        if depth >= DIMS_MAX {
            return Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                format!(
                    "number of array dimensions ({}) exceeds the maximum allowed ({DIMS_MAX})",
                    depth + 1
                ),
            ));
        }
        self.rest = &self.rest[1..];
        let mut count = 0usize;
        let mut nested = false;
        self.skip_blanks();
        if let Some(rest) = self.rest.strip_prefix('}') {
            if depth > 0 && self.ctx.version == crate::PgVersion::V15 {
                return Err(self.malformed("Unexpected \"}\" character."));
            }
            self.rest = rest;
            return self.close(depth, 0);
        }
        loop {
            self.skip_blanks();
            let is_brace = match self.rest.chars().next() {
                None => return Err(self.malformed("Unexpected end of input.")),
                Some('{') => true,
                Some(c) if c == '}' || c == self.element.ty.delimiter() => {
                    return Err(self.malformed(&format!("Unexpected \"{c}\" character.")));
                }
                Some(_) => false,
            };
            if count > 0 && is_brace != nested {
                return Err(self.malformed(if nested {
                    "Unexpected array element."
                } else {
                    "Unexpected \"{\" character."
                }));
            }
            nested = is_brace;
            // The first innermost braces have set the number of dimensions.
            if is_brace && !self.lengths.is_empty() && self.lengths.len() <= depth + 1 {
                return Err(self.uneven());
            }
            if is_brace {
                self.braces(depth + 1)?;
            } else {
                if self.lengths.len() > depth + 1 {
                    return Err(self.uneven());
                }
                let item = self.item()?;
                self.items.push(item);
            }
            count += 1;
            self.skip_blanks();
            match self.rest.chars().next() {
                Some(c) if c == self.element.ty.delimiter() => self.rest = &self.rest[1..],
                Some('}') => {
                    self.rest = &self.rest[1..];
                    return self.close(depth, count);
                }
                None => return Err(self.malformed("Unexpected end of input.")),
                Some(_) => return Err(self.malformed("Unexpected array element.")),
            }
        }
    }

    fn uneven(&self) -> SqlError {
        self.malformed("Multidimensional arrays must have sub-arrays with matching dimensions.")
    }

    /// All braces of one depth hold equally many.
    fn close(&mut self, depth: usize, count: usize) -> Result<()> {
        const UNKNOWN: usize = usize::MAX;
        while self.lengths.len() <= depth {
            self.lengths.push(UNKNOWN);
        }
        if self.lengths[depth] == UNKNOWN {
            self.lengths[depth] = count;
        } else if self.lengths[depth] != count {
            return Err(self.uneven());
        }
        Ok(())
    }

    fn item(&mut self) -> Result<Datum> {
        metering::step();
        let mut text = String::new();
        let mut quoted = false;
        let mut closed = false;
        // Trailing blanks belong to the item only if they were quoted or escaped.
        let mut kept = 0usize;
        let (mut chars, delimiter) = (self.rest.char_indices(), self.element.ty.delimiter());
        let end = loop {
            let Some((at, c)) = chars.next() else {
                return Err(self.malformed("Unexpected end of input."));
            };
            match c {
                _ if c == '}' || c == delimiter => break at,
                '{' => return Err(self.malformed("Unexpected \"{\" character.")),
                '\\' => {
                    let Some((_, escaped)) = chars.next() else {
                        return Err(self.malformed("Unexpected end of input."));
                    };
                    text.push(escaped);
                    kept = text.len();
                    quoted = true;
                }
                '"' => {
                    if quoted || !text.trim_blanks().is_empty() {
                        return Err(self.malformed("Unexpected array element."));
                    }
                    text.clear();
                    quoted = true;
                    loop {
                        match chars.next() {
                            None => return Err(self.malformed("Unexpected end of input.")),
                            Some((_, '"')) => break,
                            Some((_, '\\')) => match chars.next() {
                                Some((_, escaped)) => text.push(escaped),
                                None => return Err(self.malformed("Unexpected end of input.")),
                            },
                            Some((_, c)) => text.push(c),
                        }
                    }
                    kept = text.len();
                    closed = true;
                }
                c => {
                    if closed && !is_blank(c) {
                        return Err(self.malformed("Unexpected array element."));
                    }
                    text.push(c);
                    if !is_blank(c) {
                        kept = text.len();
                    }
                }
            }
        };
        self.rest = &self.rest[end..];
        text.truncate(kept);
        if !quoted && text.eq_ignore_ascii_case("null") {
            return Ok(Datum::Null);
        }
        super::parse(self.element, &text, self.ctx)
    }
}

/// `int2vector` and `oidvector`: blanks between, subscripts from 0.
pub(super) fn parse_vector(element: &SqlType, input: &str, ctx: &TypeContext) -> Result<Datum> {
    let ty = ColumnType::plain(element.clone());
    let words = input.split(is_blank).filter(|word| !word.is_empty());
    let items: Vec<Datum> =
        words.map(|word| super::parse(&ty, word, ctx)).collect::<Result<_>>()?;
    let dims = vec![ArrayDim { length: items.len() as i32, lower: 0 }];
    Ok(Datum::Array(Arc::new(ArrayValue { element: element.clone(), dims, items })))
}

pub(super) fn format_vector(array: &ArrayValue, ctx: &TypeContext, out: &mut String) {
    for (at, item) in array.items.iter().enumerate() {
        if at > 0 {
            out.push(' ');
        }
        super::format(item, &array.element, ctx, out);
    }
}
