//! Which statements may write provisionally.

use catalog::{Catalog, Resolution, TableDescriptor};
use plan::{Plan, Planned, WriteOp, WritePlan};
use sql_error::{SqlError, SqlResult};

/// Whether every table whose rows `plan` changes has a way to resolve conflicts, it sends no notification, and no
/// row is locked by FOR UPDATE: provisional transactions lock nothing.
pub fn takes_hints(planned: &Planned, catalog: &Catalog) -> SqlResult<bool> {
    if planned.notifies {
        return Ok(false);
    }
    if let Plan::Explain(explain) = &planned.plan {
        return takes_hints(&explain.plan, catalog);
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
                return Ok(false);
            }
            (writes.iter().filter_map(|(_, part)| part.as_write()).collect(), &**body)
        }
        alone => (Vec::new(), alone),
    };
    if let Plan::Write(write) = last {
        written.push(write);
    } else if written.is_empty() || last.writes() {
        return Ok(false);
    }
    for write in written {
        let table = write.table.oid;
        // Foreign keys may carry a change on to children.
        let children = !matches!(&write.op, WriteOp::Insert(insert) if insert.on_conflict.is_none())
            && catalog.referenced_by(table).next().is_some();
        // MERGE decides by rows that a provisional write may not see yet, and cannot be replayed.
        let is_merge = matches!(write.op, WriteOp::Merge(_));
        let defers =
            write.table.constraints.iter().any(|c| c.initially_deferred && c.index().is_some());
        if children
            || is_merge
            || defers
            || !resolves(catalog, table)?
            || write.locks_what_it_reads()
        {
            return Ok(false);
        }
    }
    Ok(true)
}

pub fn resolves(catalog: &Catalog, table: u32) -> SqlResult<bool> {
    let resolution = catalog.table(table).map(|table| Resolution::of(table)).transpose()?;
    Ok(resolution.flatten().is_some())
}

/// Merging writes rows long after their statement, and without its session. The catalog keeps these features from tables
/// with `conflict_resolution`, but a table may have lost that option and gained one of them since the write.
///
/// # Errors
/// 0A000, which names the feature.
pub fn refuse_unmergeable(table: &TableDescriptor) -> SqlResult<()> {
    let kind = if !table.triggers.is_empty() {
        "a table with triggers"
    } else if table.row_security.enabled {
        "a table with row-level security"
    } else if table.is_partitioned() || table.parent().is_some() {
        "a partitioned table or a partition"
    } else if !table.inheritance.is_empty() {
        "a table with parents or children"
    } else if table.indexes.iter().any(|index| !index.exclusion.is_empty()) {
        "a table with an exclusion constraint"
    } else {
        return Ok(());
    };
    Err(SqlError::unsupported(format!("a provisional write to {kind}"))
        .with_hint("Write the row at the strong or causal consistency level."))
}
