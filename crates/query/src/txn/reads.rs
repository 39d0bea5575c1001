//! Committed rows at a timestamp, gathered from the ranges that have them.
//!
//! ```text
//! keys a, m, z   ─▶ one request to each range that has some of them, all at once
//! spans          ─▶ a page from the first range that has rows, and what is left of the spans
//! ```
//!
//! Their futures are large. So callers first try a leader on this node (`at_once.rs`), and box them if that fails.

use super::{confirmed_reads, large, recent};
use crate::routing::sender::{Served, surprise};
use crate::txn::transaction::Transaction;
use core_domain::{
    ConsistencyLevel, Key, KvError, KvResult, Pushdown, ReadWish, ScanOptions, Span, SpansPage,
    Timestamp, Value,
};
use futures::future::try_join_all;
use replication::{Leadership, RangeDescriptor};
use std::sync::Arc;
use transactions::{RangeError, RangeRequest, RangeResponse, ScanRequest, kv_error};

/// As [`ask`](Transaction::ask), for a read at `at`.
pub(super) async fn ask_for_rows(
    transaction: &Transaction,
    descriptor: &RangeDescriptor,
    request: RangeRequest,
    at: Timestamp,
) -> KvResult<Option<RangeResponse>> {
    let (is_snapshot, near, is_checked) = {
        let state = transaction.state.lock();
        let is_snapshot = state.snapshot == Some(at);
        (is_snapshot, state.near.filter(|_| is_snapshot), state.checks_reads_at(at))
    };
    if is_checked {
        return Box::pin(recent::read_if_newest(transaction, descriptor, request)).await;
    }
    if let Some(wish) = near {
        let found = match request {
            // Only the leader knows what of that counts.
            RangeRequest::OwnGet { .. } | RangeRequest::OwnScan { .. } => Ok(None),
            _ => {
                Box::pin(
                    transaction.context.follower_reads.read_near(descriptor, &request, at, &wish),
                )
                .await
            }
        };
        match found {
            Ok(Some((response, node))) => {
                transaction.served(Served { node, ..Served::default() });
                return Ok(Some(response));
            }
            Ok(None) => transaction.context.oracle.await_oracle(at).await?,
            Err(RangeError::WrongRange { actual }) => {
                transaction.context.sender.correct(descriptor.range, actual.as_ref()).await;
                return Ok(None);
            }
            Err(error) => return Err(kv_error(descriptor.range, error)),
        }
    } else if is_snapshot
        && !transaction.is_by_quorum()
        && matches!(
            request,
            RangeRequest::Get { .. } | RangeRequest::Scan(_) | RangeRequest::Changes(_)
        )
        && let Some(replica) = transaction.context.sender.store.group(descriptor.range)
        && replica.leadership() == Leadership::Follower
    {
        return Box::pin(confirmed_reads::read_confirmed(
            transaction,
            replica,
            descriptor,
            request,
            at,
        ))
        .await;
    }
    transaction.ask(descriptor, request).await
}

pub(crate) async fn read(
    transaction: &Transaction,
    keys: &[Key],
    at: Timestamp,
) -> KvResult<Vec<Option<Value>>> {
    let own = match transaction.bulk.get() {
        Some(_) => Box::pin(large::settle_keys(transaction, keys)).await?,
        None => false,
    };
    let mut values = vec![None; keys.len()];
    let mut left: Vec<usize> = (0..keys.len()).collect();
    // An index gives them in its own order. In theirs, the engine steps to neighbors instead of seeking each.
    left.sort_unstable_by_key(|at| &keys[*at]);
    if !own && transaction.context.sender.get_copied((keys, at), &mut left, &mut values)? {
        transaction.served_here();
    }
    while !left.is_empty() {
        let shares = transaction.context.sender.take_by_range(&mut left, |i| &keys[i]).await?;
        let (mut asked, mut requests) = (Vec::new(), Vec::new());
        for (descriptor, here) in &shares {
            let wanted: Vec<Key> = here.iter().map(|i| keys[*i].clone()).collect();
            // The caller has tried all keys together.
            if here.len() < keys.len()
                && let Some(found) = transaction.read_many_at_once(&wanted, at)
            {
                here.iter().zip(found).for_each(|(i, value)| values[*i] = value);
                continue;
            }
            let request = match own {
                false => RangeRequest::Get { keys: wanted, at },
                true => RangeRequest::OwnGet { txn: transaction.id(), keys: wanted, at },
            };
            asked.push(here);
            requests.push(Box::pin(ask_for_rows(transaction, descriptor, request, at)));
        }
        let answers = try_join_all(requests).await?;
        for (here, answer) in asked.into_iter().zip(answers) {
            match answer {
                Some(RangeResponse::Values(found)) => {
                    here.iter().zip(found).for_each(|(i, value)| values[*i] = value);
                }
                Some(other) => return Err(surprise("a read", &other)),
                None => left.extend(here),
            }
        }
    }
    Ok(values)
}

