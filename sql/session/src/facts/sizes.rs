//! The sizes of relations, databases and tablespaces.

use super::Facts;
use super::scope::PG_GLOBAL;
use crate::server::sizes::Sizes;
use catalog::builtin::class;
use catalog::builtin::roles::READ_ALL_STATS;
use catalog::{Privileges, Securable};
use datum::Datum;
use expr::session_facts::{ObjectKind, ObjectName, ObjectSizes, RelationSize, StatisticsView};
use sql_error::SqlResult;

impl ObjectSizes for Facts {
    fn counter(
        &self,
        view: StatisticsView,
        object: u32,
        column: &str,
    ) -> expr::Result<Option<Datum>> {
        self.read_counter(view, object, column)
    }

    fn relation_size(&self, relation: u32, which: RelationSize) -> expr::Result<Option<i64>> {
        if relation == class::LARGE_OBJECT && !matches!(which, RelationSize::Indexes) {
            let database = self.objects()?.database;
            let size = async { self.sizes().await?.of_large_objects(database).await };
            return self.wait_for(size).map(Some);
        }
        let Some(relation) = self.scope.catalog.relation_by_oid(relation) else { return Ok(None) };
        Ok(Some(self.wait_for(async { self.sizes().await?.of_relation(&relation, which).await })?))
    }

    fn database_size(&self, database: &ObjectName<'_>) -> expr::Result<Option<i64>> {
        let Some(oid) = self.scope.find(ObjectKind::Database, database)? else { return Ok(None) };
        if !self.scope.authority.rights.inherits(READ_ALL_STATS) {
            self.scope.require(Privileges::CONNECT, Securable::Database(oid))?;
        }
        let Some(database) = self.scope.catalog.database(oid) else { return Ok(None) };
        let tables = self.scope.catalog.tables_of(oid).collect();
        Ok(Some(self.wait_for(async {
            let sizes = self.sizes().await?;
            Ok(sizes.of_tables(tables).await? + sizes.of_large_objects(database).await?)
        })?))
    }

    fn tablespace_size(&self, tablespace: &ObjectName<'_>) -> expr::Result<Option<i64>> {
        let Some(oid) = self.scope.find(ObjectKind::Tablespace, tablespace)? else {
            return Ok(None);
        };
        Ok(Some(self.wait_for(async {
            let sizes = self.sizes().await?;
            match oid {
                PG_GLOBAL => sizes.of_catalog().await,
                _ => sizes.of_tables(self.scope.catalog.tables().collect()).await,
            }
        })?))
    }
}

impl Facts {
    async fn sizes(&self) -> SqlResult<Sizes<'_>> {
        Sizes::new(&self.server, &self.txn).await
    }
}
