//! Functions by oid and by name: the text forms of `regproc` and `regprocedure`.
//!
//! `pg_type` names functions such as `int4in` and `array_recv`, and drivers recognise kinds of types by them. They are listed in
//! `pg_proc` under PostgreSQL's oids, as are the built-in trigger functions. Only some of them are in the registry, and can be called.

use crate::context::EvalContext;
use crate::error::Result;
use crate::registry;
use crate::tree::{ArgPattern, Volatility};
use datum::SqlType;
use datum::blanks::TrimBlanks;
use datum::keywords::quote_identifier;
use metering::Metered;
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The pseudo-types that are no [`SqlType`].
const PSEUDO_TYPES: [(u32, &str); 15] = [
    (2276, "\"any\""),
    (2277, "anyarray"),
    (2279, "trigger"),
    (2281, "internal"),
    (2283, "anyelement"),
    (2776, "anynonarray"),
    (3500, "anyenum"),
    (3831, "anyrange"),
    (3838, "event_trigger"),
    (4537, "anymultirange"),
    (4538, "anycompatiblemultirange"),
    (5077, "anycompatible"),
    (5078, "anycompatiblearray"),
    (5079, "anycompatiblenonarray"),
    (5080, "anycompatiblerange"),
];

pub struct Routine {
    pub oid: u32,
    pub name: &'static str,
    /// Type oids.
    pub arguments: Vec<u32>,
    pub returns: u32,
}

/// An input, output or modifier function of a type, or a trigger function.
pub struct TypeFunction {
    pub routine: Routine,
    pub volatility: Volatility,
    pub is_strict: bool,
}

/// One line for each: oid, name, markings, result type, argument types. The markings are the letter of `provolatile`, and `s` if
/// the function is strict or else `n`.
static TYPE_FUNCTIONS: &str = include_str!("type_functions.txt");

static BY_OID: LazyLock<BTreeMap<u32, Routine>> = LazyLock::new(|| {
    let callable = registry::all_functions().into_iter().map(|def| Routine {
        oid: def.oid,
        name: def.0.name,
        arguments: def.args.iter().map(ArgPattern::oid).collect(),
        returns: def.returns.oid(),
    });
    callable
        .chain(type_functions().map(|own| own.routine))
        .map(|routine| (routine.oid, routine))
        .collect()
});

pub fn type_functions() -> impl Iterator<Item = TypeFunction> {
    TYPE_FUNCTIONS.lines().filter_map(|line| {
        let mut words = line.split(' ');
        let (oid, name, markings) = (words.next()?.parse().ok()?, words.next()?, words.next()?);
        let mut types = words.filter_map(|word| word.parse().ok());
        Some(TypeFunction {
            routine: Routine { oid, name, returns: types.next()?, arguments: types.collect() },
            volatility: match markings.as_bytes().first()? {
                b'i' => Volatility::Immutable,
                b's' => Volatility::Stable,
                _ => Volatility::Volatile,
            },
            is_strict: markings.ends_with('s'),
        })
    })
}

/// The function of the registry that has this oid.
pub fn built_in(oid: u32) -> Option<&'static crate::tree::FunctionDef> {
    registry::functions(BY_OID.get(&oid)?.name).iter().find(|def| def.oid == oid)
}

impl ArgPattern {
    /// The oid of the type or pseudo-type.
    pub fn oid(&self) -> u32 {
        match self {
            Self::Exact(ty) => ty.oid(),
            pseudo => pseudo_type_oid(&pseudo.to_string()).unwrap_or(0),
        }
    }
}

pub(crate) fn pseudo_type_oid(name: &str) -> Option<u32> {
    let is_named = |own: &str| own.trim_matches('"') == name.trim_matches('"');
    PSEUDO_TYPES.iter().find(|(_, own)| is_named(own)).map(|(oid, _)| *oid)
}

/// The name of a built-in type or pseudo-type.
pub fn type_name(oid: u32) -> Option<String> {
    let pseudo = || PSEUDO_TYPES.iter().find(|(own, _)| *own == oid).map(|(_, name)| *name);
    SqlType::from_oid(oid).map(|ty| ty.name()).or_else(|| pseudo().map(str::to_owned))
}

/// How a `regproc` or a `regprocedure` prints. An overloaded name has its schema, as in PostgreSQL.
pub fn name(ty: &SqlType, oid: u32) -> Option<String> {
    let routine = BY_OID.get(&oid)?;
    let name = quote_identifier(routine.name);
    if *ty == SqlType::Regproc {
        let is_overloaded = registry::functions(routine.name).len() > 1;
        return Some(format!("{}{name}", if is_overloaded { "pg_catalog." } else { "" }));
    }
    let argument = |oid: &u32| type_name(*oid).unwrap_or_else(|| oid.to_string());
    let arguments: Vec<String> = routine.arguments.iter().map(argument).collect();
    Some(format!("{name}({})", arguments.join(",")))
}

