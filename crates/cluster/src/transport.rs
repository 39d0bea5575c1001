//! Bytes from one node's service to another's.

use crate::formation::Identity;
use crate::identities::ForeignContact;
use async_trait::async_trait;
use bytes::Bytes;
use core_domain::{ClusterVersion, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use telemetry::metrics::MetricFamily;
use thiserror::Error;

/// The one service that edge nodes call once they have joined.
pub const EDGE_SERVICE: &str = "edge";
/// Where empty edge nodes ask for an identity. A node of format 8 would admit one as an ordinary node, so it must not know this name.
pub const EDGE_JOIN_SERVICE: &str = "edge_join";

/// Why a call got no answer.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TransportError {
    /// Nothing was delivered: safe to try again or elsewhere.
    #[error("{address} is unreachable: {reason}")]
    Unreachable { address: String, reason: String },
    /// It may or may not have been carried out.
    #[error("no answer from {address} within {after:?}")]
    TimedOut { address: String, after: Duration },
    /// The other side has no such service (yet), or refused.
    #[error("{address} refused: {reason}")]
    Refused { address: String, reason: String },
}

/// The receiving end of a service.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Answers one call. An `Err` reaches the caller as [`TransportError::Refused`].
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String>;
}

/// Calls between nodes, addressed by `host:port`. The implementations are gRPC, the
/// tests' network in memory, and the simulator's.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// The address at which others reach this node.
    fn local_address(&self) -> &str;

    /// Tells which messages all nodes understand.
    fn cluster_version(&self) -> &ClusterVersion;

    /// `timeout` counts from the last progress: the time that a large call or answer spends
    /// moving over a slow link is not part of it.
    async fn call(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError>;

    /// As `call`, but after `timeout` the call stays open for as long as `keep_waiting` returns true.
    async fn call_while(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        _keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<Bytes, TransportError> {
        self.call(address, service, payload, timeout).await
    }

    /// Serves `service` from now on. A second registration replaces the first.
    fn register(&self, service: &'static str, handler: Arc<dyn Handler>);

    fn metrics(&self) -> Vec<MetricFamily> {
        Vec::new()
    }

    /// From now on calls between this node and those of other clusters are refused, as far as its own is known. This method and
    /// the following ones do nothing in a network that has only one cluster.
    fn belongs_to(&self, _identity: &Identity) {}

    /// Names the node that was at an address when this node last ran, until [`Transport::expect`] has newer knowledge. `node` is
    /// `None` for a member whose id is not known.
    fn remember(&self, _address: &str, _node: Option<NodeId>) {}

    /// These founders have been members. A node that founds a cluster under one of their ids is refused.
    fn set_joined_founders(&self, _founders: BTreeSet<NodeId>) {}

    /// The contacts with other clusters in the last seconds that were calls of `service`.
    fn foreign_contacts(&self, _service: &str) -> Vec<ForeignContact> {
        Vec::new()
    }

    /// `node` advertises `address` now. Any other node that gets a call for that address refuses it. The default is for a
    /// network in which an address always leads to its node.
    fn expect(&self, _node: NodeId, _address: &str) {}

    /// A call to `dialed` was answered by `node`, which advertises `advertised`. A connection that may have reached the
    /// wrong node is dialed again.
    fn answered(&self, _dialed: &str, _node: NodeId, _advertised: &str) {}

    /// The connection to `address` may have reached the wrong node, and is to be replaced.
    fn redial(&self, _address: &str) {}
}
