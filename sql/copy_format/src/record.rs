//! COPY's input cut into records: text and CSV lines, binary tuples.
//!
//! Bytes arrive in chunks that end anywhere. [`Records`] keeps what is not yet a whole record; a
//! record's fields are positions in a buffer, so that a row costs no allocation of its own.
//!
//! ```text
//! text    1<TAB>a\tb<TAB>\N<LF>        escapes undone, \N is NULL, \. alone ends the data
//! csv     1,"a,""b""<LF>c",<LF>        quotes may hold line ends; unquoted null string is NULL
//! ```
//!
//! Text is converted to UTF-8 as it arrives: in some encodings the second byte of a character looks
//! like a backslash. As in PostgreSQL, a byte order mark is part of the first field.

use crate::fields::Line;
use crate::lines::Lines;
use crate::{
    CopyFormat, CopyHeader, CopyOptions, LONG_BYTES, OnError, RECORD_BYTES_MAX, bad, binary,
};
use datum::{Encoding, Result};
use sql_error::{SqlError, sqlstate};
use std::ops::Range;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
/// How much of a line or a value an error quotes.
const EXCERPT_BYTES_MAX: usize = 100;

pub struct Records {
    options: CopyOptions,
    names: Vec<String>,
    buffer: Vec<u8>,
    /// The beginning of a character that the last chunk ended with.
    incomplete: Vec<u8>,
    /// Why the input after `buffer` cannot be converted or held. It is reported when reading gets there.
    unconvertible: Option<SqlError>,
    /// Where the next record begins in `buffer`.
    at: usize,
    /// The current record in `buffer`, without its line end.
    raw: Range<usize>,
    /// Records begun so far; a header line counts.
    begun: u64,
    /// Whether the last one of these is still incomplete.
    is_reading: bool,
    /// The line on which it begins.
    first_line: u64,
    header_pending: bool,
    input_ended: bool,
    data_ended: bool,
    lines: Lines,
    /// The current line's fields, without escapes and quotes.
    scratch: Vec<u8>,
    /// Positions in `scratch`, or in the binary tuple.
    fields: Vec<Option<Range<usize>>>,
    /// Which of `fields` are the DEFAULT marker, in ascending order.
    defaults: Vec<usize>,
}

impl Records {
    /// `names`: those of the columns that each record must have.
    pub fn new(options: CopyOptions, names: Vec<String>) -> Self {
        Self {
            header_pending: options.header != CopyHeader::None
                || options.format == CopyFormat::Binary,
            options,
            names,
            buffer: Vec::new(),
            incomplete: Vec::new(),
            unconvertible: None,
            at: 0,
            raw: 0..0,
            begun: 0,
            is_reading: false,
            first_line: 1,
            input_ended: false,
            data_ended: false,
            lines: Lines::default(),
            scratch: Vec::new(),
            fields: Vec::new(),
            defaults: Vec::new(),
        }
    }

    /// Adds input. The current record is gone afterwards.
    pub fn push(&mut self, owned: impl AsRef<[u8]> + Into<Vec<u8>>) {
        let chunk = owned.as_ref();
        self.buffer.drain(..self.at);
        (self.at, self.raw) = (0, 0..0);
        if self.data_ended && self.buffer.is_empty() {
            // For `skips_csv_input`.
            self.buffer.extend(chunk.first());
        }
        if self.data_ended || self.unconvertible.is_some() {
            return;
        }
        let encoding = self.encoding();
        let is_verbatim = !encoding.needs_conversion() || self.options.format == CopyFormat::Binary;
        if is_verbatim && self.buffer.is_empty() && chunk.len() >= LONG_BYTES {
            self.buffer = owned.into();
            return;
        }
        let length = self.buffer.len() + chunk.len();
        if length > self.buffer.capacity().max(LONG_BYTES)
            && let Err(error) = metering::bounded(length.max(2 * self.buffer.capacity()), || Ok(()))
        {
            self.unconvertible = Some(error);
            return;
        }
        if is_verbatim {
            return self.buffer.extend_from_slice(chunk);
        }
        let input = [&std::mem::take(&mut self.incomplete), chunk].concat();
        match encoding.decode_part(&input, &mut self.buffer) {
            Ok(incomplete) => self.incomplete = incomplete.to_vec(),
            Err(error) => self.unconvertible = Some(error),
        }
    }

    /// Whether CSV input goes on after a line `\.`, which has ended the data.
    pub fn skips_csv_input(&self) -> bool {
        self.options.format == CopyFormat::Csv && self.data_ended && self.at < self.buffer.len()
    }

    /// That of the input. The texts within binary fields are still in it.
    pub fn encoding(&self) -> Encoding {
        self.options.encoding.unwrap_or_default()
    }

