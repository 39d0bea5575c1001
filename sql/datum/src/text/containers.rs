//! Arrays `{1,"a b",NULL}` and records `(1,"a b",)` as text.
//!
//! A container within another is quoted, which doubles its quotes and backslashes. So the text of a small value may be
//! huge. It is written in one pass, each escape at once in its final form, and within [`TEXT_BYTES_MAX`].

use std::fmt::Write as _;

use crate::blanks::is_blank;
use crate::{ArrayDim, ArrayValue, Datum, RecordValue, SqlType, TypeContext};
use sql_error::{SqlError, sqlstate};

/// As in PostgreSQL.
const TEXT_BYTES_MAX: usize = 0x3fff_ffff;

/// A longer escape is copied in pieces, between which the caller may stop the work.
const PIECE_BYTES: usize = 1 << 20;

/// Is told the number of bytes that are about to be written. Its error ends the work.
pub type Progress<'a, E> = &'a mut dyn FnMut(usize) -> Result<(), E>;

/// Whether `value` is written by this module. `int2vector` and `oidvector` are not.
pub(super) fn is_container(value: &Datum, ty: &SqlType) -> bool {
    match value {
        Datum::Array(_) => !matches!(ty, SqlType::Int2Vector | SqlType::OidVector),
        other => matches!(other, Datum::Record(_)),
    }
}

pub(super) fn format<E: From<SqlError>>(
    value: &Datum,
    ty: &SqlType,
    ctx: &TypeContext,
    out: &mut String,
    progress: Progress<'_, E>,
) -> Result<(), E> {
    if has_containers(value) {
        measure(value, 1, &mut 0, progress)?;
    }
    let length_max = out.len() + TEXT_BYTES_MAX;
    Writer { ctx, out, length_max, progress, quoted: Vec::new() }.value(value, ty)
}

/// Adds the quotes and backslashes that are certain to be in the text, so that an excess is found before memory is filled.
/// `escape_bytes` is what each becomes where `value` stands.
fn measure<E: From<SqlError>>(
    value: &Datum,
    escape_bytes: usize,
    bytes: &mut usize,
    progress: Progress<'_, E>,
) -> Result<(), E> {
    let parts = match value {
        Datum::Array(array) => &array.items,
        Datum::Record(record) => &record.fields,
        _ => return Ok(()),
    };
    progress(size_of_val(parts.as_slice()))?;
    for part in parts {
        let escapes = part.as_str().map_or(0, |text| text.bytes().filter(is_escaped).count());
        progress(part.as_str().map_or(0, str::len))?;
        let is_quoted = escapes > 0 || has_containers(part);
        if is_quoted {
            *bytes += 2 * escape_bytes * (1 + escapes);
        }
        if *bytes > TEXT_BYTES_MAX {
            return Err(too_long().into());
        }
        measure(part, if is_quoted { 2 * escape_bytes } else { escape_bytes }, bytes, progress)?;
    }
    Ok(())
}

fn is_escaped(byte: &u8) -> bool {
    matches!(byte, b'"' | b'\\')
}

fn too_long() -> SqlError {
    SqlError::new(
        sqlstate::PROGRAM_LIMIT_EXCEEDED,
        "the text of an array or a record can have at most 1 GiB",
    )
}

#[derive(Clone, Copy)]
enum Container {
    Array,
    Record,
}

impl Container {
    fn needs_quotes(self, text: &str, ty: &SqlType) -> bool {
        let marks = match self {
            Self::Array if text.eq_ignore_ascii_case("null") => return true,
            Self::Array => ['{', '}', ty.delimiter()],
            Self::Record => ['(', ')', ','],
        };
        let is_special = |c| matches!(c, '"' | '\\') || marks.contains(&c) || is_blank(c);
        text.is_empty() || text.contains(is_special)
    }
}

struct Writer<'a, 'p, E> {
    ctx: &'a TypeContext,
    out: &'a mut String,
    length_max: usize,
    progress: Progress<'p, E>,
    /// The containers that have opened a quote, outermost first.
    quoted: Vec<Container>,
}

impl<E: From<SqlError>> Writer<'_, '_, E> {
    fn value(&mut self, value: &Datum, ty: &SqlType) -> Result<(), E> {
        match value {
            Datum::Array(array) if is_container(value, ty) => self.array(array),
            Datum::Record(record) => self.record(record),
            scalar => {
                let start = self.out.len();
                super::format(scalar, ty, self.ctx, self.out);
                (self.progress)(self.out.len() - start)?;
                self.check_length(0)
            }
        }
    }

