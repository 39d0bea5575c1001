//! Statements about statistics objects, as written.

use super::{Ident, ObjectName, RoleSpec};

#[derive(Clone, Debug)]
pub enum StatisticsStmt {
    Create(CreateStatisticsStmt),
    Alter { name: ObjectName, action: StatisticsAction },
    Drop { names: Vec<ObjectName>, if_exists: bool },
}

#[derive(Clone, Debug)]
pub struct CreateStatisticsStmt {
    pub name: Option<ObjectName>,
    pub if_not_exists: bool,
    pub kinds: Vec<Ident>,
    pub columns: Vec<Ident>,
    pub table: ObjectName,
}

#[derive(Clone, Debug)]
pub enum StatisticsAction {
    Rename(Ident),
    SetSchema(Ident),
    Owner(RoleSpec),
}
