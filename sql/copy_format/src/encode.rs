//! COPY's output: rows as text, csv or binary.

use crate::{CopyFormat, CopyHeader, CopyOptions};
use datum::{ColumnType, Datum, Result, SqlType, TypeContext};
use sql_error::SqlError;

/// What one message of the protocol can carry.
const ROW_BYTES_MAX: usize = 0x3fff_ffff;

pub struct Encoder {
    options: CopyOptions,
    names: Vec<String>,
    types: Vec<ColumnType>,
    context: TypeContext,
    text: String,
    object_name: Box<dyn Fn(&SqlType, u32) -> Option<String> + Send + Sync>,
}

impl Encoder {
    pub fn new(
        options: CopyOptions,
        names: Vec<String>,
        types: Vec<ColumnType>,
        context: TypeContext,
    ) -> Self {
        Self {
            options,
            names,
            types,
            context,
            text: String::new(),
            object_name: Box::new(|_, _| None),
        }
    }

    /// Without a lookup, `regclass` and similar types are written as numbers.
    pub fn name_objects(
        &mut self,
        lookup: impl Fn(&SqlType, u32) -> Option<String> + Send + Sync + 'static,
    ) {
        self.object_name = Box::new(lookup);
    }

    /// # Errors
    /// 22P05 for a character that the encoding lacks.
    pub fn header(&self, out: &mut Vec<u8>) -> Result<()> {
        let start = out.len();
        match self.options.format {
            CopyFormat::Binary => {
                out.extend_from_slice(crate::binary::SIGNATURE);
                out.extend_from_slice(&[0; 8]);
            }
            CopyFormat::Text | CopyFormat::Csv if self.options.header == CopyHeader::None => {}
            CopyFormat::Text | CopyFormat::Csv => {
                for (i, name) in self.names.iter().enumerate() {
                    if i > 0 {
                        out.push(self.options.delimiter);
                    }
                    self.field(i, name, true, out);
                }
                out.push(b'\n');
                self.convert(out, start, None)?;
            }
        }
        Ok(())
    }

    pub fn row(&mut self, row: &[Datum], out: &mut Vec<u8>) -> Result<()> {
        metering::bounded(0, || self.write_row(row, out))
    }

    fn write_row(&mut self, row: &[Datum], out: &mut Vec<u8>) -> Result<()> {
        if self.options.format == CopyFormat::Binary {
            return self.binary_row(row, out);
        }
        let (start, mut text) = (out.len(), std::mem::take(&mut self.text));
        for (i, value) in row.iter().enumerate() {
            if i > 0 {
                out.push(self.options.delimiter);
            }
            if value.is_null() {
                out.extend_from_slice(self.options.null.as_bytes());
                continue;
            }
            let ty = &self.types[i].ty;
            let (length, hex) = match value {
                Datum::Bytea(bytes) if self.takes_plain_hex(i) => {
                    (3 + 2 * bytes.len(), Some(bytes))
                }
                Datum::Text(own) if matches!(ty, SqlType::Text | SqlType::Varchar) => {
                    (own.len(), None)
                }
                _ => {
                    text.clear();
                    datum::text::try_format::<SqlError>(
                        &datum::reg::with_names(value, ty, &*self.object_name),
                        ty,
                        &self.context,
                        &mut text,
                        &mut |_| Ok(()),
                    )?;
                    (text.len(), None)
                }
            };
            if out.len() - start + length > ROW_BYTES_MAX {
                return Err(SqlError::new("54000", "a row of COPY output can have at most 1 GiB"));
            }
            metering::reserve(if hex.is_some() { length } else { 2 * length });
            datum::reserve_output(out, length);
            match (hex, value) {
                (Some(bytes), _) => {
                    self.field(i, "\\x", false, out);
                    datum::hex::append_hex(bytes, out);
                }
                (None, Datum::Text(own)) if matches!(ty, SqlType::Text | SqlType::Varchar) => {
                    self.field(i, own, false, out)
                }
                (None, _) => self.field(i, &text, false, out),
            }
        }
        out.push(b'\n');
        if text.capacity() < crate::LONG_BYTES {
            self.text = text;
        }
        self.convert(out, start, None)
    }

