//! Set-returning calls in a select list.
//!
//! Calls of one depth advance together. A call in the arguments of another runs in a `ProjectSet` below it, and a call
//! in a grouping key runs below the Aggregate, as in PostgreSQL:
//!
//! ```text
//! SELECT unnest(tags), generate_series(1, count(*)) FROM post GROUP BY 1
//!
//! ProjectSet generate_series(1, count)
//!   Aggregate by unnest
//!     ProjectSet unnest(tags)
//! ```

use crate::scope::{Level, Placeholder, placeholders};
use expr::Expr;
use plan::{Field, ProjectItem, Rel, RelNode, SetCall};
use std::collections::{BTreeMap, BTreeSet};

/// By the numbers of their placeholders. A call has a higher number than those in its arguments.
pub(crate) type SetCalls = BTreeMap<usize, SetCall>;

impl Level {
    /// The numbers of the set-returning calls in `exprs`, nested ones included.
    pub(crate) fn set_calls_in(&mut self, exprs: &[Expr]) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut open: Vec<Placeholder> = exprs.iter().flat_map(placeholders).collect();
        while let Some(value) = open.pop() {
            if let Placeholder::Set(number) = value
                && found.insert(number)
            {
                open.extend(self.operands(value).iter().flat_map(placeholders));
            }
        }
        found
    }
}

/// All input columns stay, then one column per call; `exprs` read those in place of the placeholders.
pub(crate) fn project_sets(mut rel: Rel, mut calls: SetCalls, exprs: &mut [Expr]) -> Rel {
    let is_innermost = |call: &SetCall| {
        !call.args.iter().flat_map(placeholders).any(|own| matches!(own, Placeholder::Set(_)))
    };
    loop {
        let innermost: SetCalls;
        (innermost, calls) = calls.into_iter().partition(|(_, call)| is_innermost(call));
        if innermost.is_empty() {
            return rel;
        }
        let columns: BTreeMap<usize, usize> =
            innermost.keys().copied().zip(rel.width()..).collect();
        for expr in exprs.iter_mut().chain(calls.values_mut().flat_map(|call| &mut call.args)) {
            expr.map_columns(&|at| match Placeholder::of(at) {
                Some(Placeholder::Set(number)) => columns.get(&number).copied().unwrap_or(at),
                _ => at,
            });
        }
        let mut fields = rel.fields.clone();
        let kept = fields.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone()));
        let mut items: Vec<ProjectItem> = kept.map(ProjectItem::Scalar).collect();
        for call in innermost.into_values() {
            fields.push(Field::new(call.function.def.name, call.ty.clone()));
            items.push(ProjectItem::Set(call));
        }
        rel = Rel::new(RelNode::ProjectSet { input: Box::new(rel), items }, fields);
    }
}
