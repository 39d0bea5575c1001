//! Window calls and their OVER clauses.

use super::collation::collated;
use super::equality::equality_key;
use super::{bind_expr, call, refuse, typed_expr};
use crate::scope::{Clause, Placeholder, placeholders};
use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::{CoercionContext, Expr};
use plan::{AggregateCall, Frame, FrameBound, SortKey, WindowCall, WindowFunction};
use syntax::Result;
use syntax::ast::{Expr as Ast, FrameEdge, FrameSpec, OrderItem, Over, Pos, WindowSpec};
use syntax::options::{FrameExclude, FrameMode};

/// An OVER clause with everything it inherits.
struct Resolved {
    partition: Vec<Expr>,
    order: Vec<SortKey>,
    frame: Frame,
}

pub(super) fn window_call(
    binder: &mut Binder<'_>,
    call: expr::WindowCall,
    over: &Over,
    pos: Pos,
) -> Result<Expr> {
    let ty = call.bound.ty.clone();
    let function = WindowFunction::Window { function: call.bound, args: call.args };
    add_window(binder, function, ty, over, pos)
}

pub(super) fn window_aggregate(
    binder: &mut Binder<'_>,
    call: AggregateCall,
    over: &Over,
    pos: Pos,
) -> Result<Expr> {
    if call.distinct {
        return Err(binder.error("0A000", "DISTINCT is not implemented for window functions", pos));
    }
    if !call.order.is_empty() {
        let message = "aggregate ORDER BY is not implemented for window functions";
        return Err(binder.error("0A000", message, pos));
    }
    let ty = call.ty.clone();
    add_window(binder, WindowFunction::Aggregate(call), ty, over, pos)
}

fn add_window(
    binder: &mut Binder<'_>,
    function: WindowFunction,
    ty: ColumnType,
    over: &Over,
    pos: Pos,
) -> Result<Expr> {
    let clause = binder.level().clause;
    if binder.level().in_aggregate {
        let message = "aggregate function calls cannot contain window function calls";
        return Err(binder.error("42803", message, pos));
    }
    if clause == Clause::WindowDefinition {
        return Err(refuse(binder, "window functions", "42P20", clause, pos));
    }
    if !clause.allows_windows() {
        return Err(refuse(binder, "window functions", "42P20", clause, pos));
    }
    let args: Vec<&Expr> = match &function {
        WindowFunction::Window { args, .. } => args.iter().collect(),
        WindowFunction::Aggregate(call) => call.args.iter().chain(&call.filter).collect(),
    };
    if args.iter().any(|a| placeholders(a).iter().any(|p| matches!(p, Placeholder::Window(_)))) {
        return Err(binder.error("42P20", "window function calls cannot be nested", pos));
    }
    let resolved = binder.in_clause(Clause::WindowDefinition, |b| bind_over(b, over))?;
    let call = WindowCall {
        function,
        partition: resolved.partition,
        order: resolved.order,
        frame: resolved.frame,
        ty: ty.clone(),
    };
    let level = binder.level();
    level.windows.push(call);
    Ok(Placeholder::Window(level.windows.len() - 1).expr(ty))
}

fn bind_over(binder: &mut Binder<'_>, over: &Over) -> Result<Resolved> {
    match over {
        Over::Named(name) => {
            let spec = named_window(binder, &name.name, name.pos)?;
            window_spec(binder, &spec)
        }
        Over::Spec(spec) => window_spec(binder, spec),
    }
}

fn named_window(binder: &mut Binder<'_>, name: &str, pos: Pos) -> Result<WindowSpec> {
    let found = binder.level().named_windows.iter().find(|(n, _)| n.name == name);
    match found.map(|(_, spec)| spec.clone()) {
        Some(spec) => Ok(spec),
        None => Err(binder.error("42704", format!("window \"{name}\" does not exist"), pos)),
    }
}

fn window_spec(binder: &mut Binder<'_>, spec: &WindowSpec) -> Result<Resolved> {
    let mut partition = spec.partition.clone();
    let mut order = spec.order.clone();
    if let Some(base) = &spec.base {
        let parent = named_window(binder, &base.name, base.pos)?;
        if !partition.is_empty() {
            let message =
                format!("cannot override PARTITION BY clause of window \"{}\"", base.name);
            return Err(binder.error("42P20", message, spec.pos));
        }
        if !order.is_empty() && !parent.order.is_empty() {
            let message = format!("cannot override ORDER BY clause of window \"{}\"", base.name);
            return Err(binder.error("42P20", message, spec.pos));
        }
        if parent.frame.is_some() {
            let message =
                format!("cannot copy window \"{}\" because it has a frame clause", base.name);
            return Err(binder.error("42P20", message, spec.pos));
        }
        partition = parent.partition;
        if order.is_empty() {
            order = parent.order;
        }
    }
    let partition: Result<Vec<Expr>> = partition.iter().map(|e| window_expr(binder, e)).collect();
    let order = window_order(binder, &order)?;
    let frame = match &spec.frame {
        Some(frame) => bind_frame(binder, frame, &order, spec.pos)?,
        None => Frame {
            mode: FrameMode::Range,
            start: FrameBound::UnboundedPreceding,
            end: FrameBound::CurrentRow,
            exclude: FrameExclude::NoOthers,
        },
    };
    Ok(Resolved { partition: partition?, order, frame })
}

