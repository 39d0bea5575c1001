//! Choosing an operator or a function where the catalog has operators or implicit casts of its own.
//!
//! The caller converts the arguments that need such a cast, and then resolves the call as usual.

use super::candidate::{Candidate, Choice, choose_with_casts};
use super::overload::{Overload, place};
use super::{CallOptions, Resolver, function};
use crate::error::{ExprError, Result};
use crate::registry::{self, ArgPattern, FunctionDef};
use crate::tree::Expr;
use datum::SqlType;

/// The OIDs of the source and the target type of an implicit cast.
pub type ImplicitCast = (u32, u32);

pub struct ChosenOperator {
    /// The position among the catalog's operators; `None` for a built-in one.
    pub overload: Option<usize>,
    pub parameters: Vec<ArgPattern>,
}

impl Resolver<'_> {
    /// `overloads` has the operands of each of the catalog's operators. `None` if no operator fits.
    ///
    /// # Errors
    /// 42725.
    pub fn choose_operator(
        symbol: &str,
        overloads: Vec<Vec<ArgPattern>>,
        with_built_ins: bool,
        types: &[SqlType],
        casts: &[ImplicitCast],
    ) -> Result<Option<ChosenOperator>> {
        // The registry has the operators of every extension, but the catalog's come first for the ordinary types.
        let has_late_type = types.iter().any(SqlType::is_late);
        let is_rival = |def: &&FunctionDef| {
            with_built_ins
                && crate::functions::hstore::is_candidate(def, types)
                && (has_late_type || !(def.is_late || is_of_trigrams(def)))
        };
        let built_ins = registry::operators(symbol).iter().filter(is_rival);
        let mut all: Vec<Candidate<Option<usize>>> = built_ins
            .map(|def| Candidate { def: None, is_variadic: false, args: def.args.clone() })
            .collect();
        for (at, args) in overloads.into_iter().enumerate() {
            if all.iter().all(|earlier| earlier.args != args) {
                all.push(Candidate { def: Some(at), is_variadic: false, args });
            }
        }
        match choose_with_casts(all, types, true, casts) {
            Choice::One(own) => {
                Ok(Some(ChosenOperator { overload: own.def, parameters: own.args }))
            }
            Choice::None => Ok(None),
            Choice::Ambiguous => {
                let mut words: Vec<String> = types.iter().map(SqlType::name).collect();
                words.insert(types.len().saturating_sub(1), symbol.to_owned());
                Err(ExprError::new("42725", format!("operator is not unique: {}", words.join(" ")))
                    .with_hint("Could not choose a best candidate operator. You might need to add explicit type casts."))
            }
        }
    }

    /// What the function that fits best takes for each argument; `None` unless there is exactly one such function.
    pub fn parameters_with_casts(
        name: &str,
        overloads: &[Overload<'_>],
        with_built_ins: bool,
        args: &[Expr],
        options: &CallOptions,
        casts: &[ImplicitCast],
    ) -> Option<Vec<ArgPattern>> {
        let mut signatures: Vec<Vec<ArgPattern>> = Vec::new();
        if with_built_ins && options.names.is_empty() {
            let built_ins = function::candidates(name, args.to_vec(), options).1.into_iter();
            signatures
                .extend(built_ins.map(|own| Vec::from_iter(own.args.into_iter().take(args.len()))));
        }
        let placed =
            overloads.iter().filter_map(|overload| place(0, overload, args.len(), options));
        signatures.extend(placed.map(|own| own.args));
        let mut all: Vec<Candidate<()>> = Vec::new();
        for args in signatures {
            if all.iter().all(|earlier| earlier.args != args) {
                all.push(Candidate { def: (), is_variadic: false, args });
            }
        }
        let types: Vec<SqlType> = args.iter().map(|arg| arg.sql_type().clone()).collect();
        match choose_with_casts(all, &types, false, casts) {
            Choice::One(own) => Some(own.args),
            Choice::None | Choice::Ambiguous => None,
        }
    }
}

fn is_of_trigrams(def: &FunctionDef) -> bool {
    (def.name.contains('%') || def.name.contains("<->"))
        && def.args.iter().all(|arg| *arg == ArgPattern::Exact(SqlType::Text))
}
