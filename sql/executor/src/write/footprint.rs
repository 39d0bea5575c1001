//! Whether a write consists of nothing but the steps in `row.rs`, so that `single_row.rs` may run it.
//!
//! The patterns here name every field and variant of the plan and of the table's descriptor, without `..` or a catch-all
//! arm. A new feature of tables or writes therefore does not compile until it is classified here.

use catalog::{
    Catalog, ColumnDescriptor, ConstraintDescriptor, ConstraintKind, IndexDescriptor, IndexKind,
    IndexState, TableDescriptor, marks,
};
use plan::{DeleteOp, InsertOp, UpdateOp, WriteOp, WritePlan};

/// Whether `plan` involves only its rows and their entries in ordered indexes.
pub(super) fn is_row_local(plan: &WritePlan, catalog: &Catalog) -> bool {
    let WritePlan {
        table,
        op,
        instead,
        view_checks,
        policies,
        generated,
        // Both writers evaluate these.
        checks: _,
        returning: _,
    } = plan;
    let operation_is_local = match op {
        WriteOp::Insert(InsertOp { source: _, on_conflict }) => on_conflict.is_none(),
        WriteOp::Update(UpdateOp { source: _, set: _, changes_key }) => !changes_key,
        WriteOp::Delete(DeleteOp { source: _ }) => {
            catalog.referenced_by(table.oid).next().is_none() && !marks::are_kept(table, catalog)
        }
        WriteOp::Merge(_) => false,
    };
    operation_is_local
        && !instead
        && view_checks.is_empty()
        && !policies.is_active
        && generated.is_empty()
        && !plan.has_row_subqueries()
        && table_is_local(table, op)
}

fn table_is_local(table: &TableDescriptor, op: &WriteOp) -> bool {
    let TableDescriptor {
        columns,
        indexes,
        constraints,
        triggers,
        partition_key,
        partition_of,
        // The planner turns these into policies or errors, and the session chooses the replication mode.
        row_security: _,
        materialized: _,
        options: _,
        // It only removes work.
        foreign_keys_disabled: _,
        // The rows of a parent are found by a query, and a child is like any table.
        inheritance: _,
        // Both writers append to the change log.
        publishing: _,
        // Only ANALYZE and the planner read them.
        statistics: _,
        // Only schema changes read it.
        of_type: _,
        // Names and counters.
        oid: _,
        database: _,
        schema: _,
        name: _,
        owner: _,
        id: _,
        next_column: _,
        next_index: _,
        version: _,
        row_id_min: _,
    } = table;
    triggers.is_empty()
        && partition_key.is_none()
        && partition_of.is_none()
        && columns.iter().all(column_is_local)
        && indexes.iter().all(index_is_local)
        && constraints.iter().all(|constraint| constraint_is_local(constraint, table, op))
}

/// No property of a column adds a step by itself.
fn column_is_local(column: &ColumnDescriptor) -> bool {
    let ColumnDescriptor {
        // `Rules` checks it.
        not_null: _,
        not_null_name: _,
        not_null_scope: _,
        // The planner turns these into expressions of the plan.
        default: _,
        default_sequences: _,
        generated: _,
        identity: _,
        // These only decide how a value is encoded.
        id: _,
        name: _,
        ty: _,
        missing: _,
        collation: _,
    } = column;
    true
}

fn index_is_local(index: &IndexDescriptor) -> bool {
    let IndexDescriptor {
        kind,
        state,
        exclusion,
        // `IndexCode` computes a row's entry from these.
        id: _,
        unique: _,
        primary: _,
        nulls_not_distinct: _,
        columns: _,
        include: _,
        stores_include: _,
        shards: _,
        predicate: _,
        expressions: _,
        operator_classes: _,
        collations: _,
        // Names, and links between partitions.
        oid: _,
        name: _,
        method: _,
        parent: _,
        lacks_partitions: _,
        temporal: _,
        options: _,
    } = index;
    let has_one_entry = match kind {
        IndexKind::Ordered => true,
        IndexKind::Inverted(_) | IndexKind::Vector(_) | IndexKind::Empty => false,
    };
    let is_complete = match state {
        IndexState::Public | IndexState::NewerThanSnapshot => true,
        // An entry may belong to another row, so a writer must read it before it removes it.
        IndexState::DeleteOnly | IndexState::WriteOnly => false,
    };
    has_one_entry && is_complete && exclusion.is_empty()
}

fn constraint_is_local(
    constraint: &ConstraintDescriptor,
    table: &TableDescriptor,
    op: &WriteOp,
) -> bool {
    let ConstraintDescriptor {
        kind,
        deferrable,
        initially_deferred: _,
        validated: _,
        oid: _,
        name: _,
        parent: _,
    } = constraint;
    match kind {
        ConstraintKind::Check(_) => true,
        // The entries of a deferrable one may be in either of two places (`deferred_unique.rs`).
        ConstraintKind::PrimaryKey { index: _ } | ConstraintKind::Unique { index: _ } => {
            !deferrable
        }
        ConstraintKind::Exclusion { index: _ } => false,
        ConstraintKind::ForeignKey(key) => match op {
            WriteOp::Delete(_) => true,
            WriteOp::Update(update) => {
                !update.set.iter().any(|(at, _)| key.columns.contains(&table.columns[*at].id))
            }
            WriteOp::Insert(_) | WriteOp::Merge(_) => false,
        },
    }
}
