//! What the cluster knows of its edge nodes.

use super::Server;
use core_domain::edge::EdgeReport;

impl Server {
    /// An edge node has called this node, its gateway.
    ///
    /// # Errors
    /// Why the cluster refuses that node.
    pub async fn hear_edge(&self, _report: &EdgeReport) -> Result<(), String> {
        Ok(())
    }
}
