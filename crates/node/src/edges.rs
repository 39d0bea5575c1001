//! Makes this node a gateway: gives the crate `edge` what it needs of the SQL layer and of the registry.

use crate::registry;
use crate::view::{MERGE_SERVICE, SQL_SERVICE, WORKER_SERVICE};
use async_trait::async_trait;
use core_domain::edge::{CopiedTable, EdgeReport};
use core_domain::{KvError, KvResult, Locality, RangeId, Timestamp};
use edge::{Centre, Schema};
use query::{DIRECTORY_SERVICE, OUTCOME_SERVICE, RANGE_SERVICE, ROWS_SERVICE};
use sql::EdgeSchema;
use std::sync::Arc;

/// What an edge node may ask of other nodes. It takes no part in Raft, gossip, placement or the copying of provisional writes.
pub const FORWARDED: &[&str] = &[
    RANGE_SERVICE,
    ROWS_SERVICE,
    DIRECTORY_SERVICE,
    OUTCOME_SERVICE,
    SQL_SERVICE,
    MERGE_SERVICE,
    WORKER_SERVICE,
    cluster::events::EVENTS_SERVICE,
    crate::key_usage::KEY_USAGE_SERVICE,
    crate::range_checks::CHECK_SERVICE,
    crate::upgrade::VERSION_SERVICE,
];

pub struct SqlCentre(pub Arc<sql::Server>);

struct SqlSchema(Arc<EdgeSchema>);

#[async_trait]
impl Centre for SqlCentre {
    async fn look(&self, at: Timestamp) -> KvResult<(u32, Arc<dyn Schema>)> {
        let version = registry::read_cluster_version(&*self.0.kv).await?;
        let schema = self.0.edge_schema(at).await.map_err(|error| KvError::Unavailable {
            range: RangeId(0),
            reason: format!("the gateway cannot read the catalog: {error}"),
        })?;
        Ok((version, Arc::new(SqlSchema(schema))))
    }

    async fn hear(&self, report: &EdgeReport) -> Result<(), String> {
        self.0.hear_edge(report).await
    }
}

impl Schema for SqlSchema {
    fn version(&self) -> u64 {
        self.0.version()
    }

    fn tables_for(&self, locality: &Locality) -> Vec<CopiedTable> {
        self.0.tables_for(locality)
    }
}
