//! Refuses statements that order by the `xmin` of rows.
//!
//! `xid` has no order, so programs compare `xmin::text::bigint`, to read the rows that have changed since their last run. Here
//! `xmin` is a hash, and they would silently miss rows. This follows the value from its scan through casts, arithmetic, subqueries and views.

use plan::stack::with_stack;

use expr::{Comparison, Expr};
use plan::{ApplyKind, CteId, ProjectItem, Rel, RelNode, SortKey};
use sql_error::SqlError;
use std::collections::BTreeMap;
use syntax::Result;

/// For each field of a row, whether it derives from `xmin`.
type Derived = Vec<bool>;

/// # Errors
/// 0A000.
pub(crate) fn refuse_order_by_xmin(rel: &mut Rel) -> Result<()> {
    if reads_xmin(rel) { Tracer::default().rel(rel).map(drop) } else { Ok(()) }
}

fn reads_xmin(rel: &mut Rel) -> bool {
    matches!(&rel.node, RelNode::Scan { table, .. } if table.has_xmin())
        || with_stack(|| rel.inputs_mut().into_iter().any(|(input, _)| reads_xmin(input)))
}

#[derive(Default)]
struct Tracer {
    /// The left rows of the Applies around the node, the nearest last.
    outer: Vec<Derived>,
    ctes: BTreeMap<CteId, Derived>,
}

impl Tracer {
    fn rel(&mut self, rel: &mut Rel) -> Result<Derived> {
        let inputs = with_stack(|| self.inputs(rel))?;
        let row = inputs.concat();
        let mut is_ordered = self.sorts(&rel.node, &row);
        // The sides of an equality in a join are over different rows.
        is_ordered |= match &rel.node {
            RelNode::Join { filter, .. } => filter.iter().any(|own| self.compares(own, &row)),
            _ => rel.exprs_mut().into_iter().any(|own| self.compares(own, &row)),
        };
        if is_ordered {
            return Err(SqlError::unsupported("ordering by xmin")
                .with_detail(
                    "Here xmin is a hash of the transaction's id. It serves only for equality.",
                )
                .with_hint("Use the system column shanghai_commit_timestamp, which ascends."));
        }
        let mut derived = match &rel.node {
            RelNode::Scan { table, .. } if table.has_xmin() => {
                rel.fields.iter().map(|own| *own.name == *"xmin").collect()
            }
            RelNode::Project { exprs, .. } | RelNode::Aggregate { groups: exprs, .. } => {
                exprs.iter().map(|own| self.derives(own, &row)).collect()
            }
            RelNode::ProjectSet { items, .. } => items
                .iter()
                .map(|own| matches!(own, ProjectItem::Scalar(own) if self.derives(own, &row)))
                .collect(),
            RelNode::SetOp { .. } | RelNode::RecursiveUnion { .. } => {
                inputs[0].iter().zip(&inputs[1]).map(|(a, b)| a | b).collect()
            }
            RelNode::CteRef { id, .. } => self.ctes.get(id).cloned().unwrap_or_default(),
            RelNode::Apply {
                kind: ApplyKind::Exists | ApplyKind::Any { .. } | ApplyKind::All { .. },
                ..
            } => inputs[0].clone(),
            _ => row,
        };
        derived.resize(rel.fields.len(), false);
        Ok(derived)
    }

    fn inputs(&mut self, rel: &mut Rel) -> Result<Vec<Derived>> {
        if let RelNode::With { ctes, body } = &mut rel.node {
            for cte in ctes {
                let derived = self.rel(&mut cte.rel)?;
                self.ctes.insert(cte.id, derived);
            }
            return Ok(vec![self.rel(body)?]);
        }
        let mut all: Vec<Derived> = Vec::new();
        for (input, is_right_of_apply) in rel.inputs_mut() {
            let depth = self.outer.len();
            self.outer.extend(all.first().filter(|_| is_right_of_apply).cloned());
            all.push(self.rel(input)?);
            self.outer.truncate(depth);
        }
        Ok(all)
    }

    fn sorts(&self, node: &RelNode, row: &[bool]) -> bool {
        let by =
            |keys: &[SortKey]| keys.iter().any(|key| self.derives(key.expr.sorted_value().0, row));
        match node {
            RelNode::Sort { keys, .. } => by(keys),
            RelNode::Window { calls, .. } => calls.iter().any(|call| by(&call.order)),
            RelNode::Aggregate { calls, .. } => calls.iter().any(|call| {
                let is_extreme = matches!(call.function.def.name, "min" | "max");
                by(&call.order) && !call.distinct
                    || is_extreme && call.args.iter().any(|own| self.derives(own, row))
            }),
            _ => false,
        }
    }

    fn compares(&self, expr: &Expr, row: &[bool]) -> bool {
        expr.any(&mut |part| match (part, part.as_collated_comparison()) {
            (_, Some((Comparison::Eq | Comparison::Ne, ..))) => false,
            (_, Some((_, left, right, _))) => self.derives(left, row) || self.derives(right, row),
            (Expr::Extreme { args, .. }, _) => args.iter().any(|own| self.derives(own, row)),
            _ => false,
        })
    }

    fn derives(&self, expr: &Expr, row: &[bool]) -> bool {
        let of = |own: &Expr| self.derives(own, row);
        match expr {
            Expr::Column { index, .. } => row.get(*index) == Some(&true),
            Expr::OuterColumn { depth, index, .. } => {
                self.outer.iter().nth_back(*depth).and_then(|own| own.get(*index)) == Some(&true)
            }
            Expr::Cast { arg, .. } => of(arg),
            Expr::Coalesce { args, .. } => args.iter().any(of),
            Expr::Case { branches, otherwise, .. } => {
                branches.iter().any(|(_, own)| of(own)) || otherwise.as_deref().is_some_and(of)
            }
            Expr::Call { func, args, .. } => {
                matches!(func.def.name, "+" | "-" | "*" | "/" | "%" | "|" | "&" | "<<" | ">>")
                    && args.iter().any(of)
            }
            _ => false,
        }
    }
}
