//! ALTER TABLE on one column.

use super::{index_state, inheritance, not_null, partition};
use crate::dependency::{Object, column_readers};
use crate::{
    AutoIncrement, CatalogChange, DropBehavior, NewColumn, Rewrite, SequenceOptions, Validation,
    describe, removal, sequence, types, view,
};
use catalog::conflict::rename_merge;
use catalog::inheritance::Member;
use catalog::types::contains_any_type;
use catalog::{
    BoundSql, Catalog, ColumnDescriptor, ColumnId, Generated, Identity, Oid, Result,
    TableDescriptor,
};
use datum::{ColumnType, SqlType};
use sql_error::SqlError;

/// ADD COLUMN. Existing rows are not touched if they read as NULL or as `new.missing`;
/// otherwise (a volatile default, a sequence, a generated column) `rewrites` asks for a copy,
/// in which the executor computes the column like for an INSERT.
pub fn add_column(change: &mut CatalogChange, table: Oid, new: NewColumn) -> Result<ColumnId> {
    let constant = new.missing.as_ref().is_some_and(|d| !d.is_null());
    let computed = new.auto.is_some()
        || new.generated.is_some()
        || (new.default.is_some() && new.missing.is_none())
        || has_domain_rules(change, &new.ty)
        || has_shared_identity(change, table, &new.name);
    types::refuse_if_indexed_whole(change, table)?;
    types::refuse_if_hashed_whole(change, table)?;
    let not_null = new.not_null;
    if change.table(table)?.parent().is_some() && !change.is_recursing {
        return Err(SqlError::new("42809", "cannot add column to a partition"));
    }
    let column = super::append_column(change, table, new.clone())?;
    let added = find(&*change.table(table)?, &new.name)?.clone();
    change.added_columns.push((table, added));
    let name = new.name.clone();
    add_column_to_covered(change, table, new)?;
    not_null::pass_on(change, table, &name)?;
    if computed {
        let mut edited = change.edit_table(table)?;
        change.rewrite(&mut edited)?;
        change.put_table(edited);
    } else if not_null && !constant {
        change.update.validations.push(Validation::NotNull { table, column });
    }
    Ok(column)
}

fn add_column_to_covered(change: &mut CatalogChange, table: Oid, mut new: NewColumn) -> Result<()> {
    inheritance::refuse_only_parent(change, table, "column must be added to child tables too")?;
    let is_identity = matches!(new.auto.take(), Some(AutoIncrement::Identity { .. }));
    // Partitions share the sequence of a SERIAL column.
    let added = find(&*change.table(table)?, &new.name)?.clone();
    let own = change.table(table)?;
    (new.default, new.not_null) = (added.default, own.passes_not_null(&new.name));
    new.not_null_name = own.not_null_of(&new.name).filter(|_| new.not_null).map(|own| own.name);
    new.not_null_scope = catalog::NotNullScope::Plain;
    let is_shared = change.is_version_18() && change.table(table)?.is_partitioned();
    if is_identity && !is_shared && change.catalog.table_tree(table).len() > 1 {
        let message = "cannot recursively add identity column to table that has child tables";
        return Err(SqlError::new("42P16", message));
    }
    partition::in_partitions(change, table, |change, own| add_column(change, own, new.clone()))?;
    inheritance::add_column_to_children(change, table, &new)
}

fn has_shared_identity(change: &CatalogChange, partition: Oid, column: &str) -> bool {
    change
        .catalog
        .ancestors(partition)
        .any(|own| find(own, column).is_ok_and(|own| own.identity.is_some()))
}

/// Partitions share their parent's identity, so a change of it applies to the whole tree.
fn expect_whole_identity(
    change: &CatalogChange,
    table: Oid,
    column: &str,
    verb: &str,
) -> Result<()> {
    if has_shared_identity(change, table, column) {
        return Err(SqlError::new("42P16", format!("cannot {verb} a column of a partition")));
    }
    partition::refuse_only(
        change,
        table,
        format!("cannot {verb} a column of only the partitioned table"),
    )
}

/// # Errors
/// 42601 if `column` of a partition takes its values from the identity of an ancestor.
pub(super) fn refuse_shared_identity(
    change: &CatalogChange,
    table: Oid,
    column: &str,
) -> Result<()> {
    if change.is_version_18() && !change.is_recursing && has_shared_identity(change, table, column)
    {
        let name = &change.table(table)?.name;
        let message = format!("column \"{column}\" of relation \"{name}\" is an identity column");
        return Err(SqlError::syntax(message));
    }
    Ok(())
}

