//! INHERITS in CREATE TABLE and ALTER TABLE.

use crate::query::scalar::row_expr::{NamedType, row_of};
use crate::state::Binder;
use catalog::{Relation, TableDescriptor};
use schema_changes::NewTable;
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{CreateTableStmt, ObjectName};

/// Adds the parents to `table`, and their columns to `row`. Returns the names of the generated ones.
pub(super) fn inherit(
    binder: &mut Binder<'_>,
    stmt: &CreateTableStmt,
    table: &mut NewTable,
    row: &mut Vec<NamedType>,
) -> Result<Vec<String>> {
    if stmt.partition_by.is_some() && !stmt.inherits.is_empty() {
        let message = "cannot create partitioned table as inheritance child";
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    let mut generated = Vec::new();
    for name in &stmt.inherits {
        let parent = parent_table(binder, name)?;
        table.inherits.parents.push(parent.oid);
        let mut more = row_of(&parent);
        more.retain(|column| row.iter().all(|own| own.name != column.name));
        row.append(&mut more);
        let columns = parent.columns.iter().filter(|own| own.generated.is_some());
        generated.extend(columns.map(|own| own.name.clone()));
    }
    Ok(generated)
}

pub(super) fn parent_table(
    binder: &mut Binder<'_>,
    name: &ObjectName,
) -> Result<Arc<TableDescriptor>> {
    match binder.relation(name)? {
        Relation::Table(table) => Ok(table.clone()),
        Relation::Virtual(_) => Err(SqlError::unsupported("inheriting from a system table")),
        other => {
            let message =
                format!("inherited relation \"{}\" is not a table or foreign table", other.name());
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
        }
    }
}
