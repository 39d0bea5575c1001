//! Row-level security: the policies of a table, and the roles that they bind.

use crate::{BoundSql, Dependency, Oid};
use serde::{Deserialize, Serialize};
use syntax::schema::PolicyCommand;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowSecurity {
    pub enabled: bool,
    /// The policies also bind the table's owner.
    pub forced: bool,
    /// In the order of their names.
    pub policies: Vec<PolicyDescriptor>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyDescriptor {
    pub oid: Oid,
    pub name: String,
    pub command: PolicyCommand,
    pub permissive: bool,
    /// Never empty. [`PUBLIC`](crate::acl::PUBLIC) stands for every role.
    pub roles: Vec<Oid>,
    pub using: Option<PolicyExpression>,
    pub with_check: Option<PolicyExpression>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyExpression {
    /// SQL text over the table's row. It may have subqueries.
    pub sql: BoundSql,
    /// The relations and columns that it reads, those of its own table included.
    pub dependencies: Vec<Dependency>,
}

impl PolicyDescriptor {
    pub fn dependencies(&self) -> impl Iterator<Item = &Dependency> {
        self.using.iter().chain(&self.with_check).flat_map(|own| &own.dependencies)
    }
}
