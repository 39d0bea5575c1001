//! What the cluster has counted: pg_stat_statements, pg_stat_database, pg_stat_*_tables, pg_stat_*_indexes; and the
//! session's last trace, and pg_prepared_xacts.
//!
//! A column is zero if its event cannot happen here, such as a HOT update, a VACUUM or the read of a block. It is NULL if the
//! event happens but is not counted.

use crate::context::sought::stored;
use crate::row::{Row, Rows, time};
use crate::{StatementInfo, StatementsInfo, VirtualContext};
use catalog::{Catalog, Relation, VirtualTable};
use core_domain::Timestamp;
use datum::Datum;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_stat_database" => databases,
        "pg_stat_database_conflicts" => recovery_conflicts,
        "pg_stat_archiver" | "pg_stat_bgwriter" | "pg_stat_checkpointer" => absent_process,
        "pg_stat_all_tables"
        | "pg_stat_user_tables"
        | "pg_statio_all_tables"
        | "pg_statio_user_tables" => tables,
        "pg_stat_all_indexes"
        | "pg_stat_user_indexes"
        | "pg_statio_all_indexes"
        | "pg_statio_user_indexes" => indexes,
        "pg_statio_all_sequences" | "pg_statio_user_sequences" => sequences,
        "pg_stat_gssapi" => gssapi,
        "pg_stat_ssl" => ssl,
        "pg_stat_progress_create_index" => crate::progress::index_builds,
        "pg_stat_progress_cluster" => crate::progress::table_scans,
        "pg_stat_user_functions" => functions,
        "pg_prepared_xacts" => prepared_transactions,
        "pg_stat_statements" => statements,
        "pg_stat_statements_info" => statements_info,
        _ => return None,
    })
}

fn databases(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = catalog.databases().map(|database| {
        let backends = context.sessions.iter().filter(|s| s.database == database.oid).count();
        let own = context.usage.databases.get(&database.oid).copied().unwrap_or_default();
        let tables = || catalog.tables_of(database.oid);
        let indexes = tables().flat_map(|table| table.indexes.iter().map(|index| index.oid));
        let all = context.usage.of(tables().map(|table| table.oid).chain(indexes));
        Row::new(table)
            .put("datid", database.oid)
            .put("datname", &database.name)
            .put("numbackends", backends as i32)
            .put("xact_commit", own.commits)
            .put("xact_rollback", own.rollbacks)
            .put("tup_returned", all.rows_read)
            .put("tup_fetched", all.rows_fetched)
            .put("tup_inserted", all.inserted)
            .put("tup_updated", all.updated)
            .put("tup_deleted", all.deleted)
            .all(&["conflicts", "blks_read", "blks_hit"], 0u64)
            .all(&["blk_read_time", "blk_write_time"], 0f64)
            .put("deadlocks", own.deadlocks)
            .put("active_time", own.active_micros as f64 / 1000.0)
            .put("sessions", own.sessions)
            .put("stats_reset", time(Some(own.reset_at).filter(|at| *at != 0)))
            .done()
    });
    rows.collect()
}

/// No statement is cancelled for a standby's sake.
fn recovery_conflicts(
    table: &VirtualTable,
    catalog: &Catalog,
    _: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = catalog.databases().map(|database| {
        Row::new(table).put("datid", database.oid).put("datname", &database.name).zeros().done()
    });
    rows.collect()
}

/// The one row of a process that Shanghai does not have. Monitoring tools fail without it.
fn absent_process(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    vec![Row::new(table).put("stats_reset", time(Some(context.started))).zeros().done()]
}

fn tables(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = catalog.tables_of(context.database).map(|of| {
        let mut row = Row::new(table)
            .put("relid", of.oid)
            .put("schemaname", catalog.schema_name(of.schema))
            .put("relname", &of.name);
        if table.name.starts_with("pg_statio") {
            return row.zeros().done();
        }
        let own = context.usage.of([of.oid]);
        let indexed = context.usage.of(of.indexes.iter().map(|index| index.oid));
        let indexed = (!of.indexes.is_empty()).then_some(indexed);
        row = row
            .put("seq_scan", own.scans)
            .put("seq_tup_read", own.rows_read)
            .put("idx_scan", indexed.map(|usage| usage.scans))
            .put("idx_tup_fetch", indexed.map(|usage| usage.rows_fetched))
            .put("n_tup_ins", own.inserted)
            .put("n_tup_upd", own.updated)
            .put("n_tup_del", own.deleted)
            .put("n_live_tup", own.inserted.saturating_sub(own.deleted))
            .all(&["n_tup_hot_upd", "n_dead_tup", "n_ins_since_vacuum"], 0u64)
            .all(&["vacuum_count", "autovacuum_count"], 0u64)
            .put_at_18("n_tup_newpage_upd", 0u64)
            .put_at_18("total_vacuum_time", 0f64)
            .put_at_18("total_autovacuum_time", 0f64);
        if let Some(analysis) = context.analyses.get(&of.oid) {
            let wall = |at: Option<Timestamp>| time(at.map(|at| at.physical_ms() as i64 * 1000));
            row = row
                .put("n_live_tup", analysis.statistics.rows as i64)
                .put("last_analyze", wall(analysis.last_manual))
                .put("last_autoanalyze", wall(analysis.last_automatic));
        }
        row.done()
    });
    rows.collect()
}

