//! What each role and database uses: `shanghai.resource_use`, the dashboard's page and the metrics.

use super::disk;
use crate::server::Server;
use crate::server::peers::{Question, Unheard};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::builtin::roles::READ_ALL_STATS;
use catalog::{Catalog, FIRST_NORMAL_OID, Privileges, Rights, Securable};
use core_domain::Feature;
use sql_base::resources::{GroupId, GroupUse, Limit};
use std::collections::{BTreeMap, BTreeSet};
use system_tables::ResourceUseInfo;

/// Of the groups that have a limit, only so many have metrics.
const GROUPS_WITH_METRICS_MAX: usize = 100;

impl Server {
    /// The groups that `rights` may see, summed over the nodes that answer. Below cluster version 9, only this node is counted.
    pub async fn resource_use(
        &self,
        rights: &Rights,
        catalog: &Catalog,
    ) -> (Vec<ResourceUseInfo>, Unheard) {
        let (reports, unheard) = match self.require_feature(Feature::ResourceLimits) {
            Ok(()) => self.ask_all::<BTreeMap<GroupId, GroupUse>>(&Question::ResourceUse).await,
            Err(_) => Default::default(),
        };
        let mut all = self.shared.resources.report();
        reports.into_iter().flatten().for_each(|(id, used)| all.entry(id).or_default().add(&used));
        let (visible, limits) = (visible_groups(rights, catalog), super::limits_of(catalog));
        let mut sizes = BTreeMap::new();
        // The caller's catalog may have changes that are not committed.
        if let Some(committed) = self.catalog.peek().filter(|_| self.kv.edge().is_none()) {
            let groups = BTreeSet::from_iter(visible.iter().map(|(id, _)| *id));
            sizes = Box::pin(disk::measure(self, &committed, &groups)).await;
        }
        let infos = visible.into_iter().map(|(id, name)| {
            let used = all.get(&id).copied().unwrap_or_default();
            let limits = limits.get(&id).map(|(_, limits)| *limits).unwrap_or_default();
            ResourceUseInfo {
                kind: id.kind(),
                name,
                cpu_seconds: used.cpu_nanos as f64 / 1e9,
                held_back_seconds: used.held_back_nanos as f64 / 1e9,
                sessions_held_back: used.sessions_held_back,
                memory_bytes: used.memory_bytes,
                spill_bytes: used.spill_bytes,
                disk_bytes: sizes.get(&id).copied(),
                refusals: used.refusals,
                cpu_weight: limits.get(Limit::CpuWeight),
                query_memory_share: limits.get(Limit::MemoryShare),
                spill_share: limits.get(Limit::SpillShare),
                disk_limit: limits.disk_bytes,
            }
        });
        (infos.collect(), unheard)
    }

    /// For metrics: this node's figures of the first few groups that have a limit, and the measured size of those with a disk limit.
    pub fn use_of_limited_groups(&self) -> Vec<(GroupId, GroupUse, Option<u64>)> {
        let resources = &self.shared.resources;
        let (report, limits) = (resources.report(), resources.limits());
        // Databases come first, since `ALTER ROLE ALL` may limit thousands of roles.
        let groups = limits.into_iter().rev().take(GROUPS_WITH_METRICS_MAX);
        let figures = groups.map(|(id, (_, limits))| {
            let disk_bytes = limits.disk_bytes.map(|_| resources.group(id).disk_bytes());
            (id, report.get(&id).copied().unwrap_or_default(), disk_bytes)
        });
        figures.collect()
    }
}

/// A role sees the roles whose privileges it has, and the databases that it may connect to, as for `pg_database_size`.
fn visible_groups(rights: &Rights, catalog: &Catalog) -> Vec<(GroupId, String)> {
    let sees_all = rights.inherits(READ_ALL_STATS);
    let roles = catalog.roles().filter(|role| {
        (role.oid >= FIRST_NORMAL_OID || role.oid == BOOTSTRAP_ROLE)
            && (sees_all || rights.inherits(role.oid))
    });
    let databases = catalog.databases().filter(|database| {
        sees_all || rights.has(Privileges::CONNECT, Securable::Database(database.oid), catalog)
    });
    let roles = roles.map(|role| (GroupId::Role(role.oid), role.name.clone()));
    roles.chain(databases.map(|own| (GroupId::Database(own.oid), own.name.clone()))).collect()
}
