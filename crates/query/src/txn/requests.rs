//! Sends a transaction's requests to leaders, waits for the intents in their way, and notes which nodes have answered.

use crate::routing::sender::Served;
use crate::txn::transaction::Transaction;
use core_domain::{Key, KvResult};
use futures::future::join_all;
use replication::RangeDescriptor;
use std::sync::atomic::AtomicBool;
use std::time::Instant;
use transactions::{RangeError, RangeRequest, RangeResponse, kv_error};

impl Transaction {
    /// Sends to `descriptor`'s range until nothing of others is in the way. `None`: the keys are
    /// elsewhere now, locate them again.
    pub(crate) async fn ask(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
    ) -> KvResult<Option<RangeResponse>> {
        self.ask_noting(descriptor, request, &AtomicBool::new(false)).await
    }

    /// As `ask`. `is_repeated` is set if an attempt got no answer.
    pub(crate) async fn ask_noting(
        &self,
        descriptor: &RangeDescriptor,
        request: RangeRequest,
        is_repeated: &AtomicBool,
    ) -> KvResult<Option<RangeResponse>> {
        let request = self.to_confirm(request);
        let (asked, mut attempt) = (Instant::now(), 0);
        loop {
            match self.context.sender.send_noting(descriptor, request.clone(), is_repeated).await {
                Ok((response, served)) => {
                    self.served(served);
                    return Ok(Some(response));
                }
                Err(RangeError::WrongRange { .. }) => return Ok(None),
                Err(RangeError::Intents(foreign)) => {
                    let started = Instant::now();
                    let _waits = self.wait_at_fence(&request, &foreign, asked)?;
                    self.context.resolver.clear_intents(foreign, attempt).await?;
                    self.state.lock().guarantee.waited += started.elapsed();
                    attempt += 1;
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
    }

    /// Sends each range its share of `items` in one request, all at once. `is_repeated` is set if an attempt got no answer.
    pub(crate) async fn ask_each_range<T: Clone>(
        &self,
        items: Vec<T>,
        key: impl Fn(&T) -> &Key,
        request: impl Fn(Vec<T>) -> RangeRequest,
        is_repeated: &AtomicBool,
    ) -> KvResult<()> {
        let keys: Vec<&Key> = items.iter().map(key).collect();
        let mut left: Vec<usize> = (0..items.len()).collect();
        while !left.is_empty() {
            let shares = self.context.sender.take_by_range(&mut left, |at| keys[at]).await?;
            let mut requests = Vec::with_capacity(shares.len());
            for (descriptor, here) in &shares {
                let here = here.iter().map(|at| items[*at].clone()).collect();
                requests.push(self.ask_noting(descriptor, request(here), is_repeated));
            }
            for ((_, here), answer) in shares.iter().zip(join_all(requests).await) {
                if answer?.is_none() {
                    left.extend(here);
                }
            }
        }
        Ok(())
    }

    /// What shows rows to the session is confirmed, if it asks for that.
    fn to_confirm(&self, request: RangeRequest) -> RangeRequest {
        let shows_rows = matches!(
            request,
            RangeRequest::Get { .. }
                | RangeRequest::Scan { .. }
                | RangeRequest::OwnGet { .. }
                | RangeRequest::OwnScan { .. }
                | RangeRequest::Lock { .. }
                | RangeRequest::CheckLocks { .. }
        );
        match shows_rows && self.is_by_quorum() {
            true => RangeRequest::Confirmed(Box::new(request)),
            false => request,
        }
    }

    pub(crate) fn served_here(&self) {
        self.served(Served { node: self.context.sender.node(), ..Served::default() });
    }

    pub(crate) fn served(&self, served: Served) {
        let mut state = self.state.lock();
        if !state.guarantee.replicas.contains(&served.node) {
            state.guarantee.replicas.push(served.node);
        }
        state.remote_calls += u64::from(served.node != self.context.sender.node());
        state.guarantee.redirects += served.redirects;
        state.guarantee.waited += served.waited;
    }
}
