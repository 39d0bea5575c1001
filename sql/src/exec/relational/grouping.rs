//! GROUP BY and DISTINCT as DataFusion's aggregates.

use super::aggregate::AggregateFunction;
use super::batch::compares_natively;
use super::group_state::CallShape;
use super::kernel::{self, Slot, column, comparable};
use super::lower::{Lowered, Lowering, build, project};
use crate::error::SqlResult;
use datafusion::logical_expr::expr::AggregateFunction as AggregateExpr;
use datafusion::logical_expr::{AggregateUDF, Expr as DfExpr, LogicalPlanBuilder, lit};
use datum::SqlType;
use expr::Expr;
use planner::plan::{AggregateCall, Field};
use std::sync::Arc;

impl Lowering {
    /// GROUP BY all of `groups`; columns: groups, then calls. A group whose type does not compare
    /// natively is keyed by its sort key and shown by one of its values.
    /// `is_partial`: each partition of the input aggregates its own rows first.
    pub(super) fn group(
        &mut self,
        input: Lowered,
        groups: &[Expr],
        calls: &[AggregateCall],
        is_partial: bool,
    ) -> SqlResult<Lowered> {
        let (input, calls) = self.guard_arguments(input, calls)?;
        let eval = self.context.eval.clone();
        let mut keys = Vec::new();
        let mut aggregates = Vec::new();
        let mut slots = Vec::new();
        for group in groups {
            let name = self.fresh();
            let ty = group.sql_type().clone();
            if compares_natively(&ty) {
                keys.push(kernel::lower(group, &input.slots, &eval).alias(&name));
            } else {
                let key = self.fresh();
                keys.push(comparable(group, &input.slots, &eval).alias(&key));
                let any = datafusion::functions_aggregate::expr_fn::first_value(
                    kernel::lower(group, &input.slots, &eval),
                    vec![],
                );
                aggregates.push(any.alias(&name));
            }
            slots.push((name, ty));
        }
        for call in &calls {
            let name = self.fresh();
            aggregates.push(self.call(call, &input.slots)?.alias(&name));
            slots.push((name, call.ty.ty.clone()));
        }
        if let Some(DfExpr::Alias(first)) =
            keys.first().or(aggregates.first()).filter(|_| is_partial)
        {
            self.partial_aggregates.insert(first.name.clone());
        }
        let grouped = build(LogicalPlanBuilder::from(input.plan).aggregate(keys, aggregates))?;
        let columns: Vec<DfExpr> = slots.iter().map(|(name, _)| column(name)).collect();
        let plan = project(grouped, columns)?;
        Ok(Lowered { plan, slots })
    }

    /// DataFusion computes the arguments of grouped aggregates for all rows, and applies FILTER afterwards. So each
    /// filter becomes a column, and arguments are computed only where that is true.
    fn guard_arguments(
        &mut self,
        input: Lowered,
        calls: &[AggregateCall],
    ) -> SqlResult<(Lowered, Vec<AggregateCall>)> {
        let mut calls = calls.to_vec();
        let types = input.slots.iter().map(|(_, ty)| ty.clone()).enumerate();
        let mut columns: Vec<Expr> = types.map(|(index, ty)| Expr::column(index, ty)).collect();
        for call in &mut calls {
            let Some(filter) = &mut call.filter else { continue };
            let passes = Expr::column(columns.len(), SqlType::Bool);
            columns.push(std::mem::replace(filter, passes.clone()));
            let keys = call.order.iter_mut().map(|key| &mut key.expr);
            for value in call.args.iter_mut().chain(keys).filter(|value| !kernel::is_sure(value)) {
                let (branches, ty) = (vec![(passes.clone(), value.clone())], value.ty().clone());
                *value = Expr::Case { branches, otherwise: None, ty };
            }
        }
        if columns.len() == input.slots.len() {
            return Ok((input, calls));
        }
        let fields: Vec<Field> = columns.iter().map(|e| Field::new("", e.ty().clone())).collect();
        Ok((self.project(input, &columns, &fields)?, calls))
    }

    fn call(&self, call: &AggregateCall, slots: &[Slot]) -> SqlResult<DfExpr> {
        let eval = &self.context.eval;
        let filter =
            call.filter.as_ref().map(|filter| Box::new(kernel::lower(filter, slots, eval)));
        if let Some(native) = self.native_call(call, slots, filter.clone()) {
            return Ok(native);
        }
        let mut arguments: Vec<DfExpr> =
            call.args.iter().map(|arg| kernel::lower(arg, slots, eval)).collect();
        arguments.extend(call.order.iter().map(|key| kernel::lower(&key.expr, slots, eval)));
        let function = AggregateUDF::from(AggregateFunction::new(shape_of(call), eval.clone()));
        Ok(DfExpr::AggregateFunction(AggregateExpr::new_udf(
            Arc::new(function),
            arguments,
            false,
            filter,
            vec![],
            None,
        )))
    }

    /// DataFusion's own, where it answers what PostgreSQL does.
    fn native_call(
        &self,
        call: &AggregateCall,
        slots: &[Slot],
        filter: Option<Box<DfExpr>>,
    ) -> Option<DfExpr> {
        use datafusion::functions_aggregate as native;
        if call.distinct || !call.order.is_empty() || call.function.order.is_some() {
            return None;
        }
        let eval = &self.context.eval;
        let argument = call.args.first();
        let (function, argument) = match (call.function.def.0.name, argument) {
            ("count", None) => (native::count::count_udaf(), lit(1)),
            ("count", Some(arg)) if call.args.len() == 1 => {
                (native::count::count_udaf(), kernel::lower(arg, slots, eval))
            }
            ("min", Some(arg)) if compares_natively(arg.sql_type()) => {
                (native::min_max::min_udaf(), kernel::lower(arg, slots, eval))
            }
            ("max", Some(arg)) if compares_natively(arg.sql_type()) => {
                (native::min_max::max_udaf(), kernel::lower(arg, slots, eval))
            }
            // int2 and int4 sum to int8 in both worlds, and 2^32 rows of them cannot overflow it.
            ("sum", Some(arg)) if matches!(arg.sql_type(), SqlType::Int2 | SqlType::Int4) => {
                (native::sum::sum_udaf(), kernel::lower(arg, slots, eval))
            }
            _ => return None,
        };
        let arguments = vec![argument];
        Some(DfExpr::AggregateFunction(AggregateExpr::new_udf(
            function,
            arguments,
            false,
            filter,
            vec![],
            None,
        )))
    }
}

/// How a call collects its rows.
pub fn shape_of(call: &AggregateCall) -> Arc<CallShape> {
    Arc::new(CallShape {
        function: call.function.clone(),
        result: call.ty.ty.clone(),
        arguments: call.args.iter().map(|arg| arg.sql_type().clone()).collect(),
        distinct: call.distinct,
        order: call
            .order
            .iter()
            .map(|key| (key.expr.sql_type().clone(), key.descending, key.nulls_first))
            .collect(),
    })
}