fn window_expr(binder: &mut Binder<'_>, ast: &Ast) -> Result<Expr> {
    let (value, collation) = collated(binder, |b| typed_expr(b, ast))?;
    equality_key(binder, value, &collation)
}

fn window_order(binder: &mut Binder<'_>, items: &[OrderItem]) -> Result<Vec<SortKey>> {
    call::sort_keys(binder, items)
}

fn bind_frame(
    binder: &mut Binder<'_>,
    spec: &FrameSpec,
    order: &[SortKey],
    pos: Pos,
) -> Result<Frame> {
    let bad = |b: &Binder<'_>, message: &str| Err(b.error("42P20", message, pos));
    match (&spec.start, &spec.end) {
        (FrameEdge::UnboundedFollowing, _) => {
            return bad(binder, "frame start cannot be UNBOUNDED FOLLOWING");
        }
        (_, FrameEdge::UnboundedPreceding) => {
            return bad(binder, "frame end cannot be UNBOUNDED PRECEDING");
        }
        (FrameEdge::CurrentRow, FrameEdge::Preceding(_)) => {
            return bad(binder, "frame starting from current row cannot have preceding rows");
        }
        (FrameEdge::Following(_), FrameEdge::Preceding(_)) => {
            return bad(binder, "frame starting from following row cannot have preceding rows");
        }
        (FrameEdge::Following(_), FrameEdge::CurrentRow) => {
            return bad(binder, "frame starting from following row cannot end with current row");
        }
        _ => {}
    }
    let offsets = matches!(spec.start, FrameEdge::Preceding(_) | FrameEdge::Following(_))
        || matches!(spec.end, FrameEdge::Preceding(_) | FrameEdge::Following(_));
    if spec.mode == FrameMode::Range && offsets && order.len() != 1 {
        let message = "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
        return bad(binder, message);
    }
    if spec.mode == FrameMode::Groups && order.is_empty() {
        return bad(binder, "GROUPS mode requires an ORDER BY clause");
    }
    Ok(Frame {
        mode: spec.mode,
        start: frame_bound(binder, &spec.start, spec.mode, order)?,
        end: frame_bound(binder, &spec.end, spec.mode, order)?,
        exclude: spec.exclude,
    })
}

fn frame_bound(
    binder: &mut Binder<'_>,
    edge: &FrameEdge,
    mode: FrameMode,
    order: &[SortKey],
) -> Result<FrameBound> {
    Ok(match edge {
        FrameEdge::UnboundedPreceding => FrameBound::UnboundedPreceding,
        FrameEdge::CurrentRow => FrameBound::CurrentRow,
        FrameEdge::UnboundedFollowing => FrameBound::UnboundedFollowing,
        FrameEdge::Preceding(ast) => FrameBound::Preceding(frame_offset(binder, ast, mode, order)?),
        FrameEdge::Following(ast) => FrameBound::Following(frame_offset(binder, ast, mode, order)?),
    })
}

fn frame_offset(
    binder: &mut Binder<'_>,
    ast: &Ast,
    mode: FrameMode,
    order: &[SortKey],
) -> Result<Expr> {
    let expr = bind_expr(binder, ast)?;
    let at = binder.at(ast.pos);
    let word = match mode {
        FrameMode::Rows => "ROWS",
        FrameMode::Range => "RANGE",
        FrameMode::Groups => "GROUPS",
    };
    if !expr.columns().is_empty() {
        let message = format!("argument of {word} must not contain variables");
        return Err(binder.error("42P10", message, ast.pos));
    }
    if mode != FrameMode::Range {
        let expr = binder.resolver.coerce_to_bigint(expr, &format!("argument of {word}"));
        return expr.map_err(|e| e.at(at));
    }
    let key = order[0].expr.sql_type();
    let to = match key {
        SqlType::Date
        | SqlType::Time
        | SqlType::Timetz
        | SqlType::Timestamp
        | SqlType::Timestamptz
        | SqlType::Interval => SqlType::Interval,
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => SqlType::Int8,
        SqlType::Float4 | SqlType::Float8 => SqlType::Float8,
        SqlType::Numeric => SqlType::Numeric,
        key => {
            let message = format!(
                "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {}",
                key.name()
            );
            return Err(binder.error("0A000", message, ast.pos));
        }
    };
    if !binder.resolver.can_coerce(expr.sql_type(), &to, CoercionContext::Implicit) {
        let (key, offset) = (key.name(), expr.sql_type().name());
        let message = format!(
            "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {key} and offset type {offset}"
        );
        return Err(binder.error("0A000", message, ast.pos));
    }
    let expr = binder.resolver.coerce(expr, &ColumnType::plain(to), CoercionContext::Implicit);
    expr.map_err(|e| e.at(at))
}
