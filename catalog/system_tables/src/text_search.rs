//! pg_ts_config, pg_ts_config_map, pg_ts_dict and pg_ts_parser. All of them are built in.

use crate::VirtualContext;
use crate::row::{Row, Rows};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::{Catalog, Oid, SystemSchema, VirtualTable};
use datum::Datum;
use datum::search::{Config, Dictionary};

const DEFAULT_PARSER: Oid = 3722;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_ts_config" => pg_ts_config,
        "pg_ts_config_map" => pg_ts_config_map,
        "pg_ts_dict" => pg_ts_dict,
        "pg_ts_parser" => pg_ts_parser,
        _ => return None,
    })
}

fn pg_ts_config(table: &VirtualTable, _: &Catalog, _: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = Config::all().map(|config| {
        Row::new(table)
            .put("oid", config.oid)
            .put("cfgname", config.name)
            .put("cfgnamespace", SystemSchema::PgCatalog.oid())
            .put("cfgowner", BOOTSTRAP_ROLE)
            .put("cfgparser", DEFAULT_PARSER)
            .done()
    });
    rows.collect()
}

fn pg_ts_config_map(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let Some(dictionaries) = context.token_mapper else { return Vec::new() };
    let rows = Config::all().flat_map(|config| {
        dictionaries(config).into_iter().map(move |(token_type, dictionary)| {
            Row::new(table)
                .put("mapcfg", config.oid)
                .put("maptokentype", token_type)
                .put("mapseqno", 1i32)
                .put("mapdict", dictionary)
                .done()
        })
    });
    rows.collect()
}

fn pg_ts_dict(table: &VirtualTable, _: &Catalog, _: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = Dictionary::all().map(|dictionary| {
        Row::new(table)
            .put("oid", dictionary.oid())
            .put("dictname", dictionary.name())
            .put("dictnamespace", SystemSchema::PgCatalog.oid())
            .put("dictowner", BOOTSTRAP_ROLE)
            .put("dicttemplate", 0u32)
            .done()
    });
    rows.collect()
}

fn pg_ts_parser(table: &VirtualTable, _: &Catalog, _: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = Row::new(table)
        .put("oid", DEFAULT_PARSER)
        .put("prsname", "default")
        .put("prsnamespace", SystemSchema::PgCatalog.oid())
        .all(&["prsstart", "prstoken", "prsend", "prsheadline", "prslextype"], 0u32);
    vec![row.done()]
}
