//! Choosing between the catalog's routines and the built-in functions or operators of the same name.
//!
//! The choice is made twice. The first leaves out the built-ins that a program may predate. If that gives a routine, and PostgreSQL's
//! choice among all is another, the routine shadows a built-in, and [`BuiltIns::admit_shadow`] decides whether it may.

use super::ImplicitCast;
use super::candidate::{Candidate, Choice, choose_with_casts};
use crate::error::Result;
use crate::tree::{ArgPattern, FunctionDef};
use datum::{Since, SqlType};

/// PostgreSQL's overloads that a more general one, or a cast, serves here: a name, the argument types, and any extension.
const GENERALIZED: &str = include_str!("generalized.txt");

/// How the built-ins stand to the routines of the catalog. No choice includes both without it.
pub trait BuiltIns {
    /// How many of the routines the search path has before the schema of `extension`, or without one before `pg_catalog`.
    /// `None` if the name does not reach that schema.
    fn routines_before(&self, extension: Option<&str>) -> Option<usize>;

    /// The extension in whose schema the name finds `def`.
    fn extension_of(&self, _def: &FunctionDef) -> Option<&'static str> {
        None
    }

    /// # Errors
    /// If the routine at this position may not take the place of the built-in with this signature.
    fn admit_shadow(&self, routine: usize, built_in: &str) -> Result<()>;
}

/// The overloads of one name that have a parameter for each argument.
pub(super) struct Rivals<'a> {
    name: &'a str,
    types: &'a [SqlType],
    is_operator: bool,
    casts: &'a [ImplicitCast],
    built_ins: Option<&'a dyn BuiltIns>,
    all: Vec<Candidate<Rival>>,
}

#[derive(Clone, Copy)]
pub(super) struct Rival {
    /// Its position among the routines; `None` for a built-in.
    pub routine: Option<usize>,
    /// Of overloads with the same parameters the least wins: the earlier schema, and then the fixed signature.
    precedence: (usize, Tier),
    may_be_shadowed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    BuiltIn,
    Fixed,
    Variadic,
}

impl<'a> Rivals<'a> {
    pub fn functions(
        name: &'a str,
        types: &'a [SqlType],
        built_ins: Option<&'a dyn BuiltIns>,
    ) -> Self {
        Self { name, types, is_operator: false, casts: &[], built_ins, all: Vec::new() }
    }

    pub fn operators(
        symbol: &'a str,
        types: &'a [SqlType],
        built_ins: &'a dyn BuiltIns,
        casts: &'a [ImplicitCast],
    ) -> Self {
        Self { is_operator: true, casts, ..Self::functions(symbol, types, Some(built_ins)) }
    }

    /// `rank` is the number of routines in earlier schemas.
    pub fn add_routine(&mut self, at: usize, rank: usize, collects: bool, args: Vec<ArgPattern>) {
        let precedence = (rank, if collects { Tier::Variadic } else { Tier::Fixed });
        let def = Rival { routine: Some(at), precedence, may_be_shadowed: false };
        self.all.push(Candidate { def, is_variadic: false, args });
    }

    /// `has_yielded`: earlier releases have preferred a routine to it in such a call, whatever its age.
    pub fn add_built_in(&mut self, def: &FunctionDef, args: Vec<ArgPattern>, has_yielded: bool) {
        let Some(rank) = self.built_ins.and_then(|own| own.routines_before(own.extension_of(def)))
        else {
            return;
        };
        // No program is older than the types that it uses.
        let oldest_caller = self.types.iter().map(SqlType::since).max().unwrap_or(Since::ALWAYS);
        let may_be_shadowed = has_yielded || def.since > oldest_caller;
        let rival = Rival { routine: None, precedence: (rank, Tier::BuiltIn), may_be_shadowed };
        self.all.push(Candidate { def: rival, is_variadic: def.variadic, args });
    }

