//! What a body needs to know about its routine: the parameters and the result, with polymorphic types resolved.

use crate::ast::VariableId;
use catalog::Oid;
use catalog::deparse::Names;
use catalog::routine::{RoutineDescriptor, RoutineType};
use datum::{ColumnType, RecordShape, SqlType};
use executor::nested::Nested;
use std::sync::Arc;
use syntax::schema::ParameterMode;

pub(super) struct Signature {
    /// Zero for DO.
    pub oid: u32,
    pub name: String,
    /// With the types of the arguments, as CONTEXT shows it.
    pub title: Arc<str>,
    pub kind: Kind,
    pub parameters: Vec<(Option<String>, ColumnType)>,
    pub inputs: Vec<VariableId>,
    pub outputs: Vec<VariableId>,
    /// For a trigger function, the row type of its relation.
    pub returns: ColumnType,
    /// The fields that a returned row must have, if they are known.
    pub shape: Option<RecordShape>,
    pub returns_set: bool,
    /// Whether the body has the variable `$0`.
    pub is_result_polymorphic: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Function,
    Procedure,
    Trigger,
}

impl Signature {
    pub fn inline_block() -> Self {
        Self {
            oid: 0,
            name: "inline_code_block".to_owned(),
            title: "inline_code_block".into(),
            kind: Kind::Function,
            parameters: Vec::new(),
            inputs: Vec::new(),
            outputs: Vec::new(),
            returns: SqlType::Void.into(),
            shape: None,
            returns_set: false,
            is_result_polymorphic: false,
        }
    }

    /// Enough to check the body: `integer` stands in for polymorphic types.
    pub fn declared(routine: &RoutineDescriptor, host: &dyn Nested) -> Self {
        let stand_in = |ty: &RoutineType| match ty {
            RoutineType::Concrete(ty) => ty.clone(),
            RoutineType::Pseudo(_) if ty.is_polymorphic() => SqlType::Int4.into(),
            RoutineType::Pseudo(_) => SqlType::Record.into(),
        };
        let positions = |has_mode: fn(ParameterMode) -> bool| {
            (0..routine.parameters.len())
                .filter(|at| has_mode(routine.parameters[*at].mode))
                .collect()
        };
        let search_path = host.eval().facts.object_names().current_schemas(false);
        let title = routine.signature(host.catalog(), Names::new(routine.database, &search_path));
        if routine.returns_event_trigger() {
            // The caller passes its two variables as arguments.
            let variable = |name: &str| (Some(name.to_owned()), SqlType::Text.into());
            return Self {
                oid: routine.oid,
                name: routine.name.clone(),
                title: title.into(),
                parameters: vec![variable("tg_event"), variable("tg_tag")],
                inputs: vec![0, 1],
                ..Self::inline_block()
            };
        }
        Self {
            oid: routine.oid,
            name: routine.name.clone(),
            title: title.into(),
            kind: match (routine.is_procedure(), routine.returns_trigger()) {
                (true, _) => Kind::Procedure,
                (false, true) => Kind::Trigger,
                (false, false) => Kind::Function,
            },
            parameters: routine
                .parameters
                .iter()
                .map(|p| (p.name.clone(), stand_in(&p.ty)))
                .collect(),
            inputs: positions(ParameterMode::is_input),
            outputs: positions(ParameterMode::is_output),
            returns: stand_in(&routine.returns),
            shape: None,
            returns_set: routine.returns_set,
            is_result_polymorphic: routine.returns.is_polymorphic(),
        }
    }

    pub fn called(
        routine: &RoutineDescriptor,
        bound: &expr::BoundRoutine,
        trigger_relation: Option<Oid>,
        host: &dyn Nested,
    ) -> Self {
        let mut signature = Self::declared(routine, host);
        if routine.returns_event_trigger() {
            return signature;
        }
        for ((_, ty), actual) in signature.parameters.iter_mut().zip(&bound.parameters) {
            *ty = actual.clone();
        }
        let row_type = trigger_relation.and_then(|oid| host.catalog().column_type(oid));
        signature.returns = row_type.unwrap_or_else(|| bound.result.clone());
        signature.shape = match signature.returns.ty.composite() {
            Some(composite) => Some(shape_of(composite.names.iter().zip(&composite.fields))),
            None if bound.columns.is_empty() || bound.result.ty != SqlType::Record => None,
            None => Some(shape_of(bound.columns.iter().map(|(name, ty)| (name, ty)))),
        };
        signature
    }
}

pub(super) fn shape_of<'c>(
    columns: impl Iterator<Item = (&'c Arc<str>, &'c ColumnType)> + Clone,
) -> RecordShape {
    RecordShape {
        names: Some(columns.clone().map(|(name, _)| name.clone()).collect()),
        types: columns.map(|(_, ty)| ty.ty.clone()).collect(),
    }
}
