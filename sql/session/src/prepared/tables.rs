//! Which tables a plan holds while it runs, and in which of PostgreSQL's modes (`sql/locks/src/table/locks.rs`).
//!
//! ```text
//! Exclusive      read-mostly tables that may lose a referenced key
//! RowExclusive   what it writes, and children that a foreign key's action may change
//! RowShare       parents and children in which a foreign key only looks; what FOR UPDATE reads
//! AccessShare    what else it reads, views included
//! ```
//!
//! All are held before the statement's snapshot, so relatives also where no row turns out to need them. A partitioned
//! table is listed with all its partitions, of which `partitions.rs` may leave some out for one execution.

use catalog::{BoundSql, Catalog, Oid, TableDescriptor};
use core_domain::planted::{PlantedBug, is_planted};
use expr::Expr;
use plan::{ConflictAction, CopyDirection, MergeAction, Plan, Planned, WriteOp, WritePlan};
use std::cmp::Reverse;
use std::collections::HashSet;
use syntax::locks::TableLockMode;
use syntax::schema::{ForeignKeyAction, TriggerTiming};

/// A table's oid, and how it is held.
pub(crate) type Shared = (u32, TableLockMode);

/// How the tables are held that `plan` only reads.
pub(crate) fn mode_of_reading(plan: &Plan) -> TableLockMode {
    match plan {
        Plan::WithValues { body, .. } => mode_of_reading(body),
        Plan::Copy(copy) if let CopyDirection::To { query } = &copy.direction => {
            mode_of_reading(&query.plan)
        }
        // FOR UPDATE and its kin.
        Plan::Oltp(_) | Plan::Query(_) | Plan::DeclareCursor(_) if plan.writes() => {
            TableLockMode::RowShare
        }
        Plan::Write(write) if write.locks_what_it_reads() => TableLockMode::RowShare,
        _ => TableLockMode::AccessShare,
    }
}

/// The tables that running `plan` writes, and those whose keys that looks up: parents of what is
/// written, and children of what is changed. Then those of them that it also holds in Exclusive mode.
pub(crate) fn written_tables(plan: &Plan, catalog: &Catalog) -> (Box<[Shared]>, Box<[u32]>) {
    let mut shared = Vec::new();
    add_plan(plan, catalog, &mut shared);
    shared.sort_unstable_by_key(|(table, mode)| (*table, Reverse(*mode)));
    shared.dedup();
    let exclusive = shared.extract_if(.., |(_, mode)| *mode == TableLockMode::Exclusive);
    let exclusive = exclusive.map(|(table, _)| table).collect();
    shared.dedup_by_key(|(table, _)| *table);
    (shared.into(), exclusive)
}

/// Each table once for every way in which `planned` reaches it: by its or an ancestor's name, as a target, or by a foreign key.
pub(super) fn reached_tables(planned: &Planned, catalog: &Catalog) -> Vec<Oid> {
    let mut shared = Vec::new();
    add_plan(&planned.plan, catalog, &mut shared);
    let named = planned.uses.iter().flat_map(|used| catalog.table_tree(used.relation));
    named.map(|table| table.oid).chain(shared.into_iter().map(|(table, _)| table)).collect()
}

/// Whether `plan` changes rows of temporary tables and nothing else, which a read-only transaction may do.
pub(crate) fn writes_only_temporary_rows(plan: &Plan, catalog: &Catalog) -> bool {
    let (written, _) = written_tables(plan, catalog);
    !matches!(plan, Plan::Ddl(_))
        && mode_of_reading(plan) == TableLockMode::AccessShare
        && !written.is_empty()
        && written.iter().all(|(table, _)| catalog::temporary::is_temporary(*table))
}

