//! The keys of an inverted index. Their values are empty.
//!
//! ```text
//! /table/<id>/<index>/<key number: 1 byte><term> 00 01 <row key>
//! ```
//!
//! A zero byte in a term is written 00 ff, so terms keep their order and the entries of one term are adjacent, in the
//! order of their rows. Only the writer of a row writes its entries, so they need no locks.
//!
//! A term of more than 120 bytes keeps these, followed by the [`fingerprint`] of all of it.

use super::{Postings, TermQuery};
use catalog::IndexId;
use catalog::keys::RowKeys;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, Span, TableId};
use std::borrow::Cow;

const TERM_BYTES_MAX: usize = 120;
const TERM_END: [u8; 2] = [0, 1];
/// Where the term begins.
pub(super) const HEADER_BYTES: usize = TABLE_KEY_HEADER + 1;

/// Encodes the terms of one key of an index.
#[derive(Clone, Debug)]
pub struct TermKeys {
    prefix: Vec<u8>,
}

impl TermKeys {
    pub fn new(table: TableId, index: IndexId, key: u8) -> Self {
        Self { prefix: [Key::index_prefix(table, index).as_slice(), &[key]].concat() }
    }

    /// The keys of the terms that begin with `start`, which callers then leave out.
    pub fn within(&self, start: &[u8]) -> Self {
        Self { prefix: self.escaped(start, 0) }
    }

    pub fn entry(&self, term: &[u8], row: &Key) -> Key {
        let suffix = RowKeys::suffix(row);
        let mut key = self.escaped(&shortened(term), TERM_END.len() + suffix.len());
        key.extend_from_slice(&TERM_END);
        key.extend_from_slice(suffix);
        key.into()
    }

    /// What all entries of `term` start with.
    pub fn prefix_of(&self, term: &[u8]) -> Key {
        self.entry(term, &Key::default())
    }

    /// The rows that have `term`.
    pub(super) fn term(&self, term: &[u8]) -> TermQuery {
        TermQuery {
            postings: Postings::Term(self.prefix_of(term)),
            is_exact: term.len() <= TERM_BYTES_MAX,
        }
    }

    /// The rows that have a term that begins with `start`.
    pub(super) fn starting_with(&self, start: &[u8]) -> TermQuery {
        let postings = Postings::Spans(vec![self.between(start, start)]);
        TermQuery { postings, is_exact: start.len() <= TERM_BYTES_MAX }
    }

    /// The entries of the terms from `first` to those that begin with `last`. Long bounds are widened.
    pub(super) fn between(&self, first: &[u8], last: &[u8]) -> Span {
        let key = |term: &[u8]| Key::from(self.escaped(&term[..term.len().min(TERM_BYTES_MAX)], 0));
        Span::new(key(first), Span::prefix(key(last)).end)
    }

    fn escaped(&self, term: &[u8], room: usize) -> Vec<u8> {
        let zeros = term.iter().filter(|byte| **byte == 0).count();
        let mut key = Vec::with_capacity(self.prefix.len() + term.len() + zeros + room);
        key.extend_from_slice(&self.prefix);
        for byte in term {
            key.push(*byte);
            if *byte == 0 {
                key.push(0xff);
            }
        }
        key
    }
}

/// The row key's columns in an entry; `None` if it is damaged.
pub fn row_suffix(entry: &[u8]) -> Option<&[u8]> {
    let rest = entry.get(HEADER_BYTES..)?;
    let end = rest.windows(TERM_END.len()).position(|pair| pair == TERM_END)?;
    Some(&rest[end + TERM_END.len()..])
}

/// The 64-bit FNV-1a hash, big-endian. It is stored, so it must never change. Rows found by it are always rechecked.
pub fn fingerprint(bytes: &[u8]) -> [u8; 8] {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step).to_be_bytes()
}

/// The result is longer than the limit if `term` is.
pub(super) fn shortened(term: &[u8]) -> Cow<'_, [u8]> {
    match term.len() <= TERM_BYTES_MAX {
        true => Cow::Borrowed(term),
        false => Cow::Owned([&term[..TERM_BYTES_MAX], &fingerprint(term)].concat()),
    }
}