/// One page of stored rows, with those that the transaction has sent ahead of its commit.
pub(crate) async fn read_page(
    transaction: &Transaction,
    spans: &[Span],
    options: &ScanOptions,
    pushdown: Option<&dyn Pushdown>,
    at: Timestamp,
) -> KvResult<SpansPage> {
    let mut own = false;
    if transaction.bulk.get().is_some() {
        for span in spans {
            own = own || Box::pin(large::settle_for(transaction, span)).await?;
        }
    }
    read_first_range(transaction, spans, options, pushdown, at, own).await
}

/// One page, from the first range (in scan order) that has any rows. Without `own` these are the committed ones.
pub(super) async fn read_first_range(
    transaction: &Transaction,
    spans: &[Span],
    options: &ScanOptions,
    pushdown: Option<&dyn Pushdown>,
    at: Timestamp,
    own: bool,
) -> KvResult<SpansPage> {
    if !own && let Some(page) = transaction.context.sender.scan_copied(spans, options, at)? {
        transaction.served_here();
        return Ok(page);
    }
    let reverse = options.reverse;
    let (mut finished, mut rest) = (0, None::<Span>);
    while let Some((whole, later)) = spans[finished..].split_first() {
        let first = rest.as_ref().unwrap_or(whole);
        let descriptor = match reverse {
            true => transaction.context.sender.locate_before(&first.end).await?,
            false => transaction.context.sender.locate(&first.start).await?,
        };
        let clip = |span: &Span| span.intersect(&descriptor.span).filter(|own| !own.is_empty());
        let here: Arc<[Span]> = std::iter::once(first).chain(later).map_while(clip).collect();
        if here.is_empty() {
            let range = descriptor.range;
            return Err(KvError::Internal(format!("{range} does not have its keys")));
        }
        let scan = ScanRequest {
            spans: here.clone(),
            at,
            reverse,
            rows_max: options.rows_max,
            bytes_max: options.bytes_max,
            pushdown: pushdown
                .filter(|_| is_remote(transaction, &descriptor))
                .map(Pushdown::encode),
        };
        let request = match own {
            false => RangeRequest::Scan(scan),
            true => RangeRequest::OwnScan { txn: transaction.id(), scan },
        };
        let page = match ask_for_rows(transaction, &descriptor, request, at).await? {
            Some(RangeResponse::Page(page)) => page,
            Some(other) => return Err(surprise("a scan", &other)),
            None => continue,
        };
        // The last span that the page has read from may go on in the next range.
        let last = page.finished - usize::from(page.rest.is_none());
        let span = last.checked_sub(1).map_or(first, |at| &later[at]);
        rest = join_rest(span, &here[last], reverse, page.rest);
        finished += last + usize::from(rest.is_none());
        if !page.rows.is_empty() || page.dropped > 0 {
            return Ok(SpansPage { rows: page.rows, finished, rest, dropped: page.dropped });
        }
    }
    Ok(SpansPage { finished, ..SpansPage::default() })
}

/// Whether another node will answer a read of that range.
fn is_remote(transaction: &Transaction, descriptor: &RangeDescriptor) -> bool {
    let Some(replica) = transaction.context.sender.store.group(descriptor.range) else {
        return true;
    };
    let is_weak = |wish: ReadWish| wish.level != ConsistencyLevel::Strong;
    replica.leadership() == Leadership::Follower
        && !transaction.state.lock().near.is_some_and(is_weak)
}

/// What is left of `span` after a page of its part `here` left `rest`.
fn join_rest(span: &Span, here: &Span, reverse: bool, rest: Option<Span>) -> Option<Span> {
    let joined = match (reverse, rest) {
        (false, Some(rest)) => Span::new(rest.start, span.end.clone()),
        (true, Some(rest)) => Span::new(span.start.clone(), rest.end),
        (false, None) if here.end == span.end => return None,
        (false, None) => Span::new(here.end.clone(), span.end.clone()),
        (true, None) if here.start == span.start => return None,
        (true, None) => Span::new(span.start.clone(), here.start.clone()),
    };
    (!joined.is_empty()).then_some(joined)
}