fn add_plan(plan: &Plan, catalog: &Catalog, shared: &mut Vec<Shared>) {
    match plan {
        Plan::Write(write) => add_written(write, catalog, shared),
        Plan::WithWrites { writes, body } => {
            for write in writes.iter().filter_map(|(_, part)| part.as_write()) {
                add_written(write, catalog, shared);
            }
            add_plan(body, catalog, shared);
        }
        Plan::WithValues { body, .. } => add_plan(body, catalog, shared),
        Plan::Copy(copy) => match &copy.direction {
            CopyDirection::From(from) => {
                for table in catalog.partition_tree(from.table.oid) {
                    add_with_parents(table, |_| true, catalog, shared);
                }
            }
            CopyDirection::To { query } => add_plan(&query.plan, catalog, shared),
        },
        Plan::Explain(explain) if explain.options.analyze => {
            add_plan(&explain.plan.plan, catalog, shared);
        }
        Plan::Ddl(ddl) => {
            ddl.query().into_iter().for_each(|it| add_plan(&it.plan, catalog, shared));
        }
        // These write no rows.
        Plan::Explain(_)
        | Plan::Call(_)
        | Plan::Do(_)
        | Plan::Empty
        | Plan::Oltp(_)
        | Plan::Query(_)
        | Plan::Txn(_)
        | Plan::Session(_)
        | Plan::Utility(_)
        | Plan::Ranges(_)
        | Plan::Job(_)
        | Plan::Prepare(_)
        | Plan::Execute(_)
        | Plan::Deallocate(_)
        | Plan::DeclareCursor(_)
        | Plan::Fetch(_)
        | Plan::CloseCursor(_)
        | Plan::Listen(_)
        | Plan::Unlisten(_)
        | Plan::Notify { .. } => {}
    }
}

/// The tables and views that running `planned` reads, those left out that it has `shared`.
pub(crate) fn read_tables(planned: &Planned, shared: &[Shared], catalog: &Catalog) -> Box<[u32]> {
    if matches!(&planned.plan, Plan::Ddl(ddl) if !ddl.is_local() && ddl.query().is_none()) {
        return Box::default();
    }
    let used = planned.uses.iter().flat_map(|used| catalog.table_tree(used.relation));
    let mut seen: HashSet<u32> = shared.iter().map(|(table, _)| *table).collect();
    let views = planned.uses.iter().filter_map(|used| Some(catalog.view(used.relation)?.oid));
    views.chain(used.map(|table| table.oid)).filter(|oid| seen.insert(*oid)).collect()
}

fn add_written(write: &WritePlan, catalog: &Catalog, shared: &mut Vec<Shared>) {
    let assigns = |set: &[(usize, Expr)], ordinal| {
        set.iter().chain(&write.generated).any(|(assigned, _)| *assigned == ordinal)
    };
    let gets_value = |ordinal| match &write.op {
        WriteOp::Insert(_) => true,
        WriteOp::Update(update) => assigns(&update.set, ordinal),
        WriteOp::Delete(_) => false,
        WriteOp::Merge(merge) => merge.actions.iter().any(|action| match action {
            MergeAction::Insert(_) => true,
            MergeAction::Update { set, .. } => assigns(set, ordinal),
            MergeAction::Delete | MergeAction::Nothing => false,
        }),
    };
    let loses_value = |ordinal| match &write.op {
        WriteOp::Insert(insert) => match insert.on_conflict.as_ref().map(|clause| &clause.action) {
            Some(ConflictAction::Update { set, .. }) => assigns(set, ordinal),
            Some(ConflictAction::Nothing) | None => false,
        },
        WriteOp::Update(update) => assigns(&update.set, ordinal),
        WriteOp::Delete(_) => true,
        WriteOp::Merge(merge) => merge.actions.iter().any(|action| match action {
            MergeAction::Delete => true,
            MergeAction::Update { set, .. } => assigns(set, ordinal),
            MergeAction::Insert(_) | MergeAction::Nothing => false,
        }),
    };
    let mut followed = HashSet::new();
    // An INSERT does not reach the children of its table.
    let tables = match write.op {
        WriteOp::Insert(_) => catalog.partition_tree(write.table.oid),
        _ => catalog.table_tree(write.table.oid),
    };
    for table in tables {
        // A row that moves to another partition, or passes a BEFORE trigger, may change in any column.
        let is_open = write.table.covers_others()
            || table.triggers.iter().any(|trigger| trigger.timing == TriggerTiming::Before);
        let mut all = 0..table.columns.len();
        let (gets_any, loses_any) =
            (is_open && all.clone().any(gets_value), is_open && all.any(loses_value));
        add_with_parents(table, |ordinal| gets_any || gets_value(ordinal), catalog, shared);
        add_children(
            table,
            &|ordinal| loses_any || loses_value(ordinal),
            catalog,
            &mut followed,
            shared,
        );
    }
}

