//! CREATE AGGREGATE. Its functions, user-defined or built in, must take the declared types without a conversion.

use super::routine::routines_named;
use super::signature::{
    check_determined, invalid, is_array, routine_parameters, routine_type, routine_type_name,
    signature_text,
};
use crate::query::scalar::routine_call::{pattern, routine_hides_built_in};
use crate::state::Binder;
use catalog::routine::{
    Aggregate, FunctionRef, Language, PseudoType, RoutineDescriptor, RoutineKind, RoutineType,
};
use datum::SqlType;
use expr::{ArgPattern, Resolver};
use plan::RoutineChange;
use sql_error::{SqlError, sqlstate};
use syntax::ast::{
    AttributeValue, CreateAggregateStmt, ObjectName, ParameterClause, TypeName, TypeRef,
};
use syntax::schema::Volatility;
use syntax::{Result, parallel_named, parse_type_name};

const USED_ATTRIBUTES: [&str; 8] = [
    "basetype",
    "combinefunc",
    "finalfunc",
    "finalfunc_extra",
    "initcond",
    "parallel",
    "sfunc",
    "stype",
];

/// A function that may serve an aggregate.
struct Step {
    function: FunctionRef,
    parameters: Vec<ArgPattern>,
    returns: ArgPattern,
    returns_set: bool,
    is_strict: bool,
}

pub(super) fn create_aggregate(
    binder: &mut Binder<'_>,
    stmt: &CreateAggregateStmt,
) -> Result<RoutineChange> {
    for (name, _) in &stmt.attributes {
        if !USED_ATTRIBUTES.contains(&name.name.trim_end_matches('1')) {
            binder.found.ignore(
                format_args!("aggregate attribute \"{}\"", name.name),
                "aggregates are computed by SFUNC and FINALFUNC alone",
            );
        }
    }
    let schema = binder.creation_schema(&stmt.name)?;
    let mut routine =
        Box::new(RoutineDescriptor::new(schema, stmt.name.name(), Language::Internal));
    routine.volatility = Volatility::Immutable;
    let attributes = Attributes { stmt };
    let state = attributes.required("stype")?;
    routine.parameters = routine_parameters(binder, &attributes.parameter_clauses()?, false)?;
    if let Some(word) = attributes.text("parallel") {
        routine.parallel = parallel_named(word)?;
    }
    let state = routine_type(binder, &TypeRef::Named(state))?;
    check_determined(&state, &routine, "transition")?;
    let initial = attributes.text("initcond").map(str::to_owned);
    if let (Some(text), Some(ty)) = (&initial, state.concrete()) {
        expr::cast::parse_input(ty, text, binder.resolver.ctx)?;
    }
    let inputs = routine.inputs().map(|own| own.ty.clone());
    let args = Vec::from_iter(std::iter::once(state.clone()).chain(inputs));
    let transition = state_step(binder, "transition", &attributes.required("sfunc")?.name, &args)?;
    let starts_with_input =
        args.get(1).is_some_and(|first| is_same_value(&pattern(first), &pattern(&state)));
    if transition.is_strict && initial.is_none() && !starts_with_input {
        return Err(invalid(
            "must not omit initial value when transition function is strict and transition type is not compatible with input type",
        ));
    }
    let combine = attributes
        .named("combinefunc")?
        .map(|own| state_step(binder, "combine", &own.name, &[state.clone(), state.clone()]));
    let final_extra = attributes
        .text("finalfunc_extra")
        .is_some_and(|text| !matches!(text, "false" | "off" | "0"));
    let finish = attributes
        .named("finalfunc")?
        .map(|own| final_step(binder, &own.name, &args, final_extra))
        .transpose()?;
    routine.returns = finish.as_ref().map_or_else(|| state.clone(), |own| declared(&own.returns));
    routine.kind = RoutineKind::Aggregate(Box::new(Aggregate {
        transition: transition.function,
        state_type: state,
        final_function: finish.map(|own| own.function),
        final_extra,
        combine: combine.transpose()?.map(|own| own.function),
        initial,
    }));
    Ok(RoutineChange::Create { routine, options: Vec::new(), or_replace: stmt.or_replace })
}