    fn array(&mut self, array: &ArrayValue) -> Result<(), E> {
        if array.items.is_empty() || array.dims.is_empty() {
            self.out.push_str("{}");
            return Ok(());
        }
        if array.dims.iter().any(|dim| dim.lower != 1) {
            for dim in &array.dims {
                let upper = i64::from(dim.lower) + i64::from(dim.length) - 1;
                let _ = write!(self.out, "[{}:{upper}]", dim.lower);
            }
            self.out.push('=');
        }
        self.dimension(&array.dims, &mut array.items.iter(), &array.element)
    }

    fn dimension(
        &mut self,
        dims: &[ArrayDim],
        items: &mut std::slice::Iter<'_, Datum>,
        element: &SqlType,
    ) -> Result<(), E> {
        let Some((dim, inner)) = dims.split_first() else { return Ok(()) };
        self.out.push('{');
        for at in 0..dim.length {
            if at > 0 {
                self.out.push(element.delimiter());
            }
            if !inner.is_empty() {
                self.dimension(inner, items, element)?;
                continue;
            }
            match items.next() {
                None | Some(Datum::Null) => self.out.push_str("NULL"),
                Some(item) => self.item(item, element, Container::Array)?,
            }
        }
        self.out.push('}');
        self.check_length(0)
    }

    /// NULL is nothing, and the empty text is `""`.
    fn record(&mut self, record: &RecordValue) -> Result<(), E> {
        self.out.push('(');
        for (at, field) in record.fields.iter().enumerate() {
            if at > 0 {
                self.out.push(',');
            }
            if !field.is_null() {
                let ty = record.types.get(at).unwrap_or(&SqlType::Unknown);
                self.item(field, ty, Container::Record)?;
            }
        }
        self.out.push(')');
        (self.progress)(record.fields.len())?;
        self.check_length(0)
    }

    fn item(&mut self, item: &Datum, ty: &SqlType, within: Container) -> Result<(), E> {
        // Its text has a quote, or brackets of both kinds.
        if has_containers(item) {
            return self.in_quotes(within, |writer| writer.value(item, ty));
        }
        let (start, quoted) = (self.out.len(), std::mem::take(&mut self.quoted));
        self.value(item, ty)?;
        self.quoted = quoted;
        if !within.needs_quotes(&self.out[start..], ty) {
            return Ok(());
        }
        metering::reserve(self.out.len() - start);
        let text = self.out.split_off(start);
        self.in_quotes(within, |writer| writer.escaped(&text))
    }

    fn in_quotes(
        &mut self,
        within: Container,
        write: impl FnOnce(&mut Self) -> Result<(), E>,
    ) -> Result<(), E> {
        self.quote(self.quoted.len())?;
        self.quoted.push(within);
        write(self)?;
        self.quoted.pop();
        self.quote(self.quoted.len())
    }

    fn escaped(&mut self, text: &str) -> Result<(), E> {
        let (depth, mut start) = (self.quoted.len(), 0);
        for (at, special) in text.bytes().enumerate().filter(|(_, byte)| is_escaped(byte)) {
            self.out.push_str(&text[start..at]);
            start = at + 1;
            if special == b'"' { self.quote(depth)? } else { self.backslash(depth)? }
        }
        self.out.push_str(&text[start..]);
        Ok(())
    }

    /// A quote within the first `depth` open quotes. A record doubles it, and an array puts a backslash before it.
    fn quote(&mut self, depth: usize) -> Result<(), E> {
        let Some(outer) = depth.checked_sub(1) else {
            self.out.push('"');
            return Ok(());
        };
        let start = self.out.len();
        match self.quoted[outer] {
            Container::Array => self.backslash(outer).and_then(|()| self.quote(outer)),
            Container::Record => self.quote(outer).and_then(|()| self.repeat_from(start)),
        }
    }

    fn backslash(&mut self, depth: usize) -> Result<(), E> {
        let start = self.out.len();
        self.out.push('\\');
        (0..depth).try_for_each(|_| self.repeat_from(start))
    }

    /// Appends a copy of the ASCII text that begins at `start`.
    fn repeat_from(&mut self, start: usize) -> Result<(), E> {
        let end = self.out.len();
        self.check_length(end - start)?;
        for from in (start..end).step_by(PIECE_BYTES) {
            let piece = from..end.min(from + PIECE_BYTES);
            (self.progress)(piece.len())?;
            self.out.extend_from_within(piece);
        }
        Ok(())
    }

    fn check_length(&self, bytes: usize) -> Result<(), E> {
        metering::reserve(bytes.min(TEXT_BYTES_MAX));
        if self.out.len() + bytes <= self.length_max {
            return Ok(());
        }
        Err(too_long().into())
    }
}

fn has_containers(value: &Datum) -> bool {
    match value {
        Datum::Array(array) => array.items.iter().any(|item| is_container(item, &array.element)),
        Datum::Record(record) => {
            record.fields.iter().zip(&*record.types).any(|(field, ty)| is_container(field, ty))
        }
        _ => false,
    }
}
