//! Statements about event triggers, as written.

use super::{Ident, ObjectName, RoleSpec};
use crate::schema::TriggerEnabled;

#[derive(Clone, Debug)]
pub enum EventTriggerStmt {
    Create { name: Ident, event: Ident, tags: Vec<String>, function: ObjectName },
    Enable(Ident, TriggerEnabled),
    Rename(Ident, Ident),
    Owner(Ident, RoleSpec),
    Drop { names: Vec<Ident>, if_exists: bool },
}
