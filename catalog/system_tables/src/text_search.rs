//! pg_ts_config, pg_ts_config_map, pg_ts_dict, pg_ts_parser and pg_ts_template.

use crate::VirtualContext;
use crate::row::{Row, Rows};
use catalog::text_search::{SearchClass, SearchKind};
use catalog::{Catalog, Oid, SystemSchema, VirtualTable};
use datum::Datum;
use datum::search::Template;

const DEFAULT_PARSER: Oid = 3722;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_ts_config" => pg_ts_config,
        "pg_ts_config_map" => pg_ts_config_map,
        "pg_ts_dict" => pg_ts_dict,
        "pg_ts_parser" => pg_ts_parser,
        "pg_ts_template" => pg_ts_template,
        _ => return None,
    })
}

fn pg_ts_config(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let all = catalog
        .all_search_objects(context.database)
        .filter(|own| own.kind.class() == SearchClass::Configuration);
    let rows = all.map(|own| {
        Row::new(table)
            .put("oid", own.oid)
            .put("cfgname", &own.name)
            .put("cfgnamespace", own.schema)
            .put("cfgowner", own.owner)
            .put("cfgparser", DEFAULT_PARSER)
            .done()
    });
    rows.collect()
}

fn pg_ts_config_map(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for own in catalog.all_search_objects(context.database) {
        for of_token in own.kind.mappings().chunk_by(|a, b| a.0 == b.0) {
            rows.extend((1i32..).zip(of_token).map(|(position, &(token, dictionary))| {
                Row::new(table)
                    .put("mapcfg", own.oid)
                    .put("maptokentype", token)
                    .put("mapseqno", position)
                    .put("mapdict", dictionary)
                    .done()
            }));
        }
    }
    rows
}

fn pg_ts_dict(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = catalog.all_search_objects(context.database).filter_map(|own| {
        let SearchKind::Dictionary { template, options } = &own.kind else { return None };
        // Each value was checked against a list, and none has a quote.
        let options =
            Vec::from_iter(options.iter().map(|(name, value)| format!("{name} = '{value}'")));
        let row = Row::new(table)
            .put("oid", own.oid)
            .put("dictname", &own.name)
            .put("dictnamespace", own.schema)
            .put("dictowner", own.owner)
            .put("dicttemplate", template.oid())
            .put("dictinitoption", (!options.is_empty()).then(|| options.join(", ")));
        Some(row.done())
    });
    rows.collect()
}

fn pg_ts_template(table: &VirtualTable, _: &Catalog, _: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = Template::ALL.map(|own| {
        Row::new(table)
            .put("oid", own.oid())
            .put("tmplname", own.name())
            .put("tmplnamespace", SystemSchema::PgCatalog.oid())
            .all(&["tmplinit", "tmpllexize"], 0u32)
            .done()
    });
    rows.into()
}

fn pg_ts_parser(table: &VirtualTable, _: &Catalog, _: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = Row::new(table)
        .put("oid", DEFAULT_PARSER)
        .put("prsname", "default")
        .put("prsnamespace", SystemSchema::PgCatalog.oid())
        .all(&["prsstart", "prstoken", "prsend", "prsheadline", "prslextype"], 0u32);
    vec![row.done()]
}
