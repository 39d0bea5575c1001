//! NOT NULL as the rows of pg_constraint that PostgreSQL 18 has.
//!
//! NOT NULL is a property of a column and stores no OID. Its OID has the top bit set, which no stored object has, followed by the
//! low bits of the table's OID and the column's number. That of a domain has the domain's OID and zero.

use super::VirtualTable;
use super::constraints::{numbers, plain_row};
use crate::inheritance::Member;
use crate::types::TypeDescriptor;
use crate::{Catalog, ColumnDescriptor, ColumnId, Oid, TableDescriptor};
use datum::Datum;
use datum::defined::ARRAY_OID_OFFSET;
use datum::keywords::quote_identifier;

const MARK: Oid = 1 << 31;
const COLUMN_BITS: u32 = 11;
const TABLE_BITS: u32 = 20;

pub(super) fn row(
    table: &VirtualTable,
    catalog: &Catalog,
    stored: &TableDescriptor,
    column: &ColumnDescriptor,
) -> Option<Vec<Datum>> {
    let name = stored.not_null_name(column)?;
    let oid = MARK | (stored.oid << COLUMN_BITS) | Oid::from(column.id.0);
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
    let row = plain_row(table, MARK | (ty.oid << COLUMN_BITS), &name, ty.schema);
    Some(row.put("contype", b'n').put("contypid", ty.oid).done())
}

/// pg_get_constraintdef(oid), if `oid` is that of a NOT NULL constraint in `database`.
pub(crate) fn definition(catalog: &Catalog, database: Oid, oid: Oid) -> Option<String> {
    let bits = oid.checked_sub(MARK)?;
    let id = ColumnId((bits % (1 << COLUMN_BITS)) as u16);
    let mut holders = ((bits >> COLUMN_BITS)..ARRAY_OID_OFFSET).step_by(1 << TABLE_BITS);
    if id.0 == 0 {
        let domain = holders.find_map(|ty| catalog.defined_type(ty)?.domain())?;
        return domain.not_null.then(|| "NOT NULL".to_owned());
    }
    let column = holders
        .filter_map(|table| catalog.table(table).filter(|own| own.database == database))
        .find_map(|table| table.column(id).filter(|own| own.not_null))?;
    Some(format!("NOT NULL {}", quote_identifier(&column.name)))
}
