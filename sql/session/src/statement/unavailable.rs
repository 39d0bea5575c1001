//! A range that nobody answers for: what of the statement lies in it, and what could be had instead.
//! Also damage that no replica can make up for.

use crate::prepared::{Prepared, VersionedPlan};
use crate::server::Server;
use catalog::TableDescriptor;
use core_domain::{ConsistencyLevel, Key, Span};
use settings::Effective;
use sql_error::{About, SqlError};
use std::sync::Arc;

pub(super) fn explain_unavailable(
    server: &Server,
    effective: &Effective,
    error: SqlError,
    prepared: &Prepared,
) -> SqlError {
    let mut error = explain_damage(error, &prepared.plan());
    let Some(About::Range(range)) = error.about.take() else { return error };
    let plan = prepared.plan();
    let ranges = server.config.cluster_view.ranges();
    let used = || plan.planned.uses.iter().filter_map(|used| plan.catalog.table(used.relation));
    let is_here = |table: &Arc<TableDescriptor>| {
        let span = Span::prefix(Key::table_prefix(table.id));
        ranges.iter().any(|known| known.span.overlaps(&span))
    };
    if effective.consistency == ConsistencyLevel::Strong
        && !plan.planned.plan.writes()
        && used().all(is_here)
    {
        let hint = "With consistency = 'eventual', this node serves reads from its own replicas.";
        error.hint = Some(hint.to_owned());
    }
    let Some(known) = ranges.into_iter().find(|known| known.id == range.0) else {
        return error;
    };
    // Without timestamps, rows are out of reach wherever they are.
    let gives_timestamps = known.span.contains(&Key::system(""));
    let is_held = |table: &Arc<TableDescriptor>| {
        gives_timestamps || known.span.overlaps(&Span::prefix(Key::table_prefix(table.id)))
    };
    let held: Vec<_> = used().filter(|table| is_held(table)).collect();
    let names: Vec<String> = held.iter().map(|table| format!("\"{}\"", table.name)).collect();
    let names = names.join(", ");
    let timestamps = "It allocates the timestamps for strong reads and writes";
    error.detail = match (gives_timestamps, names.as_str()) {
        (true, "") => Some(format!("{timestamps}.")),
        (true, names) => Some(format!("{timestamps} of {names}.")),
        (false, "") => error.detail.take(),
        (false, names) => Some(format!("It holds rows of {names}.")),
    };
    if let [first, ..] = held.as_slice() {
        error.schema = plan.catalog.schema_name(first.schema).map(str::to_owned);
        error.table = Some(first.name.clone());
    }
    error
}

/// Names the tables of a statement that has met damaged data.
pub(super) fn explain_damage(mut error: SqlError, plan: &VersionedPlan) -> SqlError {
    if error.about.take_if(|about| *about == About::Damage).is_none() {
        return error;
    }
    let tables: Vec<_> =
        plan.planned.uses.iter().filter_map(|used| plan.catalog.table(used.relation)).collect();
    let names: Vec<String> = tables.iter().map(|table| format!("\"{}\"", table.name)).collect();
    let message = std::mem::take(&mut error.message);
    error.message = match tables.as_slice() {
        [] => message,
        [table] => {
            error = error.with_table(
                plan.catalog.schema_name(table.schema).unwrap_or_default(),
                &table.name,
            );
            format!("could not read table {}: {message}", names[0])
        }
        _ => format!("could not read one of the tables {}: {message}", names.join(", ")),
    };
    error
}
