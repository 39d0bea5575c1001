//! A node's transport with the faults that a test has chosen for its outgoing calls, and with a cluster version of its own.

use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, MemoryNetwork, Transport, TransportError};
use core_domain::{ClusterVersion, NodeId, RangeId};
use parking_lot::Mutex;
use query::{RANGE_SERVICE, ROWS_SERVICE};
use std::sync::Arc;
use std::time::Duration;
use transactions::RangeRequest;

type Choice = fn(&RangeRequest) -> bool;

/// Requests to a leader on the same node do not pass the transport, so no fault affects them.
#[derive(Clone, Copy)]
pub enum Fault {
    /// The chosen requests get no answer, and are not carried out.
    Lose(Choice),
    /// The chosen requests find the leader unreachable.
    Refuse(Choice),
    /// The first chosen request is carried out, but the node is cut off before the answer arrives.
    CutOffAfter(Choice),
    /// The other nodes hear none of this node's events.
    LoseEvents,
    /// Nothing leaves the node, also after another has taken its address.
    Killed,
}

pub struct FaultyTransport {
    pub inner: Arc<dyn Transport>,
    pub network: Arc<MemoryNetwork>,
    pub version: ClusterVersion,
    pub fault: Arc<Mutex<Option<Fault>>>,
}

/// The request in a call to a range's leader.
fn request_of(service: &str, payload: &[u8]) -> Option<RangeRequest> {
    /// The positions of `Execute` and `ExecuteInEpoch` in `query`'s envelope.
    const EXECUTE: [u32; 2] = [0, 9];
    if ![RANGE_SERVICE, ROWS_SERVICE].contains(&service) {
        return None;
    }
    let ((_format, kind), rest) = postcard::take_from_bytes::<(u8, u32)>(payload).unwrap();
    EXECUTE
        .contains(&kind)
        .then(|| postcard::from_bytes::<(RangeId, NodeId, RangeRequest)>(rest).unwrap().2)
}

#[async_trait]
impl Transport for FaultyTransport {
    fn local_address(&self) -> &str {
        self.inner.local_address()
    }

    fn cluster_version(&self) -> &ClusterVersion {
        &self.version
    }

    async fn call(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        let is_chosen = |choice: Choice| request_of(service, &payload).as_ref().is_some_and(choice);
        let timed_out = || TransportError::TimedOut { address: address.to_owned(), after: timeout };
        let refused = || TransportError::Unreachable {
            address: address.to_owned(),
            reason: "refused by the test".into(),
        };
        let fault = *self.fault.lock();
        match fault {
            Some(Fault::Lose(choice)) if is_chosen(choice) => {
                tokio::time::sleep(timeout).await;
                Err(timed_out())
            }
            Some(Fault::Refuse(choice)) if is_chosen(choice) => Err(refused()),
            Some(Fault::Killed) => Err(refused()),
            Some(Fault::CutOffAfter(choice)) if is_chosen(choice) => {
                self.inner.call(address, service, payload, testkit::overtime::LIMIT).await?;
                self.network.cut_off(self.local_address());
                Err(timed_out())
            }
            Some(Fault::LoseEvents) if service == "events" => Ok(Bytes::new()),
            _ => self.inner.call(address, service, payload, timeout).await,
        }
    }

    /// As gRPC does, so that a busy machine fails no call to a live node.
    async fn call_while(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<Bytes, TransportError> {
        let given_up = async {
            tokio::time::sleep(timeout).await;
            while keep_waiting() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::select! {
            answer = self.call(address, service, payload, testkit::overtime::LIMIT) => answer,
            () = given_up => Err(TransportError::TimedOut { address: address.to_owned(), after: timeout }),
        }
    }

    fn register(&self, service: &'static str, handler: Arc<dyn Handler>) {
        self.inner.register(service, handler);
    }
}
