//! Choosing among the routines of the catalog, and between them and the built-in functions of the same name.

use super::candidate::{Candidate, Choice};
use super::function::{self, not_unique};
use super::operator::undetermined;
use super::rivals::{BuiltIns, Rivals};
use super::{CallOptions, Resolver, polymorphic};
use crate::error::Result;
use crate::tree::{ArgPattern, Expr};
use datum::SqlType;

/// The parameters of a routine that a call can fill.
pub struct Overload<'a> {
    pub parameters: Vec<OverloadParameter<'a>>,
    /// The last parameter is an array that collects the remaining arguments.
    pub is_variadic: bool,
    /// How many of the overloads are in earlier schemas of the search path.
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
}

impl Resolver<'_> {
    /// The overload that a call means; `None` if none fits, or a built-in function fits better.
    ///
    /// # Errors
    /// 42725.
    pub fn choose_overload(
        name: &str,
        overloads: &[Overload<'_>],
        built_ins: Option<&dyn BuiltIns>,
        args: &[Expr],
        options: &CallOptions,
    ) -> Result<Option<Placement>> {
        let types: Vec<SqlType> = args.iter().map(|arg| arg.sql_type().clone()).collect();
        let mut rivals = Rivals::functions(name, &types, built_ins);
        let placed = |at: usize| place(at, &overloads[at], args.len(), options);
        for Candidate { def, args, .. } in (0..overloads.len()).filter_map(placed) {
            rivals.add_routine(def.overload, overloads[def.overload].rank, def.collects, args);
        }
        for own in
            built_ins.iter().flat_map(|_| function::candidates(name, args.to_vec(), options).1)
        {
            let parameter = |at: usize| {
                let name = options.names.get(at).and_then(Option::as_deref);
                let named = own.def.arg_names.iter().position(|own| Some(*own) == name);
                own.args.get(named.unwrap_or(at)).cloned()
            };
            let in_call_order = (0..args.len()).filter_map(parameter).collect();
            rivals.add_built_in(own.def, in_call_order, !options.names.is_empty());
        }
        match rivals.choose().map_err(|error| error.at(options.position))? {
            Choice::None => Ok(None),
            Choice::One(own) => Ok(own.def.routine.and_then(placed).map(|own| own.def)),
            Choice::Ambiguous => Err(not_unique(name, args, options)),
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
) -> Option<Candidate<Placement>> {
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
    let placement = Placement { overload: at, parameters, collects };
    Some(Candidate { def: placement, args, is_variadic: false })
}
