//! The operators and casts that users define.
//!
//! Each is a [`RoutineDescriptor`] without a body: its parameters are the operands, and its kind names the function
//! that does the work. So it has a routine's dependencies, locks and backups. Stored text calls it by name:
//!
//! ```text
//! a === b          public."==="(a, b)
//! state::integer   pg_catalog."cast to integer"(state)
//! ```
//!
//! Operator symbols and `::` in stored text always mean the built-in ones, so a later CREATE cannot change them. A cast
//! has neither a schema nor an owner in SQL; it is kept in `pg_catalog`, and the bootstrap role owns it.

use super::routine::{FunctionRef, RoutineDescriptor, RoutineKind};
use crate::Oid;
use crate::builtin::class;
use serde::{Deserialize, Serialize};
use syntax::schema::CastContext;

/// `Catalog::routine_names` also lists every cast under this name, which no routine can have.
pub(crate) const ALL_CASTS: &str = "";

/// The planner uses only `function`. The rest is kept for pg_operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operator {
    pub function: FunctionRef,
    /// The symbol of an operator that may not exist yet; so is `negator`.
    pub commutator: Option<String>,
    pub negator: Option<String>,
    /// The name of a built-in estimator; so is `join`.
    pub restrict: Option<String>,
    pub join: Option<String>,
    pub hashes: bool,
    pub merges: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cast {
    /// `None`: WITH INOUT.
    pub function: Option<FunctionRef>,
    pub context: CastContext,
}

impl RoutineDescriptor {
    pub fn operator(&self) -> Option<&Operator> {
        if let RoutineKind::Operator(own) = &self.kind { Some(own) } else { None }
    }

    pub fn cast(&self) -> Option<&Cast> {
        if let RoutineKind::Cast(own) = &self.kind { Some(own) } else { None }
    }

    /// Whether it is an operator or a cast, and so no row of pg_proc.
    pub fn is_syntax(&self) -> bool {
        matches!(self.kind, RoutineKind::Operator(_) | RoutineKind::Cast(_))
    }

    /// The function of an operator or a cast.
    pub fn implementation(&self) -> Option<&FunctionRef> {
        self.operator().map(|own| &own.function).or_else(|| self.cast()?.function.as_ref())
    }

    pub fn implementation_mut(&mut self) -> Option<&mut FunctionRef> {
        match &mut self.kind {
            RoutineKind::Operator(own) => Some(&mut own.function),
            RoutineKind::Cast(own) => own.function.as_mut(),
            RoutineKind::Function | RoutineKind::Procedure | RoutineKind::Aggregate(_) => None,
        }
    }

    /// The catalog that lists it.
    pub fn class(&self) -> Oid {
        match self.kind {
            RoutineKind::Operator(_) => class::OPERATOR,
            RoutineKind::Cast(_) => class::CAST,
            RoutineKind::Function | RoutineKind::Procedure | RoutineKind::Aggregate(_) => {
                class::PROC
            }
        }
    }
}
