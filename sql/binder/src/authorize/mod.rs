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
//! The rules are those of the cluster's PostgreSQL version. What depends on values is checked when it runs: the sequence
//! functions, signals, SET ROLE. GRANT depends on the ACL that it changes, and the catalog checks it.

mod programs;
mod publications;
mod roles;
mod schema;
mod statistics;

use crate::context::BindContext;
use crate::findings::Requirement;
use catalog::{Catalog, ColumnId, Oid, Privileges, Rights, Securable};
use datum::PgVersion;
use plan::{Plan, UtilityPlan};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;
use syntax::Result;
use syntax::locks::TableLockMode;

struct Authorizer<'a> {
    catalog: &'a Catalog,
    database: Oid,
    rights: &'a Rights,
    needed: &'a BTreeSet<Requirement>,
    rules: PgVersion,
}

/// # Errors
/// 42501.
pub(crate) fn authorize(
    plan: &Plan,
    needed: &BTreeSet<Requirement>,
    context: &BindContext<'_>,
) -> Result<()> {
    let BindContext { catalog, database, rights, .. } = *context;
    Authorizer { catalog, database, rights, needed, rules: context.privilege_rules }.plan(plan)
}

fn denied(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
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
            let rights = definer.as_ref().unwrap_or(self.rights);
            let mut columns = Vec::new();
            for ordinal in needs.iter().filter_map(|need| need.column) {
                match ColumnId(ordinal as u16) {
                    id if !id.is_of_system_column() => {
                        columns.extend(all.get(ordinal).map(|(id, _)| *id));
                    }
                    id if rights.has_on_columns(privilege, relation, &[id], self.catalog) => {
                        columns.push(id);
                    }
                    // The privilege on all other columns serves too.
                    _ => columns.extend(all.iter().map(|(id, _)| *id)),
                }
            }
            if !rights.has_on_columns(privilege, relation, &columns, self.catalog) {
                return Err(catalog::permission_denied(
                    Securable::Relation(relation),
                    self.catalog,
                ));
            }
        }
        Ok(())
    }

    fn utility(&self, plan: &UtilityPlan) -> Result<()> {
        match plan {
            UtilityPlan::LockTable { tables, mode, .. } => {
                let changes = Privileges::UPDATE | Privileges::DELETE | Privileges::TRUNCATE;
                let any_of = Privileges::MAINTAIN
                    | match mode {
                        TableLockMode::AccessShare if self.rules == PgVersion::V18 => {
                            Privileges::SELECT | Privileges::INSERT | changes
                        }
                        TableLockMode::AccessShare => Privileges::SELECT,
                        TableLockMode::RowShare if self.rules == PgVersion::V18 => {
                            Privileges::INSERT | changes
                        }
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
                // A view that comes earlier, and so is allowed, lends its owner's privileges on what it reads.
                let is_lent = |at: usize| {
                    tables[..at].iter().filter_map(|own| self.catalog.view(*own)).any(|view| {
                        let owner = Rights::of(view.owner, self.database, self.catalog);
                        let mut reads = view.dependencies.iter().map(|own| own.relation);
                        let is_invoker = |oid| {
                            self.catalog.view(oid).is_some_and(|own| own.options.security_invoker)
                        };
                        !reads.clone().chain([view.oid]).any(is_invoker)
                            && reads.any(|own| own == tables[at])
                            && owner.has(any_of, Securable::Relation(tables[at]), self.catalog)
                    })
                };
                (0..tables.len())
                    .filter(|at| !is_covered(tables[*at]) && !is_lent(*at))
                    .try_for_each(|at| self.require(any_of, Securable::Relation(tables[at])))
            }
            UtilityPlan::Checkpoint
                if !self.rights.inherits(catalog::builtin::roles::CHECKPOINT) =>
            {
                Err(denied(
                    "must be superuser or have privileges of pg_checkpoint to do CHECKPOINT",
                ))
            }
            UtilityPlan::Cluster(Some(object)) => self.require_maintainer(*object),
            // VACUUM and ANALYZE skip the tables of other owners when they run.
            UtilityPlan::Vacuum { .. }
            | UtilityPlan::Analyze { .. }
            | UtilityPlan::Checkpoint
            | UtilityPlan::CreateExtension
            | UtilityPlan::Cluster(None) => Ok(()),
        }
    }

    fn require(&self, any_of: Privileges, object: Securable) -> Result<()> {
        self.rights.require(any_of, object, self.catalog)
    }

    fn require_owner(&self, object: Securable) -> Result<()> {
        self.rights.require_owner(object, self.catalog)
    }

    /// It must own the object, or have MAINTAIN on the table.
    fn require_maintainer(&self, object: Securable) -> Result<()> {
        if let Securable::Relation(oid) = object {
            let table = self.catalog.index(oid).map_or(oid, |(table, _)| table.oid);
            if self.rights.has(Privileges::MAINTAIN, Securable::Relation(table), self.catalog) {
                return Ok(());
            }
        }
        self.require_owner(object)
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
