//! COPY's formats. The first two bytes of the input choose the options and the size of chunks.
//!
//! The rest is read as COPY data: every chunking must give the same records, line numbers and error.
//! It is also cut into values, which must come back unchanged when they are written and read.

use crate::{Target, words};
use copy_format::{CopyFormat, CopyHeader, CopyOptions, Encoder, Records};
use datum::{Datum, SqlType, TypeContext};
use sql_error::SqlError;

pub const TARGET: Target = Target { name: "copy", check, seeds, dictionary };

type Row = Vec<Option<Vec<u8>>>;

#[derive(Debug, Default, PartialEq)]
struct Read {
    rows: Vec<Row>,
    lines: Vec<u64>,
    /// With its line and what its context shows of that line.
    error: Option<(SqlError, u64, Option<String>)>,
}

pub fn check(input: &[u8]) {
    let [choice, chunk_bytes, data @ ..] = input else { return };
    let (options, names) = options(*choice);
    let whole = read(&options, &names, data, usize::MAX);
    assert!(whole.lines.is_sorted_by(|a, b| a < b), "line numbers: {:?}", whole.lines);
    for chunk_bytes in [1, usize::from(*chunk_bytes) + 2] {
        assert_eq!(read(&options, &names, data, chunk_bytes), whole, "chunks of {chunk_bytes}");
    }

    let text = String::from_utf8_lossy(data);
    let values: Vec<_> = text.split('\0').map(|value| (value != "-").then_some(value)).collect();
    let rows: Vec<_> = values.chunks_exact(names.len()).collect();
    let written = write(&options, &names, &rows);
    let back = read(&options, &names, &written, usize::from(*chunk_bytes) + 1);
    let bytes = |row: &&[Option<&str>]| row.iter().map(|value| value.map(Vec::from)).collect();
    let expected: Vec<Row> = rows.iter().map(bytes).collect();
    assert_eq!((back.rows, back.error), (expected, None), "{}", written.escape_ascii());
}

/// Bits 0-1: the format; 2-3: the number of columns; 4-5: the header; 6-7: the dialect.
fn options(choice: u8) -> (CopyOptions, Vec<String>) {
    use CopyFormat::{Binary, Csv, Text};
    let bits = |from: u8| usize::from(choice >> from & 3);
    let mut options = CopyOptions::of([Text, Csv, Csv, Binary][bits(0)]);
    let names = ["a", "b", "c,\"\n", "d"][..=bits(2)].iter().map(|name| name.to_string()).collect();
    if options.format != Binary {
        options.header = [CopyHeader::None, CopyHeader::Present, CopyHeader::Match][bits(4) % 3];
        match bits(6) {
            1 => options.delimiter = b';',
            2 => options.escape = b'\\',
            3 => (options.quote, options.escape, options.delimiter) = (b'\'', b'\'', b'|'),
            _ => {}
        }
    }
    (options, names)
}

fn read(options: &CopyOptions, names: &[String], data: &[u8], chunk_bytes: usize) -> Read {
    let mut records = Records::new(options.clone(), names.to_vec());
    let mut read = Read::default();
    for chunk in data.chunks(chunk_bytes).map(Some).chain([None]) {
        match chunk {
            Some(chunk) => records.push(chunk),
            None => records.end_input(),
        }
        loop {
            match records.advance() {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    read.error = Some((error, records.line(), records.line_excerpt()));
                    return read;
                }
            }
            read.rows.push((0..names.len()).map(|i| records.field(i).map(Vec::from)).collect());
            read.lines.push(records.line());
        }
    }
    read
}

fn write(options: &CopyOptions, names: &[String], rows: &[&[Option<&str>]]) -> Vec<u8> {
    let types = vec![SqlType::Text.into(); names.len()];
    let mut encoder = Encoder::new(options.clone(), names.to_vec(), types, TypeContext::default());
    let mut out = Vec::new();
    encoder.header(&mut out).expect("UTF8 has every character");
    for row in rows {
        let row: Vec<_> = row.iter().map(|value| value.map_or(Datum::Null, Datum::text)).collect();
        encoder.row(&row, &mut out).expect("a few columns of text");
    }
    encoder.trailer(&mut out);
    out
}

/// For every choice of options: data as we write it, also with the other line ends, and values.
fn seeds() -> Vec<Vec<u8>> {
    let values = [Some("1"), None, Some("a,\"b\"\t\\;'é"), Some(""), Some("\\."), Some("x\r\ny")];
    let mut seeds = Vec::new();
    for choice in 0..=u8::MAX {
        let (options, names) = options(choice);
        let rows: Vec<_> = values.windows(names.len()).collect();
        let mut data = write(&options, &names, &rows);
        if options.format != CopyFormat::Binary {
            let end = ["\n", "\r\n", "\r"][usize::from(choice % 3)];
            data = String::from_utf8_lossy(&data).replace('\n', end).into();
        }
        seeds.push([&[choice, choice % 7][..], &data].concat());
        if choice % 5 == 0 {
            let values = values.map(|value| value.unwrap_or("-")).join("\0");
            seeds.push([&[choice, 3], values.as_bytes()].concat());
        }
    }
    seeds
}

fn dictionary() -> Vec<Vec<u8>> {
    let mut all =
        words("\n \r \r\n \t , ; | \" \"\" ' \\ \\\\ \\. \\N \\x4 \\101 \0 \0-\0 \u{feff} é");
    all.extend(
        [&b"PGCOPY\n\xff\r\n\0"[..], b"\xff\xff", b"\x7f\xff\xff\xff", b"\xff\xfe"].map(Vec::from),
    );
    all
}
