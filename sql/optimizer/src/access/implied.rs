//! Bounds that follow from conditions which are no comparisons. The scan still tests the condition.
//!
//! ```text
//! address << $1          address >= network($1) AND address <= set_masklen(broadcast($1), -1)
//! code ILIKE '12-a%'     code ^@ '12-'
//! ```

use crate::plain_conditions::call;
use datum::{Datum, SqlType};
use expr::{Comparison, Expr};
use plan::keys::is_plain_text;
use plan::{KeyBound, PatternKind};

/// The inner and the outer network of `<<`, `<<=`, `>>` or `>>=`.
pub(crate) fn as_subnet_test(condition: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::Call { func, args, .. } = condition else { return None };
    let (inner, outer) = match (func.def.name, args.as_slice()) {
        ("<<" | "<<=", [inner, outer]) | (">>" | ">>=", [outer, inner]) => (inner, outer),
        _ => return None,
    };
    let is_network = |side: &Expr| matches!(side.sql_type(), SqlType::Inet | SqlType::Cidr);
    (func.routine.is_none() && is_network(inner) && is_network(outer)).then_some((inner, outer))
}

/// A network sorts before its subnets, and its last host after them.
pub(super) fn subnet_bounds(network: &Expr) -> Option<[KeyBound; 2]> {
    let first = call("network", vec![network.clone()])?;
    let full_length = Expr::constant(Datum::Int4(-1), SqlType::Int4);
    let last = call("set_masklen", vec![call("broadcast", vec![network.clone()])?, full_length])?;
    Some([KeyBound::Compare(Comparison::Ge, first), KeyBound::Compare(Comparison::Le, last)])
}

/// The text of `text ILIKE 'constant'` and its bound, if the pattern starts with characters that have no case in any collation.
pub(super) fn caseless_prefix(condition: &Expr) -> Option<(&Expr, KeyBound)> {
    let Expr::Call { func, args, .. } = condition else { return None };
    let ("~~*", [text, pattern]) = (func.def.name, args.as_slice()) else { return None };
    if func.routine.is_some() || !is_plain_text(pattern.sql_type()) {
        return None;
    }
    let is_fixed = |c: &char| c.is_ascii() && !c.is_alphabetic() && !matches!(c, '%' | '_' | '\\');
    let prefix: String = pattern.as_const()?.as_str()?.chars().take_while(is_fixed).collect();
    if prefix.is_empty() {
        return None;
    }
    let prefix = Expr::constant(Datum::text(prefix), SqlType::Text);
    Some((text, KeyBound::Prefix(PatternKind::Literal, prefix)))
}
