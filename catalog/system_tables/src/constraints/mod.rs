//! pg_constraint: the constraints of tables and domains, and constraint triggers.

mod not_null;

use crate::row::Row;
use crate::{VirtualContext, triggers};
use catalog::inheritance::Member;
use catalog::{
    Catalog, ColumnId, ConstraintDescriptor, ConstraintKind, Oid, TableDescriptor, TemporalKey,
    VirtualTable,
};
use datum::{Datum, PgVersion, SqlType};
use syntax::schema::ForeignKeyMatch;

pub(crate) fn pg_constraint(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for stored in context.tables(catalog) {
        for constraint in &stored.constraints {
            rows.push(constraint_row(table, catalog, stored, constraint));
        }
        if table.version == PgVersion::V18 {
            let columns = stored.columns.iter();
            rows.extend(columns.filter_map(|own| not_null::row(table, catalog, stored, own)));
        }
    }
    for ty in context.defined_types(catalog) {
        if table.version == PgVersion::V18 {
            rows.extend(not_null::domain_row(table, ty));
        }
        rows.extend(ty.domain().iter().flat_map(|domain| &domain.checks).map(|check| {
            plain_row(table, check.oid, &check.name, ty.schema)
                .put("contype", b'c')
                .put("convalidated", check.validated)
                .put("contypid", ty.oid)
                .put("conbin", &check.sql)
                .done()
        }));
    }
    for (on, trigger) in triggers::all(catalog, context) {
        rows.extend(trigger.constraint.map(|own| {
            plain_row(table, own.oid, &trigger.name, on.schema())
                .put("contype", b't')
                .put("condeferrable", own.deferrable)
                .put("condeferred", own.initially_deferred)
                .put("conrelid", on.oid())
                .put("connoinherit", true)
                .done()
        }));
    }
    rows
}

fn plain_row<'t>(table: &'t VirtualTable, oid: Oid, name: &str, schema: Oid) -> Row<'t> {
    Row::new(table)
        .put("oid", oid)
        .put("conname", name)
        .put("connamespace", schema)
        .all(&["condeferrable", "condeferred", "connoinherit"], false)
        .all(&["convalidated", "conislocal"], true)
        .all(&["conrelid", "contypid", "conindid", "conparentid", "confrelid"], 0u32)
        .all(&["confupdtype", "confdeltype", "confmatchtype"], b' ')
        .put_count("coninhcount", 0)
        .put_at_18("conenforced", true)
        .put_at_18("conperiod", false)
}

/// Column numbers as int2[].
fn numbers(columns: impl IntoIterator<Item = ColumnId>) -> Datum {
    let items = columns.into_iter().map(|c| Datum::Int2(c.0 as i16)).collect();
    Datum::array(SqlType::Int2, items)
}

/// The columns that a constraint is about, in its own order.
pub(crate) fn constrained(
    table: &TableDescriptor,
    constraint: &ConstraintDescriptor,
) -> Vec<ColumnId> {
    match &constraint.kind {
        ConstraintKind::PrimaryKey { index }
        | ConstraintKind::Unique { index }
        | ConstraintKind::Exclusion { index } => {
            let index = table.index(*index);
            index.map(|i| i.columns.iter().map(|c| c.column).collect()).unwrap_or_default()
        }
        ConstraintKind::Check(check) => check.columns.clone(),
        ConstraintKind::ForeignKey(key) => key.columns.clone(),
    }
}

/// Which kind of key WITHOUT OVERLAPS a constraint is, if any.
pub(crate) fn temporal_key(
    table: &TableDescriptor,
    constraint: &ConstraintDescriptor,
) -> Option<TemporalKey> {
    table.index(constraint.index()?)?.temporal
}

/// A row of `table`, which is pg_constraint.
pub fn constraint_row(
    table: &VirtualTable,
    catalog: &Catalog,
    stored: &TableDescriptor,
    constraint: &ConstraintDescriptor,
) -> Vec<Datum> {
    let key = match &constraint.kind {
        ConstraintKind::ForeignKey(key) => Some(key),
        ConstraintKind::PrimaryKey { .. }
        | ConstraintKind::Unique { .. }
        | ConstraintKind::Exclusion { .. }
        | ConstraintKind::Check(_) => None,
    };
    let (letter, index, check) = match &constraint.kind {
        ConstraintKind::PrimaryKey { index } => (b'p', *index, None),
        ConstraintKind::Unique { index } => (b'u', *index, None),
        ConstraintKind::Exclusion { index } => match temporal_key(stored, constraint) {
            Some(TemporalKey::Primary) => (b'p', *index, None),
            Some(TemporalKey::Unique) => (b'u', *index, None),
            None => (b'x', *index, None),
        },
        ConstraintKind::Check(check) if check.is_not_null => (b'n', 0, None),
        ConstraintKind::Check(check) => (b'c', 0, Some(check.sql.as_str())),
        ConstraintKind::ForeignKey(key) => (b'f', key.referenced_index, None),
    };
    let matches = key.map_or(b' ', |k| match k.match_type {
        ForeignKeyMatch::Simple => b's',
        ForeignKeyMatch::Full => b'f',
    });
    let with_list = key.filter(|k| !k.set_on_delete.is_empty());
    let is_clone = constraint.parent.is_some();
    let member = Member::Check(&constraint.name);
    let is_passed_on = stored.passes_on(member);
    let is_inheritable = is_clone || is_passed_on || (key.is_some() && stored.is_partitioned());
    let parents = if is_passed_on { catalog.parents_with(stored, member).count() } else { 0 };
    let row = plain_row(table, constraint.oid, &constraint.name, stored.schema)
        .put("contype", letter)
        .put("condeferrable", constraint.deferrable)
        .put("condeferred", constraint.initially_deferred)
        .put_at_18("conenforced", constraint.kind.is_enforced())
        .put("convalidated", constraint.validated)
        .put("conrelid", stored.oid)
        .put("conindid", index)
        .put("conparentid", constraint.parent.filter(|_| check.is_none()).unwrap_or(0))
        .put("confrelid", key.map_or(0, |k| k.referenced_table))
        .put("confupdtype", key.map_or(b' ', |k| k.on_update.code()))
        .put("confdeltype", key.map_or(b' ', |k| k.on_delete.code()))
        .put("confmatchtype", matches)
        .put("conislocal", !is_clone && stored.declares(member))
        .put_count("coninhcount", i32::from(is_clone) + parents as i32)
        .put("connoinherit", !is_inheritable)
        .put_at_18(
            "conperiod",
            temporal_key(stored, constraint).is_some() || key.is_some_and(|k| k.has_period),
        )
        .put("conkey", numbers(constrained(stored, constraint)))
        .put("confkey", key.map(|k| numbers(k.referenced_columns.iter().copied())))
        .put("confdelsetcols", with_list.map(|k| numbers(k.columns_set_on_delete())))
        .put("conbin", check);
    match stored.invalid_not_null_named(&constraint.name) {
        Some(at) => not_null::with_inheritance(row, catalog, stored, &stored.columns[at]).done(),
        None => row.done(),
    }
}
