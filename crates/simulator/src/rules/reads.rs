//! A read returns the newest committed versions at its timestamp, and nothing commits below it afterwards (rules 1, 5, 16 and 18).
//!
//! The second part is checked as soon as such a commit is possible: when an intent and a read meet, in either order.

use super::model::{Checked, Model, Version, rule, up_to, within};
use crate::timeline;
use core_domain::facts::Moment;
use core_domain::{ChangeList, Key, ReadSpan, Span, SpansPage, Timestamp, TxnId};
use std::collections::BTreeMap;
use std::fmt;
use transactions::{ChangesRequest, ScanRequest};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// With the large transaction that sees its own uncommitted versions.
    Statement(Option<TxnId>),
    Validation(TxnId),
    ClosedTimestamp,
}

pub struct Read {
    pub span: Span,
    pub served: Moment,
    reader: Reader,
    at: Timestamp,
    at_ms: u64,
}

impl Reader {
    pub fn rule(self) -> u8 {
        match self {
            Self::Statement(_) => 1,
            Self::Validation(_) => 5,
            Self::ClosedTimestamp => 18,
        }
    }

    fn is(self, txn: TxnId) -> bool {
        self == Self::Statement(Some(txn)) || self == Self::Validation(txn)
    }
}

impl fmt::Display for Read {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.reader {
            Reader::Statement(_) => write!(f, "read")?,
            Reader::Validation(txn) => write!(f, "validated by {txn}")?,
            Reader::ClosedTimestamp => write!(f, "closed")?,
        }
        write!(f, " at {} (time {}.{:03})", self.at, self.at_ms / 1000, self.at_ms % 1000)
    }
}

impl Model {
    /// No other undecided transaction may commit in `span` at or below `at`.
    pub fn note_read(&mut self, reader: Reader, span: Span, at: Timestamp) -> Checked {
        let read = Read { span, served: Moment::now(), reader, at, at_ms: timeline::now_ms() };
        for (key, intents) in within(&self.intents, &read.span) {
            for intent in intents.iter().filter(|it| it.lock.is_none() && it.min_commit <= at) {
                let (id, min_commit, txn) =
                    (intent.txn, intent.min_commit, &self.txns[&intent.txn]);
                let is_harmless = txn.outcome.is_some() || txn.pushed_above >= at || reader.is(id);
                rule!(
                    reader.rule(),
                    is_harmless,
                    "{key} is {read}, but {id} may still commit it at {min_commit}"
                );
            }
        }
        self.reads.entry(at).or_default().push(read);
        Ok(())
    }

    pub fn note_closed(&mut self, span: &Span, at: Timestamp) -> Checked {
        let closed = self.closed.entry((span.start.clone(), span.end.clone())).or_default();
        if at <= *closed {
            return Ok(());
        }
        *closed = at;
        self.note_read(Reader::ClosedTimestamp, span.clone(), at)
    }

    pub fn reads_from(&self, at: Timestamp) -> impl Iterator<Item = &Read> {
        self.reads.range(at..).flat_map(|(_, reads)| reads)
    }

    /// `txn` commits or prewrites `keys` at `at`.
    pub fn check_above_reads<V>(
        &self,
        txn: TxnId,
        verb: &str,
        keys: &BTreeMap<Key, V>,
        at: Timestamp,
    ) -> Checked {
        for read in self.reads_from(at) {
            if let Some((key, _)) = within(keys, &read.span).next() {
                rule!(
                    read.reader.rule(),
                    read.reader.is(txn),
                    "{txn} {verb} {key} at {at}, but it was {read}"
                );
            }
        }
        for key in keys.keys() {
            if let Some(Version { commit, txn: other, .. }) = self.versions_of(key).last() {
                let is_above = at > *commit || self.is_erased(key, at);
                rule!(
                    1,
                    is_above,
                    "{txn} {verb} {key} at {at}, but {other} has committed it at {commit}"
                );
            }
        }
        Ok(())
    }

