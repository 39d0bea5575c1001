//! Keeps a routine in an internal session from lending its privileges to the definitions of other roles.
//!
//! A trigger may write to another role's table or read its view. That role can change the table's defaults or the view's
//! query at any time, and they run as part of the trigger's statement.

use crate::session::Session;
use crate::session::tables::written_tables;
use crate::session::used_definitions::name_of;
use catalog::definitions::Context;
use catalog::{Catalog, Oid, Rights};
use datum::ColumnType;
use planner::{Borrower, PlanError, Planned, TableLockMode};

/// Whether only the policies of an object take part in a statement, as with a table that is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Policies,
    All,
}

impl Session {
    /// # Errors
    /// 42501.
    pub(in crate::session) fn refuse_lending_plan(
        &self,
        planned: &Planned,
        catalog: &Catalog,
    ) -> planner::Result<()> {
        if !self.effective.identity.is_confined() || !self.is_nested() {
            return Ok(());
        }
        let (written, _) = written_tables(&planned.plan, catalog);
        let mut types: Vec<ColumnType> =
            planned.types.iter().filter_map(|oid| catalog.column_type(*oid)).collect();
        for relation in planned.uses.iter().map(|used| used.relation) {
            if catalog.view(relation).is_some() {
                self.refuse_lending(relation, Part::All, catalog)?;
            } else if written.contains(&(relation, TableLockMode::RowExclusive)) {
                for table in
                    catalog.table_tree(relation).into_iter().chain(catalog.ancestors(relation))
                {
                    self.refuse_lending(table.oid, Part::All, catalog)?;
                    types.extend(table.columns.iter().map(|column| column.ty.clone()));
                }
            } else {
                self.refuse_lending(relation, Part::Policies, catalog)?;
            }
        }
        for routine in planned.routines.iter().filter_map(|oid| catalog.routine(*oid)) {
            self.refuse_lending(routine.oid, Part::All, catalog)?;
            types.extend(routine.types().cloned());
        }
        types.iter().try_for_each(|ty| self.refuse_lending_type(ty, catalog))
    }

    /// For the domains that a value of `ty` consists of.
    ///
    /// # Errors
    /// 42501.
    pub(super) fn refuse_lending_type(
        &self,
        ty: &ColumnType,
        catalog: &Catalog,
    ) -> planner::Result<()> {
        catalog
            .types_within([ty])
            .iter()
            .try_for_each(|own| self.refuse_lending(own.oid, Part::All, catalog))
    }

    fn refuse_lending(&self, object: Oid, part: Part, catalog: &Catalog) -> planner::Result<()> {
        let (identity, database) = (&self.effective.identity, self.database.oid);
        let role = identity.actor.role;
        let trusts = &|author: Oid| identity.trusts(role, author, database, catalog);
        let found = catalog.definitions_in_statement(object);
        let Some((owner, mut definitions)) = found.filter(|(owner, _)| !trusts(*owner)) else {
            return Ok(());
        };
        let lender = &Rights::of(role, database, catalog);
        definitions.retain(|definition| match definition.context {
            Context::Policy(table) => table.row_security.enabled && !lender.is_unrestricted(),
            _ => part == Part::All,
        });
        let borrower = Borrower {
            catalog,
            database,
            author: Rights::of(owner, database, catalog),
            trusts,
            lender,
        };
        let mut borrowed = catalog.routine(object).and_then(|routine| borrower.in_parts(routine));
        for definition in definitions {
            borrowed = borrowed.or(borrower.in_definition(definition)?);
        }
        let Some(borrowed) = borrowed else { return Ok(()) };
        let name = name_of(catalog, object).map_or("", |(_, name)| name);
        let [owner, role] = [owner, role].map(|own| catalog.role_name(own));
        let message = format!(
            "the use of {borrowed} in \"{name}\" comes from role \"{owner}\", and cannot run as role \"{role}\" in the background"
        );
        let hint = "Give the object to the second role, or have a superuser set trusted_owner for the first.";
        Err(PlanError::new("42501", message).hint(hint))
    }
}
