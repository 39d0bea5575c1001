//! Choosing among the routines of the catalog, and between them and the built-in functions of the same name.

use super::candidate::{Candidate, Choice, choose};
use super::function::{self, not_unique};
use super::operator::undetermined;
use super::{CallOptions, Resolver, polymorphic};
use crate::error::Result;
use crate::registry::ArgPattern;
use crate::tree::Expr;
use datum::SqlType;

/// The parameters of a routine that a call can fill.
pub struct Overload<'a> {
    pub parameters: Vec<OverloadParameter<'a>>,
    /// The last parameter is an array that collects the remaining arguments.
    pub is_variadic: bool,
    /// The position of its schema in the search path, from one. Built-in functions come first.
    pub rank: usize,
}

pub struct OverloadParameter<'a> {
    pub name: Option<&'a str>,
    pub ty: ArgPattern,
    pub has_default: bool,
}

/// How a call's arguments fill the parameters of an overload.
#[derive(Clone)]
pub struct Placement {
    pub overload: usize,
    /// The parameter of each argument.
    pub parameters: Vec<usize>,
    /// The arguments of the last parameter are the elements of its array.
    pub collects: bool,
    rank: usize,
}

impl Resolver<'_> {
    /// The overload that a call means; `None` if none fits, or a built-in function fits better.
    ///
    /// # Errors
    /// 42725.
    pub fn choose_overload(
        name: &str,
        overloads: &[Overload<'_>],
        with_built_ins: bool,
        args: &[Expr],
        options: &CallOptions,
    ) -> Result<Option<Placement>> {
        let placed = overloads.iter().enumerate();
        let mut all: Vec<Candidate<Option<Placement>>> =
            placed.filter_map(|(at, overload)| place(at, overload, args.len(), options)).collect();
        if with_built_ins && options.names.is_empty() {
            let built_ins = function::candidates(name, args.to_vec(), options).1.into_iter();
            // Any routine that fits hides the late ones, in a call that an older program can have made.
            let is_late_call = args.iter().any(|arg| arg.sql_type().is_late());
            all.extend(built_ins.filter(|own| is_late_call || !own.def.is_late).map(|mut own| {
                own.args.truncate(args.len());
                Candidate { def: None, args: own.args, is_variadic: own.is_variadic }
            }));
        }
        // Of those with the same arguments, the earlier schema wins, and then the fixed signature.
        let precedence = |own: &Candidate<Option<Placement>>| {
            own.def.as_ref().map_or((0, false), |placed| (placed.rank, placed.collects))
        };
        let is_hidden = |own: &Candidate<Option<Placement>>| {
            all.iter().any(|other| other.args == own.args && precedence(other) < precedence(own))
        };
        let visible: Vec<_> = all.iter().filter(|own| !is_hidden(own)).cloned().collect();
        let types: Vec<SqlType> = args.iter().map(|arg| arg.sql_type().clone()).collect();
        let is_unique =
            |args: &[ArgPattern]| visible.iter().filter(|own| own.args == args).count() == 1;
        match choose(visible.clone(), &types, false) {
            Choice::None | Choice::One(Candidate { def: None, .. }) => Ok(None),
            Choice::One(chosen) if is_unique(&chosen.args) => Ok(chosen.def),
            Choice::One(_) | Choice::Ambiguous => Err(not_unique(name, args, options)),
        }
    }

    /// What `wanted` stands for in a call whose arguments, declared as `declared`, have the types `actual`.
    ///
    /// # Errors
    /// 42804 if they do not determine it.
    pub fn concrete_type(
        wanted: &ArgPattern,
        declared: &[ArgPattern],
        actual: &[SqlType],
    ) -> Result<SqlType> {
        let mut binding = polymorphic::bind(declared, actual).ok_or_else(undetermined)?;
        binding.compatible.get_or_insert(SqlType::Text);
        binding.concrete(wanted, &SqlType::Unknown).ok_or_else(undetermined)
    }
}

impl ArgPattern {
    /// The type of each argument that a VARIADIC parameter of this type collects.
    #[must_use]
    pub fn collected(&self) -> Self {
        match self {
            Self::Exact(ty) => Self::Exact(ty.element_type().unwrap_or_else(|| ty.clone())),
            Self::AnyArray => Self::AnyElement,
            Self::AnyCompatibleArray => Self::AnyCompatible,
            other => other.clone(),
        }
    }
}

pub(super) fn place(
    at: usize,
    overload: &Overload<'_>,
    count: usize,
    options: &CallOptions,
) -> Option<Candidate<Option<Placement>>> {
    let declared = &overload.parameters;
    let collects = overload.is_variadic && !options.variadic && count >= declared.len();
    let (mut parameters, mut args) = (Vec::new(), Vec::new());
    for position in 0..count {
        let parameter = match options.names.get(position).and_then(Option::as_deref) {
            Some(_) if collects => return None,
            Some(name) => declared
                .iter()
                .position(|own| own.name == Some(name))
                .filter(|parameter| !parameters.contains(parameter))?,
            None if collects => position.min(declared.len() - 1),
            None => position,
        };
        let ty = &declared.get(parameter)?.ty;
        let is_collected = collects && parameter + 1 == declared.len();
        args.push(if is_collected { ty.collected() } else { ty.clone() });
        parameters.push(parameter);
    }
    let is_filled = |at: usize| declared[at].has_default || parameters.contains(&at);
    if !(0..declared.len()).all(is_filled) {
        return None;
    }
    let placement = Placement { overload: at, parameters, collects, rank: overload.rank };
    Some(Candidate { def: Some(placement), args, is_variadic: false })
}
