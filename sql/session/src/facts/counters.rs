//! Single values of the statistics views, for the `pg_stat_get_*` functions.

use super::Facts;
use catalog::builtin::virtual_tables;
use catalog::{Oid, VirtualTable};
use datum::{Datum, PgVersion};
use expr::session_facts::StatisticsView;
use sql_error::{SqlError, SqlResult};
use std::collections::HashMap;
use std::sync::OnceLock;
use system_tables::VirtualContext;

/// The rows of each view by their objects. A statement computes them once, because that asks every node.
#[derive(Default)]
pub(crate) struct CountersSeen([OnceLock<HashMap<Oid, Vec<Datum>>>; 3]);

impl Facts {
    pub(super) fn read_counter(
        &self,
        view: StatisticsView,
        object: Oid,
        column: &str,
    ) -> SqlResult<Option<Datum>> {
        let (name, key) = match view {
            StatisticsView::Tables => ("pg_stat_all_tables", "relid"),
            StatisticsView::Indexes => ("pg_stat_all_indexes", "indexrelid"),
            StatisticsView::Databases => ("pg_stat_database", "datid"),
        };
        let table = virtual_tables::lookup("pg_catalog", name).map(|own| own.at(PgVersion::V18));
        let places =
            table.and_then(|own| Some((own, own.column_index(key)?, own.column_index(column)?)));
        let (table, key, column) =
            places.ok_or_else(|| SqlError::internal(format!("{name} has no column {column}")))?;
        let seen = &self.seen.counters.0[view as usize];
        let rows = match seen.get() {
            Some(rows) => rows,
            None => {
                let rows = self.wait_for(counter_rows(self, view, table))?.into_iter();
                seen.get_or_init(|| {
                    rows.filter_map(|row| Some((row[key].as_i64()? as Oid, row))).collect()
                })
            }
        };
        Ok(rows.get(&object).map(|row| row[column].clone()))
    }
}

async fn counter_rows(
    facts: &Facts,
    view: StatisticsView,
    table: &VirtualTable,
) -> SqlResult<Vec<Vec<Datum>>> {
    let mut context = VirtualContext {
        database: facts.scope.database,
        rights: facts.scope.authority.rights.clone(),
        usage: facts.heard(facts.server.usage_of_all().await),
        ..VirtualContext::default()
    };
    match view {
        StatisticsView::Tables => context.analyses = facts.analyses(&context),
        StatisticsView::Indexes => {}
        StatisticsView::Databases => {
            let locks = facts.seen.locks.get(&facts.server, &facts.core).await?;
            context.sessions = facts.session_infos(locks);
        }
    }
    Ok(system_tables::rows(table, &facts.scope.catalog, &context))
}
