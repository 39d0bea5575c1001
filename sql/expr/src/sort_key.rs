//! Orderings by a language collation.
//!
//! A comparison carries its order in [`BoundFunction::order`]. What is sorted is wrapped in a call that gives its sort
//! key, so that executors go on comparing bytes.

use crate::Ctype;
use crate::registry::Registry;
use crate::tree::{BoundFunction, Comparison, Expr, FuncRef, FunctionDef, Position};
use datum::{ColumnType, TextOrder};
use std::sync::{Arc, LazyLock};

/// It is in no registry, so SQL cannot name it.
pub(crate) static SORT_KEY: LazyLock<FunctionDef> = LazyLock::new(|| {
    let mut registry = Registry::default();
    let def = registry.strict("sort_key(anyelement) anyelement", |args, call| {
        let key = |order: &TextOrder| order.key(call.arg_type(0), &args[0]);
        Ok(call.bound.order.as_ref().map_or_else(|| args[0].clone(), key))
    });
    def.clone()
});

impl Expr {
    /// What to sort by, to have this expression's values in `order`.
    #[must_use]
    pub fn sort_key(self, order: Option<&TextOrder>) -> Self {
        let Some(order) = order else { return self };
        let ty = ColumnType::plain(self.sql_type().clone());
        let func = BoundFunction {
            def: FuncRef(&SORT_KEY),
            arg_types: vec![ty.clone()],
            ctype: Ctype::default(),
            order: Some(order.clone()),
            ty,
            result_shape: None,
            routine: None,
            steps: None,
            search_definitions: Vec::new(),
            variadic_array: false,
            gives_released_result: false,
            columns: Vec::new(),
        };
        Self::Call { func: Arc::new(func), args: vec![self], position: Position(None) }
    }

    /// The reverse of [`sort_key`](Self::sort_key).
    pub fn sorted_value(&self) -> (&Self, Option<&TextOrder>) {
        match self {
            Self::Call { func, args, .. }
                if func.order.is_some() && func.def == FuncRef(&SORT_KEY) =>
            {
                (&args[0], func.order.as_ref())
            }
            other => (other, None),
        }
    }

    /// For a sort key: the expression whose values are equal if the keys are. It is the key itself where the collation
    /// is nondeterministic.
    pub fn grouped_value(&self) -> &Self {
        match self.sorted_value() {
            (value, Some(order)) if order.is_deterministic() => value,
            _ => self,
        }
    }

    /// As [`as_comparison`](Self::as_comparison), but also in a language's order.
    pub fn as_collated_comparison(&self) -> Option<(Comparison, &Self, &Self, Option<&TextOrder>)> {
        let Self::Call { func, args, .. } = self else { return None };
        let [left, right] = args.as_slice() else { return None };
        Some((func.def.comparison()?, left, right, func.order.as_ref()))
    }
}
