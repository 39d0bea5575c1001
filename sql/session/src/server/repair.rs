//! What SQL contributes to the repair of replicas and of clusters.

use super::{Server, catalog_cache};
use catalog::builtin::{BOOTSTRAP_ROLE, SHANGHAI_DATABASE};
use core_domain::{Key, NodeId, RangeId, ReadAt, Span, WaitPolicy};
use executor::number_blocks;
use futures::{StreamExt, stream};
use schema_changes::CatalogChange;
use sql_base::records;
use sql_error::{SqlError, SqlResult};
use std::time::Duration;
use system_tables::RangeCheckInfo;

const CHECKED_AT_ONCE: usize = 4;
const CATALOG_PATIENCE: Duration = Duration::from_secs(1);
/// Far more than the last moments before a failure can have used.
const SKIPPED_OIDS: u32 = 100_000;
const SKIPPED_VERSIONS: u64 = 1 << 24;
const SKIPPED_ROW_IDS: i64 = 1 << 40;

impl Server {
    /// Has every range compare its replicas.
    pub(crate) async fn check_ranges(&self) -> Vec<RangeCheckInfo> {
        let checks = stream::iter(self.ranges_of_all().await).map(|range| async move {
            let checked = match range.leader {
                Some(leader) => {
                    self.config.cluster_view.check_range(NodeId(leader), RangeId(range.id)).await
                }
                None => Err("it has no leader".to_owned()),
            };
            checked.unwrap_or_else(|reason| RangeCheckInfo {
                range: range.id,
                problems: vec![reason],
                ..RangeCheckInfo::default()
            })
        });
        checks.buffered(CHECKED_AT_ONCE).collect().await
    }

    /// The keys and the qualified name of each table. Without a majority, they are those that this node's replicas know.
    pub async fn table_spans(&self) -> Vec<(Span, String)> {
        let Some(catalog) = self.catalog.refresh_or_recall(CATALOG_PATIENCE).await else {
            return Vec::new();
        };
        Self::table_spans_in(&catalog)
    }

    pub fn table_spans_in(catalog: &catalog::Catalog) -> Vec<(Span, String)> {
        let spans = catalog.tables().map(|table| {
            let database = catalog.database(table.database).map_or("", |database| &database.name);
            let schema = catalog.schema_name(table.schema).unwrap_or_default();
            let name = format!("{database}.{schema}.{}", table.name);
            (Span::prefix(Key::table_prefix(table.id)), name)
        });
        spans.collect()
    }

    /// After a recovery, the caches may have rows that are lost.
    pub fn clear_caches(&self) {
        vectorized::Engine::of(&self.shared).columns.clear();
        self.shared.vector_cache.clear();
    }

    /// After a recovery, the counters in the system range may be behind the keys in other ranges. This skips far past them.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn skip_ids(&self) -> SqlResult<()> {
        let txn = records::begin(&*self.kv).await?;
        catalog_cache::lock(&*txn, WaitPolicy::Wait(None)).await?;
        let catalog = catalog_cache::load(&*txn, ReadAt::Latest)
            .await?
            .ok_or_else(|| SqlError::internal("the catalog is gone"))?;
        let mut change = CatalogChange::new(&catalog, SHANGHAI_DATABASE, BOOTSTRAP_ROLE, &[]);
        change.skip_oids(SKIPPED_OIDS);
        // A survivor may have cached schema changes that are lost.
        change.skip_versions(SKIPPED_VERSIONS);
        for (key, value) in change.finish().writes {
            value.into_iter().try_for_each(|value| txn.put(key.clone(), value))?;
        }
        number_blocks::advance(&*txn, |next| next + SKIPPED_ROW_IDS).await?;
        txn.commit().await?;
        Ok(())
    }
}
