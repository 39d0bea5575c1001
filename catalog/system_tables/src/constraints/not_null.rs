//! NOT NULL as the rows of pg_constraint that PostgreSQL 18 has.

use super::{numbers, plain_row};
use catalog::derived_oids::not_null_oid;
use catalog::inheritance::Member;
use catalog::types::TypeDescriptor;
use catalog::{Catalog, ColumnDescriptor, ColumnId, TableDescriptor, VirtualTable};
use datum::Datum;

pub(super) fn row(
    table: &VirtualTable,
    catalog: &Catalog,
    stored: &TableDescriptor,
    column: &ColumnDescriptor,
) -> Option<Vec<Datum>> {
    let name = stored.not_null_name(column)?;
    let oid = not_null_oid(stored.oid, column.id);
    let parents = stored.inheritance.parents.iter().copied().chain(stored.parent());
    let inherited = parents
        .filter_map(|parent| catalog.table(parent)?.column_named(&column.name))
        .filter(|(_, own)| own.not_null)
        .count();
    let is_declared = stored.parent().is_none() && stored.declares(Member::Column(&column.name));
    let row = plain_row(table, oid, &name, stored.schema)
        .put("contype", b'n')
        .put("conrelid", stored.oid)
        .put("conislocal", inherited == 0 || is_declared)
        .put_count("coninhcount", inherited as i32)
        .put("conkey", numbers([column.id]));
    Some(row.done())
}

pub(super) fn domain_row(table: &VirtualTable, ty: &TypeDescriptor) -> Option<Vec<Datum>> {
    let name = ty.domain()?.not_null_name(&ty.name)?;
    let row = plain_row(table, not_null_oid(ty.oid, ColumnId(0)), &name, ty.schema);
    Some(row.put("contype", b'n').put("contypid", ty.oid).done())
}
