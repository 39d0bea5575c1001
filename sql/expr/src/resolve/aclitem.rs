//! Where `aclitem` meets text.
//!
//! The catalogs' access lists are `text[]`, and `makeaclitem` returns text, because released programs rely on that. SQL that is
//! written for PostgreSQL mixes them with `aclitem`. So `text[]` has an implicit cast to `aclitem[]`, and if no operator fits, the
//! resolver reads text beside an `aclitem` as one.

use crate::tree::{ArgPattern, Expr};
use datum::SqlType;

/// Whether one of these parameters is an `aclitem`, or an array of it.
pub(super) fn is_taken_by(parameters: &[ArgPattern]) -> bool {
    parameters.iter().any(|own| matches!(own, ArgPattern::Exact(ty) if ty.contains_aclitem()))
}

/// `types` with `aclitem` in place of text. `None` unless they have both.
pub(super) fn in_place_of_text(types: &[SqlType]) -> Option<Vec<SqlType>> {
    let replace = |ty: &SqlType| match ty {
        SqlType::Text => SqlType::Aclitem,
        SqlType::Array(element) if **element == SqlType::Text => {
            SqlType::array_of(SqlType::Aclitem)
        }
        other => other.clone(),
    };
    let replaced = Vec::from_iter(types.iter().map(replace));
    (types.iter().any(SqlType::contains_aclitem) && replaced != types).then_some(replaced)
}

/// Whether the operation is `list @> makeaclitem(...)`, whose types alone do not show an `aclitem`.
pub(super) fn seeks_made_item(symbol: &str, operands: &[Expr]) -> bool {
    symbol == "@>"
        && matches!(operands, [list, Expr::Call { func, .. }]
            if list.sql_type().is_array() && func.routine.is_none() && func.def.name == "makeaclitem")
}