    /// No more input: what is left is the last record, its line end missing.
    pub fn end_input(&mut self) {
        if let Err(error) = self.encoding().decode(&self.incomplete) {
            self.unconvertible = Some(error);
        }
        self.input_ended = self.unconvertible.is_none();
    }

    /// Reads the next record; `false` if more input is needed, or after the end.
    ///
    /// # Errors
    /// 22P04 for a record with too few or too many fields, or that is not of the format; 22021 for
    /// a line that is not UTF-8; 54000 for one that is too long. Reading cannot go on afterwards.
    pub fn advance(&mut self) -> Result<bool> {
        match self.options.format {
            _ if self.data_ended => Ok(false),
            CopyFormat::Binary => self.advance_binary(),
            CopyFormat::Text | CopyFormat::Csv => self.advance_line(),
        }
    }

    /// Field `i` of the current record; `None` is NULL. Escapes can make it invalid UTF-8.
    #[inline]
    pub fn field(&self, i: usize) -> Option<&[u8]> {
        let bytes = match self.options.format {
            CopyFormat::Binary => &self.buffer[self.raw.clone()],
            CopyFormat::Text | CopyFormat::Csv => &self.scratch,
        };
        self.fields[i].clone().map(|range| &bytes[range])
    }

    /// The fields of the current line as texts, which saves validating each. `None` in the binary format, and if an escape has made
    /// the line invalid. A field is `None` if it is NULL, or begins or ends within a character.
    pub fn texts(&self) -> Option<impl Iterator<Item = Option<&str>>> {
        let is_text = self.options.format != CopyFormat::Binary;
        let all = datum::binary::text_of(&self.scratch).ok().filter(|_| is_text)?;
        Some(self.fields.iter().map(|range| all.get(range.clone()?)))
    }

    /// The positions of the current record's fields that are the DEFAULT marker, in ascending order.
    pub fn defaults(&self) -> &[usize] {
        &self.defaults
    }

    /// With [`OnError::Ignore`], call this before reading field `i`. `advance` then accepts a short line, because a bad
    /// value before the gap makes COPY skip it.
    ///
    /// # Errors
    /// 22P04 if the current record ends before that field.
    pub fn expect_field(&self, i: usize) -> Result<()> {
        if i < self.fields.len() { Ok(()) } else { Err(self.explain(self.missing(i))) }
    }

    /// The name of column `i`.
    pub fn name(&self, i: usize) -> &str {
        &self.names[i]
    }

    /// The line on which the current record ends, or on which reading failed, from one.
    pub fn line(&self) -> u64 {
        (self.begun + self.lines.quoted_ends).max(1)
    }

    /// The beginning of the current line, for an error's context. `None` if it is not text or its
    /// end was not found.
    pub fn line_excerpt(&self) -> Option<String> {
        let is_text = self.options.format != CopyFormat::Binary && !self.is_reading;
        let text = datum::binary::text_of(&self.buffer[self.raw.clone()]).ok();
        text.filter(|_| is_text).map(|text| excerpt(text.as_bytes()))
    }

    /// Whether the current line is the first and begins with a byte order mark.
    pub fn has_byte_order_mark(&self) -> bool {
        self.begun == 1 && self.buffer[self.raw.clone()].starts_with(BYTE_ORDER_MARK)
    }

    /// Adds the likely cause to an error in the current line, if the line shows one.
    pub fn explain(&self, mut error: SqlError) -> SqlError {
        if error.hint.is_none() && self.has_byte_order_mark() {
            let hint = "The data begins with a byte order mark. Save it as UTF-8 without one.";
            error.hint = Some(hint.to_owned());
        }
        error
    }

    fn begin_record(&mut self) {
        if !self.is_reading {
            self.is_reading = true;
            self.begun += 1;
            self.first_line = self.line();
        }
    }

    fn advance_line(&mut self) -> Result<bool> {
        while self.read_line()? {
            if &self.buffer[self.raw.clone()] == b"\\." {
                self.data_ended = true;
                break;
            }
            if !std::mem::take(&mut self.header_pending) {
                self.split().and_then(|()| self.check_count()).map_err(|e| self.explain(e))?;
                return Ok(true);
            }
            if self.options.header == CopyHeader::Match {
                self.split().and_then(|()| self.match_header()).map_err(|e| self.explain(e))?;
            }
        }
        Ok(false)
    }

