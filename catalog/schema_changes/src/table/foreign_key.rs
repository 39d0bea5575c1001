//! FOREIGN KEY constraints.

use super::constraint;
use super::partition::{self, clones};
use crate::{CatalogChange, NewForeignKey, Validation};
use catalog::naming::{free_name, joined};
use catalog::{
    ColumnId, ConstraintKind, ForeignKey, IndexDescriptor, Oid, Relation, Result, TableDescriptor,
};
use datum::SqlType;
use sql_error::SqlError;

pub fn add_foreign_key(change: &mut CatalogChange, table: Oid, new: NewForeignKey) -> Result<Oid> {
    let holder = change.edit_table(table)?;
    let columns = referencing_columns(&holder, &new.columns)?;
    let referenced = match change.catalog.relation_by_oid(new.referenced_table) {
        Some(Relation::Table(table)) => table.clone(),
        Some(other) => {
            let what = format!("referenced relation \"{}\" is not a table", other.name());
            return Err(SqlError::new("42809", what));
        }
        None => return Err(SqlError::no_relation(&new.referenced_table.to_string())),
    };
    if holder.is_partitioned() && (change.is_only || new.not_valid && !change.is_version_18()) {
        let action = if change.is_only { "use ONLY for" } else { "add NOT VALID" };
        let what = format!(
            "cannot {action} foreign key on partitioned table \"{}\" referencing relation \"{}\"",
            holder.name, referenced.name
        );
        return Err(SqlError::new("42809", what));
    }
    if columns.iter().any(|id| holder.column(*id).is_some_and(|own| own.is_virtual())) {
        let what = "foreign key constraints on virtual generated columns are not supported";
        return Err(SqlError::new("0A000", what));
    }
    let referenced_columns = if new.referenced_columns.is_empty() {
        let primary = referenced.indexes.iter().find(|own| own.is_declared_primary());
        if primary.is_some_and(|own| own.temporal.is_some()) && !new.has_period {
            let what =
                "foreign key must use PERIOD when referencing a primary key using WITHOUT OVERLAPS";
            return Err(SqlError::new("42830", what));
        }
        let primary = primary.ok_or_else(|| {
            let what =
                format!("there is no primary key for referenced table \"{}\"", referenced.name);
            SqlError::new("42704", what)
        })?;
        primary.columns.iter().map(|c| c.column).collect()
    } else {
        referencing_columns(&referenced, &new.referenced_columns)?
    };
    if columns.len() != referenced_columns.len() {
        let what = "number of referencing and referenced columns for foreign key disagree";
        return Err(SqlError::new("42830", what));
    }
    let referenced_index = if new.has_period {
        temporal_index(&referenced, &referenced_columns)?.oid
    } else {
        matching_index(&referenced, &referenced_columns)?.oid
    };
    let name = match new.name {
        Some(name) => name,
        None => {
            let parts = joined(new.columns.iter().map(String::as_str));
            let taken = |n: &str| holder.constraint_named(n).is_some();
            free_name(&holder.name, &parts, "fkey", taken)
        }
    };
    for (ours, theirs) in columns.iter().zip(&referenced_columns) {
        check_comparable(&name, &holder, *ours, &referenced, *theirs)?;
    }
    let key = ForeignKey {
        set_on_delete: positions_in_key(&holder, &new.set_on_delete, &columns)?,
        columns,
        referenced_table: referenced.oid,
        referenced_columns,
        referenced_index,
        on_delete: new.on_delete,
        on_update: new.on_update,
        match_type: new.match_type,
        not_enforced: new.not_enforced,
        has_period: new.has_period,
    };
    let oid = constraint::attach_constraint(
        change,
        table,
        name,
        ConstraintKind::ForeignKey(key),
        !new.not_valid,
        new.deferrable,
        new.initially_deferred,
    )?;
    if !new.not_valid {
        change.update.validations.push(Validation::Constraint { table, constraint: oid });
    }
    clones::constrain_partitions(change, table, oid)?;
    Ok(oid)
}

/// ALTER CONSTRAINT ... [NOT] ENFORCED. The rows are to be checked when a key becomes enforced.
///
/// # Errors
/// 42704 if there is no such constraint, 42809 if it is no foreign key.
pub fn set_enforced(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    is_enforced: bool,
) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    let relation = edited.name.clone();
    let constraint = edited.constraints.iter_mut().find(|own| own.name == name);
    let constraint = constraint.ok_or_else(|| SqlError::no_constraint(name, &relation))?;
    let (oid, parent) = (constraint.oid, constraint.parent);
    let ConstraintKind::ForeignKey(key) = &mut constraint.kind else {
        let what = format!(
            "cannot alter enforceability of constraint \"{name}\" of relation \"{relation}\""
        );
        return Err(SqlError::new("42809", what));
    };
    partition::refuse_inherited(
        change,
        parent,
        format!("cannot alter constraint \"{name}\" on relation \"{relation}\""),
    )?;
    partition::refuse_only(change, table, "constraint must be altered in child tables too")?;
    if key.not_enforced != is_enforced {
        return Ok(());
    }
    key.not_enforced = !is_enforced;
    constraint.validated = is_enforced;
    change.put_table(edited);
    if is_enforced {
        change.update.validations.push(Validation::Constraint { table, constraint: oid });
    }
    clones::in_constraint_clones(change, table, oid, |change, own, name| {
        set_enforced(change, own, name, is_enforced)
    })
}

