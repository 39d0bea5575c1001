//! What running schema changes have done so far. Counts of blocks and of lockers are NULL: there are no blocks, and `pg_locks`
//! shows the transactions that a change waits for.

use crate::row::Row;
use crate::{ChangeKind, ChangePhase, ChangeProgress, VirtualContext};
use catalog::{Catalog, VirtualTable};
use datum::Datum;

/// `pg_stat_progress_create_index`.
pub(crate) fn index_builds(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let index_of = |change: &ChangeProgress| match change.kind {
        ChangeKind::Index(oid) => Some((oid, "CREATE INDEX")),
        ChangeKind::Reindex(oid) => Some((oid, "REINDEX")),
        ChangeKind::Rewrite | ChangeKind::Validation => None,
    };
    rows(table, catalog, context, index_of, |row, change, (index, command)| {
        let phase = match change.phase {
            ChangePhase::Scanning => "building index: scanning table",
            ChangePhase::Loading => "building index: loading tuples in tree",
            ChangePhase::CatchingUp => "catching up",
            ChangePhase::WaitingForLocks => "waiting for locks",
        };
        row.put("index_relid", Datum::Oid(index))
            .put("command", command)
            .put("phase", phase)
            .put("tuples_total", change.rows_total.max(change.rows_done) as i64)
            .put("tuples_done", change.rows_done as i64)
    })
}

/// `pg_stat_progress_cluster`, which PostgreSQL has for the statements that rewrite a table.
pub(crate) fn table_scans(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let writes = |change: &ChangeProgress| match change.kind {
        ChangeKind::Rewrite => Some(true),
        ChangeKind::Validation => Some(false),
        ChangeKind::Index(_) | ChangeKind::Reindex(_) => None,
    };
    rows(table, catalog, context, writes, |row, change, writes| {
        let phase = match change.phase {
            ChangePhase::Scanning => "seq scanning heap",
            ChangePhase::Loading => "writing new heap",
            ChangePhase::CatchingUp => "catching up",
            ChangePhase::WaitingForLocks => "waiting for locks",
        };
        row.put("command", "ALTER TABLE")
            .put("phase", phase)
            .put("heap_tuples_scanned", change.rows_done as i64)
            .put("heap_tuples_written", if writes { change.rows_done as i64 } else { 0 })
    })
}

/// One row for each change that `select` takes. As in PostgreSQL, other roles' rows have only the session and the database.
fn rows<'t, T>(
    table: &'t VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
    select: impl Fn(&ChangeProgress) -> Option<T>,
    fill: impl Fn(Row<'t>, &ChangeProgress, T) -> Row<'t>,
) -> Vec<Vec<Datum>> {
    let rows = context.sessions.iter().filter_map(|session| {
        let change = context.changes.get(&session.pid)?;
        let (selected, database) = (select(change)?, catalog.database(session.database)?);
        let row = Row::new(table)
            .put("pid", session.pid)
            .put("datid", Datum::Oid(database.oid))
            .put("datname", database.name.as_str());
        Some(match context.rights.sees_activity_of(session.role) {
            true => fill(row.put("relid", Datum::Oid(change.table)), change, selected).done(),
            false => row.done(),
        })
    });
    rows.collect()
}
