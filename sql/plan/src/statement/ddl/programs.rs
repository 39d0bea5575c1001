//! Changes of routines, triggers and policies.

use catalog::Oid;
use catalog::policy::{PolicyDescriptor, PolicyExpression};
use catalog::routine::RoutineDescriptor;
use catalog::trigger::TriggerDescriptor;
use syntax::options::RoutineOption;

#[derive(Clone, Debug)]
pub enum RoutineChange {
    /// The executor applies `options`, since SET clauses need the session.
    Create {
        routine: Box<RoutineDescriptor>,
        options: Vec<RoutineOption>,
        or_replace: bool,
    },
    Alter(Oid, AlterRoutine),
    /// `missing` has a message for each that IF EXISTS did not find.
    Drop {
        routines: Vec<Oid>,
        missing: Vec<String>,
        cascade: bool,
    },
}

#[derive(Clone, Debug)]
pub enum AlterRoutine {
    Rename(String),
    SetSchema(Oid),
    Owner(Oid),
    Options(Vec<RoutineOption>),
}

#[derive(Clone, Debug)]
pub enum TriggerChange {
    Create { trigger: Box<TriggerDescriptor>, or_replace: bool },
    Rename { from: String, to: String },
    Drop(String),
}

#[derive(Clone, Debug)]
pub enum PolicyChange {
    Create(PolicyDescriptor),
    /// `None` keeps what the policy has.
    Alter {
        name: String,
        roles: Option<Vec<Oid>>,
        using: Option<PolicyExpression>,
        with_check: Option<PolicyExpression>,
    },
    Rename {
        from: String,
        to: String,
    },
    Drop(String),
}
