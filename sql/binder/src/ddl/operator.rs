//! CREATE OPERATOR and CREATE CAST, and finding the operator or cast that a statement names.

use super::routine::{all_named, existing_routine, routines_named};
use super::signature::{invalid, routine_type, routine_type_name, signature_text};
use crate::query::scalar::routine_call::{pattern, routine_hides_built_in};
use crate::state::Binder;
use catalog::deparse::Names;
use catalog::extension::Extension;
use catalog::operator::{Cast, Operator};
use catalog::routine::{
    FunctionRef, Language, Parameter, RoutineDescriptor, RoutineKind, RoutineType,
};
use catalog::temporary::is_temporary;
use catalog::{Oid, RoutineBody, SystemSchema};
use datum::{Category, SqlType};
use expr::{ArgPattern, CoercionContext, FunctionKind, Resolver};
use plan::RoutineChange;
use sql_error::{SqlError, sqlstate};
use syntax::ast::{
    AttributeValue, CreateCastStmt, CreateOperatorStmt, ObjectName, RoutineClass, RoutineRef,
    TypeName, TypeRef,
};
use syntax::schema::{CastContext, ParameterMode, Volatility};
use syntax::{Result, parse_type_name};

const ATTRIBUTES: [&str; 10] = [
    "commutator",
    "function",
    "hashes",
    "join",
    "leftarg",
    "merges",
    "negator",
    "procedure",
    "restrict",
    "rightarg",
];

/// The characters of an operator's symbol.
const SYMBOL_CHARACTERS: &str = "+-*/<>=~!@#%^&|`?";

/// The bytes of the target type's name in the name of a cast, which must fit an identifier.
const TARGET_BYTES_MAX: usize = 40;

pub(super) fn create_operator(
    binder: &mut Binder<'_>,
    stmt: &CreateOperatorStmt,
) -> Result<RoutineChange> {
    for (name, _) in
        stmt.attributes.iter().filter(|(own, _)| !ATTRIBUTES.contains(&own.name.as_str()))
    {
        binder
            .found
            .ignore(format_args!("operator attribute \"{}\"", name.name), "it is not recognized");
    }
    let schema = binder.creation_schema(&stmt.name)?;
    let attributes = Attributes { stmt };
    let function = attributes.named("function")?.or(attributes.named("procedure")?);
    let function = function.ok_or_else(|| invalid("operator function must be specified"))?;
    let (left, right) = match (attributes.named("leftarg")?, attributes.named("rightarg")?) {
        (None, None) => return Err(invalid("operator argument types must be specified")),
        (_, None) => return Err(invalid("operator right argument type must be specified")),
        (left, Some(right)) => (left, right),
    };
    let types = left.into_iter().chain([right]).map(|ty| operand_type(binder, ty, "an operator"));
    let types = types.collect::<Result<Vec<RoutineType>>>()?;
    let (function, returns) = implementing_function(binder, &function.name, &types)?;
    let operator = Operator {
        function,
        commutator: attributes.symbol("commutator")?,
        negator: attributes.symbol("negator")?,
        restrict: attributes.estimator("restrict")?,
        join: attributes.estimator("join")?,
        hashes: attributes.flag("hashes"),
        merges: attributes.flag("merges"),
    };
    check_hints(
        &operator,
        stmt.name.name(),
        types.len() == 2,
        returns.oid() == SqlType::Bool.oid(),
    )?;
    let kind = RoutineKind::Operator(Box::new(operator));
    creation(binder, schema, stmt.name.name(), kind, types, returns)
}

