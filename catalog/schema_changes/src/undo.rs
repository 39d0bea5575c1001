//! UNDROP and UNTRUNCATE. Both copy rows to new storage, so backups, caches and snapshots meet nothing unusual.

use crate::restore::{self, Selection, Source};
use crate::{CatalogChange, DatabaseCopy, Validation};
use catalog::usage::CallFinder;
use catalog::{
    Catalog, ConstraintKind, FIRST_NORMAL_OID, ObjectKey, Oid, Result, TableDescriptor, publishing,
};
use core_domain::{Key, Span, TableId};
use sql_error::{SqlError, sqlstate};

/// The rows of both `from` belong into the new storage of `table`.
pub struct Refill {
    pub table: Oid,
    pub from: [TableId; 2],
}

/// A restore whose source is the catalog from just before the DROP.
///
/// # Errors
/// Those of [`restore::restore`].
pub fn undrop(
    change: &mut CatalogChange,
    (past, selection): (&Catalog, &Selection),
    are_privileges_enforced: bool,
    finder: CallFinder,
) -> Result<DatabaseCopy> {
    let source = Source::new(past, selection, &change.search_path, true, finder)?;
    let reservation = restore::reserve(change, &source)?;
    let row_id_min = past.tables().map(|table| table.row_id_min).max().unwrap_or(0);
    let restored =
        restore::restore(change, &source, &reservation, row_id_min, are_privileges_enforced)?;
    if let Selection::Database { .. } = selection {
        change.update.new_groups.extend(reservation.groups());
    }
    let originals = source.storage(&reservation).into_iter().map(|(old, new)| (new, old));
    Ok(DatabaseCopy { originals: originals.collect(), restored })
}

/// Gives a table the rows that it had in `past`, beside those that it has. Its indexes are built anew, and all its constraints
/// are validated. `None` for a table without rows of its own.
///
/// # Errors
/// 55000 if the old rows do not fit it any more; 0A000 if a change feed would miss them.
pub fn untruncate(change: &mut CatalogChange, past: &Catalog, oid: Oid) -> Result<Option<Refill>> {
    let mut table = change.edit_table(oid)?;
    let Some(old) = past.table(oid).filter(|_| !table.is_partitioned()) else { return Ok(None) };
    let (catalog, name) = (&change.catalog, &table.name);
    let hint = format!("UNDROP TABLE {name} AS another_name brings its old rows back beside it.");
    if !has_same_rows(old, past, &table, catalog) {
        let message =
            format!("the columns, types or primary key of table \"{name}\" have changed since");
        return Err(
            SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint)
        );
    }
    let has_slots = catalog.database(table.database).is_some_and(|own| own.change_log.is_some());
    if has_slots && publishing::routes(catalog, &table).next().is_some() {
        let what = format!("UNTRUNCATE of table \"{name}\", which change feeds send,");
        return Err(SqlError::unsupported(what).with_hint(hint));
    }
    if table.options.iter().any(|(name, _)| name == catalog::conflict::RESOLUTION) {
        // Provisional writes on their way name the present storage.
        return Err(SqlError::unsupported(
            "UNTRUNCATE of a table with conflict_resolution (RESET it first)",
        ));
    }
    let refill = Refill { table: oid, from: [old.id, table.id] };
    change.update.dropped_spans.push(Span::prefix(Key::table_prefix(table.id)));
    table.id = change.allocate_storage(table.database, oid)?;
    change.update.new_indexes.extend(table.secondary_indexes().map(|index| (oid, index.id)));
    let is_new_rule = |column: &&catalog::ColumnDescriptor| {
        column.not_null && old.ordinal(column.id).is_some_and(|at| !old.columns[at].not_null)
    };
    let columns = table.columns.iter().filter(is_new_rule);
    let constraints = table.constraints.iter().filter(|own| {
        own.validated
            && matches!(own.kind, ConstraintKind::Check(_) | ConstraintKind::ForeignKey(_))
    });
    let validations = &mut change.update.validations;
    validations.extend(columns.map(|column| Validation::NotNull { table: oid, column: column.id }));
    validations
        .extend(constraints.map(|own| Validation::Constraint { table: oid, constraint: own.oid }));
    validations
        .extend(table.parent().map(|_| Validation::Partition { table: oid, is_default: false }));
    change.put_table(table);
    Ok(Some(refill))
}

/// Whether the stored rows of `old` mean the same in `new`.
fn has_same_rows(
    old: &TableDescriptor,
    past: &Catalog,
    new: &TableDescriptor,
    now: &Catalog,
) -> bool {
    let stored = |table: &TableDescriptor| {
        let columns = table.columns.iter();
        let columns =
            columns.map(|own| (own.id, own.ty.clone(), own.missing.clone(), own.generated.clone()));
        let key = table.primary_index().map(|own| (own.columns.clone(), own.collations.clone()));
        (Vec::from_iter(columns), key)
    };
    let has_own_types = new
        .columns
        .iter()
        .any(|own| own.ty.domain.is_some() || own.ty.ty.oid() >= FIRST_NORMAL_OID);
    let is_altered = |oid: Oid| {
        let key = ObjectKey::Type(oid);
        key.value(now).is_some_and(|value| Some(value) != key.value(past))
    };
    stored(old) == stored(new)
        && !(has_own_types && past.types_of(old.database).any(|own| is_altered(own.oid)))
}
