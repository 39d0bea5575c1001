//! Choosing an operator or a function where the catalog has operators or implicit casts of its own.
//!
//! The caller converts the arguments that need such a cast, and then resolves the call as usual.

use super::candidate::{Candidate, Choice, choose_with_casts};
use super::overload::{Overload, place};
use super::rivals::{BuiltIns, Rivals};
use super::{CallOptions, Resolver, function};
use crate::error::Result;
use crate::registry;
use crate::tree::{ArgPattern, Expr, FunctionDef};
use datum::SqlType;
use sql_error::{SqlError, sqlstate};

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
        built_ins: &dyn BuiltIns,
        types: &[SqlType],
        casts: &[ImplicitCast],
    ) -> Result<Option<ChosenOperator>> {
        let mut rivals = Rivals::operators(symbol, types, built_ins, casts);
        for def in registry::operators(symbol) {
            if super::hstore::is_candidate(def, types) {
                rivals.add_built_in(
                    def,
                    def.args.clone(),
                    def.extension_of_operator() == Some("pg_trgm"),
                );
            }
        }
        for (at, args) in overloads.into_iter().enumerate() {
            rivals.add_routine(at, at, false, args);
        }
        match rivals.choose()? {
            Choice::One(own) => {
                Ok(Some(ChosenOperator { overload: own.def.routine, parameters: own.args }))
            }
            Choice::None => Ok(None),
            Choice::Ambiguous => {
                let mut words: Vec<String> = types.iter().map(SqlType::name).collect();
                words.insert(types.len().saturating_sub(1), symbol.to_owned());
                Err(SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, format!("operator is not unique: {}", words.join(" ")))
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

impl FunctionDef {
    /// The extension that has this operator, if it takes only types that need none.
    pub fn extension_of_operator(&self) -> Option<&'static str> {
        let takes = |ty: SqlType| {
            self.args
                .iter()
                .filter(|arg| matches!(arg, ArgPattern::Exact(own) if *own == ty))
                .count()
        };
        if (self.name.contains('%') || self.name.contains("<->")) && takes(SqlType::Text) == 2 {
            return Some("pg_trgm");
        }
        let is_of_integers =
            takes(SqlType::array_of(SqlType::Int4)) > 0 && takes(SqlType::QueryInt) == 0;
        is_of_integers.then_some("intarray")
    }
}