    /// Makes the next line the current record, if all of it has arrived.
    fn read_line(&mut self) -> Result<bool> {
        if self.at == self.buffer.len() && self.unconvertible.is_none() {
            return Ok(false);
        }
        self.begin_record();
        let input = &self.buffer[self.at..];
        let found = self.lines.next(input, self.input_ended, &self.options)?;
        if found.as_ref().map_or(input.len(), |line| line.bytes) > RECORD_BYTES_MAX {
            return Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "a line of COPY data is too long",
            ));
        }
        let Some(line) = found else { return self.unconvertible.clone().map_or(Ok(false), Err) };
        self.raw = self.at..self.at + line.text_bytes;
        self.at += line.bytes;
        self.is_reading = false;
        check_encoding(&self.buffer[self.raw.clone()])?;
        if self.lines.is_quoted() {
            return Err(bad("unterminated CSV quoted field")
                .with_detail(format!("The row begins on line {}.", self.first_line)));
        }
        Ok(true)
    }

    /// Whether the current record is long, and takes most of the buffer.
    fn fills_buffer(&self) -> bool {
        self.raw.len() >= LONG_BYTES.max(self.buffer.len() / 2)
    }

    /// Of a long line, only the beginning stays in the buffer, for errors.
    fn move_line_to_scratch(&mut self) {
        if !self.fills_buffer() {
            self.scratch.clear();
            return self.scratch.extend_from_slice(&self.buffer[self.raw.clone()]);
        }
        let line = &self.buffer[self.raw.clone()];
        let is_boundary = |at: &usize| line[*at] & 0xc0 != 0x80;
        let kept = (2 * EXCERPT_BYTES_MAX..line.len()).find(is_boundary).unwrap_or(0);
        let rest = [&line[..kept], &self.buffer[self.at..]].concat();
        self.scratch = std::mem::replace(&mut self.buffer, rest);
        self.scratch.truncate(self.raw.end);
        self.scratch.drain(..self.raw.start);
        (self.raw, self.at) = (0..kept, kept);
    }

    /// Frees the memory of the current record if that is long. Its fields must not be read afterwards.
    pub fn release(&mut self) {
        if self.scratch.capacity() >= LONG_BYTES {
            self.scratch = Vec::new();
        }
        if self.fills_buffer() {
            self.buffer = self.buffer.split_off(self.at);
            (self.raw, self.at) = (0..0, 0);
        }
    }

    fn split(&mut self) -> Result<()> {
        self.fields.clear();
        self.defaults.clear();
        self.move_line_to_scratch();
        let line = Line { text: &mut self.scratch, options: &self.options };
        match self.options.format {
            _ if self.names.is_empty() && line.text.is_empty() => {}
            CopyFormat::Csv => line.split_csv(&mut self.fields, &mut self.defaults),
            CopyFormat::Text | CopyFormat::Binary => {
                line.split_text(&mut self.fields, &mut self.defaults)?;
            }
        }
        Ok(())
    }

    fn check_count(&self) -> Result<()> {
        if self.fields.len() > self.names.len() {
            return Err(bad("extra data after last expected column"));
        }
        if self.fields.len() < self.names.len() && self.options.on_error == OnError::Stop {
            return Err(self.missing(self.fields.len()));
        }
        Ok(())
    }

    fn missing(&self, i: usize) -> SqlError {
        let mut error = bad(format!("missing data for column \"{}\"", self.names[i]));
        error.hint = self.why_too_few_fields();
        error
    }

    fn why_too_few_fields(&self) -> Option<String> {
        let line = &self.buffer[self.raw.clone()];
        if line.is_empty() {
            return Some("The line is empty.".to_owned());
        }
        let common = [(b';', "';'"), (b'\t', "E'\\t'"), (b'|', "'|'"), (b',', "','")];
        let (_, literal) = common.into_iter().find(|(delimiter, _)| {
            let count = line.iter().filter(|byte| *byte == delimiter).count();
            *delimiter != self.options.delimiter && count + 1 >= self.names.len()
        })?;
        Some(format!("The data may need DELIMITER {literal}."))
    }

    fn match_header(&self) -> Result<()> {
        if self.fields.len() != self.names.len() {
            let mut error = bad(format!(
                "wrong number of fields in header line: got {}, expected {}",
                self.fields.len(),
                self.names.len()
            ));
            if self.fields.len() < self.names.len() {
                error.hint = self.why_too_few_fields();
            }
            return Err(error);
        }
        for (i, name) in self.names.iter().enumerate() {
            let got = self.field(i).map(String::from_utf8_lossy);
            if got.as_deref() != Some(name.as_str()) {
                let got = got.map_or("null value".to_owned(), |g| format!("\"{g}\""));
                return Err(bad(format!(
                    "column name mismatch in header line field {}: got {got}, expected \"{name}\"",
                    i + 1
                )));
            }
        }
        Ok(())
    }

    fn advance_binary(&mut self) -> Result<bool> {
        if self.header_pending {
            let header = binary::header_bytes(&self.buffer[self.at..], self.input_ended)?;
            let Some(bytes) = header else { return Ok(false) };
            self.at += bytes;
            self.header_pending = false;
        }
        // Data without its trailer is complete if it ends between tuples.
        if self.at == self.buffer.len() && self.unconvertible.is_none() {
            return Ok(false);
        }
        self.begin_record();
        let input = &self.buffer[self.at..];
        match input.strip_prefix(binary::TRAILER) {
            Some([]) => return Ok(false),
            Some(_) => return Err(bad("received copy data after EOF marker")),
            None => {}
        }
        match binary::tuple_bytes(input, self.names.len(), &mut self.fields)? {
            Some(bytes) => {
                self.raw = self.at..self.at + bytes;
                self.at += bytes;
                self.is_reading = false;
                Ok(true)
            }
            None if self.input_ended => Err(bad("unexpected EOF in COPY data")),
            None => self.unconvertible.clone().map_or(Ok(false), Err),
        }
    }
}

