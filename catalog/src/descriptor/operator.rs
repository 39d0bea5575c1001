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

use crate::deparse::Names;
use crate::routine::{FunctionRef, RoutineDescriptor, RoutineKind};
use crate::virtual_tables::class;
use crate::{Catalog, Oid};
use datum::SqlType;
use datum::keywords::quote_identifier;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
pub use syntax::schema::CastContext;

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

    pub(crate) fn implementation_mut(&mut self) -> Option<&mut FunctionRef> {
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

    /// As messages name it: `function f(integer)`, `operator ===(integer,text)` or `cast from text to mood`.
    pub fn description(&self, catalog: &Catalog, names: Names<'_>) -> String {
        if self.cast().is_some() {
            let types = self.operand_list(catalog, names);
            return format!("cast from {types} to {}", self.returns.name(catalog, names));
        }
        if self.operator().is_none() {
            return format!("function {}", self.signature(catalog, names));
        }
        format!("operator {}", self.operator_signature(catalog, names))
    }

    fn operand_list(&self, catalog: &Catalog, names: Names<'_>) -> String {
        Vec::from_iter(self.inputs().map(|own| own.ty.name(catalog, names))).join(",")
    }

    fn operator_signature(&self, catalog: &Catalog, names: Names<'_>) -> String {
        let types = self.operand_list(catalog, names);
        let left = if self.parameters.len() == 1 { "NONE," } else { "" };
        format!("{}({left}{types})", self.qualified_symbol(catalog, names))
    }

    /// An operator's symbol, after its schema unless the search path finds it.
    pub fn qualified_symbol(&self, catalog: &Catalog, names: Names<'_>) -> String {
        let is_visible = catalog.is_routine_visible(names.search_path, self);
        match catalog.schema_name(self.schema).filter(|_| !is_visible) {
            Some(schema) => format!("{}.{}", quote_identifier(schema), self.name),
            None => self.name.clone(),
        }
    }
}

impl Names<'_> {
    /// The output of `regoperator`, or of `regoper`, which qualifies an overloaded symbol.
    /// `is_built_in` tells whether a built-in operator has a symbol.
    pub fn regoper(
        &self,
        catalog: &Catalog,
        ty: &SqlType,
        oid: Oid,
        is_built_in: fn(&str) -> bool,
    ) -> Option<String> {
        let own = catalog
            .routine(oid)
            .filter(|own| own.database == self.database && own.operator().is_some())?;
        if *ty == SqlType::Regoperator {
            return Some(own.operator_signature(catalog, *self));
        }
        let overloads = catalog.resolve_routines(self.database, self.search_path, None, &own.name);
        if overloads.len() == 1 && !is_built_in(&own.name) {
            return Some(own.qualified_symbol(catalog, *self));
        }
        Some(format!("{}.{}", quote_identifier(catalog.schema_name(own.schema)?), own.name))
    }
}

impl Catalog {
    pub fn casts_of(&self, database: Oid) -> impl Iterator<Item = &Arc<RoutineDescriptor>> {
        let all = self.routine_names.get(ALL_CASTS).into_iter().flatten();
        all.filter_map(|oid| self.routine(*oid)).filter(move |own| own.database == database)
    }

    /// The cast that a user has defined between two types.
    pub fn cast_between(
        &self,
        database: Oid,
        source: Oid,
        target: Oid,
    ) -> Option<&Arc<RoutineDescriptor>> {
        self.casts_of(database).find(|own| {
            own.returns.oid() == target && own.inputs().all(|from| from.ty.oid() == source)
        })
    }
}