/// Whether a domain forbids or replaces the NULL that old rows have in a new column, or must test its default.
fn has_domain_rules(change: &CatalogChange, ty: &ColumnType) -> bool {
    contains_any_type(ty, &|oid| {
        change
            .catalog
            .defined_type(oid)
            .and_then(|own| own.domain())
            .is_some_and(|d| d.not_null || d.default.is_some() || !d.checks.is_empty())
    })
}

/// Of a table or a view. Stored SQL text is left to [`respell_definitions`](crate::respell::respell_definitions).
pub fn rename_column(change: &mut CatalogChange, table: Oid, from: &str, to: &str) -> Result<()> {
    if change.catalog.view(table).is_some() {
        return view::rename_view_column(change, table, from, to);
    }
    let mut edited = change.edit_table(table)?;
    let id = find(&edited, from)?.id;
    if edited.column_named(to).is_some() {
        let what = format!("column \"{to}\" of relation \"{}\" already exists", edited.name);
        return Err(SqlError::new("42701", what));
    }
    partition::refuse_inherited(
        change,
        edited.parent(),
        format!("cannot rename inherited column \"{from}\""),
    )?;
    inheritance::refuse_if_inherited(change, table, Member::Column(from), "rename")?;
    inheritance::refuse_only_parent(
        change,
        table,
        format!("inherited column \"{from}\" must be renamed in child tables too"),
    )?;
    partition::in_covered(change, table, |change, own| rename_column(change, own, from, to))?;
    rename_merge(&mut edited, from, Some(to));
    for column in edited.columns.iter_mut().filter(|column| column.id == id) {
        column.name = to.to_owned();
    }
    change.put_table(edited);
    Ok(())
}

/// SET DEFAULT (`Some`) or DROP DEFAULT.
pub fn set_default(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    default: Option<&BoundSql>,
) -> Result<()> {
    if default.is_some() {
        refuse_shared_identity(change, table, column)?;
    }
    let (bound, sequences) = match default {
        Some(sql) => super::bind_default(change, sql),
        None => (None, Vec::new()),
    };
    edit_column(change, table, column, |column, relation| {
        if column.identity.is_some() {
            let what = format!(
                "column \"{}\" of relation \"{relation}\" is an identity column",
                column.name
            );
            let error = SqlError::new("42601", what);
            let hint = "Use ALTER TABLE ... ALTER COLUMN ... DROP IDENTITY instead.";
            return Err(if default.is_none() { error.with_hint(hint) } else { error });
        }
        if column.generated.is_some() {
            let what = format!(
                "column \"{}\" of relation \"{relation}\" is a generated column",
                column.name
            );
            return Err(SqlError::new("42601", what));
        }
        column.default = bound;
        column.default_sequences = sequences;
        Ok(())
    })?;
    partition::in_covered(change, table, |change, own| set_default(change, own, column, default))
}

/// ALTER COLUMN TYPE. `default` is the default converted to the new type, if there is one; `computes`: USING gives
/// the rows new values. Answers whether rows must be converted; then `rewrites` has the table, and foreign keys over
/// the column are to be checked.
pub fn set_type(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    ty: ColumnType,
    default: Option<BoundSql>,
    computes: bool,
) -> Result<bool> {
    let edited = change.edit_table(table)?;
    let found = find(&edited, column)?;
    let (id, old) = (found.id, found.ty.clone());
    datum::aclitem::check_column_type(&ty.ty)?;
    if found.is_virtual() {
        super::check_virtual_type(column, &ty)?;
    }
    partition::refuse_partition_column(change, &edited, id, "alter")?;
    inheritance::refuse_if_inherited(change, table, Member::Column(column), "alter")?;
    inheritance::refuse_only_parent(
        change,
        table,
        format!("type of inherited column \"{column}\" must be changed in child tables too"),
    )?;
    if let Some(identity) = &found.identity {
        if !ty.ty.is_integer() {
            let what = "identity column type must be smallint, integer, or bigint";
            return Err(SqlError::new("22023", what));
        }
        let sequence = identity.sequence;
        sequence::alter_sequence(
            change,
            sequence,
            Some(ty.ty.clone()),
            &SequenceOptions::default(),
        )?;
    }
    types::refuse_if_stored(change, table)?;
    refuse_retyping_if_used(change, &edited, found)?;
    partition::in_covered(change, table, |change, own| {
        set_type(change, own, column, ty.clone(), None, computes)
    })?;
    // The keys of rows and indexes have the width of their type. A generated value may depend on it.
    let is_widened = is_wider_integer(&old, &ty)
        && found.generated.is_none()
        && !edited.columns.iter().flat_map(|own| &own.generated).any(|own| own.uses.contains(&id))
        && !edited.row_key_ordinals().iter().any(|at| edited.columns[*at].id == id);
    let convert = computes || !(is_widened || reads_as(&old, &ty));
    edit_column(change, table, column, |column, _| {
        column.ty = ty;
        if column.default.is_some() && default.is_some() {
            column.default = default;
        }
        if convert {
            column.missing = None;
        }
        Ok(())
    })?;
    settle_indexes_on(change, table, id)?;
    if convert {
        rewrite_column(change, table, id)?;
    } else if is_widened {
        follow_widened_column(change, table, id)?;
    }
    Ok(convert)
}

