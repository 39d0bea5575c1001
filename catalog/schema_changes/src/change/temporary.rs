//! How a change numbers temporary objects and keeps them within their session.

use crate::CatalogChange;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::snapshot::session_layer;
use catalog::temporary::{
    Layer, TEMPORARY_SCHEMA, TemporaryIds, is_temporary, is_temporary_storage,
};
use catalog::{Oid, Result, SchemaDescriptor, statistics};
use core_domain::TableId;
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::schema::{OnCommit, TEMPORARY_SCHEMA_NAME};

impl CatalogChange {
    /// Makes this a change of temporary objects alone, which needs no lock and writes nothing. Without `ids` it can
    /// create objects only if there are some already.
    pub fn keep_in_session(&mut self, ids: Option<Arc<TemporaryIds>>) {
        self.is_local = true;
        let (None, Some(ids)) = (&self.catalog.layer, ids) else { return };
        self.catalog.layer = Some(Layer { ids, version: 0, on_commit: BTreeMap::new() });
        let name = TEMPORARY_SCHEMA_NAME.to_owned();
        let schema = SchemaDescriptor {
            oid: TEMPORARY_SCHEMA,
            database: self.database,
            name,
            owner: BOOTSTRAP_ROLE,
        };
        self.catalog.put_schema(schema);
    }

    /// # Errors
    /// 0A000 for the temporary schema, which holds relations and routines only.
    pub(crate) fn expect_permanent_schema(&self, schema: Oid, name: &str) -> Result<()> {
        if schema == TEMPORARY_SCHEMA {
            return Err(SqlError::unsupported(
                "an object other than a table, view, sequence or function in the temporary schema",
            ));
        }
        self.expect_schema(schema, name)
    }

    /// `None` unless the change is kept in the session.
    pub(crate) fn temporary_oid(&self) -> Option<Oid> {
        let ids = &self.catalog.layer.as_ref().filter(|_| self.is_local)?.ids;
        let tables = || session_layer::temporary_tables(&self.catalog);
        let is_used = |oid: Oid| {
            self.catalog.relation_by_oid(oid).is_some()
                || self.catalog.routine(oid).is_some()
                || statistics::statistics_object(&self.catalog, oid).is_some()
                || tables().any(|table| table.constraint(oid).is_some())
        };
        std::iter::repeat_with(|| ids.oid()).find(|oid| !is_used(*oid))
    }

    /// `None` unless `relation` is temporary.
    pub(crate) fn temporary_storage(&self, relation: Oid) -> Result<Option<TableId>> {
        let layer = self.catalog.layer.as_ref().filter(|_| is_temporary(relation));
        layer.map(|layer| layer.ids.storage()).transpose()
    }

    pub(crate) fn set_on_commit(&mut self, table: Oid, action: OnCommit) -> Result<()> {
        match self.catalog.layer.as_mut().filter(|_| is_temporary(table)) {
            _ if action == OnCommit::PreserveRows => {}
            Some(layer) => _ = layer.on_commit.insert(table, action),
            None => {
                return Err(SqlError::new(
                    sqlstate::INVALID_TABLE_DEFINITION,
                    "ON COMMIT can only be used on temporary tables",
                ));
            }
        }
        Ok(())
    }

    /// Takes temporary objects out of what is to be written. The session frees their storage after its transaction.
    pub(crate) fn finish_temporary(&mut self) {
        let Some(mut layer) = self.catalog.layer.take() else { return };
        if self.touched.iter().any(|key| key.is_temporary()) {
            layer.version = layer.ids.version();
        }
        self.touched.retain(|key| !key.is_temporary());
        self.update.dropped_sequences.retain(|oid| !is_temporary(*oid));
        self.update.dropped_spans.retain(|span| {
            span.start.index().is_some() || !span.start.table().is_some_and(is_temporary_storage)
        });
        layer.on_commit.retain(|oid, _| self.catalog.table(*oid).is_some());
        if session_layer::temporary_relations(&self.catalog).next().is_some()
            || session_layer::temporary_routines(&self.catalog).next().is_some()
        {
            self.catalog.layer = Some(layer);
        } else {
            session_layer::remove_temporary_schema(&mut self.catalog);
        }
    }
}