fn add_with_parents(
    table: &TableDescriptor,
    gets_value: impl Fn(usize) -> bool,
    catalog: &Catalog,
    shared: &mut Vec<Shared>,
) {
    shared.push((table.oid, TableLockMode::RowExclusive));
    for (_, key) in table.foreign_keys() {
        if table.ordinals(key.columns.iter().copied()).into_iter().any(&gets_value) {
            let parents = catalog.partition_tree(key.referenced_table);
            shared.extend(parents.iter().map(|parent| (parent.oid, TableLockMode::RowShare)));
        }
    }
}

/// `followed`: children whose own relatives are added already.
fn add_children(
    table: &TableDescriptor,
    loses_value: &dyn Fn(usize) -> bool,
    catalog: &Catalog,
    followed: &mut HashSet<u32>,
    shared: &mut Vec<Shared>,
) {
    let refuses =
        |action| matches!(action, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict);
    let inherited = catalog.referenced_through_ancestors(table);
    let inherited = inherited.iter().map(|(child, constraint, key)| (*child, *constraint, key));
    for (child, _, key) in inherited.chain(catalog.referenced_by(table.oid)) {
        if !table.ordinals(key.referenced_columns.iter().copied()).into_iter().any(loses_value) {
            continue;
        }
        if table.is_read_mostly() && !is_planted(PlantedBug::ReadMostlyDeletesLockNothing) {
            shared.push((table.oid, TableLockMode::Exclusive));
        }
        if refuses(key.on_update) && refuses(key.on_delete) {
            shared.push((child.oid, TableLockMode::RowShare));
        } else if followed.insert(child.oid) {
            add_with_parents(child, |_| true, catalog, shared);
            add_children(child, &|_| true, catalog, followed, shared);
        }
    }
}

/// Whether running `planned`, which holds `tables`, may call a routine. It errs on the side of yes.
pub(crate) fn may_call(
    planned: &Planned,
    tables: &[(Oid, TableLockMode)],
    database: Oid,
    catalog: &Catalog,
) -> bool {
    if planned.calls_routines
        || !planned.plan.writes()
        || catalog.routines_of(database).next().is_none()
    {
        return planned.calls_routines;
    }
    let written = tables.iter().filter(|(_, mode)| *mode == TableLockMode::RowExclusive);
    let mut views = planned.uses.iter().filter_map(|used| catalog.view(used.relation));
    matches!(planned.plan, Plan::Ddl(_))
        || views.any(|view| !view.triggers.is_empty())
        || written.filter_map(|(oid, _)| catalog.table(*oid)).any(|table| writes_may_call(table))
}

/// By the parts of a table that a plan does not contain.
fn writes_may_call(table: &TableDescriptor) -> bool {
    // Stored text qualifies every routine with its schema.
    let may_name_routine = |sql: &BoundSql| sql.contains('.');
    let mut index_texts = table.indexes.iter().flat_map(|index| {
        index.predicate.iter().chain(index.expressions.iter().map(|key| &key.sql))
    });
    // The action of a foreign key evaluates the checks, defaults and generated columns of its table.
    let is_updated_by_key = table.foreign_keys().any(|(_, key)| {
        !matches!(key.on_update, ForeignKeyAction::NoAction | ForeignKeyAction::Restrict)
            || matches!(key.on_delete, ForeignKeyAction::SetNull | ForeignKeyAction::SetDefault)
    });
    let has_expressions = table.checks().any(|(_, check)| may_name_routine(&check.sql))
        || table.columns.iter().any(|own| {
            own.generated.is_some()
                || own.ty.domain.is_some()
                || own.default.as_ref().is_some_and(may_name_routine)
        });
    !table.triggers.is_empty()
        || table.partition_of.is_some()
        || table.covers_others()
        || index_texts.any(may_name_routine)
        || (is_updated_by_key && has_expressions)
}