    pub fn check_value(
        &self,
        own: Option<TxnId>,
        key: &Key,
        at: Timestamp,
        found: Option<&[u8]>,
    ) -> Checked {
        let version = up_to(self.versions_of(key), at).last();
        let expected = version.and_then(|version| version.value.as_deref());
        let is_right = found == expected || self.has_sent(own, key) || self.is_erased(key, at);
        let newest = version.map_or(Timestamp::ZERO, |version| version.commit);
        let number = if version.is_some()
            && newest.min(at) <= self.marks.threshold
            && found.is_some() != expected.is_some()
        {
            16
        } else {
            1
        };
        rule!(
            number,
            is_right,
            "{key} is read at {at} as {}, but has been {} since {newest}",
            shown(found),
            shown(expected)
        );
        Ok(())
    }

    pub fn has_sent(&self, own: Option<TxnId>, key: &Key) -> bool {
        own.and_then(|id| self.txns.get(&id)).is_some_and(|txn| txn.uncommitted.contains_key(key))
    }

    /// A pushdown may shorten values and drop rows, but counts those.
    pub fn check_page(&self, own: Option<TxnId>, scan: &ScanRequest, page: &SpansPage) -> Checked {
        let mut rows: BTreeMap<&[u8], &[u8]> = page.rows.iter().collect();
        let mut dropped = page.dropped;
        for span in page.covered(&scan.spans, scan.reverse) {
            for (key, versions) in within(&self.versions, &span) {
                let expected = up_to(versions, scan.at).last().and_then(|it| it.value.as_deref());
                match (rows.remove(key.as_slice()), expected) {
                    (found, _) if found == expected || self.has_sent(own, key) => {}
                    (Some(_), Some(_)) if scan.pushdown.is_some() => {}
                    (None, Some(_)) if dropped > 0 => dropped -= 1,
                    (found, _) => self.check_value(own, key, scan.at, found)?,
                }
            }
        }
        rows.into_iter()
            .try_for_each(|(key, value)| self.check_value(own, &key.into(), scan.at, Some(value)))
    }

    /// The versions in `span` above `after` and up to `at`.
    fn changes(
        &self,
        span: &Span,
        after: Timestamp,
        at: Timestamp,
    ) -> impl Iterator<Item = (&Key, &Version)> {
        let all = within(&self.versions, span).flat_map(move |(key, versions)| {
            let newer = up_to(versions, at).iter().rev().take_while(move |it| it.commit > after);
            newer.map(move |version| (key, version))
        });
        all.filter(move |(key, _)| !self.is_erased(key, at))
    }

    pub fn validate(
        &mut self,
        id: TxnId,
        ReadSpan { span, since }: &ReadSpan,
        at: Timestamp,
    ) -> Checked {
        for (key, Version { commit, txn, .. }) in self.changes(span, *since, at) {
            rule!(
                5,
                *txn == id,
                "{id} takes {key} for unchanged from {since} to {at}, but {txn} wrote it at {commit}"
            );
        }
        self.note_read(Reader::Validation(id), span.clone(), at)
    }

    pub fn check_recent(&self, span: &Span, at: Timestamp, received: Moment) -> Checked {
        for (key, Version { commit, decided, .. }) in self.changes(span, at, Timestamp::MAX) {
            rule!(
                24,
                *decided > received,
                "a recent snapshot at {at} misses the version of {key} at {commit}"
            );
        }
        Ok(())
    }

    pub fn check_change_list(
        &self,
        ChangesRequest { after, at, .. }: &ChangesRequest,
        list: &ChangeList,
    ) -> Checked {
        let Some(spans) = &list.spans else { return Ok(()) };
        for (key, Version { commit, .. }) in self.changes(&list.covered, *after, *at) {
            let is_listed = spans.iter().any(|span| span.contains(key));
            rule!(
                1,
                is_listed,
                "the changes from {after} to {at} lack the version of {key} at {commit}"
            );
        }
        Ok(())
    }
}

pub fn shown(value: Option<&[u8]>) -> String {
    const BYTES_MAX: usize = 48;
    value.map_or("absent".into(), |value| hex::encode(&value[..value.len().min(BYTES_MAX)]))
}
