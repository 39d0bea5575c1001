//! The functions behind the operators of jsonb and of ranges. Applications call them where a driver
//! takes `?` for a parameter, or where an ORM can call functions but not operators.

use crate::registry::Registry;

pub(super) fn register(r: &mut Registry) {
    for (signature, symbol) in [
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
}