pub(super) fn create_cast(binder: &mut Binder<'_>, stmt: &CreateCastStmt) -> Result<RoutineChange> {
    let source = operand_type(binder, stmt.source.clone(), "a cast")?;
    let target = operand_type(binder, stmt.target.clone(), "a cast")?;
    let concrete = |ty: &RoutineType, side: &str| {
        let own = ty.concrete().map(|own| own.ty.clone());
        own.filter(|own| !matches!(own, SqlType::Record | SqlType::Void | SqlType::Unknown))
            .ok_or_else(|| {
                let name = routine_type_name(binder, ty);
                SqlError::new(
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("{side} data type {name} is a pseudo-type"),
                )
            })
    };
    let (from, to) = (concrete(&source, "source")?, concrete(&target, "target")?);
    let function = stmt
        .function
        .as_ref()
        .map(|own| cast_function(binder, own, &source, &target))
        .transpose()?;
    if from.oid() == to.oid() {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "source data type and target data type are the same",
        ));
    }
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    if from.is_array() && to.is_array() {
        return Err(SqlError::unsupported("a cast between two array types"));
    }
    if expr::cast::declared(&from, &to).is_some()
        || catalog.cast_between(database, from.oid(), to.oid()).is_some()
    {
        let (from, to) = (routine_type_name(binder, &source), routine_type_name(binder, &target));
        return Err(SqlError::new(
            sqlstate::DUPLICATE_OBJECT,
            format!("cast from type {from} to type {to} already exists"),
        ));
    }
    // Many places assign by the built-in cast, and would not call the function.
    if function.is_some()
        && stmt.context != CastContext::Explicit
        && binder.resolver.can_coerce(&from, &to, CoercionContext::Assignment)
    {
        return Err(SqlError::unsupported(
            "an automatic cast WITH FUNCTION that replaces a built-in assignment",
        ));
    }
    // The cast of these types to text does not give what their output function prints.
    let is_plain_text =
        matches!(from, SqlType::Text | SqlType::Varchar | SqlType::Name | SqlType::Citext);
    let prints_otherwise = matches!(from, SqlType::Inet | SqlType::Cidr)
        || expr::cast::declared(&from, &SqlType::Text).is_some();
    if function.is_none()
        && !is_plain_text
        && (prints_otherwise || from.category() == Category::String)
    {
        return Err(SqlError::unsupported(format!("a cast WITH INOUT from type {}", from.name())));
    }
    let target_name = target.name(catalog, Names::qualifying(database));
    let mut name =
        format!("cast to {}", &target_name[..target_name.floor_char_boundary(TARGET_BYTES_MAX)]);
    // The target of another cast may have had this name, or have one that begins like it.
    if catalog.casts_of(database).any(|own| own.name == name && own.input_oids() == [from.oid()]) {
        name = format!("{name} {}", to.oid());
    }
    let kind = RoutineKind::Cast(Cast { function, context: stmt.context });
    creation(binder, SystemSchema::PgCatalog.oid(), &name, kind, vec![source], target)
}

/// # Errors
/// 42883 for a missing operator, 42704 for a missing cast, 0A000 for a built-in one.
pub(super) fn find_operator_or_cast<'a>(
    binder: &Binder<'a>,
    wanted: &RoutineRef,
) -> Result<&'a RoutineDescriptor> {
    let types = wanted.parameters.iter().flatten().map(|own| routine_type(binder, &own.ty));
    let types = types.collect::<Result<Vec<RoutineType>>>()?;
    let mut words = Vec::from_iter(types.iter().map(|ty| routine_type_name(binder, ty)));
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    if let (RoutineClass::Cast, [source, target]) = (wanted.class, types.as_slice()) {
        let pair = source.concrete().zip(target.concrete());
        if pair.is_some_and(|(from, to)| {
            !from.ty.is_array() && expr::cast::declared(&from.ty, &to.ty).is_some()
        }) {
            return Err(SqlError::unsupported("changing a built-in cast"));
        }
        let found = catalog.cast_between(database, source.oid(), target.oid());
        return found.map(|own| &**own).ok_or_else(|| {
            SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("cast from type {} to type {} does not exist", words[0], words[1]),
            )
        });
    }
    let oids = Vec::from_iter(types.iter().map(RoutineType::oid));
    let mut all = all_named(binder, &wanted.name)?.into_iter();
    if let Some(found) = all.find(|own| own.operator().is_some() && own.input_oids() == oids) {
        return Ok(found);
    }
    let patterns = Vec::from_iter(types.iter().map(pattern));
    let may_be_built_in = wanted.name.schema().is_none_or(|schema| schema == "pg_catalog");
    if may_be_built_in
        && expr::registry::operators(wanted.name.name())
            .iter()
            .any(|own| own.args == patterns && !own.since.is_late())
    {
        return Err(SqlError::unsupported("changing a built-in operator"));
    }
    words.insert(types.len().saturating_sub(1), wanted.name.to_string());
    Err(SqlError::new(
        sqlstate::UNDEFINED_FUNCTION,
        format!("operator does not exist: {}", words.join(" ")),
    ))
}

/// Calls are resolved by base types, so an operator or a cast for a domain would apply to all values of its base.
fn operand_type(binder: &Binder<'_>, name: TypeName, what: &str) -> Result<RoutineType> {
    if name.set_of {
        return Err(invalid(format!("SETOF type not allowed for {what}")));
    }
    let ty = routine_type(binder, &TypeRef::Named(name))?;
    if ty.concrete().is_some_and(|own| own.domain.is_some()) {
        return Err(SqlError::unsupported(format!("{what} for a domain")));
    }
    Ok(ty)
}

