//! Splits one line of text or CSV data into fields, and undoes escapes and quotes.

use crate::{CopyOptions, bad};
use datum::Result;
use memchr::memchr2;
use std::ops::Range;

pub(crate) struct Line<'a> {
    pub text: &'a [u8],
    pub options: &'a CopyOptions,
}

impl Line<'_> {
    /// `defaults` receives the positions of the fields that are the DEFAULT marker.
    pub fn split_text(
        &self,
        scratch: &mut Vec<u8>,
        fields: &mut Vec<Option<Range<usize>>>,
        defaults: &mut Vec<usize>,
    ) -> Result<()> {
        let default = self.options.default.as_deref().map(str::as_bytes);
        let null = self.options.null.as_bytes();
        let delimiter = self.options.delimiter;
        let text = self.text;
        let mut i = 0;
        loop {
            let (raw_from, from) = (i, scratch.len());
            while i < text.len() && text[i] != delimiter {
                if text[i] != b'\\' {
                    let rest = &text[i..];
                    let plain = memchr2(delimiter, b'\\', rest).unwrap_or(rest.len());
                    scratch.extend_from_slice(&rest[..plain]);
                    i += plain;
                    continue;
                }
                let Some(&escaped) = text.get(i + 1) else {
                    scratch.push(b'\\');
                    i += 1;
                    continue;
                };
                i += 2;
                match escaped {
                    b'b' => scratch.push(8),
                    b'f' => scratch.push(12),
                    b'n' => scratch.push(b'\n'),
                    b'r' => scratch.push(b'\r'),
                    b't' => scratch.push(b'\t'),
                    b'v' => scratch.push(11),
                    b'0'..=b'7' => {
                        let mut value = u32::from(escaped - b'0');
                        for _ in 0..2 {
                            match text.get(i) {
                                Some(&digit @ b'0'..=b'7') => {
                                    value = value * 8 + u32::from(digit - b'0');
                                    i += 1;
                                }
                                _ => break,
                            }
                        }
                        scratch.push(value as u8);
                    }
                    b'x' if text.get(i).is_some_and(u8::is_ascii_hexdigit) => {
                        let mut value = 0;
                        for _ in 0..2 {
                            match text.get(i).and_then(|d| (*d as char).to_digit(16)) {
                                Some(digit) => {
                                    value = value * 16 + digit;
                                    i += 1;
                                }
                                None => break,
                            }
                        }
                        scratch.push(value as u8);
                    }
                    b'.' => {
                        return Err(bad("end-of-copy marker corrupt")
                            .with_hint("Write a backslash as \\\\, or use FORMAT csv."));
                    }
                    other => scratch.push(other),
                }
            }
            if default == Some(&text[raw_from..i]) {
                defaults.push(fields.len());
            }
            let is_null = &text[raw_from..i] == null;
            fields.push((!is_null).then_some(from..scratch.len()));
            if i >= text.len() {
                return Ok(());
            }
            i += 1;
        }
    }

    /// The line's quotes are balanced.
    pub fn split_csv(
        &self,
        scratch: &mut Vec<u8>,
        fields: &mut Vec<Option<Range<usize>>>,
        defaults: &mut Vec<usize>,
    ) {
        let default = self.options.default.as_deref().map(str::as_bytes);
        let CopyOptions { delimiter, quote, escape, .. } = *self.options;
        let null = self.options.null.as_bytes();
        let text = self.text;
        let mut i = 0;
        loop {
            let from = scratch.len();
            let mut was_quoted = false;
            let mut quoted = false;
            while let Some(&byte) = text.get(i) {
                if !quoted {
                    if byte == delimiter {
                        break;
                    }
                    if byte == quote {
                        quoted = true;
                        was_quoted = true;
                    } else {
                        scratch.push(byte);
                    }
                    i += 1;
                    continue;
                }
                let next = text.get(i + 1).copied();
                if byte == escape && next.is_some_and(|n| n == quote || n == escape) {
                    scratch.push(next.unwrap_or(byte));
                    i += 2;
                } else if byte == quote {
                    quoted = false;
                    i += 1;
                } else {
                    scratch.push(byte);
                    i += 1;
                }
            }
            let position = fields.len();
            if default == Some(&scratch[from..]) && !was_quoted {
                defaults.push(position);
            }
            let forced_text = self.options.force_not_null.contains(&position);
            let forced_null = self.options.force_null.contains(&position);
            let matches_null = &scratch[from..] == null;
            let is_null = matches_null && if was_quoted { forced_null } else { !forced_text };
            fields.push((!is_null).then_some(from..scratch.len()));
            if i >= text.len() {
                return;
            }
            i += 1;
        }
    }
}
