//! The functions behind the operators of numbers, text, jsonb and ranges. Applications call them where a driver
//! takes `?` for a parameter, where an ORM can call functions but not operators, and in CREATE AGGREGATE.

use expr::registry::Registry;

pub(crate) fn register(r: &mut Registry) {
    for (signature, symbol) in [
        ("textcat(text, text) text", "||"),
        ("jsonb_contains(jsonb, jsonb) bool", "@>"),
        ("jsonb_contained(jsonb, jsonb) bool", "<@"),
        ("jsonb_exists(jsonb, text) bool", "?"),
        ("jsonb_exists_any(jsonb, text[]) bool", "?|"),
        ("jsonb_exists_all(jsonb, text[]) bool", "?&"),
        ("jsonb_concat(jsonb, jsonb) jsonb", "||"),
        ("jsonb_delete(jsonb, text) jsonb", "-"),
        ("jsonb_delete(jsonb, int4) jsonb", "-"),
        ("jsonb_delete_path(jsonb, text[]) jsonb", "#-"),
        ("jsonb_path_exists_opr(jsonb, jsonpath) bool", "@?"),
        ("jsonb_path_match_opr(jsonb, jsonpath) bool", "@@"),
        ("range_contains(anyrange, anyrange) bool", "@>"),
        ("range_contains_elem(anyrange, anyelement) bool", "@>"),
        ("range_contained_by(anyrange, anyrange) bool", "<@"),
        ("range_overlaps(anyrange, anyrange) bool", "&&"),
        ("range_adjacent(anyrange, anyrange) bool", "-|-"),
        ("range_union(anyrange, anyrange) anyrange", "+"),
        ("range_intersect(anyrange, anyrange) anyrange", "*"),
        ("range_minus(anyrange, anyrange) anyrange", "-"),
    ] {
        r.operator_function(signature, symbol);
    }
    for ty in ["int2", "int4", "int8", "float4", "float8", "numeric"] {
        let suffixes = match ty {
            "numeric" => ["_add", "_sub", "_mul", "_div", "_larger", "_smaller"],
            _ => ["pl", "mi", "mul", "div", "larger", "smaller"],
        };
        let [arithmetic @ .., larger, smaller] =
            suffixes.map(|suffix| &*format!("{ty}{suffix}({ty}, {ty}) {ty}").leak());
        for (signature, symbol) in arithmetic.into_iter().zip(["+", "-", "*", "/"]) {
            r.operator_function(signature, symbol);
        }
        r.strict(larger, |args, _| Ok(args.iter().max().cloned().into()));
        r.strict(smaller, |args, _| Ok(args.iter().min().cloned().into()));
    }
}

/// The functions behind the operators of multiranges, the remaining ones of ranges, and comparisons.
pub(crate) fn register_late(r: &mut Registry) {
    let mut define = |name: String, left: &str, symbol: &str, right: &str, result: &str| {
        let ty =
            |noun: &str| if noun == "elem" { "anyelement".into() } else { format!("any{noun}") };
        let signature = format!("{name}({}, {}) {result}", ty(left), ty(right));
        r.operator_function(signature.leak(), symbol);
    };
    let (range, multi) = ("range", "multirange");
    let positions = [("before", "<<"), ("after", ">>"), ("overleft", "&<"), ("overright", "&>")];
    let others =
        [("overlaps", "&&"), ("adjacent", "-|-"), ("contains", "@>"), ("contained_by", "<@")];
    for (left, right) in [(multi, multi), (multi, range), (range, multi)] {
        for (verb, symbol) in positions.into_iter().chain(others) {
            define(format!("{left}_{verb}_{right}"), left, symbol, right, "bool");
        }
    }
    for (verb, symbol) in positions {
        define(format!("range_{verb}"), range, symbol, range, "bool");
    }
    define("multirange_contains_elem".into(), multi, "@>", "elem", "bool");
    for set in [range, multi] {
        define(format!("elem_contained_by_{set}"), "elem", "<@", set, "bool");
    }
    for (verb, symbol) in [("union", "+"), ("intersect", "*"), ("minus", "-")] {
        define(format!("multirange_{verb}"), multi, symbol, multi, "anymultirange");
    }
    let comparisons =
        [("eq", "="), ("ne", "<>"), ("lt", "<"), ("le", "<="), ("gt", ">"), ("ge", ">=")];
    for ty in ["bool", "int2", "int4", "int8"] {
        for (suffix, symbol) in comparisons {
            r.operator_function(format!("{ty}{suffix}({ty}, {ty}) bool").leak(), symbol);
        }
    }
}