/// Asks for new entries in the indexes that depend on the column, and for a test of the checks that read it.
fn follow_widened_column(change: &mut CatalogChange, table: Oid, id: ColumnId) -> Result<()> {
    let current = change.table(table)?;
    let checks =
        current.checks().filter(|(own, check)| own.validated && check.columns.contains(&id));
    let checks = checks.map(|(own, _)| Validation::Constraint { table, constraint: own.oid });
    change.update.validations.extend(checks);
    // A predicate may select other rows in the wider type.
    let mut indexes = current.secondary_indexes().filter(|index| {
        index.key_columns().any(|own| own == id)
            || index.include.contains(&id)
            || index.predicate.is_some()
    });
    indexes.try_for_each(|index| index_state::rebuild_index(change, index.oid))
}

/// Asks for a rewrite that gives a column new values, and for a check of the foreign keys over it.
fn rewrite_column(change: &mut CatalogChange, table: Oid, id: ColumnId) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    change.rewrite(&mut edited)?;
    let own = edited.foreign_keys().filter(|(_, key)| key.columns.contains(&id));
    let own = own.map(|(constraint, _)| (table, constraint));
    let others = change.catalog.referenced_by(table);
    let others = others.filter(|(_, _, key)| key.referenced_columns.contains(&id));
    let others = others.map(|(holder, constraint, _)| (holder.oid, constraint));
    let held = own.chain(others).filter(|(_, constraint)| constraint.validated);
    let held = held.map(|(table, found)| Validation::Constraint { table, constraint: found.oid });
    let held: Vec<_> = held.collect();
    change.update.validations.extend(held);
    change.put_table(edited);
    Ok(())
}

/// SET EXPRESSION. `uses` names the columns that `sql` reads.
///
/// # Errors
/// 55000 if the column is not generated, 42P17 if it would read one that is.
pub fn set_expression(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    sql: &BoundSql,
    uses: &[String],
) -> Result<()> {
    let current = change.table(table)?;
    let found = find(&current, column)?;
    if found.generated.is_none() {
        let what = format!(
            "column \"{column}\" of relation \"{}\" is not a generated column",
            current.name
        );
        return Err(SqlError::new("55000", what));
    }
    for name in uses {
        if find(&current, name)?.generated.is_some() {
            let what =
                format!("cannot use generated column \"{name}\" in column generation expression");
            return Err(SqlError::new("42P17", what));
        }
    }
    partition::in_covered(change, table, |change, own| {
        set_expression(change, own, column, sql, uses)
    })?;
    let (sql, uses) = (sql.clone(), super::column_ids(&current, uses)?);
    let generated = Generated { sql, uses, is_virtual: found.is_virtual() };
    let id = edit_column(change, table, column, |column, _| {
        column.generated = Some(generated);
        Ok(())
    })?;
    rewrite_column(change, table, id)
}

/// Views, policies, triggers and standard bodies were checked against the column's present type.
fn refuse_retyping_if_used(
    change: &CatalogChange,
    table: &TableDescriptor,
    column: &ColumnDescriptor,
) -> Result<()> {
    let Some(&user) = column_readers(&change.catalog, table, column).first() else {
        return Ok(());
    };
    let (place, prefix) = match user {
        Object::Trigger(..) => ("in a trigger definition", ""),
        Object::Policy(..) => ("in a policy definition", ""),
        Object::Listing(..) => ("by a publication WHERE clause", ""),
        Object::Routine(_) => ("by a function or procedure", ""),
        _ => ("by a view or rule", "rule _RETURN on "),
    };
    let detail = format!(
        "{prefix}{} depends on column \"{}\"",
        describe::describe(change, user),
        column.name
    );
    Err(SqlError::new("0A000", format!("cannot alter type of a column used {place}"))
        .with_detail(detail))
}

