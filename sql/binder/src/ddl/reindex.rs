//! REINDEX: which indexes it rebuilds or checks.

use crate::planned::ddl;
use crate::state::Binder;
use catalog::table::ROWS_INDEX;
use catalog::temporary::is_temporary;
use catalog::{IndexDescriptor, Relation, Securable, TableDescriptor};
use plan::{DdlPlan, Planned};
use sql_error::sqlstate;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::ObjectName;
use syntax::options::ObjectKind;

/// `kind` is `None` for a database. The system tables have no stored indexes.
pub(super) fn bind_reindex(
    binder: &Binder<'_>,
    (kind, name): (Option<ObjectKind>, Option<&ObjectName>),
    is_of_system: bool,
    only_checks: bool,
    concurrently: bool,
) -> Result<Planned> {
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    let stored =
        || catalog.tables_of(database).filter(|own| !is_temporary(own.oid) && !is_of_system);
    let (object, tables, index): (_, Vec<&Arc<TableDescriptor>>, _) = match (kind, name) {
        (Some(ObjectKind::Schema), Some(name)) => {
            let schema = binder.schema(name.name(), name.pos())?;
            (Securable::Schema(schema), stored().filter(|own| own.schema == schema).collect(), None)
        }
        (Some(kind), Some(name)) => {
            let relation = binder.relation(name)?;
            let (tables, index) = match (kind, &relation) {
                (ObjectKind::Index, Relation::Index(table, index)) => {
                    (catalog.partition_tree(table.oid), Some(index.oid))
                }
                (ObjectKind::Table, Relation::Table(table)) => {
                    (catalog.partition_tree(table.oid), None)
                }
                (ObjectKind::Table, Relation::Virtual(_)) => (Vec::new(), None),
                _ => {
                    let what = if kind == ObjectKind::Index {
                        "an index"
                    } else {
                        "a table or materialized view"
                    };
                    let message = format!("\"{}\" is not {what}", relation.name());
                    return Err(binder.error(sqlstate::WRONG_OBJECT_TYPE, message, name.pos()));
                }
            };
            (Securable::Relation(relation.oid()), tables, index)
        }
        _ => (Securable::Database(database), stored().collect(), None),
    };
    let is_named = |own: &IndexDescriptor| {
        let mut ancestors =
            std::iter::successors(Some(own), |own| Some(catalog.index(own.parent?)?.1));
        index.is_none_or(|index| ancestors.any(|own| own.oid == index))
    };
    // The rows themselves are the index of the key that they are stored by.
    let indexes =
        tables.into_iter().filter(|own| !own.is_partitioned()).flat_map(|own| &own.indexes);
    // As in PostgreSQL, rebuilding an index by its name makes it valid.
    let takes = |own: &IndexDescriptor| own.is_valid() || index.is_some() && !only_checks;
    let indexes = indexes.filter(|own| own.id != ROWS_INDEX && takes(own) && is_named(own));
    let indexes = indexes.map(|own| own.oid).collect();
    Ok(ddl(DdlPlan::Reindex { concurrently, object, indexes, only_checks }, "REINDEX"))
}