fn indexes(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for relation in stored(catalog, context) {
        let Relation::Index(of, index) = relation else { continue };
        let mut row = Row::new(table)
            .put("relid", of.oid)
            .put("indexrelid", index.oid)
            .put("schemaname", catalog.schema_name(of.schema))
            .put("relname", &of.name)
            .put("indexrelname", &index.name);
        if !table.name.starts_with("pg_statio") {
            let usage = context.usage.of([index.oid]);
            row = row
                .put("idx_scan", usage.scans)
                .put("idx_tup_read", usage.rows_read)
                .put("idx_tup_fetch", usage.rows_fetched);
        }
        rows.push(row.zeros().done());
    }
    rows
}

fn sequences(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = catalog.sequences_of(context.database).map(|own| {
        Row::new(table)
            .put("relid", own.oid)
            .put("schemaname", catalog.schema_name(own.schema))
            .put("relname", &own.name)
            .zeros()
            .done()
    });
    rows.collect()
}

fn ssl(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context
        .sessions
        .iter()
        .filter(|session| context.rights.sees_activity_of(session.role))
        .map(|session| {
            let tls = context.tls.get(&session.pid);
            let client = |at: usize| Some(&tls?.client.as_ref()?[at]);
            let serial = client(1).and_then(|own| {
                datum::text::parse(&datum::SqlType::Numeric.into(), own, &context.types).ok()
            });
            Row::new(table)
                .put("pid", session.pid)
                .put("ssl", tls.is_some())
                .put("version", tls.map(|own| own.version.as_str()))
                .put("cipher", tls.map(|own| own.cipher.as_str()))
                .put("bits", tls.map(|own| own.bits))
                .put("client_dn", client(0).cloned())
                .put("client_serial", serial.unwrap_or(Datum::Null))
                .put("issuer_dn", client(2).cloned())
                .done()
        });
    rows.collect()
}

fn functions(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = catalog.routines_of(context.database).filter_map(|routine| {
        let usage = context.function_usage.get(&routine.oid)?;
        let milliseconds = |nanos: u64| (nanos / 1000) as f64 / 1000.0;
        let row = Row::new(table)
            .put("funcid", routine.oid)
            .put("schemaname", catalog.schema_name(routine.schema))
            .put("funcname", &routine.name)
            .put("calls", usage.calls)
            .put("total_time", milliseconds(usage.total_nanos))
            .put("self_time", milliseconds(usage.own_nanos));
        Some(row.done())
    });
    rows.collect()
}

/// No session uses GSSAPI.
fn gssapi(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.sessions.iter().map(|session| {
        Row::new(table)
            .put("pid", session.pid)
            .all(&["gss_authenticated", "encrypted"], false)
            .put_at_18("credentials_delegated", false)
            .done()
    });
    rows.collect()
}

/// There are no shared buffers, no WAL records and no JIT: their columns are zero, as tools calculate with them.
fn statements(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.statements.statements.iter().map(|statement| {
        let StatementInfo { planning, execution, served: [eventual, causal, strong], .. } =
            statement;
        let is_shown = context.rights.sees_activity_of(statement.role);
        Row::new(table)
            .put("userid", statement.role)
            .put("dbid", statement.database)
            .put("toplevel", true)
            .put("queryid", is_shown.then_some(statement.id))
            .put("query", if is_shown { &statement.text } else { crate::HIDDEN_TEXT })
            .put("plans", planning.count)
            .put("total_plan_time", planning.total_ms)
            .put("min_plan_time", planning.min_ms)
            .put("max_plan_time", planning.max_ms)
            .put("mean_plan_time", planning.mean_ms)
            .put("stddev_plan_time", planning.stddev_ms)
            .put("calls", execution.count)
            .put("total_exec_time", execution.total_ms)
            .put("min_exec_time", execution.min_ms)
            .put("max_exec_time", execution.max_ms)
            .put("mean_exec_time", execution.mean_ms)
            .put("stddev_exec_time", execution.stddev_ms)
            .put("rows", statement.rows)
            .put("p99_exec_time", statement.p99_ms)
            .put("total_wait_time", statement.wait_ms)
            .put("retries", statement.retries)
            .put("errors", statement.errors)
            .put("total_error_time", statement.error_ms)
            .put("served_strong", *strong)
            .put("served_causal", *causal)
            .put("served_eventual", *eventual)
            .zeros()
            .done()
    });
    rows.collect()
}

fn statements_info(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let StatementsInfo { evictions, reset_at, .. } = context.statements;
    vec![Row::new(table).put("dealloc", evictions).put("stats_reset", time(Some(reset_at))).done()]
}

pub(crate) fn last_trace(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.last_trace.iter().map(|span| {
        Row::new(table)
            .put("depth", span.depth)
            .put("name", &span.name)
            .put("node_id", span.node)
            .put("start_ms", span.start_ms)
            .put("duration_ms", span.duration_ms)
            .put("attributes", &span.attributes)
            .put("trace_id", &span.trace_id)
            .put("span_id", &span.span_id)
            .put("parent_id", span.parent_id.as_deref())
            .done()
    });
    rows.collect()
}

fn prepared_transactions(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.prepared_transactions.iter().map(|info| {
        Row::new(table)
            .put("transaction", info.transaction)
            .put("gid", &info.name)
            .put("prepared", time(Some(info.prepared)))
            .put("owner", catalog.role(info.owner).map(|role| &role.name))
            .put("database", catalog.database(info.database).map(|database| &database.name))
            .done()
    });
    rows.collect()
}
