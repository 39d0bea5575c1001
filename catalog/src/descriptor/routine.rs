//! Routines: the functions, procedures and aggregates that users define, and [operators and casts](crate::operator).
//!
//! A routine is identified by its schema, its name and the types of its input parameters. The catalog keeps its body as
//! text and does not parse it.

use super::operator::{Cast, Operator};
use super::table::column_type_serde;
use crate::temporary::is_temporary;
use crate::{BoundSql, Dependency, Oid, RoutineBody};
use datum::{ColumnType, SqlType};
use serde::{Deserialize, Serialize};
use syntax::schema::{Parallel, ParameterMode, Volatility};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoutineDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// Counts the changes of the routine and of the types in its signature.
    pub version: u64,
    pub kind: RoutineKind,
    pub language: Language,
    /// In the order of their declaration, the columns of RETURNS TABLE last.
    pub parameters: Vec<Parameter>,
    /// `pg_proc.prorettype`: `record` if there are several output parameters.
    pub returns: RoutineType,
    pub returns_set: bool,
    /// The string after AS, or the whole of `RETURN ...` or `BEGIN ATOMIC ... END`.
    pub body: RoutineBody,
    /// Present if the body is in the SQL standard's form.
    pub standard_body: Option<StandardBody>,
    pub volatility: Volatility,
    pub strict: bool,
    pub security_definer: bool,
    pub leakproof: bool,
    pub parallel: Parallel,
    pub cost: f32,
    /// The expected size of the result set; zero unless `returns_set`.
    pub rows: f32,
    /// The SET clauses, as names and values.
    pub settings: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoutineKind {
    Function,
    Procedure,
    Aggregate(Box<Aggregate>),
    Operator(Box<Operator>),
    Cast(Cast),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Language {
    Sql,
    Plpgsql,
    /// Of aggregates, operators and casts, which have no body, and of [aliases](RoutineDescriptor::aliased_built_in).
    Internal,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    pub name: Option<String>,
    pub mode: ParameterMode,
    /// Without a type modifier. For VARIADIC, the array type.
    pub ty: RoutineType,
    /// SQL text in the stored form.
    pub default: Option<BoundSql>,
}

/// The type of a parameter, a result or an aggregate's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoutineType {
    /// Includes `void` and `record`.
    Concrete(#[serde(with = "column_type_serde")] ColumnType),
    Pseudo(PseudoType),
}

/// The types that no value has. The discriminant is the OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PseudoType {
    Trigger = 2279,
    EventTrigger = 3838,
    AnyElement = 2283,
    AnyArray = 2277,
    AnyNonArray = 2776,
    AnyEnum = 3500,
    AnyRange = 3831,
    AnyMultirange = 4537,
    AnyCompatibleMultirange = 4538,
    AnyCompatible = 5077,
    AnyCompatibleArray = 5078,
    AnyCompatibleNonArray = 5079,
    AnyCompatibleRange = 5080,
}

/// A body in the SQL standard's form is bound when it is created, and depends on what it names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandardBody {
    /// The body is always bound under this search path.
    pub search_path: Vec<String>,
    pub dependencies: Vec<Dependency>,
    pub routines: Vec<Oid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aggregate {
    /// SFUNC.
    pub transition: FunctionRef,
    /// STYPE.
    pub state_type: RoutineType,
    pub final_function: Option<FunctionRef>,
    /// FINALFUNC_EXTRA: the final function also gets a NULL for each argument.
    pub final_extra: bool,
    /// COMBINEFUNC.
    pub combine: Option<FunctionRef>,
    /// INITCOND, in the text form of the state type.
    pub initial: Option<String>,
}

/// The function of a trigger, an operator or a cast, or one of an aggregate's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FunctionRef {
    Routine(Oid),
    /// By name.
    BuiltIn(String),
}

impl RoutineDescriptor {
    /// Whether it ends with the session. As in PostgreSQL, a routine cannot outlive a temporary row type in its signature.
    pub fn belongs_to_session(&self) -> bool {
        is_temporary(self.schema)
            || self.types().any(|ty| ty.defined_oid().is_some_and(is_temporary))
    }

    /// The built-in function that a user's function in `LANGUAGE internal` names.
    pub fn aliased_built_in(&self) -> Option<&str> {
        let is_alias = self.language == Language::Internal
            && matches!(self.kind, RoutineKind::Function)
            && !(1..crate::FIRST_NORMAL_OID).contains(&self.oid);
        is_alias.then_some(&self.body)
    }

    /// A function that returns void, with PostgreSQL's defaults. `create_routine` sets its OID, database and owner.
    pub fn new(schema: Oid, name: impl Into<String>, language: Language) -> Self {
        Self {
            oid: 0,
            database: 0,
            schema,
            name: name.into(),
            owner: 0,
            version: 0,
            kind: RoutineKind::Function,
            language,
            parameters: Vec::new(),
            returns: RoutineType::Concrete(ColumnType::plain(SqlType::Void)),
            returns_set: false,
            body: RoutineBody::default(),
            standard_body: None,
            volatility: Volatility::Volatile,
            strict: false,
            security_definer: false,
            leakproof: false,
            parallel: Parallel::Unsafe,
            cost: if language == Language::Internal { 1.0 } else { 100.0 },
            rows: 0.0,
            settings: Vec::new(),
        }
    }

