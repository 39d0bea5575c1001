//! The text of vectors: `[1,2,3]`, and `{1:1,3:2}/5` for a sparse one, whose positions count from one.

use super::{Vector, VectorType, check_entry_count};
use crate::blanks::TrimBlanks;
use crate::{Result, float};
use sql_error::SqlError;
use std::num::IntErrorKind;

struct Parser<'t> {
    ty: VectorType,
    input: &'t str,
}

impl Vector {
    /// # Errors
    /// 22P02, or those of [`new`](Self::new).
    pub fn parse(ty: VectorType, input: &str) -> Result<Self> {
        let parser = Parser { ty, input };
        if ty == VectorType::Sparse { parser.sparse() } else { parser.dense() }
    }

    /// `extra_float_digits` does not apply.
    pub(crate) fn format(&self, out: &mut String) {
        let is_sparse = self.ty == VectorType::Sparse;
        out.push(if is_sparse { '{' } else { '[' });
        for (at, value) in self.values.iter().enumerate() {
            out.extend((at > 0).then_some(','));
            out.extend(self.positions.get(at).map(|position| format!("{}:", position + 1)));
            float::format_f32(*value, 1, out);
        }
        match is_sparse {
            true => out.push_str(&format!("}}/{}", self.dimensions)),
            false => out.push(']'),
        }
    }
}

impl<'t> Parser<'t> {
    fn dense(&self) -> Result<Vector> {
        let (items, rest) = self.list('[', ']')?;
        let mut values = Vec::new();
        for item in items {
            self.ty.check_dimensions(values.len() as i64 + 1)?;
            values.push(self.element(item)?);
        }
        let vector = Vector::new(self.ty, values)?;
        if rest.is_empty() {
            Ok(vector)
        } else {
            Err(self.malformed().with_detail("Junk after closing right brace."))
        }
    }

    fn sparse(&self) -> Result<Vector> {
        let (items, rest) = self.list('{', '}')?;
        let mut entries = Vec::new();
        for item in items {
            check_entry_count(entries.len() + 1)?;
            let (position, value) = item.split_once(':').ok_or_else(|| self.malformed())?;
            entries.push((self.integer(position)? - 1, self.element(value)?));
        }
        let dimensions = rest
            .strip_prefix('/')
            .ok_or_else(|| self.malformed().with_detail("Unexpected end of input."))?;
        entries.sort_by_key(|(position, _)| *position);
        Vector::sparse(self.ty.check_dimensions(self.integer(dimensions)?)?, entries.into_iter())
    }

    /// The items between the brackets, and what follows them.
    fn list(&self, open: char, close: char) -> Result<(impl Iterator<Item = &'t str>, &'t str)> {
        let unopened =
            || self.malformed().with_detail(format!("Vector contents must start with \"{open}\"."));
        let opened = self.input.trim_blanks().strip_prefix(open).ok_or_else(unopened)?;
        let (items, rest) = opened.split_once(close).ok_or_else(|| self.malformed())?;
        Ok((items.split(',').skip(usize::from(items.trim_blanks().is_empty())), rest.trim_blanks()))
    }

    /// A number that is too small becomes zero, except in a sparse vector.
    fn element(&self, text: &str) -> Result<f32> {
        let text = text.trim_blanks();
        let value = self.ty.round(text.parse().map_err(|_| self.malformed())?);
        let is_lost = value.is_infinite() || (value == 0.0 && self.ty == VectorType::Sparse);
        if is_lost && float::lost(value.is_infinite(), value == 0.0, text) {
            return Err(self.ty.out_of_range(text));
        }
        self.ty.element(value)
    }

    /// Saturates, so that a huge number is out of bounds and not malformed.
    fn integer(&self, text: &str) -> Result<i64> {
        let number = text.trim_blanks().parse::<i32>().or_else(|error| match error.kind() {
            IntErrorKind::PosOverflow => Ok(i32::MAX),
            IntErrorKind::NegOverflow => Ok(i32::MIN),
            _ => Err(self.malformed()),
        });
        number.map(i64::from)
    }

    fn malformed(&self) -> SqlError {
        SqlError::invalid_syntax(self.ty.name(), self.input)
    }
}
