//! Typed tables: `CREATE TABLE t OF type`, whose columns are the attributes of a composite type.
//!
//! ALTER TYPE ... CASCADE changes the type first. The session then runs the same steps as an ALTER TABLE of each typed table, which
//! [`check_changed`] lets pass because the columns match again.

use crate::CatalogChange;
use catalog::collation::column_collation;
use catalog::snapshot::references::{self, Reference};
use catalog::{Catalog, OfType, Oid, Result, TableDescriptor, ViewColumn, difference};
use datum::ColumnType;
use sql_error::{SqlError, sqlstate};

/// OF, or NOT OF for `None`.
///
/// # Errors
/// 42804 if the columns differ from the attributes; 42809 for a table with a parent, or for NOT OF of one without a type.
pub fn set_type(change: &mut CatalogChange, table: Oid, ty: Option<ColumnType>) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    let unfit = |message: String| Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    match &ty {
        None if edited.of_type.is_none() => {
            return unfit(format!("\"{}\" is not a typed table", edited.name));
        }
        None => {}
        Some(_) if edited.parent().is_some() || !edited.inheritance.parents.is_empty() => {
            return unfit("typed tables cannot inherit".to_owned());
        }
        Some(ty) => {
            change.require_upgraded("typed tables")?;
            if let Some(message) = mismatch(&edited, attributes(&change.catalog, ty)) {
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
        }
    }
    edited.of_type = ty.map(OfType);
    change.put_table(edited);
    Ok(())
}

/// The typed tables of the type `oid`.
pub fn tables_of(catalog: &Catalog, oid: Oid) -> Vec<&TableDescriptor> {
    let tables = references::holders_of(catalog, Reference::Type(oid)).tables().collect::<Vec<_>>();
    let tables = tables.into_iter().map(|own| &**own);
    tables.filter(|own| own.of_type.as_ref().is_some_and(|of| of.0.oid() == oid)).collect()
}

/// # Errors
/// 42809 if a change has given a typed table other columns than the attributes of its type, which has stayed as it was.
pub fn check_changed(before: &Catalog, after: &Catalog) -> Result<()> {
    for (old, table) in
        difference::changed_tables(before, after).filter_map(|(old, new)| old.zip(new))
    {
        let Some(OfType(ty)) = &table.of_type else { continue };
        let wanted = attributes(after, ty);
        let replaced = table.columns.iter().find(|own| {
            old.of_type.is_some()
                && old.column_named(&own.name).is_some_and(|(_, was)| was.id != own.id)
        });
        let replaced = replaced.map(|own| format!("column \"{}\" is new", own.name));
        if let Some(detail) =
            mismatch(table, wanted).or(replaced).filter(|_| attributes(before, ty) == wanted)
        {
            let message = format!("cannot change the columns of typed table \"{}\"", table.name);
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message)
                .with_detail(detail)
                .with_hint("Use ALTER TYPE ... CASCADE."));
        }
    }
    Ok(())
}

fn attributes<'c>(catalog: &'c Catalog, ty: &ColumnType) -> &'c [ViewColumn] {
    catalog.defined_type(ty.oid()).map_or(&[], |own| own.attributes())
}

/// The first difference, as a message.
fn mismatch(table: &TableDescriptor, attributes: &[ViewColumn]) -> Option<String> {
    let kind = |ty: &ColumnType, collation| (ty.oid(), ty.typmod, column_collation(ty, collation));
    for (at, wanted) in attributes.iter().enumerate() {
        let name = &wanted.name;
        return Some(match table.columns.get(at) {
            None => format!("table is missing column \"{name}\""),
            Some(own) if own.name != *name => {
                format!("table has column \"{}\" where type requires \"{name}\"", own.name)
            }
            Some(own) if kind(&own.ty, own.collation) != kind(&wanted.ty, wanted.collation) => {
                format!("table \"{}\" has different type for column \"{name}\"", table.name)
            }
            Some(_) => continue,
        });
    }
    table
        .columns
        .get(attributes.len())
        .map(|own| format!("table has extra column \"{}\"", own.name))
}