/// A function that returns the state, which is the first of `args`.
fn state_step(
    binder: &Binder<'_>,
    role: &str,
    name: &ObjectName,
    args: &[RoutineType],
) -> Result<Step> {
    let step = find_step(binder, name, args)?;
    if step.returns == pattern(&args[0]) {
        return Ok(step);
    }
    let state = routine_type_name(binder, &args[0]);
    Err(SqlError::new(
        sqlstate::DATATYPE_MISMATCH,
        format!("return type of {role} function {name} is not {state}"),
    ))
}

fn final_step(
    binder: &Binder<'_>,
    name: &ObjectName,
    args: &[RoutineType],
    takes_all: bool,
) -> Result<Step> {
    let step = find_step(binder, name, if takes_all { args } else { &args[..1] })?;
    if takes_all && step.is_strict {
        return Err(invalid("final function with extra arguments must not be declared STRICT"));
    }
    Ok(step)
}

/// The function that fits `args` best, with the type that it returns for them.
fn find_step(binder: &Binder<'_>, name: &ObjectName, args: &[RoutineType]) -> Result<Step> {
    let patterns = Vec::from_iter(args.iter().map(pattern));
    let fitting = step_candidates(binder, name)?
        .into_iter()
        .filter_map(|own| Some(Step { returns: own.result_for(&patterns)?, ..own }));
    let best = fitting
        .min_by_key(|own| own.parameters.iter().zip(&patterns).filter(|(a, b)| a != b).count());
    let signature = signature_text(binder, name, args);
    match best {
        None => Err(SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("function {signature} does not exist"),
        )),
        Some(step) if step.returns_set => Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("function {signature} returns a set"),
        )),
        Some(step) => Ok(step),
    }
}

fn step_candidates(binder: &Binder<'_>, name: &ObjectName) -> Result<Vec<Step>> {
    let may_be_built_in = name.schema().is_none_or(|schema| schema == "pg_catalog");
    let (routines, mut visible) = (routines_named(binder, name)?, Vec::new());
    for own in expr::registry::functions(name.name()) {
        let oids = Vec::from_iter(own.args.iter().map(ArgPattern::oid));
        let is_hidden = match routines.iter().find(|routine| routine.input_oids() == oids) {
            // Here the built-ins of format 8 have always come first.
            Some(routine) => {
                routine_hides_built_in(binder, name, routine, own, own.since > datum::Since(8))?
            }
            None => !may_be_built_in,
        };
        if !is_hidden && !own.is_aggregate() && !own.is_window() {
            visible.push(own);
        }
    }
    let built_in = visible.into_iter().map(|own| Step {
        function: FunctionRef::BuiltIn(own.name.to_owned()),
        parameters: own.args.clone(),
        returns: own.returns.clone(),
        returns_set: own.returns_set(),
        is_strict: own.strict,
    });
    let defined =
        routines.into_iter().filter(|own| own.kind == RoutineKind::Function).map(|own| Step {
            function: FunctionRef::Routine(own.oid),
            parameters: own.inputs().map(|input| pattern(&input.ty)).collect(),
            returns: pattern(&own.returns),
            returns_set: own.returns_set,
            is_strict: own.strict,
        });
    Ok(built_in.chain(defined).collect())
}

