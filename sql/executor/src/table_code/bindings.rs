//! Stored text that only writers bind: partition keys and the conditions of triggers.
//!
//! These depend on other tables and on routines, so each is cached for one catalog snapshot.

use crate::table_code::{TableCode, with_bind_context};
use binder::BindContext;
use catalog::{Catalog, TableDescriptor};
use expr::Expr;
use parking_lot::Mutex;
use plan::{PartitionConstraint, PartitionTree};
use sql_error::SqlResult;
use std::sync::{Arc, Weak};

#[derive(Default)]
pub struct Bindings {
    tree: Cached<PartitionTree>,
    constraint: Cached<PartitionConstraint>,
    conditions: Cached<[Option<Expr>]>,
    with_triggers: Cached<[Arc<TableDescriptor>]>,
}

type Cached<T> = Mutex<Option<(Weak<Catalog>, Arc<T>)>>;

impl TableCode {
    pub(crate) fn partition_tree(&self, catalog: &Arc<Catalog>) -> SqlResult<Arc<PartitionTree>> {
        self.cached(&self.bindings.tree, catalog, |context| {
            binder::partition_tree(&self.table, context)
        })
    }

    pub(crate) fn partition_constraint(
        &self,
        catalog: &Arc<Catalog>,
    ) -> SqlResult<Arc<PartitionConstraint>> {
        self.cached(&self.bindings.constraint, catalog, |context| {
            Ok(Arc::new(binder::partition_constraint(&self.table, context)?))
        })
    }

    /// Of the table and all that a statement on it covers.
    pub(crate) fn tables_with_triggers(
        &self,
        catalog: &Arc<Catalog>,
    ) -> Arc<[Arc<TableDescriptor>]> {
        let mut cache = self.bindings.with_triggers.lock();
        cache.take_if(|(of, _)| of.as_ptr() != Arc::as_ptr(catalog));
        let (_, tables) = cache.get_or_insert_with(|| {
            let all = catalog.table_tree(self.table.oid).into_iter();
            (Arc::downgrade(catalog), all.filter(|own| !own.triggers.is_empty()).cloned().collect())
        });
        tables.clone()
    }

    /// WHEN of each trigger, over the old row followed by the new one.
    pub(crate) fn trigger_conditions(
        &self,
        catalog: &Arc<Catalog>,
    ) -> SqlResult<Arc<[Option<Expr>]>> {
        self.cached(&self.bindings.conditions, catalog, |context| {
            let bind = |sql| binder::bind_trigger_condition(&self.table, sql, context);
            self.table
                .triggers
                .iter()
                .map(|trigger| trigger.when.as_deref().map(bind).transpose())
                .collect()
        })
    }

    fn cached<T: ?Sized>(
        &self,
        cache: &Cached<T>,
        catalog: &Arc<Catalog>,
        bind: impl FnOnce(&BindContext<'_>) -> SqlResult<Arc<T>>,
    ) -> SqlResult<Arc<T>> {
        if let Some((of, bound)) = &*cache.lock()
            && of.as_ptr() == Arc::as_ptr(catalog)
        {
            return Ok(bound.clone());
        }
        let bound = with_bind_context(catalog, &self.table, bind)?;
        *cache.lock() = Some((Arc::downgrade(catalog), bound.clone()));
        Ok(bound)
    }
}