/// Call it after the column's type has changed.
fn settle_indexes_on(change: &mut CatalogChange, table: Oid, id: ColumnId) -> Result<()> {
    let (current, mut edited) = (change.table(table)?, change.edit_table(table)?);
    for index in &mut edited.indexes {
        if index.columns.iter().any(|key| key.column == id) {
            super::settle_method(change, &current, index)?;
        }
    }
    change.put_table(edited);
    Ok(())
}

/// ADD GENERATED ... AS IDENTITY.
pub fn add_identity(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    auto: AutoIncrement,
) -> Result<()> {
    let AutoIncrement::Identity { always, options } = auto else {
        return Err(SqlError::unsupported("ALTER COLUMN ... ADD SERIAL"));
    };
    let edited = change.edit_table(table)?;
    let found = find(&edited, column)?;
    let relation = &edited.name;
    if change.is_version_18() {
        // A dump for version 15 has ONLY here.
        if !found.not_null || edited.parent().is_some() {
            expect_whole_identity(change, table, column, "add identity to")?;
        }
        if !found.ty.ty.is_integer() {
            let what = "identity column type must be smallint, integer, or bigint";
            return Err(SqlError::new("22023", what));
        }
    }
    if found.identity.is_some() {
        let what =
            format!("column \"{column}\" of relation \"{relation}\" is already an identity column");
        return Err(SqlError::new("55000", what));
    }
    if found.default.is_some() {
        let what =
            format!("column \"{column}\" of relation \"{relation}\" already has a default value");
        return Err(SqlError::new("55000", what));
    }
    if !found.not_null {
        let what = format!(
            "column \"{column}\" of relation \"{relation}\" must be declared NOT NULL before identity can be added"
        );
        return Err(SqlError::new("55000", what));
    }
    let sequence = super::owned_sequence(change, table, column, found.ty.ty.clone(), options)?;
    edit_column(change, table, column, |column, _| {
        column.identity = Some(Identity { always, sequence });
        Ok(())
    })
    .map(drop)
}

/// DROP IDENTITY [IF EXISTS], and SET GENERATED.
pub fn drop_identity(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    if_exists: bool,
) -> Result<()> {
    if change.is_version_18() {
        expect_whole_identity(change, table, column, "drop identity from")?;
    }
    let mut sequence = None;
    let name = change.edit_table(table)?.name;
    edit_column(change, table, column, |column, _| {
        sequence = column.identity.take().map(|i| i.sequence);
        Ok(())
    })?;
    match sequence {
        Some(sequence) => removal::drop_relations(change, &[sequence], DropBehavior::Restrict),
        None => {
            let what =
                format!("column \"{column}\" of relation \"{name}\" is not an identity column");
            if !if_exists {
                return Err(SqlError::new("55000", what));
            }
            change.notice(format!("{what}, skipping"));
            Ok(())
        }
    }
}

/// # Errors
/// 42703 if there is no such column, 55000 if it is no identity column.
pub fn identity_sequence(change: &CatalogChange, table: Oid, column: &str) -> Result<Oid> {
    if change.is_version_18() {
        expect_whole_identity(change, table, column, "change the identity of")?;
    }
    let table = change.edit_table(table)?;
    let about = format!("column \"{column}\" of relation \"{}\"", table.name);
    let (_, found) = table
        .column_named(column)
        .ok_or_else(|| SqlError::new("42703", format!("{about} does not exist")))?;
    let identity = found
        .identity
        .ok_or_else(|| SqlError::new("55000", format!("{about} is not an identity column")))?;
    Ok(identity.sequence)
}

pub fn set_identity_always(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    always: bool,
) -> Result<()> {
    identity_sequence(change, table, column)?;
    edit_column(change, table, column, |column, relation| match &mut column.identity {
        Some(identity) => {
            identity.always = always;
            Ok(())
        }
        None => Err(SqlError::new(
            "55000",
            format!(
                "column \"{}\" of relation \"{relation}\" is not an identity column",
                column.name
            ),
        )),
    })
    .map(drop)
}

