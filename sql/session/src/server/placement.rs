//! The placement rules that SQL has stored, for the layer that obeys them.

use super::Server;
use super::copies::{self, TableCopy};
use catalog::placement::{LEADER_LOCALITIES, REPLICATION_FACTOR};
use catalog::{Catalog, placement_rules};
use core_domain::placement::{Rule, Rules};
use core_domain::{Feature, Key, Span};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;

/// Each table that is confined costs two ranges, so a database with more tables is left whole.
const CONFINED_TABLES_MAX: usize = 256;
/// How long a rewrite waits for the replicas of its copy to move into the table's localities.
const PLACING_MAX: Duration = Duration::from_secs(60);
const PLACING_INTERVAL: Duration = Duration::from_millis(100);

impl Server {
    /// The rules as of now, and never those of a catalog that only replicas vouch for: an old rule could remove
    /// replicas.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn placement_rules(&self) -> SqlResult<Rules> {
        let (rules, _) = self.rules_of_catalog().await?;
        if rules.is_uniform() || self.require_feature(Feature::SchemaChangeJobs).is_err() {
            return Ok(rules);
        }
        // In this order: the catalog then names each copy whose announcement is gone.
        let announced = self.copies().await?;
        let (mut rules, catalog) = self.rules_of_catalog().await?;
        copies::add_rules(&mut rules, &announced, &catalog);
        Ok(rules)
    }

    /// Gives `copies` the rules of their tables, and waits until their ranges are in the tables' localities. Returns false if that
    /// has taken too long.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub(crate) async fn place_copies(&self, mut copies: Vec<TableCopy>) -> SqlResult<bool> {
        if copies.is_empty() || self.require_feature(Feature::SchemaChangeJobs).is_err() {
            return Ok(true);
        }
        let (rules, catalog) = self.rules_of_catalog().await?;
        let mut moves = Vec::new();
        copies.retain(|copy| {
            let Some(table) = copy.original(&catalog) else { return false };
            let (wanted, present) = (rules.at(&table.start), rules.at(&copy.span().start));
            if !wanted.localities.is_empty() && wanted.localities != present.localities {
                moves.push((copy.span(), table, &wanted.localities));
            }
            wanted != present
        });
        if !copies.is_empty() {
            self.announce_copies(&copies).await?;
        }
        let placing = async {
            while !moves.is_empty() && !self.are_within(&moves).await {
                tokio::time::sleep(PLACING_INTERVAL).await;
            }
        };
        Ok(tokio::time::timeout(PLACING_MAX, placing).await.is_ok())
    }

    async fn rules_of_catalog(&self) -> SqlResult<(Rules, Arc<Catalog>)> {
        // A timestamp comes with the time of the catalog's last change.
        self.kv.now().await?;
        let catalog = match self.catalog.peek() {
            Some(known) if !self.catalog.is_outdated() => known,
            _ => self.catalog.refresh().await?,
        };
        if !self.settings.has_read() {
            self.settings.reload().await?;
        }
        let settings = self.settings.current();
        let replicas = settings.number(REPLICATION_FACTOR);
        let mut rules =
            placement_rules::placement_rules(&catalog, replicas, settings.text(LEADER_LOCALITIES));
        confine_single_replicas(&mut rules, &catalog, replicas);
        Ok((rules, catalog))
    }

    /// Whether some node may still run the previous release.
    pub(crate) fn is_upgrading(&self) -> bool {
        !self.config.cluster_view.cluster_version().allows(core_domain::Feature::LateSql)
    }

    /// # Errors
    /// 55000 while some node may not understand `feature`.
    pub fn require_feature(&self, feature: Feature) -> SqlResult<()> {
        let version = self.config.cluster_view.cluster_version();
        version.require(feature).map_err(|error| {
            SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, error.to_string())
        })
    }
}

/// In a database with one replica, gives the keys between and after its tables the cluster's `replicas`. A lost range then
/// has only keys that can be dropped, and none of future tables.
///
/// A database with `replica_localities` is left whole: those may have too few nodes, and new tables must not start elsewhere.
fn confine_single_replicas(rules: &mut Rules, catalog: &Catalog, replicas: usize) {
    for database in catalog.databases() {
        let all = Span::new(Key::group_start(database.group), Key::group_start(database.group + 1));
        let rule = rules.at(&all.start).clone();
        if rule.replicas > 1 || replicas == 1 || !rule.localities.is_empty() {
            continue;
        }
        let tables = catalog.tables_of(database.oid).take(CONFINED_TABLES_MAX + 1);
        let starts = tables.map(|table| Key::table_prefix(table.id));
        let of_tables: Vec<(Rule, Span)> =
            starts.map(|start| (rules.at(&start).clone(), Span::prefix(start))).collect();
        if of_tables.len() <= CONFINED_TABLES_MAX {
            rules.set(all, Rule { replicas, ..rule });
            for (rule, span) in of_tables {
                rules.set(span, rule);
            }
        }
    }
}
