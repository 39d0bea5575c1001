//! Scans of inverted indexes, shown as PostgreSQL shows its bitmap scans.

use super::entry::{Entry, Relationship};
use super::operators::Describer;
use super::scans::index_name;
use catalog::{IndexId, TableDescriptor};
use datum::keywords::quote_identifier;
use plan::access::inverted::Search;
use std::sync::Arc;

pub(super) struct SearchDescriber<'a> {
    pub describer: &'a Describer<'a>,
    pub table: &'a TableDescriptor,
    /// The table's columns by ordinal, then its hidden row id.
    pub own: &'a [Arc<str>],
    /// The left columns of a lookup join.
    pub left: &'a [Arc<str>],
}

impl SearchDescriber<'_> {
    pub fn scan(&self, search: &Search, on: &str) -> Entry {
        Entry::titled("Bitmap Heap Scan", format!("Bitmap Heap Scan on {on}"))
            .condition("Recheck Cond", &[self.text(search)])
            .child(Relationship::Outer, self.entry(search))
    }

    fn entry(&self, search: &Search) -> Entry {
        let (node_type, parts) = match search {
            Search::Match(own) => {
                return bitmap_index_scan(self.table, own.index, &[self.text(search)]);
            }
            Search::All(parts) | Search::Any(parts) if parts.len() == 1 => {
                return self.entry(&parts[0]);
            }
            Search::All(parts) => match only_index(parts) {
                Some(index) => return bitmap_index_scan(self.table, index, &[self.text(search)]),
                None => ("BitmapAnd", parts),
            },
            Search::Any(parts) => ("BitmapOr", parts),
        };
        parts.iter().fold(Entry::new(node_type), |entry, part| {
            entry.child(Relationship::Member, self.entry(part))
        })
    }

    fn text(&self, search: &Search) -> String {
        let (word, parts) = match search {
            Search::Match(own) => {
                let value = self.describer.printer(self.left).print(&own.value);
                let columns = [self.own, &[Arc::from(value)]].concat();
                return self.describer.printer(&columns).print(&own.test);
            }
            Search::All(parts) => (" AND ", parts),
            Search::Any(parts) => (" OR ", parts),
        };
        let text = parts.iter().map(|part| self.text(part)).collect::<Vec<_>>().join(word);
        if parts.len() == 1 { text } else { format!("({text})") }
    }
}

pub(super) fn bitmap_index_scan(
    table: &TableDescriptor,
    index: IndexId,
    conditions: &[String],
) -> Entry {
    let name = index_name(table, index);
    Entry::titled("Bitmap Index Scan", format!("Bitmap Index Scan on {}", quote_identifier(&name)))
        .identified("Index Name", name)
        .condition("Index Cond", conditions)
}

/// The index of `parts`, if they are all matches in the same one.
fn only_index(parts: &[Search]) -> Option<IndexId> {
    let index = |part: &Search| match part {
        Search::Match(own) => Some(own.index),
        Search::All(_) | Search::Any(_) => None,
    };
    parts.iter().map(index).reduce(|a, b| a.filter(|_| a == b))?
}
