//! Which values that are stored outside their rows an expression needs, and how much of them.
//!
//! IS NULL and the lengths of text and bytea need only the pointer. `substring` and `left` need some chunks. All else needs the
//! whole value.

use crate::Volatility;
use crate::context::EvalContext;
use crate::error::EvalResult;
use crate::tree::{BoundFunction, Expr};
use datum::external::External;
use datum::{Datum, SqlType};
use sql_error::{SqlError, sqlstate};
use std::ops::Range;

const CHARACTER_BYTES_MAX: usize = 4;

/// What a reader needs of the columns of a row.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    is_all: bool,
    whole: Vec<usize>,
    /// The column, the function that takes a part of it, and the further arguments.
    parts: Vec<(usize, Partial, Vec<Expr>)>,
}

/// A function that needs less than the whole of its first argument.
#[derive(Clone, Copy, Debug)]
enum Partial {
    Bytes,
    Characters,
    Substring,
    Left,
}

impl Needs {
    pub fn all() -> Self {
        Self { is_all: true, ..Self::default() }
    }

    pub fn columns(columns: impl IntoIterator<Item = usize>) -> Self {
        Self { whole: columns.into_iter().collect(), ..Self::default() }
    }

    pub fn of<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Self {
        Self::default().and(exprs)
    }

    #[must_use]
    pub fn and<'e>(mut self, exprs: impl IntoIterator<Item = &'e Expr>) -> Self {
        let mut open = Vec::from_iter(exprs);
        while let Some(expr) = open.pop() {
            match expr {
                Expr::Column { index, .. } => self.whole.push(*index),
                Expr::IsNull { arg, .. }
                    if column_of(arg).is_some() && !arg.sql_type().is_record() => {}
                Expr::Call { func, args, .. }
                    if let Some(partial) = Partial::of(func)
                        && let [value, rest @ ..] = args.as_slice()
                        && let Some(column) = column_of(value)
                        && rest.iter().all(is_repeatable) =>
                {
                    self.parts.push((column, partial, rest.to_vec()));
                    open.extend(rest);
                }
                _ => open.extend(expr.children()),
            }
        }
        self
    }

    #[must_use]
    pub fn and_columns(mut self, columns: impl IntoIterator<Item = usize>) -> Self {
        self.whole.extend(columns);
        self
    }

    /// It needs the whole of the values that it has needed chunks of.
    #[must_use]
    pub fn without_parts(mut self) -> Self {
        let parts = self.parts.extract_if(.., |(_, _, args)| !args.is_empty());
        self.whole.extend(parts.map(|(column, ..)| column));
        self
    }

    /// Whether it needs the column at all, if only as an argument.
    pub fn reads(&self, column: usize) -> bool {
        self.is_all
            || self.whole.contains(&column)
            || self.parts.iter().any(|part| part.0 == column)
    }

    /// The positions of the needed bytes of `value`, which is in `column` of `row`. `None`: it must be replaced by the whole value.
    pub fn parts(
        &self,
        column: usize,
        value: &External,
        row: &[Datum],
        eval: &EvalContext<'_>,
    ) -> Option<Vec<Range<usize>>> {
        if self.is_all || self.whole.contains(&column) {
            return None;
        }
        let is_at_hand = |at: usize| row.get(at).is_some_and(|own| !own.is_external());
        let mut parts = Vec::new();
        for (_, partial, args) in self.parts.iter().filter(|part| part.0 == column) {
            if !args.iter().flat_map(Expr::columns).all(is_at_hand) {
                return None;
            }
            // If an argument fails or is NULL, the function is not called.
            let args = args.iter().map(|arg| arg.eval(row, eval)).collect::<Result<Vec<_>, _>>();
            let units = args.ok().and_then(|args| partial.units(value, &args));
            parts.extend(units.map(|units| bytes_of(value, units)));
        }
        Some(parts)
    }
}

/// An argument is evaluated to choose the chunks, and again for the result. A stable function such as `current_setting` may change
/// in between.
fn is_repeatable(arg: &Expr) -> bool {
    arg.volatility() == Volatility::Immutable && !arg.calls_routine()
}

/// The column that `expr` passes on unchanged.
fn column_of(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column { index, .. } => Some(*index),
        Expr::Cast { cast, arg, .. } if cast.keeps_value() => column_of(arg),
        _ => None,
    }
}

impl Partial {
    fn of(func: &BoundFunction) -> Option<Self> {
        let (value, rest) = func.arg_types.split_first()?;
        let is_built_in =
            func.routine.is_none() && matches!(value.ty, SqlType::Text | SqlType::Bytea);
        if !is_built_in || rest.iter().any(|arg| arg.ty != SqlType::Int4) {
            return None;
        }
        match func.def.name {
            "octet_length" => Some(Self::Bytes),
            "length" | "char_length" | "character_length" => Some(Self::Characters),
            "substr" | "substring" => Some(Self::Substring),
            "left" => Some(Self::Left),
            _ => None,
        }
    }

    /// The positions of the characters in the result. `None` for a length, or for an argument that is NULL or invalid.
    fn units(self, value: &External, args: &[Datum]) -> Option<Range<usize>> {
        let count = i64::from(value.pointer.characters);
        let (start, end) = match (self, args) {
            (Self::Substring, [start]) => (start.as_i64()? - 1, count),
            (Self::Substring, [start, length]) => {
                let start = start.as_i64()? - 1;
                (start, start + length.as_i64().filter(|length| *length >= 0)?)
            }
            (Self::Left, [length]) => {
                length.as_i64().map(|n| (0, if n < 0 { count + n } else { n }))?
            }
            _ => return None,
        };
        let start = start.clamp(0, count);
        Some(start as usize..end.clamp(start, count) as usize)
    }
}

/// The bytes that hold `characters`. Unless all characters have one byte, they can be counted only from the start.
fn bytes_of(value: &External, characters: Range<usize>) -> Range<usize> {
    let pointer = &value.pointer;
    match pointer.characters == pointer.bytes {
        true => characters,
        false => 0..(CHARACTER_BYTES_MAX * characters.end).min(pointer.bytes as usize),
    }
}

/// Calls `func`, whose first argument is `value`. None of the `rest` is NULL.
#[cold]
pub(crate) fn call(
    func: &BoundFunction,
    value: &External,
    rest: &[Datum],
    eval: &EvalContext<'_>,
) -> EvalResult {
    let partial = match Partial::of(func) {
        None => value.unfetched(),
        Some(Partial::Bytes) => return Ok(Datum::Int4(value.pointer.bytes.cast_signed())),
        Some(Partial::Characters) => {
            return Ok(Datum::Int4(value.pointer.characters.cast_signed()));
        }
        Some(partial) => partial,
    };
    let characters = partial.units(value, rest).ok_or_else(|| {
        SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed")
    })?;
    let bytes = bytes_of(value, characters.clone());
    eval.guarded(bytes.len(), 0, || {
        let part = value.part(&bytes).unwrap_or_else(|| value.unfetched());
        if value.ty == SqlType::Bytea {
            return Ok(Datum::bytea(part));
        }
        // The last character may be cut, beyond those that are wanted.
        let text = part.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let offset = |count: usize| text.char_indices().nth(count).map_or(text.len(), |(at, _)| at);
        Ok(Datum::text(match value.pointer.characters == value.pointer.bytes {
            true => text,
            false => &text[offset(characters.start)..offset(characters.end)],
        }))
    })
}
