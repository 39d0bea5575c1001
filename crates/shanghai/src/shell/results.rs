//! Prints rows as they come. A table takes its column widths from the first rows, so memory does not grow with the result.

use clap::ValueEnum;
use pgstream::{Column, TextRow};
use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{self, Write};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

const SAMPLE_BYTES_MAX: usize = 8 << 20;
/// A longer value overflows its column, rather than padding every other row.
const WIDTH_MAX: usize = 2000;
/// int8, int2, int4, oid, xid, cid, float4, float8, money, numeric and xid8.
const NUMERIC_TYPES: [u32; 11] = [20, 21, 23, 26, 28, 29, 700, 701, 790, 1700, 5069];
const TAB_WIDTH: usize = 8;

#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Aligned columns
    #[default]
    Table,
    /// A line for each value
    Records,
    /// As COPY writes it: NULL is empty, and an empty string is ""
    Csv,
}

#[derive(Clone, Copy)]
pub(super) struct Style {
    pub format: Format,
    /// Without headings, counts and command tags.
    pub is_bare: bool,
}

/// One result.
pub(super) struct Printer {
    style: Style,
    columns: Vec<Column>,
    rows: u64,
    /// Empty until the heading is printed.
    widths: Option<Vec<usize>>,
    sample: Vec<TextRow>,
    sample_bytes: usize,
}

impl Printer {
    pub fn new(columns: Vec<Column>, style: Style, out: &mut impl Write) -> io::Result<Self> {
        if style.format == Format::Csv && !style.is_bare {
            write_csv(columns.iter().map(|column| Some(column.name.as_str())), out)?;
        }
        Ok(Self { style, columns, rows: 0, widths: None, sample: Vec::new(), sample_bytes: 0 })
    }

    pub fn push(&mut self, row: TextRow, out: &mut impl Write) -> io::Result<()> {
        self.rows += 1;
        match (self.style.format, &self.widths) {
            (Format::Csv, _) => write_csv(row.0.iter().map(Option::as_deref), out),
            (Format::Records, _) => self.write_record(&row, out),
            (Format::Table, Some(widths)) => self.write_row(&row, widths, out),
            (Format::Table, None) => {
                let lengths = row.0.iter().flatten().map(String::len);
                self.sample_bytes +=
                    lengths.sum::<usize>() + (row.0.len() + 1) * size_of::<String>();
                self.sample.push(row);
                if self.sample_bytes > SAMPLE_BYTES_MAX { self.write_sample(out) } else { Ok(()) }
            }
        }
    }

    pub fn finish(mut self, out: &mut impl Write) -> io::Result<()> {
        if self.style.format == Format::Table && self.widths.is_none() {
            self.write_sample(out)?;
        }
        match (self.style.format, self.rows) {
            _ if self.style.is_bare => Ok(()),
            (Format::Csv, _) => Ok(()),
            (Format::Records, 1..) => writeln!(out),
            (_, 1) => writeln!(out, "(1 row)\n"),
            (_, rows) => writeln!(out, "({rows} rows)\n"),
        }
    }

    fn write_sample(&mut self, out: &mut impl Write) -> io::Result<()> {
        let sample = std::mem::take(&mut self.sample);
        let width_of = |(at, column): (usize, &Column)| {
            let values = sample.iter().flat_map(|row| row.text(at).split('\n'));
            let widths = values.map(|line| printable(line).width());
            widths.fold(printable(&column.name).width(), usize::max).min(WIDTH_MAX)
        };
        let widths = Vec::from_iter(self.columns.iter().enumerate().map(width_of));
        if !self.style.is_bare {
            let centred = self.columns.iter().zip(&widths).map(|(column, width)| {
                let name = printable(&column.name);
                let spare = width.saturating_sub(name.width());
                format!(" {}{name}{} ", " ".repeat(spare / 2), " ".repeat(spare.div_ceil(2)))
            });
            writeln!(out, "{}", Vec::from_iter(centred).join("|").trim_end())?;
            let rules = Vec::from_iter(widths.iter().map(|width| "-".repeat(width + 2)));
            writeln!(out, "{}", rules.join("+"))?;
        }
        sample.iter().try_for_each(|row| self.write_row(row, &widths, out))?;
        self.widths = Some(widths);
        Ok(())
    }

    /// A plus sign says that a value goes on in the next line.
    fn write_row(&self, row: &TextRow, widths: &[usize], out: &mut impl Write) -> io::Result<()> {
        let mut cells =
            Vec::from_iter((0..widths.len()).map(|at| row.text(at).split('\n').peekable()));
        while cells.iter_mut().any(|lines| lines.peek().is_some()) {
            let mut line = String::new();
            for (at, (lines, column)) in cells.iter_mut().zip(&self.columns).enumerate() {
                let value = printable(lines.next().unwrap_or_default());
                let goes_on = lines.peek().is_some();
                let padding = " ".repeat(widths[at].saturating_sub(value.width()));
                line += if at == 0 { " " } else { "| " };
                let is_numeric = NUMERIC_TYPES.contains(&column.type_oid);
                if is_numeric {
                    line += &padding;
                }
                line += &value;
                if goes_on || at + 1 < widths.len() {
                    line += if is_numeric { "" } else { padding.as_str() };
                    line.push(if goes_on { '+' } else { ' ' });
                }
            }
            writeln!(out, "{line}")?;
        }
        Ok(())
    }

    fn write_record(&self, row: &TextRow, out: &mut impl Write) -> io::Result<()> {
        let names = Vec::from_iter(self.columns.iter().map(|column| printable(&column.name)));
        let width = names.iter().map(|name| name.width()).max().unwrap_or(0);
        match self.style.is_bare {
            false => writeln!(out, "-[ RECORD {} ]", self.rows)?,
            true if self.rows > 1 => writeln!(out)?,
            true => {}
        }
        for (at, name) in names.iter().enumerate() {
            for (number, line) in row.text(at).split('\n').enumerate() {
                let name: &str = if number == 0 { name } else { "" };
                writeln!(out, "{name}{} | {}", " ".repeat(width - name.width()), printable(line))?;
            }
        }
        Ok(())
    }
}

fn write_csv<'a>(
    values: impl Iterator<Item = Option<&'a str>>,
    out: &mut impl Write,
) -> io::Result<()> {
    for (at, value) in values.enumerate() {
        let separator = if at == 0 { "" } else { "," };
        match value {
            Some(text) if matches!(text, "" | "\\.") || text.contains([',', '"', '\n', '\r']) => {
                write!(out, "{separator}\"{}\"", text.replace('"', "\"\""))?;
            }
            _ => write!(out, "{separator}{}", value.unwrap_or_default())?,
        }
    }
    writeln!(out)
}

/// One line without control characters, with which stored text could command the terminal.
pub(super) fn printable(line: &str) -> Cow<'_, str> {
    if !line.contains(char::is_control) {
        return line.into();
    }
    let (mut text, mut width) = (String::new(), 0);
    for c in line.chars() {
        let length = text.len();
        // Writing to a string cannot fail.
        let _ = match c {
            '\t' => text.write_str(&" ".repeat(TAB_WIDTH - width % TAB_WIDTH)),
            '\r' => text.write_str("\\r"),
            _ if c.is_ascii_control() => write!(text, "\\x{:02X}", c as u32),
            _ if c.is_control() => write!(text, "\\u{:04X}", c as u32),
            _ => text.write_char(c),
        };
        width += if c.is_control() { text.len() - length } else { c.width().unwrap_or(0) };
    }
    text.into()
}
