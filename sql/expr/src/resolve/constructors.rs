//! The constructors of range and multirange types that the catalog defines. Such a function has the name of its type.

use super::Resolver;
use crate::cast::CoercionContext;
use crate::error::Result;
use crate::registry;
use crate::tree::{BoundFunction, Expr, FuncRef, Position};
use datum::{ColumnType, RangeType, SqlType};
use std::sync::Arc;

impl Resolver<'_> {
    /// `None` unless `ty` has a constructor that takes these arguments. `is_variadic`: the call says VARIADIC.
    ///
    /// # Errors
    /// Those of a literal that is no value of its parameter's type.
    pub fn construct_range(
        &self,
        ty: &SqlType,
        args: &[Expr],
        is_variadic: bool,
        position: Option<u32>,
    ) -> Result<Option<Expr>> {
        let Some((model, parameters)) = constructor(ty, args.len(), is_variadic) else {
            return Ok(None);
        };
        let fits = |(arg, to): (&Expr, &SqlType)| {
            self.can_coerce(arg.sql_type(), to, CoercionContext::Implicit)
        };
        if parameters.len() != args.len() || !args.iter().zip(&parameters).all(fits) {
            return Ok(None);
        }
        let args =
            args.iter().zip(&parameters).map(|(arg, to)| self.coerce_argument(arg.clone(), to));
        let args = args.collect::<Result<_>>()?;
        let func = Arc::new(BoundFunction {
            def: model,
            arg_types: parameters.into_iter().map(ColumnType::plain).collect(),
            ctype: crate::Ctype::default(),
            order: None,
            ty: ty.clone().into(),
            result_shape: None,
            variadic_array: is_variadic,
            gives_released_result: false,
            columns: Vec::new(),
            routine: None,
            steps: None,
            search_definitions: Vec::new(),
        });
        Ok(Some(Expr::Call { func, args, position: Position(position) }))
    }
}

/// A built-in constructor whose kernel serves any type, and the parameters that it has for `ty`.
fn constructor(ty: &SqlType, count: usize, is_variadic: bool) -> Option<(FuncRef, Vec<SqlType>)> {
    let (name, parameters) = match ty {
        SqlType::Range(range @ RangeType::Defined(_)) if !is_variadic => {
            let flags = (count == 3).then_some(SqlType::Text);
            (
                "numrange",
                Vec::from_iter([range.element(), range.element()].into_iter().chain(flags)),
            )
        }
        SqlType::Multirange(range @ RangeType::Defined(_)) => {
            let part = SqlType::Range(range.clone());
            (
                "nummultirange",
                if is_variadic { vec![SqlType::array_of(part)] } else { vec![part; count] },
            )
        }
        _ => return None,
    };
    let mut overloads = registry::functions(name).iter();
    let model = overloads.find(|def| def.variadic || (def.args.len() == count && !is_variadic))?;
    Some((FuncRef(model), parameters))
}
