//! Relational trees that one table's keys answer.
//!
//! The shape recognised, each part but the first and last optional, from the top:
//! `Project (strip)`, `Limit`, `LockRows`, `Sort`, `Project`, `Filter`, `Scan | Values`.

use crate::context::BindContext;
use catalog::TableDescriptor;
use datum::TypeContext;
use expr::{EvalContext, Expr, NoSession};
use plan::optimize::{Choice, Environment, Options, Unknown};
use plan::physical::Estimate;
use plan::{Access, OltpPlan, Rel, RelNode, RowLock, SortKey};
use std::sync::Arc;

/// The parts of the shape.
#[derive(Default)]
struct Parts<'r> {
    strip: Option<&'r [Expr]>,
    limit: Option<&'r Expr>,
    offset: Option<&'r Expr>,
    lock: Option<RowLock>,
    order: Option<&'r [SortKey]>,
    project: Option<&'r [Expr]>,
    filter: Option<&'r Expr>,
}

/// The plan, if the tree has the shape and statistics could not lead to a better one.
pub fn oltp_plan(rel: &Rel, context: &BindContext<'_>) -> Option<OltpPlan> {
    let (parts, bottom) = take_apart(rel)?;
    match &bottom.node {
        RelNode::Values { rows } => values_plan(rel, &parts, rows),
        RelNode::Scan { table, sample: None, partitions: None, .. } => {
            let plan = table_plan(rel, &parts, table, context)?;
            Some(OltpPlan { label: bottom.label.clone(), ..plan })
        }
        _ => None,
    }
}

fn take_apart(rel: &Rel) -> Option<(Parts<'_>, &Rel)> {
    let mut parts = Parts::default();
    let mut node = rel;
    // Project over Limit, LockRows or Sort strips; any other computes.
    if let RelNode::Project { input, exprs } = &node.node
        && matches!(
            input.node,
            RelNode::Limit { .. } | RelNode::LockRows { .. } | RelNode::Sort { .. }
        )
    {
        parts.strip = Some(exprs);
        node = input;
    } else if let RelNode::Project { input, exprs } = &node.node
        && matches!(input.node, RelNode::Project { .. })
    {
        parts.strip = Some(exprs);
        node = input;
    }
    if let RelNode::Limit { input, limit, offset, ties: None } = &node.node {
        parts.limit = limit.as_ref();
        parts.offset = offset.as_ref();
        node = input;
    }
    if let RelNode::LockRows { input, sources } = &node.node {
        let [source] = sources.as_slice() else { return None };
        parts.lock = source.lock;
        node = input;
    }
    if let RelNode::Sort { input, keys } = &node.node {
        parts.order = Some(keys);
        node = input;
    }
    if let RelNode::Project { input, exprs } = &node.node {
        parts.project = Some(exprs);
        node = input;
    }
    if let RelNode::Filter { input, predicate } = &node.node {
        parts.filter = Some(predicate);
        node = input;
    }
    parts.computes_once().then_some((parts, node))
}

impl Parts<'_> {
    /// Whether what is volatile in the projection is used just once: it will be written where it is used.
    fn computes_once(&self) -> bool {
        let Some(project) = self.project else { return true };
        let mut uses = vec![usize::from(self.strip.is_none()); project.len()];
        let keys = self.order.unwrap_or_default().iter().map(|key| &key.expr);
        for expr in self.strip.unwrap_or_default().iter().chain(keys) {
            expr.any(&mut |part| {
                if let Expr::Column { index, .. } = part
                    && let Some(uses) = uses.get_mut(*index)
                {
                    *uses += 1;
                }
                false
            });
        }
        project.iter().zip(uses).all(|(inner, uses)| uses == 1 || !inner.is_volatile())
    }
}

/// An expression over the projection as one over its input.
fn through(expr: &Expr, project: &[Expr]) -> Expr {
    let mut result = expr.clone();
    result.transform(&mut |part| {
        if let Expr::Column { index, .. } = part
            && let Some(inner) = project.get(*index)
        {
            *part = inner.clone();
        }
    });
    result
}

fn outputs(parts: &Parts<'_>, width: usize, rel: &Rel) -> Option<Vec<Expr>> {
    let computed = match parts.project {
        Some(exprs) => exprs.to_vec(),
        None => {
            let fields = rel.fields.iter().take(width).enumerate();
            fields.map(|(i, f)| Expr::column(i, f.ty.clone())).collect()
        }
    };
    Some(match parts.strip {
        None => computed,
        Some(strip) => strip.iter().map(|e| through(e, &computed)).collect(),
    })
}

