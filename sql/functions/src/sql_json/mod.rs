//! The kernels behind SQL/JSON syntax. [`expr::sql_json`] builds their calls.

mod construct;
mod query;
mod table;

use expr::registry::Registry;
use expr::{FunctionDef, Volatility};

/// In the order that [`expr::registry::Library::sql_json`] asks for.
pub(crate) fn definitions() -> Vec<FunctionDef> {
    let mut r = Registry::default();
    let functions = [
        r.lenient("JSON_OBJECT(any...) json", construct::object).clone(),
        r.lenient("JSON_ARRAY(any...) json", construct::array).clone(),
        r.strict("IS_JSON(any...) bool", construct::is_json).clone(),
        r.strict("JSON_UNIQUE_KEYS(json) json", construct::with_unique_keys).clone(),
        r.lenient("JSON_PATH(any...) jsonb", query::value).clone(),
        r.lenient("JSON_PATH_OUTCOME(any...) int4", query::outcome).clone(),
        FunctionDef { strict: false, ..r.set("JSON_TABLE(any...) record", table::rows).clone() },
    ];
    let twice =
        |def: FunctionDef| {
            [(0, Volatility::Immutable), (1, Volatility::Stable)].map(|(oid, volatility)| {
                FunctionDef { oid, volatility, since: datum::Since(8), ..def.clone() }
            })
        };
    functions.into_iter().flat_map(twice).collect()
}
