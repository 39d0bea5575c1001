//! What sessions ask about provisional writes.

use super::progress::Progress;
use super::{record, resolve};
use async_trait::async_trait;
use catalog::Oid;
use core_domain::token::Dot;
use core_domain::{KvTransaction, ReadAt, Timestamp};
use session::Server;
use session::server::services::HandOffService;
use settings::Actor;
use sql_error::SqlResult;
use std::sync::Arc;
use system_tables::ConflictInfo;

pub(crate) struct Merges;

#[async_trait]
impl HandOffService for Merges {
    async fn merged_count(&self, txn: &dyn KvTransaction, dot: Dot) -> SqlResult<u64> {
        let stored = txn.get(&Progress::key(dot), ReadAt::Snapshot).await?;
        Ok(Progress::decode(stored.as_deref())?.counter)
    }

    async fn conflicts(&self, txn: &dyn KvTransaction) -> SqlResult<Vec<ConflictInfo>> {
        record::conflicts(txn).await
    }

    async fn resolve(
        &self,
        server: &Arc<Server>,
        database: Option<Oid>,
        actor: Actor,
        id: &str,
        choice: &str,
    ) -> SqlResult<(Option<String>, Timestamp)> {
        resolve::resolve_conflict(server, database, actor, id, choice).await
    }
}