/// The beginning of a line or a value, as an error's context shows it.
pub fn excerpt(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(2 * EXCERPT_BYTES_MAX)]);
    match text.len() > EXCERPT_BYTES_MAX {
        true => format!("{}...", &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)]),
        false => text.into_owned(),
    }
}

fn check_encoding(line: &[u8]) -> Result<()> {
    let Err(error) = datum::binary::text_of(line) else { return Ok(()) };
    Err(error.with_hint(match line {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, _, 0, ..] | [0, _, 0, ..] => {
            "The data looks like UTF-16. Save it as UTF-8."
        }
        _ if line.contains(&0) => "Text cannot contain zero bytes.",
        _ => "The data is in another encoding. Name it with ENCODING, or save it as UTF-8.",
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(options: CopyOptions, columns: usize, input: &[u8], chunk: usize) -> Vec<String> {
        let names = (0..columns).map(|i| format!("c{i}")).collect();
        let mut records = Records::new(options, names);
        let mut lines = Vec::new();
        let mut drain = |records: &mut Records| {
            while records.advance().unwrap() {
                let fields: Vec<String> = (0..columns)
                    .map(|i| match records.field(i) {
                        Some(bytes) => String::from_utf8_lossy(bytes).into_owned(),
                        None => "NULL".to_owned(),
                    })
                    .collect();
                lines.push(fields.join("|"));
            }
        };
        for piece in input.chunks(chunk) {
            records.push(piece);
            drain(&mut records);
        }
        records.end_input();
        drain(&mut records);
        lines
    }

    #[test]
    fn text_lines_survive_every_chunking() {
        let input = b"1\ta\\tb\t\\N\n2\t\\x41\\102\tc\\\\\n\\.\nignored";
        for chunk in 1..input.len() {
            let options = CopyOptions::of(CopyFormat::Text);
            assert_eq!(read(options, 3, input, chunk), ["1|a\tb|NULL", "2|AB|c\\"], "{chunk}");
        }
    }

    #[test]
    fn csv_lines_survive_every_chunking() {
        let input = b"1,\"a,\"\"b\"\"\nc\",\r\n2,,\"\"\r\n3,x,y";
        for chunk in 1..input.len() {
            let options = CopyOptions::of(CopyFormat::Csv);
            let lines = read(options, 3, input, chunk);
            assert_eq!(lines, ["1|a,\"b\"\nc|NULL", "2|NULL|", "3|x|y"], "{chunk}");
        }
    }

    #[test]
    fn double_byte_characters_survive_every_chunking() {
        // The second byte of the first character is a backslash, that of the second the delimiter.
        let input = b"\x95\x5c|\x83\x7c\n";
        for chunk in 1..input.len() {
            let encoding = Encoding::named("SJIS");
            let options =
                CopyOptions { encoding, delimiter: b'|', ..CopyOptions::of(CopyFormat::Text) };
            assert_eq!(read(options, 2, input, chunk), ["表|ポ"], "{chunk}");
        }
    }

    #[test]
    fn an_unconvertible_byte_is_reported_on_its_line() {
        let encoding = Encoding::named("WIN1252");
        let options = CopyOptions { encoding, ..CopyOptions::of(CopyFormat::Text) };
        let mut records = Records::new(options, vec!["a".into()]);
        records.push(b"\x80\n\x81\n");
        assert!(records.advance().unwrap());
        assert_eq!(records.field(0), Some("€".as_bytes()));
        assert_eq!(
            (records.advance().unwrap_err().sqlstate.as_str(), records.line()),
            ("22P05", 2)
        );
    }

    #[test]
    fn a_short_line_names_the_missing_column() {
        let mut records =
            Records::new(CopyOptions::of(CopyFormat::Text), vec!["a".into(), "b".into()]);
        records.push(b"1\n");
        let error = records.advance().unwrap_err();
        assert_eq!(error.message, "missing data for column \"b\"");
    }
}