fn has_outer(expr: &Expr) -> bool {
    expr.any(&mut |e| matches!(e, Expr::OuterColumn { .. } | Expr::Subquery { .. }))
}

/// `SELECT 1`, `VALUES (1), (2)`.
fn values_plan(rel: &Rel, parts: &Parts<'_>, rows: &[Vec<Expr>]) -> Option<OltpPlan> {
    if parts.lock.is_some() || parts.order.is_some() {
        return None;
    }
    let project = outputs(parts, rows.first().map_or(0, Vec::len), rel)?;
    let plan = OltpPlan {
        table: None,
        label: None,
        access: Access::Values(rows.to_vec()),
        columns: Vec::new(),
        filter: parts.filter.cloned(),
        is_ordered: false,
        ties: Vec::new(),
        limit: parts.limit.cloned(),
        offset: parts.offset.cloned(),
        lock: None,
        project,
        fields: rel.fields.clone(),
    };
    let all = plan.project.iter().chain(&plan.filter).chain(rows.iter().flatten());
    if all.into_iter().any(has_outer) {
        return None;
    }
    Some(plan)
}

fn order_keys(parts: &Parts<'_>) -> Vec<SortKey> {
    let keys = parts.order.unwrap_or(&[]);
    keys.iter()
        .map(|key| SortKey {
            expr: match parts.project {
                Some(project) => through(&key.expr, project),
                None => key.expr.clone(),
            },
            ..key.clone()
        })
        .collect()
}

fn table_plan(
    rel: &Rel,
    parts: &Parts<'_>,
    table: &Arc<TableDescriptor>,
    context: &BindContext<'_>,
) -> Option<OltpPlan> {
    let width = table.columns.len();
    let order = order_keys(parts);
    let project = outputs(parts, width, rel)?;
    let own = project.iter().chain(order.iter().map(|key| &key.expr));
    if own.clone().chain(parts.filter).any(has_outer) {
        return None;
    }
    let mut columns: Vec<usize> = own.flat_map(Expr::columns).collect();
    // These plans do not read the hidden row id, from which `ctid` is computed.
    let tested = parts.filter.map(Expr::columns).unwrap_or_default();
    if columns.iter().chain(&tested).any(|column| *column >= width) {
        return None;
    }
    // Only the optimizer finds a row by its `ctid`.
    if table.has_xmin()
        && parts.filter.is_some_and(|own| own.any(&mut |e| *e.sql_type() == datum::SqlType::Tid))
    {
        return None;
    }
    let conjuncts = parts.filter.cloned().map(Expr::into_conjuncts).unwrap_or_default();
    let choice = access_without_statistics(table, conjuncts, &order, context);
    let is_sorted = choice.sorted == order.len();
    let has_partial_index = table.secondary_indexes().any(|index| !index.is_plain());
    // Rows are locked in the order in which they are found, so a locking statement keeps one access.
    let is_settled = !choice.is_contested || (parts.lock.is_some() && !has_partial_index);
    if !is_settled || !(is_sorted || choice.is_total_order) {
        return None;
    }
    columns.extend(choice.filter.iter().flat_map(Expr::columns));
    columns.sort_unstable();
    columns.dedup();
    Some(OltpPlan {
        table: Some(table.clone()),
        label: None,
        access: choice.access,
        columns,
        filter: choice.filter,
        is_ordered: !order.is_empty(),
        ties: if is_sorted { Vec::new() } else { order },
        limit: parts.limit.cloned(),
        offset: parts.offset.cloned(),
        lock: parts.lock,
        project,
        fields: rel.fields.clone(),
    })
}

/// The best access as far as the table's descriptor tells.
pub(crate) fn access_without_statistics(
    table: &Arc<TableDescriptor>,
    conjuncts: Vec<Expr>,
    order: &[SortKey],
    context: &BindContext<'_>,
) -> Choice {
    let Some(optimizer) = context.optimizer else {
        return Choice {
            access: Access::full_scan(),
            filter: (!conjuncts.is_empty()).then(|| Expr::conjunction(conjuncts)),
            estimate: Estimate::default(),
            sorted: 0,
            is_total_order: false,
            is_contested: false,
        };
    };
    let types = TypeContext::default();
    let eval = EvalContext::new(&types, &NoSession);
    let env = Environment { tables: &Unknown, eval: &eval, options: Options::default() };
    optimizer.choose_access(table, conjuncts, order, env)
}
