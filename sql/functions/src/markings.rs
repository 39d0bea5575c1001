//! The functions whose volatility in PostgreSQL's `pg_proc` is not the one that plans go by here.

use expr::{FunctionDef, Volatility};

/// STABLE there because of locales or the catalog, or because they print their arguments. Released definitions use some of them.
const STABLE: &[&str] = &[
    "concat",
    "concat_ws",
    "json_agg",
    "json_agg_strict",
    "json_object_agg",
    "json_object_agg_strict",
    "json_object_agg_unique",
    "json_object_agg_unique_strict",
    "jsonb_agg",
    "jsonb_agg_strict",
    "length(bytea, name)",
    "pg_get_keywords",
    "pg_listening_channels",
    "quote_literal(anyelement)",
    "quote_nullable(anyelement)",
    "timezone(text, time with time zone)",
    "to_char",
    "to_date",
    "to_number",
    "ts_debug",
    "ts_parse(text, text)",
    "ts_token_type(text)",
];

/// VOLATILE there, though they have no effects. A statement may see one answer of each throughout.
const VOLATILE: &[&str] = &[
    "current_query",
    "pg_database_size",
    "pg_indexes_size",
    "pg_is_in_recovery",
    "pg_is_wal_replay_paused",
    "pg_jit_available",
    "pg_partition_ancestors",
    "pg_partition_tree",
    "pg_relation_size",
    "pg_table_size",
    "pg_tablespace_size",
    "pg_total_relation_size",
    "pg_xact_status",
    "txid_status",
];

/// IMMUTABLE there, though they read the catalog or the time zone.
const IMMUTABLE: &[&str] = &[
    "acldefault",
    "makeaclitem",
    "age(timestamp with time zone, timestamp with time zone)",
    "pg_partition_root",
];

/// An entry is a signature, or a name for all of its overloads.
pub(crate) fn apply<'d>(definitions: impl Iterator<Item = &'d mut FunctionDef>) {
    let lists = [
        (Volatility::Immutable, IMMUTABLE),
        (Volatility::Stable, STABLE),
        (Volatility::Volatile, VOLATILE),
    ];
    for def in definitions {
        let means = |entry: &&str| {
            entry.strip_prefix(def.name).is_some_and(|arguments| {
                arguments.is_empty() || arguments.starts_with('(') && **entry == def.signature()
            })
        };
        let found = lists.iter().find(|(_, entries)| entries.iter().any(means));
        def.marking = def.marking.or(found.map(|(volatility, _)| *volatility));
    }
}
