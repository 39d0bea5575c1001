//! Finds and runs the function that computes the rows of a system relation. A relation without one is empty.

use crate::row::Rows;
use crate::{
    VirtualContext, activity, cluster, defined_types, extensions, feeds, information_schema,
    listings, operators, partitions, policies, privileges, programs, publications, relations,
    routines, statistics, text_search, triggers, types,
};
use catalog::{Catalog, SystemSchema, VirtualTable};
use datum::Datum;

/// The rows that `context` seeks, each with a value for every column of `table`.
pub fn rows(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    // A role may use the row type of a table that it cannot read, and a routine may take or return it.
    let hides_relations = table.schema == SystemSchema::InformationSchema
        && !matches!(table.name, "routines" | "parameters" | "udt_privileges" | "role_udt_grants");
    let compute = rows_of(table.schema, table.name);
    let mut rows = match hides_relations && !context.rights.is_unrestricted() {
        true => compute(table, &privileges::accessible(catalog, context), context),
        false => compute(table, catalog, context),
    };
    debug_assert!(
        rows.iter().all(|row| row.len() == table.columns.len()),
        "row width of {}",
        table.name
    );
    context.sought.iter().for_each(|sought| rows.retain(|row| sought.has_key_of(row)));
    rows
}

fn rows_of(schema: SystemSchema, name: &str) -> Rows {
    match schema {
        SystemSchema::PgCatalog => relations::rows_of(name)
            .or_else(|| cluster::rows_of(name))
            .or_else(|| activity::rows_of(name))
            .or_else(|| programs::rows_of(name))
            .or_else(|| operators::rows_of(name))
            .or_else(|| routines::rows_of(name))
            .or_else(|| triggers::rows_of(name))
            .or_else(|| policies::rows_of(name))
            .or_else(|| publications::rows_of(name))
            .or_else(|| partitions::rows_of(name))
            .or_else(|| text_search::rows_of(name))
            .or_else(|| defined_types::rows_of(name))
            .or_else(|| extensions::rows_of(name))
            .or_else(|| listings::rows_of(name))
            .or_else(|| privileges::rows_of(name))
            .or_else(|| (name == "pg_stats").then_some(statistics::pg_stats as Rows))
            .or_else(|| (name == "pg_statistic_ext").then_some(statistics::objects as Rows))
            .or_else(|| (name == "pg_type").then_some(types::rows as Rows)),
        SystemSchema::InformationSchema => information_schema::rows_of(name)
            .or_else(|| triggers::rows_of(name))
            .or_else(|| privileges::rows_of(name)),
        SystemSchema::Shanghai => cluster::shanghai_rows_of(name),
        SystemSchema::PgToast => None,
    }
    .or_else(|| feeds::of_slots(name).or(feeds::of_subscriptions(name)))
    .unwrap_or(|_, _, _| Vec::new())
}
