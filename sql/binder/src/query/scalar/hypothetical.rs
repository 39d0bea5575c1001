//! Hypothetical-set aggregates: the rank that a row would have if it were added to the group.
//!
//! They are bound as counts, so they need no sort:
//!
//! ```text
//! rank(2) WITHIN GROUP (ORDER BY id)      1 + count(*) FILTER (WHERE id comes before 2)
//! dense_rank                              1 + the distinct keys that come before
//! percent_rank                            the rows that come before / all rows, or 0
//! cume_dist                               (1 + the rows that do not come after) / (1 + all rows)
//! ```

use super::collation::{apply_collation, collated};
use super::equality::{distinctness, equality_key};
use super::{bind_expr, call};
use crate::scope::placeholders;
use crate::state::Binder;
use datum::{Datum, SqlType};
use expr::{CallOptions, Comparison, Expr, ResolvedCall};
use plan::AggregateCall;
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Call, Expr as Ast, OrderItem, Pos};

/// One sort key, against the hypothetical row's value.
struct Compared {
    key: Expr,
    is_tied: Expr,
    /// Whether the key comes first, if it is not tied.
    is_before: Expr,
}

/// The counts read the arguments from each row, where a key is not NULL in the sets without it. `args` are over the
/// Aggregate's output.
pub(crate) fn check_direct_args(args: &[Expr], sets: &[Vec<usize>]) -> Result<()> {
    if args.iter().flat_map(Expr::columns).all(|key| sets.iter().all(|set| set.contains(&key))) {
        return Ok(());
    }
    Err(SqlError::unsupported(
        "a key that some grouping set lacks as the argument of a hypothetical-set aggregate",
    ))
}

/// `None` if `call` is not such an aggregate.
pub(super) fn hypothetical_rank(
    binder: &mut Binder<'_>,
    call: &Call,
    pos: Pos,
) -> Result<Option<Expr>> {
    let name = call.name.name();
    if call.within_group.is_empty()
        || !matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist")
        || !matches!(call.name.schema(), None | Some("pg_catalog"))
    {
        return Ok(None);
    }
    if call.over.is_some() {
        let message = format!("OVER is not supported for ordered-set aggregate {name}");
        return Err(binder.error(sqlstate::FEATURE_NOT_SUPPORTED, message, pos));
    }
    if call.args.len() != call.within_group.len() {
        let message = format!("function {name} needs one argument for each ordering column");
        return Err(binder.error(sqlstate::UNDEFINED_FUNCTION, message, pos));
    }
    Ok(Some(collated(binder, |b| rank_by_counts(b, call, pos))?.0))
}

fn rank_by_counts(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Expr> {
    let (name, at) = (call.name.name(), binder.at(pos));
    let was = std::mem::replace(&mut binder.level().in_aggregate, true);
    let pairs = call.args.iter().zip(&call.within_group);
    let compared: Result<Vec<Compared>> =
        pairs.map(|(arg, item)| compare_to_key(binder, &arg.value, item)).collect();
    binder.level().in_aggregate = was;
    let (compared, (_, filter)) = (compared?, call::aggregate_clauses(binder, call)?);
    let keys = binder.resolver.row(compared.iter().map(|own| own.key.clone()).collect())?;
    let branches =
        compared.into_iter().map(|own| (Expr::Not(Box::new(own.is_tied)), own.is_before));
    let counts_peers = Expr::bool(name == "cume_dist");
    let is_counted = binder.resolver.case(None, branches.collect(), Some(counts_peers), at)?;
    let is_counted = match &filter {
        Some(filter) => plan::conditions::only_if(filter, &is_counted),
        None => is_counted,
    };
    if is_counted.is_volatile() {
        let what = "a volatile function in a hypothetical-set aggregate";
        return Err(SqlError::unsupported(what).at(at));
    }
    let before = count_call(binder, (name == "dense_rank").then_some(keys), Some(is_counted), pos)?;
    let one = || Expr::constant(Datum::Int8(1), SqlType::Int8);
    let next = |b: &Binder<'_>, count| b.resolver.resolve_operator("+", Some(count), one(), at);
    let (part, whole) = match name {
        "percent_rank" => {
            let all = count_call(binder, None, filter, pos)?;
            (before, binder.resolver.greatest(vec![all, one()])?)
        }
        "cume_dist" => {
            let all = count_call(binder, None, filter, pos)?;
            (next(binder, before)?, next(binder, all)?)
        }
        _ => return next(binder, before),
    };
    let float = |count| binder.resolver.cast(count, &SqlType::Float8.into(), at);
    binder.resolver.resolve_operator("/", Some(float(part)?), float(whole)?, at)
}

fn compare_to_key(binder: &mut Binder<'_>, value: &Ast, item: &OrderItem) -> Result<Compared> {
    let at = binder.at(item.expr.pos);
    if item.is_by_bytes {
        return Err(
            SqlError::unsupported("USING ~<~ or ~>~ in a hypothetical-set aggregate").at(at)
        );
    }
    let (both, collation) =
        collated(binder, |b| Ok(vec![bind_expr(b, &item.expr)?, bind_expr(b, value)?]))?;
    let (both, _) = binder.resolver.unify("WITHIN GROUP", both)?;
    let (key, value) = (&both[0], &both[1]);
    call::check_sortable(binder, key, item.expr.pos)?;
    if placeholders(value).is_empty() {
        binder.level().direct_args.push(value.clone());
    }
    let resolver = &binder.resolver;
    let op = if item.descending { Comparison::Gt } else { Comparison::Lt };
    let mut is_less =
        resolver.resolve_operator(op.symbol(), Some(key.clone()), value.clone(), at)?;
    apply_collation(binder, &mut is_less, &collation)?;
    // The comparison is NULL if one side is, and then the place of NULLs decides.
    let nulls_first = item.nulls_first.unwrap_or(item.descending);
    let by_nulls = resolver.is_null_value(key.clone(), !nulls_first)?;
    Ok(Compared {
        key: equality_key(binder, key.clone(), &collation)?,
        is_tied: distinctness(binder, [key.clone(), value.clone()], true, &collation, at)?,
        is_before: resolver.coalesce(vec![is_less, by_nulls])?,
    })
}

/// `count(*)`, or `count(DISTINCT distinct)`.
fn count_call(
    binder: &mut Binder<'_>,
    distinct: Option<Expr>,
    filter: Option<Expr>,
    pos: Pos,
) -> Result<Expr> {
    let args = distinct.into_iter().collect();
    let resolved = binder.resolver.resolve_function("count", args, &CallOptions::default())?;
    let ResolvedCall::Aggregate(count) = resolved else {
        unreachable!("the built-in count is an aggregate")
    };
    let call = AggregateCall {
        ty: count.bound.ty.clone(),
        function: count.bound,
        distinct: !count.args.is_empty(),
        args: count.args,
        direct: 0,
        order: Vec::new(),
        filter,
    };
    call::bind_aggregate(binder, call, pos)
}
