//! Whether a role may run a statement. [`bind`](crate::bind) ends with this check, so no plan exists for a statement that
//! is refused, and every way of executing a plan is covered. A plan is valid for one role and one catalog version.
//!
//! ```text
//! mod.rs     rows and columns that the binder has noted; maintenance and range commands
//! schema.rs  schema changes
//! programs.rs  routines and triggers
//! statistics.rs  statistics objects
//! roles.rs   CREATE, ALTER and DROP ROLE, and memberships
//! ```
//!
//! The rules and messages are those of PostgreSQL 15. What depends on values is checked when it runs: the sequence
//! functions, signals, SET ROLE. GRANT depends on the ACL that it changes, and the catalog checks it.

mod programs;
mod roles;
mod schema;
mod statistics;

use crate::BindContext;
use crate::error::{PlanError, Result};
use crate::plan::{Plan, TableLockMode, UtilityPlan};
use catalog::privileges::predefined;
use catalog::{Catalog, CatalogError, ColumnId, Oid, Privileges, Rights, Securable};
use std::collections::BTreeSet;

/// One privilege that a statement needs on a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requirement {
    /// The owner of the view that reads the relation. `None`: the role that runs the statement.
    pub definer: Option<Oid>,
    pub relation: Oid,
    pub privilege: Privileges,
    /// An ordinal. `None`: the privilege on any column will do.
    pub column: Option<usize>,
}

struct Authorizer<'a> {
    catalog: &'a Catalog,
    database: Oid,
    rights: &'a Rights,
    needed: &'a BTreeSet<Requirement>,
}

/// # Errors
/// 42501.
pub(crate) fn authorize(
    plan: &Plan,
    needed: &BTreeSet<Requirement>,
    context: &BindContext<'_>,
) -> Result<()> {
    let BindContext { catalog, database, rights, .. } = *context;
    Authorizer { catalog, database, rights, needed }.plan(plan)
}

fn denied(message: impl Into<String>) -> PlanError {
    PlanError::new("42501", message)
}

impl Authorizer<'_> {
    fn plan(&self, plan: &Plan) -> Result<()> {
        match plan {
            Plan::Ddl(ddl) => self.schema_change(ddl),
            Plan::Explain(explain) => self.plan(&explain.plan.plan),
            Plan::Utility(utility) => self.utility(utility),
            Plan::Ranges(_) => {
                Ok(self.rights.require_superuser("split ranges or move their leaders")?)
            }
            Plan::Oltp(_)
            | Plan::Query(_)
            | Plan::Write(_)
            | Plan::WithWrites { .. }
            | Plan::WithValues { .. }
            | Plan::Copy(_)
            | Plan::DeclareCursor(_) => self.rows(),
            // What PREPARE and EXECUTE name is bound, and checked, by itself. The session checks jobs.
            Plan::Empty
            | Plan::Call(_)
            | Plan::Do(_)
            | Plan::Job(_)
            | Plan::Txn(_)
            | Plan::Session(_)
            | Plan::Prepare(_)
            | Plan::Execute(_)
            | Plan::Deallocate(_)
            | Plan::Fetch(_)
            | Plan::CloseCursor(_)
            | Plan::Listen(_)
            | Plan::Unlisten(_)
            | Plan::Notify { .. } => Ok(()),
        }
    }

    fn rows(&self) -> Result<()> {
        let needed = Vec::from_iter(self.needed);
        let group = |need: &Requirement| (need.definer, need.relation, need.privilege);
        for needs in needed.chunk_by(|a, b| group(a) == group(b)) {
            let (definer, relation, privilege) = group(needs[0]);
            let definer = definer.map(|role| Rights::of(role, self.database, self.catalog));
            let all = self.catalog.relation_by_oid(relation);
            let all = all.as_ref().map(|relation| relation.columns()).unwrap_or_default();
            let columns: Vec<ColumnId> =
                needs.iter().filter_map(|need| Some(all.get(need.column?)?.0)).collect();
            if !definer.as_ref().unwrap_or(self.rights).has_on_columns(
                privilege,
                relation,
                &columns,
                self.catalog,
            ) {
                return Err(CatalogError::permission_denied(
                    Securable::Relation(relation),
                    self.catalog,
                )
                .into());
            }
        }
        Ok(())
    }

    fn utility(&self, plan: &UtilityPlan) -> Result<()> {
        match plan {
            UtilityPlan::LockTable { tables, mode, .. } => {
                let changes = Privileges::UPDATE | Privileges::DELETE | Privileges::TRUNCATE;
                let any_of = match mode {
                    TableLockMode::AccessShare => Privileges::SELECT,
                    TableLockMode::RowExclusive => Privileges::INSERT | changes,
                    _ => changes,
                };
                // The privilege on a table covers its partitions and descendants.
                let is_covered = |oid: Oid| {
                    let mut parents = self
                        .catalog
                        .table(oid)
                        .into_iter()
                        .flat_map(|own| &own.inheritance.parents);
                    parents.any(|own| tables.contains(own))
                        || self.catalog.ancestors(oid).any(|own| tables.contains(&own.oid))
                };
                tables
                    .iter()
                    .filter(|table| !is_covered(**table))
                    .try_for_each(|table| self.require(any_of, Securable::Relation(*table)))
            }
            UtilityPlan::Checkpoint if !self.rights.inherits(predefined::CHECKPOINT) => Err(
                denied("must be superuser or have privileges of pg_checkpoint to do CHECKPOINT"),
            ),
            UtilityPlan::Reindex(object) | UtilityPlan::Cluster(Some(object)) => {
                self.require_owner(*object)
            }
            // VACUUM and ANALYZE skip the tables of other owners when they run.
            UtilityPlan::Vacuum { .. }
            | UtilityPlan::Analyze { .. }
            | UtilityPlan::Checkpoint
            | UtilityPlan::CreateExtension
            | UtilityPlan::Cluster(None) => Ok(()),
        }
    }

    fn require(&self, any_of: Privileges, object: Securable) -> Result<()> {
        Ok(self.rights.require(any_of, object, self.catalog)?)
    }

    fn require_owner(&self, object: Securable) -> Result<()> {
        Ok(self.rights.require_owner(object, self.catalog)?)
    }

    /// It must be able to SET ROLE to `role`.
    fn require_member(&self, role: Oid) -> Result<()> {
        match self.rights.may_become(role, self.catalog) {
            true => Ok(()),
            false if self.rights.is_member(role, self.catalog) => {
                let name = self.catalog.role_name(role);
                Err(denied(format!("must be able to SET ROLE \"{name}\"")))
            }
            false => {
                Err(denied(format!("must be member of role \"{}\"", self.catalog.role_name(role))))
            }
        }
    }
}
