//! NOT NULL as the rows of pg_constraint that PostgreSQL 18 has.

use super::{numbers, plain_row};
use crate::row::Row;
use catalog::derived_oids::not_null_oid;
use catalog::types::TypeDescriptor;
use catalog::{Catalog, ColumnDescriptor, ColumnId, NotNullScope, TableDescriptor, VirtualTable};
use datum::Datum;

pub(super) fn row(
    table: &VirtualTable,
    catalog: &Catalog,
    stored: &TableDescriptor,
    column: &ColumnDescriptor,
) -> Option<Vec<Datum>> {
    let name = stored.not_null_name(column)?;
    let oid = not_null_oid(stored.oid, column.id);
    let row = plain_row(table, oid, &name, stored.schema)
        .put("contype", b'n')
        .put("conrelid", stored.oid)
        .put("conkey", numbers([column.id]));
    Some(with_inheritance(row, catalog, stored, column).done())
}

pub(super) fn with_inheritance<'t>(
    row: Row<'t>,
    catalog: &Catalog,
    stored: &TableDescriptor,
    column: &ColumnDescriptor,
) -> Row<'t> {
    let parents = catalog.not_null_parents(stored, &column.name);
    row.put("conislocal", parents == 0 || column.not_null_scope != NotNullScope::Plain)
        .put_count("coninhcount", parents as i32)
        .put("connoinherit", column.not_null_scope == NotNullScope::NoInherit)
}

pub(super) fn domain_row(table: &VirtualTable, ty: &TypeDescriptor) -> Option<Vec<Datum>> {
    let name = ty.domain()?.not_null_name(&ty.name)?;
    let row = plain_row(table, not_null_oid(ty.oid, ColumnId(0)), &name, ty.schema);
    Some(row.put("contype", b'n').put("contypid", ty.oid).done())
}