/// The function that takes exactly `types`, and its result type.
fn implementing_function(
    binder: &Binder<'_>,
    name: &ObjectName,
    types: &[RoutineType],
) -> Result<(FunctionRef, RoutineType)> {
    let patterns = Vec::from_iter(types.iter().map(pattern));
    let may_be_built_in = name.schema().is_none_or(|schema| schema == "pg_catalog");
    let built_in = expr::registry::functions(name.name()).iter().find(|own| own.args == patterns);
    let is_of_extension = Extension::with_function(name.name()).is_some();
    let oids = Vec::from_iter(types.iter().map(RoutineType::oid));
    let defined = routines_named(binder, name)?.into_iter().find(|own| own.input_oids() == oids);
    let signature = signature_text(binder, name, types);
    let unfit = || SqlError::unsupported(format!("function {signature} for an operator or a cast"));
    let is_hidden = match built_in.zip(defined) {
        Some((own, routine)) => routine_hides_built_in(
            binder,
            name,
            routine,
            own,
            own.since.is_late() || is_of_extension,
        )?,
        None => !may_be_built_in,
    };
    if let Some(own) = built_in.filter(|_| !is_hidden) {
        let is_plain = matches!(own.kind, FunctionKind::Scalar(_))
            && !own.variadic
            && !is_of_extension
            && own.volatility != expr::Volatility::Volatile
            && !own.args.iter().any(ArgPattern::is_polymorphic);
        let (true, ArgPattern::Exact(returns)) = (is_plain, &own.returns) else {
            return Err(unfit());
        };
        return Ok((
            FunctionRef::BuiltIn(own.name.to_owned()),
            RoutineType::Concrete(returns.clone().into()),
        ));
    }
    match defined {
        Some(own)
            if own.kind == RoutineKind::Function
                && !own.returns_set
                && !own.returns_trigger()
                && !own.returns_event_trigger() =>
        {
            Ok((FunctionRef::Routine(own.oid), own.returns.clone()))
        }
        Some(_) => Err(unfit()),
        None if may_be_built_in && is_operator_function(name.name()) => Err(unfit()),
        None => Err(SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("function {signature} does not exist"),
        )),
    }
}

fn cast_function(
    binder: &Binder<'_>,
    wanted: &RoutineRef,
    source: &RoutineType,
    target: &RoutineType,
) -> Result<FunctionRef> {
    let types: Vec<RoutineType> = match &wanted.parameters {
        Some(parameters) => {
            let inputs = parameters.iter().filter(|own| own.mode != Some(ParameterMode::Out));
            inputs.map(|own| routine_type(binder, &own.ty)).collect::<Result<_>>()?
        }
        None if Resolver::exists(wanted.name.name()) => vec![source.clone()],
        None => existing_routine(binder, wanted)?.inputs().map(|own| own.ty.clone()).collect(),
    };
    let (function, returns) = implementing_function(binder, &wanted.name, &types)?;
    let unfit = |message: &str| Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    let is_text =
        |ty: &RoutineType| [SqlType::Text.oid(), SqlType::Varchar.oid()].contains(&ty.oid());
    let is_same =
        |a: &RoutineType, b: &RoutineType| a.oid() == b.oid() || (is_text(a) && is_text(b));
    match types.as_slice() {
        [] | [_, _, _, _, ..] => unfit("cast function must take one to three arguments"),
        [first, ..] if first.is_polymorphic() => {
            Err(SqlError::unsupported("a polymorphic cast function"))
        }
        [first, ..] if !is_same(first, source) => unfit(
            "argument of cast function must match or be binary-coercible from source data type",
        ),
        _ if !is_same(&returns, target) => unfit(
            "return data type of cast function must match or be binary-coercible to target data type",
        ),
        [_] => Ok(function),
        _ => Err(SqlError::unsupported("a cast function that takes a type modifier")),
    }
}

