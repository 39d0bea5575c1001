//! The readable listings: pg_tables, pg_views, pg_indexes, pg_sequences, pg_timezone_names.

use crate::VirtualContext;
use crate::row::{Row, Rows};
use crate::triggers::has_triggers;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::{
    Catalog, Privileges, Securable, SystemSchema, TableDescriptor, VirtualTable, deparse,
};
use datum::{Datum, Interval, TimeZone, ZoneInstant};

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_tables" => pg_tables,
        "pg_views" => pg_views,
        "pg_matviews" => pg_matviews,
        "pg_indexes" => pg_indexes,
        "pg_sequences" => pg_sequences,
        "pg_timezone_names" => pg_timezone_names,
        "pg_timezone_abbrevs" => pg_timezone_abbrevs,
        _ => return None,
    })
}

fn pg_tables(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = |schema: &str, name: &str, stored: Option<&TableDescriptor>| {
        Row::new(table)
            .put("schemaname", schema)
            .put("tablename", name)
            .put("tableowner", catalog.role_name(stored.map_or(BOOTSTRAP_ROLE, |t| t.owner)))
            .put("hasindexes", stored.is_some_and(|t| !t.indexes.is_empty()))
            .put("hasrules", false)
            .put("hastriggers", stored.is_some_and(|t| has_triggers(catalog, t.oid)))
            .put("rowsecurity", stored.is_some_and(|t| t.row_security.enabled))
            .done()
    };
    let system = context
        .system_relations()
        .filter(|t| !t.is_view)
        .map(|t| row(t.schema.name(), t.name, None));
    let stored = context.tables(catalog).filter(|t| t.materialized.is_none());
    let stored =
        stored.map(|t| row(catalog.schema_name(t.schema).unwrap_or_default(), &t.name, Some(t)));
    system.chain(stored).collect()
}

fn pg_views(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let system = context.system_relations().filter(|t| t.is_view);
    let system = system.filter(|t| t.schema != SystemSchema::PgToast).map(|t| {
        Row::new(table)
            .put("schemaname", t.schema.name())
            .put("viewname", t.name)
            .put("viewowner", catalog.role_name(BOOTSTRAP_ROLE))
            .done()
    });
    let stored = context.views(catalog).map(|v| {
        Row::new(table)
            .put("schemaname", catalog.schema_name(v.schema))
            .put("viewname", &v.name)
            .put("viewowner", catalog.role_name(v.owner))
            .put("definition", deparse::view_definition(catalog, context.names(), v.oid, false))
            .done()
    });
    system.chain(stored).collect()
}

fn pg_matviews(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.tables(catalog).filter_map(|view| {
        let row = Row::new(table)
            .put("ispopulated", view.materialized.as_ref()?.is_populated)
            .put("schemaname", catalog.schema_name(view.schema))
            .put("matviewname", &view.name)
            .put("matviewowner", catalog.role_name(view.owner))
            .put("hasindexes", !view.indexes.is_empty())
            .put("definition", deparse::view_definition(catalog, context.names(), view.oid, false));
        Some(row.done())
    });
    rows.collect()
}

fn pg_indexes(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for of in context.tables(catalog) {
        for index in &of.indexes {
            let row = Row::new(table)
                .put("schemaname", catalog.schema_name(of.schema))
                .put("tablename", &of.name)
                .put("indexname", &index.name)
                .put(
                    "indexdef",
                    deparse::index_definition(catalog, context.names(), index.oid, false),
                );
            rows.push(row.done());
        }
    }
    rows
}

fn pg_sequences(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.sequences_in(catalog).map(|s| {
        let is_readable = context.rights.has(
            Privileges::SELECT | Privileges::USAGE,
            Securable::Relation(s.oid),
            catalog,
        );
        let state = context.sequences.get(&s.oid).filter(|state| state.is_called && is_readable);
        Row::new(table)
            .put("schemaname", catalog.schema_name(s.schema))
            .put("sequencename", &s.name)
            .put("sequenceowner", catalog.role_name(s.owner))
            .put("data_type", s.type_oid)
            .put("start_value", s.start)
            .put("min_value", s.min)
            .put("max_value", s.max)
            .put("increment_by", s.increment)
            .put("cycle", s.cycle)
            .put("cache_size", s.cache)
            .put("last_value", state.map(|state| state.last_value))
            .done()
    });
    rows.collect()
}

fn pg_timezone_names(
    table: &VirtualTable,
    _catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |zone: TimeZone| zone_row(table, zone.at_utc(context.now)).put("name", zone.name());
    TimeZone::all_named().map(row).map(Row::done).collect()
}

fn pg_timezone_abbrevs(
    table: &VirtualTable,
    _catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    TimeZone::abbreviations_at(context.now).map(|zone| zone_row(table, zone).done()).collect()
}

fn zone_row(table: &VirtualTable, zone: ZoneInstant) -> Row<'_> {
    let offset = Interval { months: 0, days: 0, micros: i64::from(zone.offset) * 1_000_000 };
    Row::new(table)
        .put("abbrev", zone.abbreviation)
        .put("utc_offset", Datum::Interval(offset))
        .put("is_dst", zone.is_daylight)
}