    pub fn inputs(&self) -> impl Iterator<Item = &Parameter> + Clone {
        self.parameters.iter().filter(|parameter| parameter.mode.is_input())
    }

    pub fn outputs(&self) -> impl Iterator<Item = &Parameter> + Clone {
        self.parameters.iter().filter(|parameter| parameter.mode.is_output())
    }

    /// `pg_proc.proargtypes`.
    pub fn input_oids(&self) -> Vec<Oid> {
        self.inputs().map(|parameter| parameter.ty.oid()).collect()
    }

    pub fn aggregate(&self) -> Option<&Aggregate> {
        if let RoutineKind::Aggregate(aggregate) = &self.kind { Some(aggregate) } else { None }
    }

    pub fn is_procedure(&self) -> bool {
        self.kind == RoutineKind::Procedure
    }

    pub fn returns_trigger(&self) -> bool {
        self.returns == RoutineType::Pseudo(PseudoType::Trigger)
    }

    pub fn returns_event_trigger(&self) -> bool {
        self.returns == RoutineType::Pseudo(PseudoType::EventTrigger)
    }

    /// The routines that an aggregate, an operator or a cast is made of, or that a standard body calls.
    pub fn routines_used(&self) -> impl Iterator<Item = Oid> {
        let parts = self.aggregate().into_iter().flat_map(|own| {
            std::iter::once(&own.transition).chain(&own.final_function).chain(&own.combine)
        });
        let called = self.standard_body.iter().flat_map(|body| body.routines.iter().copied());
        parts.chain(self.implementation()).filter_map(FunctionRef::routine).chain(called)
    }

    /// The concrete types of its parameters, result and state.
    pub fn types(&self) -> impl Iterator<Item = &ColumnType> {
        let state = self.aggregate().map(|own| &own.state_type);
        let parameters = self.parameters.iter().map(|parameter| &parameter.ty);
        parameters.chain([&self.returns]).chain(state).filter_map(RoutineType::concrete)
    }

    pub fn types_mut(&mut self) -> impl Iterator<Item = &mut ColumnType> {
        let state = match &mut self.kind {
            RoutineKind::Aggregate(own) => Some(&mut own.state_type),
            RoutineKind::Function
            | RoutineKind::Procedure
            | RoutineKind::Operator(_)
            | RoutineKind::Cast(_) => None,
        };
        let parameters = self.parameters.iter_mut().map(|parameter| &mut parameter.ty);
        parameters.chain([&mut self.returns]).chain(state).filter_map(|ty| match ty {
            RoutineType::Concrete(ty) => Some(ty),
            RoutineType::Pseudo(_) => None,
        })
    }
}

impl RoutineKind {
    /// As messages call it.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Procedure => "procedure",
            Self::Aggregate(_) => "aggregate",
            Self::Operator(_) => "operator",
            Self::Cast(_) => "cast",
        }
    }
}

impl Language {
    pub fn name(self) -> &'static str {
        match self {
            Self::Sql => "sql",
            Self::Plpgsql => "plpgsql",
            Self::Internal => "internal",
        }
    }
}

impl RoutineType {
    pub fn oid(&self) -> Oid {
        match self {
            Self::Concrete(ty) => ty.oid(),
            Self::Pseudo(ty) => *ty as Oid,
        }
    }

    pub fn concrete(&self) -> Option<&ColumnType> {
        match self {
            Self::Concrete(ty) => Some(ty),
            Self::Pseudo(_) => None,
        }
    }

    pub fn is_polymorphic(&self) -> bool {
        !matches!(
            self,
            Self::Concrete(_) | Self::Pseudo(PseudoType::Trigger | PseudoType::EventTrigger)
        )
    }
}

impl PseudoType {
    const NAMES: [(Self, &'static str); 13] = [
        (Self::Trigger, "trigger"),
        (Self::EventTrigger, "event_trigger"),
        (Self::AnyElement, "anyelement"),
        (Self::AnyArray, "anyarray"),
        (Self::AnyNonArray, "anynonarray"),
        (Self::AnyEnum, "anyenum"),
        (Self::AnyRange, "anyrange"),
        (Self::AnyMultirange, "anymultirange"),
        (Self::AnyCompatibleMultirange, "anycompatiblemultirange"),
        (Self::AnyCompatible, "anycompatible"),
        (Self::AnyCompatibleArray, "anycompatiblearray"),
        (Self::AnyCompatibleNonArray, "anycompatiblenonarray"),
        (Self::AnyCompatibleRange, "anycompatiblerange"),
    ];

    pub fn named(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|(_, own)| *own == name).map(|(ty, _)| *ty)
    }

    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(ty, _)| *ty == self).expect("every pseudo-type is listed").1
    }
}

impl FunctionRef {
    pub fn routine(&self) -> Option<Oid> {
        match self {
            Self::Routine(oid) => Some(*oid),
            Self::BuiltIn(_) => None,
        }
    }
}