fn creation(
    binder: &Binder<'_>,
    schema: Oid,
    name: &str,
    kind: RoutineKind,
    operands: Vec<RoutineType>,
    returns: RoutineType,
) -> Result<RoutineChange> {
    let parameter = |ty| Parameter { name: None, mode: ParameterMode::In, ty, default: None };
    let mut routine = Box::new(RoutineDescriptor {
        kind,
        parameters: operands.into_iter().map(parameter).collect(),
        returns,
        volatility: Volatility::Immutable,
        ..RoutineDescriptor::new(schema, name, Language::Internal)
    });
    let types = routine.types().filter_map(|ty| ty.defined_oid());
    if types.chain(routine.routines_used()).chain([schema]).any(is_temporary) {
        return Err(SqlError::unsupported(
            "an operator or a cast with a temporary schema, type or function",
        ));
    }
    // A restore compares bodies before it lets an existing routine stand for one of the backup.
    routine.body = match routine.implementation() {
        Some(FunctionRef::Routine(oid)) => {
            binder.context.catalog.routine(*oid).map(|own| own.body.clone()).unwrap_or_default()
        }
        Some(FunctionRef::BuiltIn(name)) => RoutineBody::quoted(name),
        None => RoutineBody::default(),
    };
    Ok(RoutineChange::Create { routine, options: Vec::new(), or_replace: false })
}

/// Reads the `name = value` list of CREATE OPERATOR.
struct Attributes<'s> {
    stmt: &'s CreateOperatorStmt,
}

impl Attributes<'_> {
    fn attribute(&self, name: &str) -> Option<&AttributeValue> {
        self.stmt.attributes.iter().rfind(|(own, _)| own.name == name).map(|(_, value)| value)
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

    fn symbol(&self, attribute: &str) -> Result<Option<String>> {
        let Some(AttributeValue::Text(symbol)) = self.attribute(attribute) else { return Ok(None) };
        let fits = (1..=datum::text::NAME_BYTES_MAX).contains(&symbol.len());
        if !fits || !symbol.chars().all(|c| SYMBOL_CHARACTERS.contains(c)) {
            return Err(SqlError::new(
                sqlstate::INVALID_NAME,
                format!("\"{symbol}\" is not a valid operator name"),
            ));
        }
        Ok(Some(symbol.clone()))
    }

    /// RESTRICT or JOIN.
    fn estimator(&self, attribute: &str) -> Result<Option<String>> {
        let Some(given) = self.named(attribute)? else { return Ok(None) };
        let name = given.name.name();
        let is_listed = expr::routines::type_functions().any(|own| own.routine.name == name);
        if !is_listed
            || !name.ends_with("sel")
            || name.ends_with("joinsel") != (attribute == "join")
        {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_FUNCTION,
                format!("estimator function {} does not exist", given.name),
            ));
        }
        Ok(Some(name.to_owned()))
    }

    fn flag(&self, attribute: &str) -> bool {
        let word: &str = match self.attribute(attribute) {
            None => "off",
            Some(AttributeValue::None) => "on",
            Some(AttributeValue::Name(own)) => own.name.name(),
            Some(AttributeValue::Text(text)) => text,
        };
        !matches!(word, "false" | "off" | "0")
    }
}

fn check_hints(operator: &Operator, symbol: &str, is_binary: bool, is_boolean: bool) -> Result<()> {
    // Whether the hint is given, whether it needs two operands, and whether it needs a boolean result.
    let hints = [
        (operator.commutator.is_some(), true, false, "have commutators"),
        (operator.negator.is_some(), false, true, "have negators"),
        (operator.restrict.is_some(), false, true, "have restriction selectivity"),
        (operator.join.is_some(), true, true, "have join selectivity"),
        (operator.merges, true, true, "merge join"),
        (operator.hashes, true, true, "hash"),
    ];
    for (_, needs_two, needs_boolean, what) in hints.into_iter().filter(|hint| hint.0) {
        if needs_two && !is_binary {
            return Err(invalid(format!("only binary operators can {what}")));
        }
        if needs_boolean && !is_boolean {
            return Err(invalid(format!("only boolean operators can {what}")));
        }
    }
    if operator.negator.as_deref() == Some(symbol) {
        return Err(invalid("operator cannot be its own negator or sort operator"));
    }
    Ok(())
}

/// Whether it is named like PostgreSQL's functions behind the built-in operators, such as `int4eq`. They have no names here.
fn is_operator_function(name: &str) -> bool {
    const TYPES: [&str; 12] = [
        "array", "bool", "bpchar", "date", "float", "int", "json", "name", "numeric", "text",
        "time", "uuid",
    ];
    const ACTIONS: [&str; 14] =
        ["add", "div", "eq", "ge", "gt", "le", "like", "lt", "mi", "mul", "ne", "pl", "sub", "um"];
    TYPES.iter().any(|ty| name.starts_with(ty))
        && ACTIONS.iter().any(|action| name.ends_with(action))
}
