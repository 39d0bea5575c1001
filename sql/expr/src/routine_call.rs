//! Calls of the functions, procedures and aggregates that users define.
//!
//! Such a call is a [`BoundFunction`] like any other. Its definition is a stand-in that has the routine's kind,
//! volatility and strictness, and its kernel asks the session to run the routine.

use crate::accumulator::Accumulator;
use crate::bound_routine::{BoundRoutine, RoutineForm};
use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use crate::tree::{
    AggregateDef, AggregateSteps, ArgPattern, BoundFunction, Expr, FuncRef, FunctionDef,
    FunctionKind, Invocation, Volatility,
};
use datum::{ColumnType, Datum, RecordShape, SqlType};
use sql_error::SqlError;
use std::sync::{Arc, LazyLock};

impl BoundRoutine {
    pub fn into_function(
        self,
        arg_types: Vec<ColumnType>,
        volatility: Volatility,
        is_strict: bool,
    ) -> BoundFunction {
        self.with_stand_in(arg_types, volatility, is_strict, None)
    }

    pub fn into_aggregate(
        mut self,
        arg_types: Vec<ColumnType>,
        volatility: Volatility,
        is_strict: bool,
        steps: AggregateSteps,
    ) -> BoundFunction {
        self.form = RoutineForm::Scalar;
        self.with_stand_in(arg_types, volatility, is_strict, Some(Arc::new(steps)))
    }

    fn with_stand_in(
        self,
        arg_types: Vec<ColumnType>,
        volatility: Volatility,
        is_strict: bool,
        steps: Option<Arc<AggregateSteps>>,
    ) -> BoundFunction {
        let stands_in = |def: &&FunctionDef| {
            (def.volatility, def.strict) == (volatility, is_strict)
                && def.returns_set() == (self.form == RoutineForm::Set)
                && def.is_aggregate() == steps.is_some()
        };
        let def = STAND_INS.iter().find(stands_in).expect("every combination has a stand-in");
        let shape = RecordShape {
            names: Some(self.columns.iter().map(|(name, _)| name.clone()).collect()),
            types: self.columns.iter().map(|(_, ty)| ty.ty.clone()).collect(),
        };
        BoundFunction {
            def: FuncRef(def),
            arg_types,
            ctype: crate::Ctype::default(),
            order: None,
            ty: self.result.clone(),
            result_shape: (!self.columns.is_empty()).then(|| Arc::new(shape)),
            variadic_array: false,
            gives_released_result: false,
            columns: match self.result.ty {
                SqlType::Record => self.columns.clone(),
                _ => vec![(self.name.clone(), self.result.clone())],
            },
            routine: Some(Arc::new(self)),
            steps,
            search_definitions: Vec::new(),
        }
    }
}

impl BoundFunction {
    pub fn name(&self) -> &str {
        self.routine.as_ref().map_or(self.def.name, |routine| &routine.name)
    }

    /// Gives a function that returns `record` the fields of a column definition list.
    pub fn set_columns(&mut self, columns: Vec<(Arc<str>, ColumnType)>) {
        if let Some(routine) = &mut self.routine {
            Arc::make_mut(routine).columns.clone_from(&columns);
        }
        self.columns = columns;
    }
}

impl Expr {
    /// Whether it calls a function that a user has defined.
    pub fn calls_routine(&self) -> bool {
        self.any(&mut |expr| matches!(expr, Self::Call { func, .. } | Self::AnyAll { op: func, .. } if func.routine.is_some()))
    }
}

static STAND_INS: LazyLock<Vec<FunctionDef>> = LazyLock::new(|| {
    let kinds = [
        FunctionKind::Scalar(|args, call| {
            Ok(call.ctx.facts.call_routine(routine(call)?, args)?.pop().unwrap_or_default())
        }),
        FunctionKind::Set {
            kernel: |args, call| {
                let routine = routine(call)?;
                Ok(routine.rows(call.ctx.facts.call_routine(routine, args)?))
            },
            columns: Vec::new(),
        },
        FunctionKind::Aggregate(AggregateDef {
            new: accumulator,
            ordered_set_direct: None,
            order_insensitive: false,
        }),
    ];
    let mut all = Vec::new();
    for kind in kinds {
        for volatility in [Volatility::Immutable, Volatility::Stable, Volatility::Volatile] {
            all.extend([false, true].map(|strict| FunctionDef {
                name: "routine",
                is_operator: false,
                args: Vec::new(),
                variadic: false,
                arg_names: Vec::new(),
                defaults: Vec::new(),
                returns: ArgPattern::Any,
                strict,
                volatility,
                marking: None,
                reads_session: true,
                kind: kind.clone(),
                integer_op: None,
                plain_comparison: None,
                since: datum::Since::ALWAYS,
                oid: 0,
            }));
        }
    }
    all
});

fn routine<'a>(call: &Invocation<'a>) -> Result<&'a Arc<BoundRoutine>> {
    call.bound.routine.as_ref().ok_or_else(|| SqlError::internal("a stand-in has no routine"))
}

fn accumulator(function: &BoundFunction) -> Box<dyn Accumulator> {
    let Some(steps) = &function.steps else {
        unreachable!("only an aggregate gets this stand-in");
    };
    let awaits_first = steps.is_strict && steps.initial.is_null();
    Box::new(Stepwise { state: steps.initial.clone(), awaits_first, steps: steps.clone() })
}

struct Stepwise {
    steps: Arc<AggregateSteps>,
    state: Datum,
    awaits_first: bool,
}

impl Accumulator for Stepwise {
    fn update(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> Result<()> {
        if self.steps.is_strict && args.iter().any(Datum::is_null) {
            return Ok(());
        }
        if std::mem::take(&mut self.awaits_first) {
            self.state = args.first().cloned().unwrap_or_default();
            return Ok(());
        }
        let mut row = vec![std::mem::take(&mut self.state)];
        row.extend_from_slice(args);
        self.state = self.steps.transition.eval(&row, ctx)?;
        Ok(())
    }

    fn into_state(self: Box<Self>) -> Vec<Datum> {
        vec![self.state]
    }

    fn merge(&mut self, _state: Vec<Datum>) -> Result<()> {
        Err(SqlError::not_supported("combining partial states of a user-defined aggregate"))
    }

    fn finish(&self, ctx: &EvalContext<'_>) -> EvalResult {
        self.steps.finish.eval(std::slice::from_ref(&self.state), ctx)
    }

    fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.state.size_bytes()
    }
}
