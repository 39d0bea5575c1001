//! Long chains of comparisons, as query builders write them, become IN lists: `a = 1 OR a = 2 OR ...` is
//! `a IN (1, 2, ...)`, and `a <> 1 AND a <> 2 AND ...` is `a NOT IN (1, 2, ...)`. Keys and hash sets answer those.

use super::Resolver;
use crate::tree::value_set::{ITEMS_MIN, ValueSet};
use crate::tree::{BoundFunction, Comparison, Expr};
use datum::SqlType;
use std::sync::Arc;

impl Resolver<'_> {
    /// The terms of an OR as IN, or with `negated` those of an AND as NOT IN. `None` unless all of them compare the
    /// same expression with a constant.
    pub(super) fn chain_as_list(&self, terms: &[Expr], negated: bool) -> Option<Expr> {
        if terms.len() < ITEMS_MIN {
            return None;
        }
        let wanted = if negated { Comparison::Ne } else { Comparison::Eq };
        let Expr::Call { func: first, .. } = &terms[0] else { return None };
        let (_, arg, _) =
            terms[0].as_comparison().filter(|(op, arg, _)| *op == wanted && !arg.is_volatile())?;
        let item = |term: &Expr| match term {
            Expr::Call { func, args, .. } if func == first && args[0] == *arg => {
                args[1].is_row_independent().then(|| args[1].clone())
            }
            _ => None,
        };
        let list: Vec<Expr> = terms.iter().map(item).collect::<Option<_>>()?;
        let types: Vec<SqlType> = first.arg_types.iter().map(|ty| ty.ty.clone()).collect();
        let equal: Arc<BoundFunction> = self.bind_operator("=", &types, None).ok()?;
        let set = Some(Arc::new(ValueSet::of(&equal, &list, self.ctx)?));
        Some(Expr::InList { equal, arg: Box::new(arg.clone()), list, set, negated })
    }
}
