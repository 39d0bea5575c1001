//! Wraps what has been bound in a [`Planned`].

use crate::oltp::oltp_plan;
use crate::simplify::simplify;
use crate::state::Binder;
use crate::xmin_order::refuse_order_by_xmin;
use expr::EvalContext;
use plan::optimize::Plans;
use plan::{DdlPlan, OutColumn, Plan, Planned, QueryPlan, Rel, Tag};
use syntax::Result;

/// A bound query as a plan: by key where one table and its keys suffice, else relational.
pub(crate) fn plan_query(binder: &mut Binder<'_>, rel: Rel) -> Result<Planned> {
    let columns = out_columns(&rel);
    let plan = query_plan(rel, binder)?;
    Ok(select_planned(binder, columns, plan))
}

/// The same, always for the relational engine.
pub(crate) fn relational_planned(binder: &mut Binder<'_>, rel: Rel) -> Result<Planned> {
    let columns = out_columns(&rel);
    let plan = relational_plan(rel, binder.resolver.ctx)?;
    Ok(select_planned(binder, columns, plan))
}

fn select_planned(binder: &mut Binder<'_>, columns: Vec<OutColumn>, plan: Plan) -> Planned {
    let plan = after_what_comes_first(binder, plan);
    Planned { columns: Some(columns), cacheable: true, ..planned(plan, Tag("SELECT")) }
}

/// `body`, with the writing CTEs and the subqueries that were met on the way.
pub(crate) fn after_what_comes_first(binder: &mut Binder<'_>, body: Plan) -> Plan {
    let writes = std::mem::take(&mut binder.writes);
    let plan = match writes.is_empty() {
        true => body,
        false => Plan::WithWrites { writes, body: Box::new(body) },
    };
    let queries = std::mem::take(&mut binder.values);
    match (queries.is_empty(), binder.free_param) {
        (false, Some(free)) => {
            let first = free - queries.len();
            Plan::WithValues { first, queries, body: Box::new(plan) }
        }
        _ => plan,
    }
}

/// By key where one table and its keys suffice, else relational.
pub(crate) fn query_plan(mut rel: Rel, binder: &Binder<'_>) -> Result<Plan> {
    match oltp_plan(&rel, binder.context).filter(|own| !binder.is_hinted || own.table.is_none()) {
        Some(oltp) => refuse_order_by_xmin(&mut rel).map(|()| Plan::Oltp(Box::new(oltp))),
        None => relational_plan(rel, binder.resolver.ctx),
    }
}

fn relational_plan(rel: Rel, eval: &EvalContext<'_>) -> Result<Plan> {
    let rel = simplify(rel, eval)?;
    let locks_rows = rel.locks_rows();
    Ok(Plan::Query(Box::new(QueryPlan { rel, plans: Plans::default(), locks_rows })))
}

/// A plan that returns no rows and takes no parameters, not to be cached.
pub(crate) fn planned(plan: Plan, tag: Tag) -> Planned {
    let (params, uses) = (Vec::new(), Vec::new());
    let (cacheable, notifies, acts_until_end) = (false, false, false);
    let (columns, as_of) = (None, None);
    Planned {
        plan,
        params,
        param_modifiers: Vec::new(),
        failure: None,
        columns,
        cacheable,
        depends_on_literals: false,
        tag,
        uses,
        routines: Vec::new(),
        types: Vec::new(),
        as_of,
        notifies,
        is_late: false,
        acts_until_end,
        ignored: Vec::new(),
        calls_routines: false,
        calls_sequences: false,
        is_volatile_query: false,
        variables: Vec::new(),
        cursor_variable: None,
        steerable: None,
    }
}

fn out_columns(rel: &Rel) -> Vec<OutColumn> {
    rel.fields.iter().map(out_column).collect()
}

pub(crate) fn out_column(field: &plan::Field) -> OutColumn {
    let (table_oid, attnum) = field.origin.unwrap_or((0, 0));
    OutColumn {
        name: field.name.clone(),
        ty: field.ty.clone(),
        table_oid,
        attnum,
        collation: field.collation.oid(),
        field_collations: match &field.collation {
            plan::Collation::Record(fields) => fields.iter().map(plan::Collation::oid).collect(),
            _ => Vec::new(),
        },
    }
}

pub(crate) fn ddl(plan: DdlPlan, tag: &'static str) -> Planned {
    planned(Plan::Ddl(Box::new(plan)), Tag(tag))
}

pub(crate) fn skip(notice: String, tag: &'static str) -> Planned {
    ddl(DdlPlan::Skip { notice }, tag)
}
