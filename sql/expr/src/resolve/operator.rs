//! Operators by symbol and operand types.

use super::candidate::{Candidate, Choice, choose_built_in, is_exact};
use super::{Resolver, aclitem, polymorphic};
use crate::error::Result;
use crate::registry;
use crate::tree::{BoundFunction, Expr, FuncRef, Position};
use datum::{ColumnType, SqlType};
use sql_error::{SqlError, absent};
use std::sync::Arc;

impl Resolver<'_> {
    /// `left symbol right`, or `symbol right`. `position` is the operator's own.
    ///
    /// # Errors
    /// 42883 `operator does not exist: text = integer`, 42725 `operator is not unique: ..`, invalid literals.
    pub fn resolve_operator(
        &self,
        symbol: &str,
        left: Option<Expr>,
        right: Expr,
        position: impl Into<Position>,
    ) -> Result<Expr> {
        let position = position.into();
        let args: Vec<Expr> = left.into_iter().chain([right]).collect();
        let mut types: Vec<SqlType> = args.iter().map(|arg| arg.sql_type().clone()).collect();
        if aclitem::seeks_made_item(symbol, &args) {
            types[1] = SqlType::Aclitem;
        }
        let func = self.bind_operator(symbol, &types, position.0)?;
        let args = args
            .into_iter()
            .zip(&func.arg_types)
            .map(|(arg, to)| self.coerce_argument(arg, &to.ty))
            .collect::<Result<Vec<_>>>()?;
        Ok(Expr::Call { func, args, position })
    }

    /// The overload alone, for constructs that are not calls (IN, ANY, IS DISTINCT FROM): its `arg_types` say what
    /// the operands must be brought to.
    pub fn bind_operator(
        &self,
        symbol: &str,
        types: &[SqlType],
        position: Option<u32>,
    ) -> Result<Arc<BoundFunction>> {
        let all = registry::operators(symbol);
        self.ctx.charge(all.len() * crate::work::STEP)?;
        // An exact match wins in any case, and spares copying the other signatures.
        let exact = all.iter().find(|def| is_exact(&def.args, types));
        let candidates: Vec<Candidate> = exact
            .map_or(all, std::slice::from_ref)
            .iter()
            .filter(|def| def.args.len() == types.len())
            .filter(|def| super::hstore::is_candidate(def, types))
            // A late operator must not make `$1 ?| $2` ambiguous.
            .filter(|def| !def.since.is_late() || types.iter().any(|ty| *ty != SqlType::Unknown))
            .map(|def| Candidate { def, is_variadic: def.variadic, args: def.args.clone() })
            .collect();
        let describe = || match types {
            [left, right] => format!("{} {symbol} {}", left.name(), right.name()),
            [right] => format!("{symbol} {}", right.name()),
            _ => symbol.to_owned(),
        };
        let candidate = match choose_built_in(candidates, types, true) {
            Choice::One(candidate) => candidate,
            Choice::None => {
                if let Some(types) = aclitem::in_place_of_text(types) {
                    return self.bind_operator(symbol, &types, position);
                }
                let signature = super::function::signature(symbol, types.iter());
                if let Some(error) = absent::refusal(absent::Kind::Operator, &signature) {
                    return Err(error.at(position));
                }
                return Err(SqlError::new(
                    "42883",
                    format!("operator does not exist: {}", describe()),
                )
                .with_hint(
                    "No operator matches the given name and argument types. \
                     You might need to add explicit type casts.",
                )
                .at(position));
            }
            Choice::Ambiguous => {
                return Err(SqlError::new(
                    "42725",
                    format!("operator is not unique: {}", describe()),
                )
                .with_hint(
                    "Could not choose a best candidate operator. \
                     You might need to add explicit type casts.",
                )
                .at(position));
            }
        };
        let binding = polymorphic::bind(&candidate.args, types).unwrap_or_default();
        let concrete = |arg, actual: &SqlType| {
            binding.concrete(arg, actual).ok_or_else(|| undetermined().at(position))
        };
        let arg_types = candidate
            .args
            .iter()
            .zip(types)
            .map(|(arg, actual)| concrete(arg, actual).map(ColumnType::plain))
            .collect::<Result<Vec<_>>>()?;
        let ty = concrete(&candidate.def.returns, &SqlType::Unknown)?;
        Ok(Arc::new(BoundFunction {
            routine: None,
            steps: None,
            search_definitions: Vec::new(),
            def: FuncRef(candidate.def),
            arg_types,
            ctype: crate::Ctype::default(),
            order: None,
            ty: ColumnType::plain(ty),
            result_shape: None,
            variadic_array: false,
            gives_released_result: self.released.covers(candidate.def),
            columns: Vec::new(),
        }))
    }
}

pub(super) fn undetermined() -> SqlError {
    SqlError::datatype_mismatch(
        "could not determine polymorphic type because input has type unknown",
    )
}