    /// # Errors
    /// Those of [`BuiltIns::admit_shadow`].
    pub fn choose(mut self) -> Result<Choice<Rival>> {
        let choice = self.choose_among(|own| !own.may_be_shadowed);
        if let Choice::One(Candidate { def: Rival { routine: Some(routine), .. }, .. }) = choice
            && let Some(built_ins) = self.built_ins
            && let Some(parameters) = self.shadowed_by(routine, built_ins)
        {
            let parameters = Vec::from_iter(parameters.iter().map(ToString::to_string));
            built_ins
                .admit_shadow(routine, &format!("{}({})", self.name, parameters.join(", ")))?;
        }
        Ok(choice)
    }

    /// The parameters of a built-in that fits, unless PostgreSQL would choose `routine`, too.
    fn shadowed_by(&mut self, routine: usize, built_ins: &dyn BuiltIns) -> Option<Vec<ArgPattern>> {
        let pg_catalog = built_ins.routines_before(None);
        let as_given = Vec::from_iter(self.types.iter().cloned().map(ArgPattern::Exact));
        let is_cast = pg_catalog.is_some_and(|rank| rank <= routine) && self.is_cast();
        if is_cast && self.types == [SqlType::Unknown] {
            return Some(as_given);
        }
        let fits =
            is_cast || !matches!(self.choose_among(|own| own.routine.is_none()), Choice::None);
        for (args, extension) in generalized(self.name) {
            // Where nothing here fits, the routine supplies an overload that is missing.
            if let Some(rank) =
                built_ins.routines_before(extension).filter(|_| fits || extension.is_some())
            {
                let def = Rival {
                    routine: None,
                    precedence: (rank, Tier::BuiltIn),
                    may_be_shadowed: true,
                };
                self.all.push(Candidate { def, is_variadic: false, args });
            }
        }
        // In PostgreSQL a fixed signature hides only the variadic one with the same types.
        self.all.iter_mut().for_each(|own| own.is_variadic = false);
        match self.choose_among(|_| true) {
            Choice::One(own) if own.def.routine == Some(routine) => None,
            Choice::One(own) if own.def.routine.is_none() => Some(own.args),
            Choice::One(_) | Choice::None | Choice::Ambiguous => Some(as_given),
        }
    }

    /// Whether the name is that of a type, to which the one argument converts.
    fn is_cast(&self) -> bool {
        let to = SqlType::from_name(self.name)
            .filter(|ty| ty.catalog_name() == self.name && !ty.is_of_extension());
        let (Some(to), [from]) = (to, self.types) else { return false };
        *from == SqlType::Unknown || crate::cast::allowed(from, &to).is_some()
    }

    fn choose_among(&self, is_included: impl Fn(&Rival) -> bool) -> Choice<Rival> {
        let included = || self.all.iter().filter(|own| is_included(&own.def));
        let is_hidden = |own: &Candidate<Rival>| {
            included()
                .any(|other| other.args == own.args && other.def.precedence < own.def.precedence)
        };
        let visible = Vec::from_iter(included().filter(|own| !is_hidden(own)).cloned());
        let has_twin =
            |args: &[ArgPattern]| visible.iter().filter(|own| own.args == args).count() > 1;
        match choose_with_casts(visible.clone(), self.types, self.is_operator, self.casts) {
            Choice::One(own) if own.def.routine.is_some() && has_twin(&own.args) => {
                Choice::Ambiguous
            }
            choice => choice,
        }
    }
}

fn generalized(name: &str) -> impl Iterator<Item = (Vec<ArgPattern>, Option<&'static str>)> {
    let pattern = |ty: &str| SqlType::from_name(ty).map(ArgPattern::Exact);
    GENERALIZED.lines().filter_map(move |line| {
        let mut parts = line.strip_prefix(name)?.strip_prefix(' ')?.split(": ");
        Some((parts.next()?.split(' ').map(pattern).collect::<Option<_>>()?, parts.next()))
    })
}
