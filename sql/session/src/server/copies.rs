//! Places the copy that an online rewrite makes like its table. Rules follow the committed catalog, which does not name the copy's
//! storage yet, so the change announces it in the system range.
//!
//! ```text
//! /system/placement/copies/<storage>   a TableCopy, as a record
//! ```

use super::Server;
use catalog::{Catalog, Oid};
use core_domain::placement::{Localities, Rules};
use core_domain::{Key, Span, TableId, TxnId, TxnStatus};
use jobs::Task;
use serde::{Deserialize, Serialize};
use sql_base::records;
use sql_error::SqlResult;

const COPIES: &str = "placement/copies/";

#[derive(Serialize, Deserialize)]
pub(crate) struct TableCopy {
    pub table: Oid,
    pub storage: TableId,
    /// That of the change.
    pub txn: TxnId,
}

impl TableCopy {
    fn key(&self) -> Key {
        Key::system(&format!("{COPIES}{:020}", self.storage.to_u64()))
    }

    pub(super) fn span(&self) -> Span {
        Span::prefix(Key::table_prefix(self.storage))
    }

    /// `None` if the table is gone, or has not been committed.
    pub(super) fn original(&self, catalog: &Catalog) -> Option<Span> {
        catalog.table(self.table).map(|table| Span::prefix(Key::table_prefix(table.id)))
    }
}

/// Gives each copy the rule of its table.
pub(super) fn add_rules(rules: &mut Rules, copies: &[TableCopy], catalog: &Catalog) {
    for copy in copies {
        if let Some(original) = copy.original(catalog) {
            rules.set(copy.span(), rules.at(&original.start).clone());
        }
    }
}

impl Server {
    pub(super) async fn announce_copies(&self, copies: &[TableCopy]) -> SqlResult<()> {
        let txn = records::begin(&*self.kv).await?;
        for copy in copies {
            records::lock_value(&*txn, &copy.key()).await?;
            records::put_record(&*txn, copy.key(), copy)?;
        }
        Ok(txn.commit().await.map(drop)?)
    }

    /// The announced copies. It deletes the announcements of changes that have ended.
    pub(super) async fn copies(&self) -> SqlResult<Vec<TableCopy>> {
        let reading = records::begin_reading(&*self.kv).await?;
        let all: Vec<TableCopy> =
            records::read_all(&*reading, Span::prefix(Key::system(COPIES))).await?;
        // A job keeps its copy from one transaction to the next.
        let is_change = |job: &jobs::Job| matches!(job.task, Task::Change(_));
        if all.is_empty() || jobs::store::active(&*reading).await?.iter().any(is_change) {
            return Ok(all);
        }
        for of_one in all.chunk_by(|one, next| one.txn == next.txn) {
            if self.kv.txn_status(of_one[0].txn).await? != TxnStatus::InProgress {
                let txn = records::begin(&*self.kv).await?;
                for copy in of_one {
                    records::lock_value(&*txn, &copy.key()).await?;
                    txn.delete(copy.key())?;
                }
                txn.commit().await?;
            }
        }
        Ok(all)
    }

    /// Whether no copy has more replicas outside its localities than its table. Those of the table may be too few.
    /// A copy may have non-voters only where its table has.
    pub(super) async fn are_within(&self, moves: &[(Span, Span, &Localities)]) -> bool {
        let (nodes, ranges) = (self.config.cluster_view.nodes(), self.ranges_of_all().await);
        let outside = |span: &Span, localities: &Localities| {
            let is_admitted = |id: u64| {
                let node = nodes.iter().find(|node| node.id == id);
                node.and_then(|own| own.locality.parse().ok())
                    .is_some_and(|it| localities.admit(&it))
            };
            let holding = ranges.iter().filter(|range| range.span.overlaps(span));
            let replicas = holding.map(|range| range.voters.iter().chain(&range.learners));
            replicas.map(|ids| ids.filter(|id| !is_admitted(**id)).count()).max()
        };
        let nonvoters = |span: &Span| -> Vec<u64> {
            let holding = ranges.iter().filter(|range| range.span.overlaps(span));
            holding.flat_map(|range| range.nonvoters.iter().copied()).collect()
        };
        moves.iter().all(|(copy, table, localities)| {
            let allowed = nonvoters(table);
            outside(copy, localities).is_some_and(|own| Some(own) <= outside(table, localities))
                && nonvoters(copy).iter().all(|node| allowed.contains(node))
        })
    }
}
