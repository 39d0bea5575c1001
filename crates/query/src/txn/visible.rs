//! What a statement sees: the transaction's own writes, over provisional writes, over the committed rows of its snapshot.
//!
//! A SERIALIZABLE transaction records what it reads, for its commit to validate (rule 5).

use super::{deferred_locks, large, reads};
use crate::txn::state::tracks_reads;
use crate::txn::transaction::Transaction;
use core_domain::{
    Key, KvResult, Overlay, Pushdown, ReadAt, ScanOptions, Span, SpansPage, Timestamp, Value,
};
use std::borrow::Cow;
use std::sync::Arc;

pub(super) async fn read_key(
    transaction: &Transaction,
    key: &Key,
    at: ReadAt,
) -> KvResult<Option<Value>> {
    transaction.running()?;
    let at = deferred_locks::under_deferred_locks(transaction, transaction.in_statement(at), key);
    if let Some(own) = transaction.state.lock().buffer.get_until(key, at.own_until()) {
        return Ok(own.clone());
    }
    large::check_earlier(transaction, at, || [Span::point(key.clone())])?;
    let timestamp = transaction.timestamp(at).await?;
    if let Some(hints) = hints(transaction, at)
        && let Some(hinted) = hints.get(key)?
    {
        return Ok(hinted);
    }
    let value = match transaction.read_at_once(key, timestamp) {
        Some(value) => value,
        None => Box::pin(reads::read(transaction, std::slice::from_ref(key), timestamp))
            .await?
            .pop()
            .flatten(),
    };
    note_reads(transaction, at, timestamp, || [Span::point(key.clone())]);
    Ok(value)
}

pub(super) async fn read_keys(
    transaction: &Transaction,
    keys: &[Key],
    at: ReadAt,
) -> KvResult<Vec<Option<Value>>> {
    transaction.running()?;
    let at = transaction.in_statement(at);
    let at = keys
        .first()
        .map_or(at, |first| deferred_locks::under_deferred_locks(transaction, at, first));
    let own = own_values(transaction, keys, at);
    let foreign: Cow<'_, [Key]> = match &own {
        None => Cow::Borrowed(keys),
        Some(own) => {
            keys.iter().zip(own).filter(|(_, own)| own.is_none()).map(|(k, _)| k.clone()).collect()
        }
    };
    let mut values = Vec::new();
    if !foreign.is_empty() {
        large::check_earlier(transaction, at, || foreign.iter().cloned().map(Span::point))?;
        let timestamp = transaction.timestamp(at).await?;
        values = match transaction.read_many_at_once(&foreign, timestamp) {
            Some(values) => values,
            None => Box::pin(reads::read(transaction, &foreign, timestamp)).await?,
        };
        if let Some(hints) = hints(transaction, at) {
            for (key, value) in foreign.iter().zip(&mut values) {
                if let Some(hinted) = hints.get(key)? {
                    *value = hinted;
                }
            }
        }
        note_reads(transaction, at, timestamp, || foreign.iter().cloned().map(Span::point));
    }
    let Some(own) = own else { return Ok(values) };
    let mut read = values.into_iter();
    Ok(own.into_iter().map(|own| own.unwrap_or_else(|| read.next().flatten())).collect())
}

/// What the transaction has written to each of `keys`. `None` if it has written none of them.
fn own_values(
    transaction: &Transaction,
    keys: &[Key],
    at: ReadAt,
) -> Option<Vec<Option<Option<Value>>>> {
    let (state, mark) = (transaction.state.lock(), at.own_until());
    if keys.iter().all(|key| state.buffer.get_until(key, mark).is_none()) {
        return None;
    }
    Some(keys.iter().map(|key| state.buffer.get_until(key, mark).cloned()).collect())
}

pub(super) async fn read_spans(
    transaction: &Transaction,
    spans: &[Span],
    options: ScanOptions,
    pushdown: Option<&dyn Pushdown>,
) -> KvResult<SpansPage> {
    transaction.running()?;
    if spans.is_empty() {
        return Ok(SpansPage::default());
    }
    let read_at = deferred_locks::under_deferred_locks(
        transaction,
        transaction.in_statement(options.read_at),
        &spans[0].start,
    );
    let options = ScanOptions { read_at, ..options };
    let at = transaction.timestamp(options.read_at).await?;
    let mut page = match transaction.scan_at_once(spans, &options, at) {
        Some(page) => page,
        None => Box::pin(reads::read_page(transaction, spans, &options, pushdown, at)).await?,
    };
    if let Some(hints) = hints(transaction, options.read_at) {
        page = hints.lay_over(spans, &options, page)?;
    }
    let mark = options.read_at.own_until();
    let page = transaction.state.lock().buffer.merge_spans(spans, &options, page, mark);
    let covered = || page.covered(spans, options.reverse);
    large::check_earlier(transaction, options.read_at, covered)?;
    note_reads(transaction, options.read_at, at, covered);
    Ok(page)
}

/// Notes for the commit what was read; `spans` is not asked where nothing has to be noted.
pub(super) fn note_reads<I: IntoIterator<Item = Span>>(
    transaction: &Transaction,
    read_at: ReadAt,
    at: Timestamp,
    spans: impl FnOnce() -> I,
) {
    if matches!(read_at, ReadAt::Latest | ReadAt::At(_)) {
        transaction.state.lock().note_newer_read(at);
    }
    if !read_at.is_tracked() {
        return;
    }
    if !tracks_reads(transaction.options) {
        if let ReadAt::At(at) = read_at {
            deferred_locks::note_constraint_reads(transaction, at, spans);
        }
        return;
    }
    if let Some(reads) = &mut transaction.state.lock().reads {
        spans().into_iter().for_each(|span| reads.note(span, at));
    }
}

fn hints(transaction: &Transaction, at: ReadAt) -> Option<Arc<dyn Overlay>> {
    if matches!(at, ReadAt::Sample(_)) { None } else { transaction.state.lock().hints.clone() }
}