/// The function that a `regproc` or a `regprocedure` names.
///
/// # Errors
/// 42883; 42725 for an overloaded name without arguments; 22P02 or 42704 for invalid arguments.
pub fn parse(ty: &SqlType, text: &str, ctx: &EvalContext<'_>) -> Result<u32> {
    let (name, arguments) = match (ty, text.split_once('(')) {
        (SqlType::Regproc, _) => (text, None),
        (_, Some((name, rest))) => (name, Some(argument_types(rest, ctx)?)),
        (_, None) => {
            return Err(SqlError::new(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "expected a left parenthesis",
            ));
        }
    };
    ctx.facts.object_names().authorize_lookup(name.trim_blanks())?;
    let defined = ctx.facts.object_names().routines_named(name.trim_blanks());
    let written = name.trim_blanks();
    let name = display_name(written);
    let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
    let fits = |own: &Vec<u32>| arguments.as_ref().is_none_or(|types| types == own);
    let rival = defined.iter().find(|(_, own)| fits(own));
    let mut built_ins = Vec::new();
    for own in BY_OID.values().filter(|own| own.name == name && fits(&own.arguments)) {
        match (rival, built_in(own.oid)) {
            (Some((routine, _)), Some(def))
                if ctx.facts.object_names().hides_built_in(written, *routine, def.oid)? => {}
            _ => built_ins.push((own.oid, own.arguments.clone())),
        }
    }
    let mut found = built_ins.into_iter().chain(defined).filter(|(_, own)| fits(own));
    match (found.next(), found.next()) {
        (None, _) => Err(SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("function \"{text}\" does not exist"),
        )),
        (Some(_), Some(_)) if arguments.is_none() => Err(SqlError::new(
            sqlstate::AMBIGUOUS_FUNCTION,
            format!("more than one function named \"{text}\""),
        )),
        (Some((oid, _)), _) => Ok(oid),
    }
}

/// `text` follows the opening parenthesis.
fn argument_types(text: &str, ctx: &EvalContext<'_>) -> Result<Vec<u32>> {
    argument_names(text)?.into_iter().map(|name| argument_type(name, ctx)).collect()
}

pub(crate) fn argument_names(text: &str) -> Result<Vec<&str>> {
    let list = text.strip_suffix(')');
    let list = list.ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, "expected a right parenthesis")
    })?;
    if list.trim_blanks().is_empty() {
        return Ok(Vec::new());
    }
    let mut is_in_modifier = false;
    let ends_type = |c: char| {
        is_in_modifier = c == '(' || (is_in_modifier && c != ')');
        c == ',' && !is_in_modifier
    };
    Ok(list.split(ends_type).map(str::trim).metered().collect())
}

pub(crate) fn argument_type(name: &str, ctx: &EvalContext<'_>) -> Result<u32> {
    ctx.charge(SqlType::SCALARS.len() * crate::work::STEP)?;
    type_oid(name, ctx)?.ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
    })
}

/// `"A".b` as the message shows it: `A.b`.
pub(crate) fn display_name(name: &str) -> String {
    let mut out = String::new();
    let mut quoted = false;
    for c in name.chars() {
        match c {
            '"' => quoted = !quoted,
            c if quoted => out.push(c),
            c => out.push(c.to_ascii_lowercase()),
        }
    }
    out
}

pub(crate) fn type_oid(name: &str, ctx: &EvalContext<'_>) -> Result<Option<u32>> {
    Ok(ctx.facts.object_names().type_oid(name)?.or_else(|| built_in_type_oid(name)))
}

fn built_in_type_oid(name: &str) -> Option<u32> {
    let lower = name.trim_blanks().to_ascii_lowercase();
    let plain = lower.strip_prefix("pg_catalog.").unwrap_or(&lower);
    // A modifier is allowed and ignored: 'numeric(10,2)'::regtype.
    let stripped = match (plain.find('('), plain.find(')')) {
        (Some(open), Some(close)) if open < close => {
            format!("{}{}", plain[..open].trim_end_blanks(), &plain[close + 1..])
        }
        _ => plain.to_owned(),
    };
    let unquoted =
        if stripped == "\"char\"" { stripped.as_str() } else { stripped.trim_matches('"') };
    // The types of extensions are found in their schemas alone.
    SqlType::from_name(unquoted)
        .filter(|ty| !ty.is_of_extension())
        .map(|ty| ty.oid())
        .or_else(|| pseudo_type_oid(unquoted))
}
