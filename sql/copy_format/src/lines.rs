//! Finds the ends of lines in text and CSV data.
//!
//! A line ends with LF, CR LF or CR. The first line decides which, and another end later on is an
//! error: it is more likely a value that lacks its quotes or escapes than a line end.

use crate::{CopyFormat, CopyOptions, bad};
use datum::Result;
use memchr::memchr3;
use sql_error::SqlError;

#[derive(Clone, Copy, PartialEq, Eq)]
enum LineEnd {
    Lf,
    CrLf,
    Cr,
}

/// A line at the start of the input.
pub(crate) struct Found {
    pub text_bytes: usize,
    /// With its line end.
    pub bytes: usize,
}

#[derive(Default)]
pub(crate) struct Lines {
    end: Option<LineEnd>,
    /// Where the search continues, so that a line that arrives in many chunks is scanned once.
    offset: usize,
    quoted: bool,
    /// Line ends inside CSV quotes so far. They count for line numbers.
    pub quoted_ends: u64,
}

impl Lines {
    /// The first line of `input`; `None` if more input is needed or none is left. Until a line is
    /// found, each call must get the same input with more appended.
    pub fn next(
        &mut self,
        input: &[u8],
        input_ended: bool,
        options: &CopyOptions,
    ) -> Result<Option<Found>> {
        let csv = options.format == CopyFormat::Csv;
        let counted = if self.end == Some(LineEnd::Lf) { b'\n' } else { b'\r' };
        loop {
            let rest = &input[self.offset..];
            let special = match (csv, self.quoted) {
                (false, _) => memchr3(b'\\', b'\n', b'\r', rest),
                (true, false) => memchr3(options.quote, b'\n', b'\r', rest),
                (true, true) => memchr3(options.quote, options.escape, counted, rest),
            };
            let Some(special) = special else { break };
            self.offset += special;
            let (byte, next) = (input[self.offset], input.get(self.offset + 1).copied());
            let is_escape = match csv {
                true => self.quoted && byte == options.escape && byte != options.quote,
                false => byte == b'\\',
            };
            if (is_escape || byte == b'\r') && next.is_none() && !input_ended {
                return Ok(None);
            }
            if is_escape {
                let is_escaped = |next| !csv || next == options.quote || next == options.escape;
                self.offset += usize::from(next.is_some_and(is_escaped));
            } else if csv && byte == options.quote {
                self.quoted = !self.quoted;
            } else if self.quoted {
                self.quoted_ends += 1;
            } else {
                let end_bytes = self.line_end(byte, next, csv)?;
                let text_bytes = std::mem::take(&mut self.offset);
                return Ok(Some(Found { text_bytes, bytes: text_bytes + end_bytes }));
            }
            self.offset += 1;
        }
        if !input_ended || input.is_empty() {
            self.offset = input.len();
            return Ok(None);
        }
        // The last line needs no end. The caller reports an open quote.
        self.offset = 0;
        Ok(Some(Found { text_bytes: input.len(), bytes: input.len() }))
    }

    /// Whether the input ended inside quotes.
    pub fn is_quoted(&self) -> bool {
        self.quoted
    }

    /// The length of the line end that begins with `byte`.
    fn line_end(&mut self, byte: u8, next: Option<u8>, csv: bool) -> Result<usize> {
        let found = match (byte, next) {
            (b'\n', _) => LineEnd::Lf,
            (_, Some(b'\n')) if self.end != Some(LineEnd::Cr) => LineEnd::CrLf,
            _ => LineEnd::Cr,
        };
        if *self.end.get_or_insert(found) != found {
            return Err(stray(byte, csv));
        }
        Ok(if found == LineEnd::CrLf { 2 } else { 1 })
    }
}

fn stray(byte: u8, csv: bool) -> SqlError {
    let (name, escape) =
        if byte == b'\n' { ("newline", "\"\\n\"") } else { ("carriage return", "\"\\r\"") };
    let (kind, remedy) = if csv { ("unquoted", "quoted CSV field") } else { ("literal", escape) };
    bad(format!("{kind} {name} found in data"))
        .with_detail("All lines must end the way the first one does.")
        .with_hint(format!("Use {remedy} to represent {name}."))
}
