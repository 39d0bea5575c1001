//! The layers of a node that has started, and what it tells the cluster on its way to a clean stop.
//!
//! ```text
//! start ─▶ declare_ready ─▶ ... ─▶ declare_draining ─▶ the caller ends sessions and moves leaders ─▶ stop
//! ```

use crate::{Host, identity, others, saved_plans};
use anyhow::Result;
use cluster::{Identity, Membership, Transport};
use core_domain::NodeState;
use query::TxnCoordinator;
use replication::Store;
use std::sync::Arc;
use transactions::Evaluator;

/// Their tasks run until the node's [`Runtime`](crate::Runtime) is dropped.
pub struct Components {
    pub identity: Identity,
    pub store: Arc<Store>,
    pub evaluator: Arc<Evaluator>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    pub server: Arc<sql::Server>,
    pub transport: Arc<dyn Transport>,
    pub host: Arc<dyn Host>,
    /// Whether clients must give passwords.
    pub requires_passwords: bool,
}

impl Components {
    /// Tells the other nodes that this one serves clients.
    ///
    /// # Errors
    /// Of the disk.
    pub fn declare_ready(&self) -> Result<()> {
        self.membership.declare(match self.is_decommissioned()? {
            true => NodeState::Decommissioned,
            false => NodeState::Live,
        });
        Ok(())
    }

    /// Tells the other nodes that this one is about to stop.
    ///
    /// # Errors
    /// Of the disk.
    pub fn declare_draining(&self) -> Result<()> {
        if !self.is_decommissioned()? {
            self.membership.declare(NodeState::Draining);
        }
        Ok(())
    }

    /// Leaves gossip and stops the replicas. A node that skips this loses nothing that it has acknowledged.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn stop(&self) -> Result<()> {
        self.membership.leave().await;
        others::save(&**self.store.engine(), &self.membership, &self.identity)?;
        if !self.evaluator.is_disk_nearly_full() {
            saved_plans::save(&self.server.monitor.plans, &**self.store.engine(), true);
        }
        self.store.shutdown().await;
        Ok(())
    }

    fn is_decommissioned(&self) -> Result<bool> {
        identity::is_decommissioned(&**self.store.engine())
    }
}
