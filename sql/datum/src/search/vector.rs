//! `tsvector`: sorted lexemes with their positions.
//!
//! A value in memory is its stored bytes, so reading one from a row is a single copy.
//!
//! | form | bytes |
//! |---|---|
//! | stored | per lexeme: varint length, UTF-8, varint length, positions |
//! | wire | count i32, then per lexeme: UTF-8, 00, count u16, positions |
//! | position | u16 big endian: the weight in the two highest bits, then the word's number |

use super::{TOTAL_BYTES_MAX, Term, WEIGHT_LETTERS, WORD_BYTES_MAX, literal};
use crate::Result;
use crate::reader::{Reader, bad_format};
use crate::varint::{push_varint, read_sized};
use metering::Metered;
use sql_error::{SqlError, sqlstate};
use std::fmt::Write as _;
use std::sync::Arc;

/// Further positions of a lexeme are dropped.
const POSITIONS_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TsVector(Arc<[u8]>);

#[derive(Clone, Copy, Debug)]
pub struct Lexeme<'a> {
    pub word: &'a str,
    positions: &'a [u8],
}

/// One occurrence of a lexeme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// Counts words from 1.
    pub at: u16,
    /// From 0 for D to 3 for A.
    pub weight: u8,
}

impl Position {
    /// All later words share this position.
    pub const MAX: u16 = (1 << 14) - 1;

    pub fn new(at: usize, weight: u8) -> Self {
        Self { at: at.min(Self::MAX.into()) as u16, weight }
    }
}

impl<'a> Lexeme<'a> {
    fn new((word, positions): (&'a [u8], &'a [u8])) -> Self {
        Self { word: std::str::from_utf8(word).unwrap_or_default(), positions }
    }

    /// Ascending. A stripped lexeme has none.
    pub fn positions(self) -> impl ExactSizeIterator<Item = Position> + 'a {
        self.positions.as_chunks().0.iter().map(|bytes| Position {
            at: u16::from_be_bytes(*bytes) & Position::MAX,
            weight: bytes[0] >> 6,
        })
    }

    pub fn is_stripped(self) -> bool {
        self.positions.is_empty()
    }

    /// The input for [`TsVector::new`] that yields this lexeme.
    pub fn occurrences(self) -> impl Iterator<Item = (&'a str, Option<Position>)> {
        let positions = self.positions().map(Some).chain(self.is_stripped().then_some(None));
        positions.map(move |position| (self.word, position))
    }
}

impl TsVector {
    /// Takes occurrences in any order. Of two at one position the higher weight stays.
    ///
    /// # Errors
    /// 54000 if a lexeme or the vector is too long.
    pub fn new<W: AsRef<str>>(
        occurrences: impl IntoIterator<Item = (W, Option<Position>)>,
    ) -> Result<Self> {
        let mut all: Vec<_> = occurrences.into_iter().metered().collect();
        let order = |position: Option<Position>| position.map(|own| (own.at, !own.weight));
        all.sort_unstable_by(|a, b| {
            metering::step();
            (a.0.as_ref(), order(a.1)).cmp(&(b.0.as_ref(), order(b.1)))
        });
        let (mut bytes, mut positions) = (Vec::new(), Vec::new());
        for same in all.chunk_by(|a, b| a.0.as_ref() == b.0.as_ref()) {
            let word = same[0].0.as_ref();
            check_length("word is too long", word.len(), WORD_BYTES_MAX)?;
            positions.extend(same.iter().filter_map(|(_, position)| *position));
            positions.dedup_by_key(|position| position.at);
            positions.truncate(POSITIONS_MAX);
            push_varint(word.len() as u64, &mut bytes);
            bytes.extend(word.as_bytes());
            push_varint(2 * positions.len() as u64, &mut bytes);
            for position in positions.drain(..) {
                bytes.extend((u16::from(position.weight) << 14 | position.at).to_be_bytes());
            }
        }
        let vector = Self(bytes.into());
        check_length("string is too long for tsvector", vector.content_bytes(), TOTAL_BYTES_MAX)?;
        Ok(vector)
    }

    /// Sorted by their bytes, and unique.
    pub fn lexemes(&self) -> impl Iterator<Item = Lexeme<'_>> {
        self.entries().map(Lexeme::new)
    }

    /// The lexemes that a term names, whatever their weights.
    pub fn matching<'a>(&'a self, term: &'a Term) -> impl Iterator<Item = Lexeme<'a>> {
        let wanted = term.word.as_bytes();
        self.entries()
            .skip_while(move |(word, _)| word.first() < wanted.first() || *word < wanted)
            .take_while(|(word, _)| term.names(word))
            .map(Lexeme::new)
    }

    pub fn stored(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn from_stored(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        while !rest.is_empty() {
            read_sized(&mut rest)?;
            read_sized(&mut rest)?;
        }
        Some(Self(bytes.into()))
    }

    pub(crate) fn format(&self, out: &mut String) {
        for (index, lexeme) in self.lexemes().enumerate() {
            out.extend((index > 0).then_some(' '));
            literal::quote(lexeme.word, out);
            for (index, Position { at, weight }) in lexeme.positions().enumerate() {
                let _ = write!(out, "{}{at}", if index == 0 { ':' } else { ',' });
                out.extend((weight > 0).then_some(WEIGHT_LETTERS[usize::from(weight)]));
            }
        }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend((self.entries().count() as u32).to_be_bytes());
        for (word, positions) in self.entries() {
            out.extend(word);
            out.push(0);
            out.extend((positions.len() as u16 / 2).to_be_bytes());
            out.extend(positions);
        }
    }

    pub(crate) fn read(r: &mut Reader<'_>) -> Result<Self> {
        let mut all = Vec::new();
        for _ in 0..r.count()? {
            let word = r.terminated_text()?;
            let count = usize::from(u16::from_be_bytes(r.array()?));
            let lexeme = Lexeme { word, positions: r.take(2 * count)? };
            if word.is_empty() || count > POSITIONS_MAX || lexeme.positions().any(|own| own.at == 0)
            {
                return Err(bad_format());
            }
            all.extend(lexeme.occurrences());
        }
        Self::new(all)
    }

    /// Bytes in PostgreSQL's order of vectors: by its size of them first.
    pub(crate) fn sort_key(&self) -> Vec<u8> {
        let count = self.entries().count() as u32;
        let mut key =
            [4 * count + self.content_bytes() as u32, count].map(u32::to_be_bytes).concat();
        for lexeme in self.lexemes() {
            key.push(lexeme.is_stripped().into());
            key.extend(lexeme.word.bytes().chain([0]));
            key.extend((!(lexeme.positions().len() as u16)).to_be_bytes());
            for Position { at, weight } in lexeme.positions() {
                key.extend((!(at << 2 | u16::from(weight))).to_be_bytes());
            }
        }
        key
    }

    fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = &*self.0;
        std::iter::from_fn(move || Some((read_sized(&mut rest)?, read_sized(&mut rest)?)))
    }

    /// The bytes of lexemes and positions as PostgreSQL counts them.
    fn content_bytes(&self) -> usize {
        self.entries().fold(0, |sum, (word, positions)| match positions.len() {
            0 => sum + word.len(),
            bytes => (sum + word.len()).next_multiple_of(2) + 2 + bytes,
        })
    }
}

fn check_length(problem: &str, bytes: usize, bytes_max: usize) -> Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let message = format!("{problem} ({bytes} bytes, max {bytes_max} bytes)");
    Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
}