impl Step {
    /// `None` if it does not take `args`, which may be polymorphic themselves.
    fn result_for(&self, args: &[ArgPattern]) -> Option<ArgPattern> {
        let pairs = || self.parameters.iter().zip(args);
        let takes = |(parameter, arg): (&ArgPattern, &ArgPattern)| match parameter {
            ArgPattern::Exact(_) => is_same_value(arg, parameter),
            _ => !is_array(parameter) || is_array(arg),
        };
        if self.parameters.len() != args.len() || !pairs().all(takes) {
            return None;
        }
        let Some((parameter, arg)) =
            pairs().find(|(own, arg)| own.is_polymorphic() && arg.is_polymorphic())
        else {
            let actual = Vec::from_iter(args.iter().map(|arg| match arg {
                ArgPattern::Exact(ty) => ty.clone(),
                _ => SqlType::Unknown,
            }));
            return Resolver::concrete_type(&self.returns, &self.parameters, &actual)
                .ok()
                .map(ArgPattern::Exact);
        };
        Some(match (is_array(parameter), is_array(&self.returns), arg) {
            _ if !self.returns.is_polymorphic() => self.returns.clone(),
            (true, false, _) => arg.collected(),
            (false, true, ArgPattern::AnyCompatible) => ArgPattern::AnyCompatibleArray,
            (false, true, _) => ArgPattern::AnyArray,
            _ => arg.clone(),
        })
    }
}

/// Reads the `name = value` list of CREATE AGGREGATE.
struct Attributes<'s> {
    stmt: &'s CreateAggregateStmt,
}

impl Attributes<'_> {
    /// SFUNC1, STYPE1 and INITCOND1 are old spellings.
    fn attribute(&self, name: &str) -> Option<&AttributeValue> {
        let found =
            self.stmt.attributes.iter().rfind(|(own, _)| own.name.trim_end_matches('1') == name);
        found.map(|(_, value)| value)
    }

    fn text(&self, attribute: &str) -> Option<&str> {
        Some(match self.attribute(attribute)? {
            AttributeValue::None => "",
            AttributeValue::Name(own) => own.name.name(),
            AttributeValue::Text(text) => text,
        })
    }

    /// An attribute that names a type or a function.
    fn named(&self, attribute: &str) -> Result<Option<TypeName>> {
        let name = match self.attribute(attribute) {
            None => return Ok(None),
            Some(AttributeValue::None) => None,
            Some(AttributeValue::Name(name)) => Some(name.clone()),
            Some(AttributeValue::Text(text)) => parse_type_name(text),
        };
        name.map(Some)
            .ok_or_else(|| SqlError::syntax(format!("argument of {attribute} must be a name")))
    }

    fn required(&self, attribute: &str) -> Result<TypeName> {
        self.named(attribute)?
            .ok_or_else(|| invalid(format!("aggregate {attribute} must be specified")))
    }

    fn parameter_clauses(&self) -> Result<Vec<ParameterClause>> {
        match (&self.stmt.parameters, self.text("basetype")) {
            (Some(parameters), None) => Ok(parameters.clone()),
            (Some(_), Some(_)) => {
                Err(invalid("basetype is redundant with aggregate input type specification"))
            }
            (None, None) => Err(invalid("aggregate input type must be specified")),
            (None, Some(name)) if name.eq_ignore_ascii_case("any") => Ok(Vec::new()),
            (None, Some(_)) => {
                let ty = TypeRef::Named(self.required("basetype")?);
                Ok(vec![ParameterClause { name: None, mode: None, ty, default: None }])
            }
        }
    }
}

/// Whether a value of `from` is one of `to` without a conversion.
fn is_same_value(from: &ArgPattern, to: &ArgPattern) -> bool {
    let is_text =
        |ty: &ArgPattern| matches!(ty, ArgPattern::Exact(SqlType::Text | SqlType::Varchar));
    from == to || (is_text(from) && is_text(to))
}

fn declared(ty: &ArgPattern) -> RoutineType {
    match ty {
        ArgPattern::Exact(ty) => RoutineType::Concrete(ty.clone().into()),
        other => RoutineType::Pseudo(
            PseudoType::named(&other.to_string()).unwrap_or(PseudoType::AnyElement),
        ),
    }
}
