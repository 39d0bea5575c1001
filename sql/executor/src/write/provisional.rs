//! Which statements may write provisionally, and how their rows are written when they are merged.
//!
//! Triggers and policies run once, in the writer's transaction. The merge writes below them.

use super::triggers::Triggers;
use super::{Effects, Rules, Writer, routing, trigger_reach};
use crate::deferred::Event;
use crate::execution::ExecContext;
use crate::table_code::TableCode;
use catalog::conflict::{has_strategy, merge_obstacle};
use catalog::{Catalog, TableDescriptor};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, Timestamp, Value};
use plan::{Plan, Planned, WriteOp, WritePlan};
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::collections::HashSet;
use std::sync::Arc;

/// The old and the new version of a row whose key is locked exclusively.
pub struct Replacement {
    pub key: Key,
    pub old: Option<Row>,
    pub new: Option<Row>,
    /// The value that the key holds and its last commit, if the caller knows them. That saves a read and a second lock.
    pub locked: Option<(Option<Value>, Timestamp)>,
}

/// Whether a provisional transaction can run `planned`: every table whose rows it changes has a way to resolve conflicts,
/// it sends no notification, and it locks no row by FOR UPDATE. The statements of its triggers are asked when they run.
pub fn takes_hints(planned: &Planned, catalog: &Catalog) -> bool {
    writes_of(planned).is_some_and(|all| all.iter().all(|write| is_mergeable(write, catalog)))
}

/// Whether `planned`, as the first write of an eventual transaction, makes it provisional. One whose triggers seem to need
/// a leader goes through Raft instead of failing.
pub fn begins_hints(planned: &Planned, catalog: &Catalog) -> bool {
    writes_of(planned).is_some_and(|all| {
        all.iter().all(|write| {
            is_mergeable(write, catalog)
                && trigger_reach::stays_provisional(
                    &write.table,
                    &super::operations(write),
                    catalog,
                )
        })
    })
}

/// Replaces rows under locked keys, each given with its old and its new version. The table's expressions run as its owner.
///
/// # Errors
/// Those of its constraints. 0A000 if it has gained a feature since the write that a merge cannot enforce.
pub async fn merge_rows(
    ctx: &Arc<ExecContext>,
    code: Arc<TableCode>,
    changes: Vec<Replacement>,
    effects: &mut Effects,
) -> SqlResult<()> {
    if let Some(feature) = merge_obstacle(&code.table) {
        return Err(SqlError::unsupported(format!(
            "a provisional write to a table with {feature}"
        ))
        .with_hint("Write the row at the strong or causal consistency level."));
    }
    let ctx = ctx.acting_for(ctx.owner_of(&code.table));
    ctx.host.uncommitted().lock().added.exempt();
    for Replacement { old, new, .. } in &changes {
        // The table may have been attached since, or be a default partition that has got a sibling.
        if let Some(new) = new {
            routing::require_admitted(&ctx, &code, new)?;
        }
        if is_planted(PlantedBug::MergesFireTriggers) {
            let triggers = Triggers { ctx: &ctx, code: &code, assigned: &[], is_in_action: false };
            Box::pin(triggers.queue(Event::of_row(old.clone(), new.clone()), 0, effects)).await?;
        }
    }
    let parts = code.parts(&ctx.catalog)?;
    let rules = Rules { checks: &parts.checks, generated: &parts.generated };
    Writer::new(&ctx, code).replace(changes, &rules, effects).await
}

/// `None` unless `planned` writes by INSERT, UPDATE, DELETE and MERGE alone.
fn writes_of(planned: &Planned) -> Option<Vec<&WritePlan>> {
    if planned.notifies {
        return None;
    }
    if let Plan::Explain(explain) = &planned.plan {
        return writes_of(&explain.plan);
    }
    let plan = match &planned.plan {
        Plan::WithValues { queries, body, .. } if !queries.iter().any(Plan::writes) => body,
        plan => plan,
    };
    let (mut written, last): (Vec<&WritePlan>, &Plan) = match plan {
        Plan::WithWrites { writes, body } => {
            let locks =
                |part: &_| matches!(part, plan::WithPart::Query { query, .. } if query.locks_rows);
            if writes.iter().any(|(_, part)| locks(part)) {
                return None;
            }
            (writes.iter().filter_map(|(_, part)| part.as_write()).collect(), &**body)
        }
        alone => (Vec::new(), alone),
    };
    if let Plan::Write(write) = last {
        written.push(write);
    } else if written.is_empty() || last.writes() {
        return None;
    }
    Some(written)
}

fn is_mergeable(write: &WritePlan, catalog: &Catalog) -> bool {
    if write.instead || !takes_rows(&write.table, catalog) || write.locks_what_it_reads() {
        return false;
    }
    match &write.op {
        // MERGE decides by rows that a provisional write may not see yet, and cannot be replayed.
        WriteOp::Merge(_) => false,
        WriteOp::Delete(_) => !is_referenced(&write.table, catalog),
        WriteOp::Insert(_) | WriteOp::Update(_) => !assigns_referenced_key(write, catalog),
    }
}

/// Whether the table and all its partitions take provisional writes.
pub(super) fn takes_rows(table: &TableDescriptor, catalog: &Catalog) -> bool {
    has_strategy(table, catalog)
        && catalog.partition_tree(table.oid).into_iter().all(|own| {
            has_strategy(own, catalog)
                && merge_obstacle(own).is_none()
                && own.expiration().is_none()
                && !own.constraints.iter().any(|c| c.initially_deferred && c.index().is_some())
        })
}

/// Whether a foreign key may refer to a row of the table.
pub(super) fn is_referenced(table: &TableDescriptor, catalog: &Catalog) -> bool {
    !referenced_columns(table, catalog).is_empty()
}

/// By name, because that is what the tables of a partition tree have in common.
fn referenced_columns<'c>(table: &TableDescriptor, catalog: &'c Catalog) -> HashSet<&'c str> {
    let mut names = HashSet::new();
    for own in catalog.ancestors(table.oid).chain(catalog.partition_tree(table.oid)) {
        for (_, _, key) in catalog.referenced_by(own.oid) {
            let mut ordinals = own.ordinals(key.referenced_columns.iter().copied());
            if own.oid != table.oid {
                // The primary key chooses the partition, and a row that leaves one is deleted there.
                ordinals.extend(own.row_key_ordinals());
            }
            names.extend(ordinals.into_iter().map(|at| own.columns[at].name.as_str()));
        }
    }
    names
}

fn assigns_referenced_key(write: &WritePlan, catalog: &Catalog) -> bool {
    let assigned = super::assignments(write);
    if assigned.is_empty() {
        return false;
    }
    let referenced = referenced_columns(&write.table, catalog);
    let mut all = assigned.into_iter().chain(&write.generated);
    all.any(|(at, _)| referenced.contains(write.table.columns[*at].name.as_str()))
}
