//! Indexes whose first key ascends, so that all inserts go to the range at their end.

use crate::input::{Database, Observed};
use crate::workload::{Change, Statement, Write};
use catalog::deparse::qualified;
use catalog::{IndexDescriptor, TableDescriptor};
use datum::keywords::quote_identifier;
use expr::Expr;
use plan::conditions::unlabelled;
use system_tables::{AdviceInfo, AdviceKind};

/// Less traffic does not trouble one range.
const CALLS_MIN: f64 = 100.0;
const ROWS_MIN: f64 = 10_000.0;
const ROWS_PER_SECOND_MIN: f64 = 100.0;
const SHARDS: usize = 8;
/// A histogram of fewer buckets says too little about the largest value.
const BOUNDS_MIN: usize = 20;
/// Their values grow with time.
const ASCENDING: [&str; 11] = [
    "clock_timestamp",
    "current_date",
    "current_timestamp",
    "localtimestamp",
    "nextval",
    "now",
    "statement_timestamp",
    "timeofday",
    "transaction_timestamp",
    "uuid_generate_v7",
    "uuidv7",
];

/// On one node, all ranges share one machine anyway.
pub(crate) fn hot_keys(
    table: &TableDescriptor,
    statements: &[Statement],
    observed: &Observed,
    database: Database<'_>,
) -> Vec<AdviceInfo> {
    let indexes = table.valid_indexes().filter(|own| observed.nodes > 1 && can_be_sharded(own));
    let check = |index: &IndexDescriptor| {
        let column = table.column(index.columns.first()?.column)?;
        let (mut calls, mut rows, mut query_ids) = (0.0, 0.0, Vec::new());
        for statement in statements {
            let writes = statement.writes.iter().filter(|own| own.table.oid == table.oid);
            for write in writes.filter(|own| ascends(own, &column.name, statement, database)) {
                (calls, rows) = (calls + statement.calls, rows + write.rows);
                query_ids.push(statement.query_id);
            }
        }
        let rate = rows / observed.statement_seconds.max(1.0);
        if calls < CALLS_MIN || rows < ROWS_MIN || rate < ROWS_PER_SECOND_MIN {
            return None;
        }
        let name = qualified(database.catalog, table.schema, &index.name);
        let statement = format!("ALTER INDEX {name} SET (shards = {SHARDS})");
        let reason = format!(
            "New rows have ascending values of {}, so one range takes all {rate:.0} inserts per second.",
            quote_identifier(&column.name)
        );
        let advice = AdviceInfo::new(AdviceKind::HotKey, table.oid, statement, reason);
        Some(AdviceInfo { index: Some(index.oid), query_ids, ..advice })
    };
    indexes.filter_map(check).collect()
}

/// A partial index may get few of the rows.
fn can_be_sharded(index: &IndexDescriptor) -> bool {
    index.method == "btree"
        && index.predicate.is_none()
        && index.parent.is_none()
        && index.exclusion.is_empty()
        && index.shards.is_none()
}

/// Whether the write inserts values of `column` that are larger than those before.
fn ascends(write: &Write, column: &str, statement: &Statement, database: Database<'_>) -> bool {
    let Change::Insert(row) = &write.change else { return false };
    let Some((ordinal, column)) = write.table.column_named(column) else { return false };
    let Some(mut value) = row.get(ordinal) else { return false };
    while let Expr::Cast { arg, .. } = unlabelled(value) {
        value = arg;
    }
    let example = match unlabelled(value) {
        Expr::Call { func, .. } => {
            return func.routine.is_none() && ASCENDING.contains(&func.def.name);
        }
        Expr::Const(value, _) => Some(value),
        Expr::Param { index, .. } => statement.parsed.values.get(*index),
        _ => None,
    };
    // The application chose the value. A random one would seldom lie beyond all that the statistics have seen.
    let Some(statistics) = (database.statistics)(&write.table) else { return false };
    let bounds = statistics.column(column.id).map_or(&[][..], |known| &known.histogram);
    let (Some(example), Some(last)) =
        (example, bounds.last().filter(|_| bounds.len() >= BOUNDS_MIN))
    else {
        return false;
    };
    match (example.as_i64(), last.as_i64()) {
        (Some(example), Some(last)) => example > last,
        _ => {
            std::mem::discriminant(example) == std::mem::discriminant(last)
                && datum::compare_as(&column.ty.ty, example, last).is_gt()
        }
    }
}