/// Where the columns of ON DELETE SET are in `key`, each once.
fn positions_in_key(
    table: &TableDescriptor,
    names: &[String],
    key: &[ColumnId],
) -> Result<Vec<usize>> {
    let mut positions = Vec::new();
    for (name, column) in names.iter().zip(referencing_columns(table, names)?) {
        let at = key.iter().position(|own| *own == column).ok_or_else(|| {
            let what = format!(
                "column \"{name}\" referenced in ON DELETE SET action must be part of foreign key"
            );
            SqlError::new("42P10", what)
        })?;
        if !positions.contains(&at) {
            positions.push(at);
        }
    }
    Ok(positions)
}

fn referencing_columns(table: &TableDescriptor, names: &[String]) -> Result<Vec<ColumnId>> {
    let find = |name: &String| {
        table.column_named(name).map(|(_, c)| c.id).ok_or_else(|| {
            if catalog::SYSTEM_COLUMNS.contains(&name.as_str()) {
                return SqlError::new("0A000", "system columns cannot be used in foreign keys");
            }
            let what =
                format!("column \"{name}\" referenced in foreign key constraint does not exist");
            SqlError::new("42703", what)
        })
    };
    names.iter().map(find).collect()
}

/// The unique index over exactly these columns, in any order; the primary key if it fits.
fn matching_index<'a>(
    table: &'a TableDescriptor,
    columns: &[ColumnId],
) -> Result<&'a IndexDescriptor> {
    let mut wanted = columns.to_vec();
    wanted.sort_unstable();
    let fits = |index: &&IndexDescriptor| {
        let mut has: Vec<ColumnId> = index.columns.iter().map(|c| c.column).collect();
        has.sort_unstable();
        has == wanted && index.predicate.is_none()
    };
    let is_deferred = |index: &IndexDescriptor| {
        table.constraint_of_index(index.oid).is_some_and(|own| own.initially_deferred)
    };
    table.unique_indexes().filter(fits).find(|index| !is_deferred(index)).ok_or_else(|| {
        if table.unique_indexes().any(|index| fits(&index)) {
            let what = format!(
                "cannot use a deferrable unique constraint for referenced table \"{}\"",
                table.name
            );
            return SqlError::new("55000", what);
        }
        no_matching_key(table)
    })
}

/// The index of the key WITHOUT OVERLAPS over these columns, of which only the last has a fixed place.
fn temporal_index<'a>(
    table: &'a TableDescriptor,
    columns: &[ColumnId],
) -> Result<&'a IndexDescriptor> {
    let fits = |index: &&IndexDescriptor| {
        index.temporal.is_some()
            && index.columns.len() == columns.len()
            && index.columns.iter().all(|own| columns.contains(&own.column))
            && index.columns.last().map(|own| &own.column) == columns.last()
            && table.constraint_of_index(index.oid).is_some_and(|own| !own.deferrable)
    };
    table.indexes.iter().find(fits).ok_or_else(|| no_matching_key(table))
}

fn no_matching_key(table: &TableDescriptor) -> SqlError {
    let what = format!(
        "there is no unique constraint matching given keys for referenced table \"{}\"",
        table.name
    );
    SqlError::new("42830", what)
}

fn check_comparable(
    name: &str,
    holder: &TableDescriptor,
    ours: ColumnId,
    referenced: &TableDescriptor,
    theirs: ColumnId,
) -> Result<()> {
    let (Some(ours), Some(theirs)) = (holder.column(ours), referenced.column(theirs)) else {
        return Ok(());
    };
    if comparable(&ours.ty.ty, &theirs.ty.ty) {
        return Ok(());
    }
    let what = format!("foreign key constraint \"{name}\" cannot be implemented");
    let detail = format!(
        "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
        ours.name,
        theirs.name,
        ours.ty.ty.name(),
        theirs.ty.ty.name()
    );
    Err(SqlError::new("42804", what).with_detail(detail))
}

/// Whether `referencing = referenced` has a btree operator, implicit casts to the referenced type included.
fn comparable(ours: &SqlType, theirs: &SqlType) -> bool {
    use SqlType::{Date, Float4, Float8, Int2, Int4, Int8, Numeric, Oid, Timestamp, Timestamptz};
    let same_family = match (ours, theirs) {
        (Int2 | Int4 | Int8, Int2 | Int4 | Int8 | Numeric | Float4 | Float8) => true,
        (Int4 | Int8, Oid) => true,
        (Numeric | Float4 | Float8, Float4 | Float8) => true,
        (Date | Timestamp | Timestamptz, Date | Timestamp | Timestamptz) => true,
        (SqlType::Inet | SqlType::Cidr, SqlType::Inet | SqlType::Cidr)
        | (SqlType::Bit | SqlType::Varbit, SqlType::Bit | SqlType::Varbit) => true,
        _ => ours.is_text_like() && theirs.is_text_like(),
    };
    ours == theirs || same_family
}
