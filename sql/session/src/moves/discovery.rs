//! Tells a proxy whether this node can serve, and where the others are.

use crate::server::Server;
use crate::session_core::seals::{Purpose, Sealed, Seals};
use core_domain::NodeState;
use core_domain::version::{Feature, NotYet};
use std::time::Duration;

/// Every node of a cluster allocates a timestamp four times a second. An election takes less than this.
const TIMESTAMP_AGE_MAX: Duration = Duration::from_millis(1400);
const ORACLE_WAIT: Duration = Duration::from_millis(50);

impl Server {
    /// # Errors
    /// An upgrade is under way.
    pub fn require_proxy_support(&self) -> Result<(), NotYet> {
        self.config.cluster_view.cluster_version().require(Feature::Proxies)
    }

    /// False if the node seems cut off from the majority.
    pub async fn reaches_oracle(&self) -> bool {
        self.kv.last_allocated().is_some_and(|(_, age)| age < TIMESTAMP_AGE_MAX)
            || matches!(tokio::time::timeout(ORACLE_WAIT, self.kv.now()).await, Ok(Ok(_)))
    }

    /// A proxy gets it with each login. It allows nothing but [`sql_addresses`](Self::sql_addresses).
    pub fn discovery_pass(&self) -> Sealed {
        Seals::new(&self.config.token_key, 0).seal(Purpose::Discovery, &())
    }

    /// Of the nodes that have not left the cluster. `None` if this cluster has not issued `pass`.
    pub fn sql_addresses(&self, pass: &Sealed) -> Option<Vec<String>> {
        Seals::new(&self.config.token_key, 0).open::<()>(Purpose::Discovery, pass).ok()?;
        let mut nodes = self.config.cluster_view.nodes();
        let gone = NodeState::Decommissioned.to_string();
        nodes.retain(|node| node.state != gone && !node.sql_address.is_empty());
        Some(nodes.into_iter().map(|node| node.sql_address).collect())
    }
}