/// DROP EXPRESSION: the column keeps its values.
pub fn drop_expression(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    partition::refuse_inherited(
        change,
        change.table(table)?.parent(),
        "cannot drop generation expression from inherited column",
    )?;
    inheritance::refuse_if_inherited(
        change,
        table,
        Member::Column(column),
        "drop generation expression from",
    )?;
    inheritance::refuse_only_parent(
        change,
        table,
        "ALTER TABLE / DROP EXPRESSION must be applied to child tables too",
    )
    .map_err(|error| SqlError::new("0A000", &error.message))?;
    partition::in_covered(change, table, |change, own| drop_expression(change, own, column))?;
    edit_column(change, table, column, |column, relation| {
        if column.is_virtual() {
            let what =
                "ALTER TABLE / DROP EXPRESSION is not supported for virtual generated columns";
            return Err(SqlError::new("0A000", what));
        }
        if column.generated.take().is_none() {
            let what = format!(
                "column \"{}\" of relation \"{relation}\" is not a stored generated column",
                column.name
            );
            return Err(SqlError::new("55000", what));
        }
        Ok(())
    })
    .map(drop)
}

/// A copy for binding the defaults that the old rows of a rewritten table get. `None` if it would be the same.
pub fn with_added_defaults(catalog: &Catalog, rewrite: &Rewrite) -> Option<Catalog> {
    let current = catalog.table(rewrite.table)?;
    let mut table = TableDescriptor::clone(current);
    for added in &rewrite.added {
        if let Some(column) = table.columns.iter_mut().find(|own| own.id == added.id) {
            column.default.clone_from(&added.default);
            column.default_sequences.clone_from(&added.default_sequences);
            column.identity = added.identity;
        }
    }
    if table.columns == current.columns {
        return None;
    }
    let mut copy = catalog.clone();
    copy.put_table(table);
    Some(copy)
}

/// ALTER TABLE ... DROP COLUMN. If rows were keyed by it, `rewrites` has the table.
pub fn drop_column(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    if_exists: bool,
    behavior: DropBehavior,
) -> Result<()> {
    let edited = change.edit_table(table)?;
    match edited.column_named(column) {
        Some((_, found)) => {
            partition::refuse_partition_column(change, &edited, found.id, "drop")?;
            partition::refuse_only(
                change,
                table,
                "cannot drop column from only the partitioned table when partitions exist",
            )?;
            inheritance::drop_member(change, table, Member::Column(column), behavior)
        }
        None if if_exists => {
            change.notice(format!(
                "column \"{column}\" of relation \"{}\" does not exist, skipping",
                edited.name
            ));
            Ok(())
        }
        None => Err(SqlError::no_column(column, &edited.name)),
    }
}

pub(super) fn edit_column(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    edit: impl FnOnce(&mut ColumnDescriptor, &str) -> Result<()>,
) -> Result<ColumnId> {
    let mut edited = change.edit_table(table)?;
    let id = find(&edited, column)?.id;
    let relation = edited.name.clone();
    let at = edited.ordinal(id).expect("the column was found in this table");
    edit(&mut edited.columns[at], &relation)?;
    change.put_table(edited);
    Ok(id)
}

fn find<'a>(table: &'a TableDescriptor, column: &str) -> Result<&'a ColumnDescriptor> {
    let found = table.column_named(column).map(|(_, c)| c);
    found.ok_or_else(|| SqlError::no_column(column, &table.name))
}

/// Whether every stored value of `old` is, byte for byte, a valid value of `new`.
fn reads_as(old: &ColumnType, new: &ColumnType) -> bool {
    let text = |ty: &SqlType| matches!(ty, SqlType::Text | SqlType::Varchar);
    if old == new {
        return true;
    }
    let widened = new.typmod == -1 || (old.typmod >= 0 && new.typmod >= old.typmod);
    if new.domain.is_some() {
        return false;
    }
    if text(&old.ty) && text(&new.ty) {
        return widened;
    }
    match (&old.ty, &new.ty) {
        (SqlType::Numeric, SqlType::Numeric) => {
            let scale = |ty: &ColumnType| (ty.typmod - 4) & 0xffff;
            new.typmod == -1 || widened && scale(old) == scale(new)
        }
        _ => false,
    }
}

/// A row stores an integer in the same bytes whatever its type.
fn is_wider_integer(old: &ColumnType, new: &ColumnType) -> bool {
    use SqlType::{Int2, Int4, Int8};
    new.domain.is_none() && matches!((&old.ty, &new.ty), (Int2, Int4 | Int8) | (Int4, Int8))
}
