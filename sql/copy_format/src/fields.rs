//! Splits one line of text or CSV data into fields, and undoes escapes and quotes. It works in place, since a line may be long.

use crate::{CopyOptions, bad};
use datum::Result;
use memchr::memchr2;
use std::ops::Range;

pub(crate) struct Line<'a> {
    /// Afterwards each field begins where it did, and what it has lost is filled with blanks.
    pub text: &'a mut [u8],
    pub options: &'a CopyOptions,
}

/// The positions of the next byte to read and to write. Writing never passes reading.
struct Cursor {
    read: usize,
    write: usize,
}

impl Line<'_> {
    /// `defaults` receives the positions of the fields that are the DEFAULT marker.
    pub fn split_text(
        mut self,
        fields: &mut Vec<Option<Range<usize>>>,
        defaults: &mut Vec<usize>,
    ) -> Result<()> {
        let (CopyOptions { delimiter, null, default, .. }, mut from) = (self.options, 0);
        loop {
            let length_if_there = |marker: &String| {
                self.text[from..].starts_with(marker.as_bytes()).then_some(marker.len())
            };
            let (null, default) =
                (length_if_there(null), default.as_ref().and_then(length_if_there));
            let mut at = Cursor { read: from, write: from };
            while self.skip_to(*delimiter, b'\\', &mut at).is_some_and(|byte| byte != *delimiter) {
                let (byte, length) = unescape(&self.text[at.read + 1..])?;
                self.replace(1 + length, Some(byte), &mut at);
            }
            if default == Some(at.read - from) {
                defaults.push(fields.len());
            }
            fields.push((null != Some(at.read - from)).then_some(from..at.write));
            let Some(next) = self.end_field(&at) else { return Ok(()) };
            from = next;
        }
    }

    /// The line's quotes are balanced.
    pub fn split_csv(mut self, fields: &mut Vec<Option<Range<usize>>>, defaults: &mut Vec<usize>) {
        let (options, mut from) = (self.options, 0);
        let CopyOptions { delimiter, quote, .. } = *options;
        loop {
            let (mut at, mut was_quoted) = (Cursor { read: from, write: from }, false);
            while self.skip_to(delimiter, quote, &mut at).is_some_and(|byte| byte != delimiter) {
                was_quoted = true;
                self.unquote(&mut at);
            }
            let (position, field) = (fields.len(), &self.text[from..at.write]);
            if options.default.as_deref().map(str::as_bytes) == Some(field) && !was_quoted {
                defaults.push(position);
            }
            let is_null = field == options.null.as_bytes()
                && match was_quoted {
                    true => options.force_null.contains(&position),
                    false => !options.force_not_null.contains(&position),
                };
            fields.push((!is_null).then_some(from..at.write));
            let Some(next) = self.end_field(&at) else { return };
            from = next;
        }
    }

    /// From an opening quote to behind the closing one.
    fn unquote(&mut self, at: &mut Cursor) {
        let CopyOptions { quote, escape, .. } = *self.options;
        self.replace(1, None, at);
        while let Some(byte) = self.skip_to(quote, escape, at) {
            match self.text.get(at.read + 1) {
                Some(&next) if byte == escape && (next == quote || next == escape) => {
                    self.replace(2, Some(next), at)
                }
                _ if byte == quote => return self.replace(1, None, at),
                _ => self.replace(1, Some(byte), at),
            }
        }
    }

    /// Keeps the bytes before the next `one` or `other`, and returns that. `None` at the end of the line.
    #[inline]
    fn skip_to(&mut self, one: u8, other: u8, at: &mut Cursor) -> Option<u8> {
        let rest = &self.text[at.read..];
        let count = memchr2(one, other, rest).unwrap_or(rest.len());
        if at.write != at.read {
            self.text.copy_within(at.read..at.read + count, at.write);
        }
        (at.read, at.write) = (at.read + count, at.write + count);
        self.text.get(at.read).copied()
    }

    /// Replaces the next `count` bytes.
    #[inline]
    fn replace(&mut self, count: usize, byte: Option<u8>, at: &mut Cursor) {
        at.read += count;
        if let Some(byte) = byte {
            self.text[at.write] = byte;
            at.write += 1;
        }
    }

    /// Returns where the next field begins.
    #[inline]
    fn end_field(&mut self, at: &Cursor) -> Option<usize> {
        if at.write != at.read {
            self.text[at.write..at.read].fill(b' ');
        }
        (at.read < self.text.len()).then_some(at.read + 1)
    }
}

/// The byte that a backslash before `rest` stands for, and how many bytes of `rest` belong to the escape.
fn unescape(rest: &[u8]) -> Result<(u8, usize)> {
    let number = |digits: &[u8], radix: u32, count_max: usize| {
        let digits =
            digits.iter().take(count_max).map_while(|own| char::from(*own).to_digit(radix));
        let (value, count) =
            digits.fold((0, 0), |(sum, count), own| (sum * radix + own, count + 1));
        (value as u8, count)
    };
    Ok(match rest {
        [] => (b'\\', 0),
        [b'b', ..] => (8, 1),
        [b'f', ..] => (12, 1),
        [b'n', ..] => (b'\n', 1),
        [b'r', ..] => (b'\r', 1),
        [b't', ..] => (b'\t', 1),
        [b'v', ..] => (11, 1),
        [b'0'..=b'7', ..] => number(rest, 8, 3),
        [b'x', digit, ..] if digit.is_ascii_hexdigit() => {
            let (value, count) = number(&rest[1..], 16, 2);
            (value, 1 + count)
        }
        [b'.', ..] => {
            return Err(bad("end-of-copy marker corrupt")
                .with_hint("Write a backslash as \\\\, or use FORMAT csv."));
        }
        [other, ..] => (*other, 1),
    })
}