    /// Whether a `bytea` in `column` is hexadecimal digits that need neither escapes nor quotes.
    fn takes_plain_hex(&self, column: usize) -> bool {
        let CopyOptions { delimiter, quote, ref null, ref force_quote, .. } = self.options;
        let is_foreign = |byte: u8| !byte.is_ascii_alphanumeric() && byte != b'\\';
        datum::text::is_hex(&self.types[column].ty, &self.context)
            && is_foreign(delimiter)
            && is_foreign(quote)
            && force_quote.is_none()
            && !null.starts_with("\\x")
    }

    pub fn trailer(&self, out: &mut Vec<u8>) {
        if self.options.format == CopyFormat::Binary {
            out.extend_from_slice(crate::binary::TRAILER);
        }
    }

    fn binary_row(&self, row: &[Datum], out: &mut Vec<u8>) -> Result<()> {
        let count = i16::try_from(row.len())
            .map_err(|_| SqlError::new("54011", "too many columns for binary COPY"))?;
        out.extend_from_slice(&count.to_be_bytes());
        for (value, ty) in row.iter().zip(&self.types) {
            if value.is_null() {
                out.extend_from_slice(&(-1i32).to_be_bytes());
                continue;
            }
            metering::reserve(value.size_bytes());
            datum::reserve_output(out, value.size_bytes());
            let at = out.len();
            out.extend_from_slice(&[0; 4]);
            let short =
                datum::tid::short::with_handles(value, &ty.ty, self.context.tids.as_deref());
            datum::binary::encode(short.as_ref().unwrap_or(value), &ty.ty, out);
            self.convert(out, at + 4, Some(&ty.ty))?;
            let length = (out.len() - at - 4) as i32;
            out[at..at + 4].copy_from_slice(&length.to_be_bytes());
        }
        Ok(())
    }

    #[inline]
    fn convert(&self, out: &mut Vec<u8>, start: usize, binary: Option<&SqlType>) -> Result<()> {
        match self.options.encoding {
            Some(to) if to.needs_conversion() => to.encode_from(out, start, binary),
            _ => Ok(()),
        }
    }

    fn field(&self, column: usize, text: &str, header: bool, out: &mut Vec<u8>) {
        match self.options.format {
            CopyFormat::Csv => {
                let forced = !header
                    && match &self.options.force_quote {
                        None => false,
                        Some(columns) => columns.is_empty() || columns.contains(&column),
                    };
                self.csv_field(text, forced, out);
            }
            CopyFormat::Text | CopyFormat::Binary => self.text_field(text, out),
        }
    }

    fn text_field(&self, text: &str, out: &mut Vec<u8>) {
        let (mut rest, delimiter) = (text.as_bytes(), self.options.delimiter);
        loop {
            let is_special = |byte: &u8| matches!(byte, 8..=13 | b'\\') || *byte == delimiter;
            let plain = rest.iter().position(is_special).unwrap_or(rest.len());
            out.extend_from_slice(&rest[..plain]);
            let Some((&byte, after)) = rest[plain..].split_first() else { return };
            rest = after;
            let escaped = match byte {
                8 => b'b',
                12 => b'f',
                b'\n' => b'n',
                b'\r' => b'r',
                b'\t' => b't',
                11 => b'v',
                other => other,
            };
            out.extend_from_slice(&[b'\\', escaped]);
        }
    }

    fn csv_field(&self, text: &str, forced: bool, out: &mut Vec<u8>) {
        let CopyOptions { delimiter, quote, escape, .. } = self.options;
        let bytes = text.as_bytes();
        let needs_quotes = forced
            || text == self.options.null
            || (self.types.len() == 1 && text == "\\.")
            || bytes.iter().any(|b| *b == delimiter || *b == quote || matches!(b, b'\n' | b'\r'));
        if !needs_quotes {
            out.extend_from_slice(bytes);
            return;
        }
        out.push(quote);
        for &byte in bytes {
            if byte == quote || byte == escape {
                out.push(escape);
            }
            out.push(byte);
        }
        out.push(quote);
    }
}
