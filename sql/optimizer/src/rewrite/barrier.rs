//! Security barriers, which stand above row-level policies and `security_barrier` views.
//!
//! A condition may see the rows that a barrier hides only if it is *leakproof*: it passes their values to nothing that
//! can fail or have an effect. Such conditions move through, so keys and indexes still serve them. Conditions move in a
//! single pass, so the barrier is gone afterwards.

use crate::logical::{Logical, Tree};
use expr::{EvalContext, Expr};
use plan::conditions::{is_leakproof, only_if};
use syntax::Result;

/// A scan's conditions are not repeated as a guard if they have more nodes than this.
const GUARD_NODES_MAX: usize = 200;

/// Rewrites the `input` of a barrier so that it gives only the rows for which all `conjuncts` hold.
pub(super) fn push(input: &mut Tree, conjuncts: Vec<Expr>, eval: &EvalContext<'_>) -> Result<()> {
    let (moved, kept): (Vec<Expr>, _) =
        conjuncts.into_iter().partition(|own| is_leakproof(own, &|col| input.own.contains(&col)));
    super::push(input, moved, eval)?;
    if kept.is_empty() {
        return Ok(());
    }
    // Only a bare scan can be the inner side of a lookup join. AND would not do as a guard: it goes on after a NULL.
    if let Logical::Scan(scan) = &mut *input.node {
        let guard = Expr::conjunction(scan.conjuncts.clone());
        if !guard.is_volatile() && guard.size() <= GUARD_NODES_MAX {
            scan.conjuncts.push(only_if(&guard, &Expr::conjunction(kept)));
            return Ok(());
        }
    }
    *input.node = Logical::Filter { input: input.take(), conjuncts: kept };
    Ok(())
}
