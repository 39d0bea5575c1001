//! Committed rows at a timestamp, gathered from the ranges that have them.
//!
//! ```text
//! keys a, m, z   ─▶ one request to each range that has some of them
//! a span         ─▶ a page from the first range that has rows, and what is left of the span
//! ```

use crate::routing::sender::{Served, kv_error};
use crate::txn::transaction::{Transaction, surprise};
use core_domain::{Key, KvError, KvResult, ScanOptions, ScanPage, Span, Timestamp, Value};
use replication::RangeDescriptor;
use replication::evaluate::{RangeError, RangeRequest, RangeResponse};

impl Transaction {
    /// As [`ask`](Self::ask), for a read at `at`.
    async fn ask_for_rows(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
        at: Timestamp,
    ) -> KvResult<Option<RangeResponse>> {
        let near = {
            let state = self.state.lock();
            state.near.filter(|_| state.snapshot == Some(at))
        };
        if let Some(wish) = near {
            let found = match request {
                // Only the leader knows what of that counts.
                RangeRequest::OwnGet { .. } | RangeRequest::OwnScan { .. } => Ok(None),
                _ => Box::pin(self.shared.read_near(descriptor, &request, at, &wish)).await,
            };
            match found {
                Ok(Some((response, node))) => {
                    self.served(Served { node, ..Served::default() });
                    return Ok(Some(response));
                }
                Ok(None) => self.shared.await_oracle(at).await?,
                Err(RangeError::WrongRange { actual }) => {
                    self.shared.sender.correct(descriptor.range, actual.as_ref()).await;
                    return Ok(None);
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
        self.ask(descriptor, request).await
    }

    pub(crate) async fn read(&self, keys: &[Key], at: Timestamp) -> KvResult<Vec<Option<Value>>> {
        let own = match self.bulk.get() {
            Some(_) => Box::pin(self.settle_keys(keys)).await?,
            None => false,
        };
        let mut values = vec![None; keys.len()];
        let mut left: Vec<usize> = (0..keys.len()).collect();
        while let Some(first) = left.first() {
            let descriptor = self.shared.sender.locate(&keys[*first]).await?;
            let (here, elsewhere): (Vec<usize>, Vec<usize>) =
                left.iter().partition(|i| descriptor.span.contains(&keys[**i]));
            let wanted = here.iter().map(|i| keys[*i].clone()).collect();
            let request = match own {
                false => RangeRequest::Get { keys: wanted, at },
                true => RangeRequest::OwnGet { txn: self.id(), keys: wanted, at },
            };
            match self.ask_for_rows(&descriptor, request, at).await? {
                Some(RangeResponse::Values(found)) => {
                    here.into_iter().zip(found).for_each(|(i, value)| values[i] = value);
                    left = elsewhere;
                }
                Some(other) => return Err(surprise("a read", &other)),
                None => {}
            }
        }
        Ok(values)
    }

    /// One page of committed rows, from the first range (in scan order) that has any.
    pub(crate) async fn read_page(
        &self,
        span: &Span,
        options: &ScanOptions,
        at: Timestamp,
    ) -> KvResult<ScanPage> {
        let mut span = span.clone();
        let own = self.bulk.get().is_some() && Box::pin(self.settle_for(&span)).await?;
        loop {
            let descriptor = match options.reverse {
                true => self.shared.sender.locate_before(&span.end).await?,
                false => self.shared.sender.locate(&span.start).await?,
            };
            let Some(here) = span.intersect(&descriptor.span).filter(|here| !here.is_empty())
            else {
                return Err(KvError::Internal(format!(
                    "{} does not have its keys",
                    descriptor.range
                )));
            };
            let (rows_max, bytes_max) = (options.rows_max as u64, options.bytes_max as u64);
            let (span_here, reverse) = (here.clone(), options.reverse);
            let request = match own {
                false => RangeRequest::Scan { span: span_here, at, reverse, rows_max, bytes_max },
                true => {
                    let (txn, span) = (self.id(), span_here);
                    RangeRequest::OwnScan { txn, span, at, reverse, rows_max, bytes_max }
                }
            };
            let mut page = match self.ask_for_rows(&descriptor, request, at).await? {
                Some(RangeResponse::Page(page)) => page,
                Some(other) => return Err(surprise("a scan", &other)),
                None => continue,
            };
            page.rest = join_rest(&span, &here, options.reverse, page.rest.take());
            match page.rest {
                Some(rest) if page.rows.is_empty() => span = rest,
                _ => return Ok(page),
            }
        }
    }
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
