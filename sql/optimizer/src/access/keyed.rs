//! The conditions that bound an index key with a nondeterministic collation.
//!
//! The binder writes equality in such a collation as `sort_key(column) = sort_key(value)`. The index makes the same
//! keys from the values that it is given, so for a key range that condition is `column = value`.

use datum::Collator;
use expr::{Comparison, Expr};
use std::borrow::Cow;

/// `condition` as it bounds a key with this collator; `None` if it does not.
pub(super) fn for_key<'e>(
    condition: &'e Expr,
    collator: Option<&Collator>,
) -> Option<Cow<'e, Expr>> {
    let Some(collator) = collator.filter(|own| !own.is_deterministic()) else {
        return Some(Cow::Borrowed(condition));
    };
    let is_equality = match condition {
        Expr::And(_) | Expr::Or(_) | Expr::IsNull { .. } => false,
        Expr::InList { .. } | Expr::AnyAll { .. } => true,
        other => other.as_collated_comparison()?.0 == Comparison::Eq,
    };
    if !is_equality {
        return Some(Cow::Borrowed(condition));
    }
    let mut plain = condition.clone();
    for operand in plain.children_mut() {
        let (value, order) = operand.sorted_value();
        if order?.collator() != Some(collator) {
            return None;
        }
        *operand = value.clone();
    }
    Some(Cow::Owned(plain))
}
