//! Statements about triggers and row-level security policies, as written.

use super::{Ident, ObjectName, RoleSpec, StoredText};
use crate::schema::{PolicyCommand, TriggerConstraint, TriggerEvent, TriggerTiming};

/// `name ON table`
#[derive(Clone, Debug)]
pub struct NameOnTable {
    pub name: Ident,
    pub table: ObjectName,
}

#[derive(Clone, Debug)]
pub enum TriggerAction {
    Create(Box<TriggerClauses>),
    Rename(Ident),
    Drop { if_exists: bool },
}

#[derive(Clone, Debug)]
pub struct TriggerClauses {
    pub or_replace: bool,
    pub timing: TriggerTiming,
    pub events: Vec<TriggerEvent>,
    pub update_columns: Vec<Ident>,
    /// Of a constraint trigger, with the table after FROM.
    pub constraint: Option<(TriggerConstraint, Option<ObjectName>)>,
    pub old_table: Option<String>,
    pub new_table: Option<String>,
    pub for_each_row: bool,
    pub when: Option<StoredText>,
    pub function: ObjectName,
    pub arguments: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum PolicyAction {
    Create { permissive: bool, command: PolicyCommand, clauses: Box<PolicyClauses> },
    Alter(Box<PolicyClauses>),
    Rename(Ident),
    Drop { if_exists: bool },
}

#[derive(Clone, Debug)]
pub struct PolicyClauses {
    pub roles: Option<Vec<RoleSpec>>,
    pub using: Option<StoredText>,
    pub with_check: Option<StoredText>,
}
