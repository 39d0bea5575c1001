//! Keeps an internal session from lending its privileges to the definitions of other roles.
//!
//! A trigger may write to another role's table or read its view, and a check may use its domain. That role can change
//! their expressions at any time, and these run as part of the statement that uses them.

use crate::prepared::tables::written_tables;
use crate::state::Session;
use binder::Borrower;
use catalog::definitions::Context;
use catalog::{
    Catalog, Oid, Privileges, Rights, Securable, TableDescriptor, ViewDescriptor, usage,
};
use datum::ColumnType;
use plan::{Plan, Planned, WriteOp};
use settings::Identity;
use sql_error::{SqlError, sqlstate};
use std::cell::RefCell;
use std::collections::BTreeSet;
use syntax::Result;
use syntax::locks::TableLockMode;

/// Which definitions of an object take part in a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Policies,
    AllButDefaults,
    All,
}

/// The role whose privileges the definitions would get.
#[derive(Clone, Copy)]
struct Lender<'a> {
    role: Oid,
    identity: &'a Identity,
    database: Oid,
    catalog: &'a Catalog,
}

/// # Errors
/// 42501.
pub(super) fn refuse_lending_plan(
    session: &Session,
    planned: &Planned,
    catalog: &Catalog,
) -> Result<()> {
    if !session.effective.identity.is_confined() {
        return Ok(());
    }
    let lender = lender(session, catalog);
    let locked = written_tables(&planned.plan, catalog).0.into_iter();
    let mut tables: BTreeSet<Oid> = locked
        .filter(|(_, mode)| *mode == TableLockMode::RowExclusive)
        .map(|(oid, _)| oid)
        .collect();
    if session.routines.is_nested() {
        lender.check_statement(planned, &tables)?;
    } else if !matches!(planned.plan, Plan::Ddl(_)) {
        tables.extend(planned.uses.iter().map(|used| used.relation));
    }
    // The job's own statements and all cascades run a table's definitions as its owner.
    let mut tables = tables.into_iter().filter_map(|oid| catalog.table(oid));
    tables.try_for_each(|table| Lender { role: table.owner, ..lender }.check_objects_within(table))
}

/// For the domains that a value of `ty` consists of.
///
/// # Errors
/// 42501.
pub(crate) fn refuse_lending_type(
    session: &Session,
    ty: &ColumnType,
    catalog: &Catalog,
) -> Result<()> {
    let lender = lender(session, catalog);
    catalog.types_within([ty]).iter().try_for_each(|own| lender.check(own.oid, Part::All))
}

fn lender<'a>(session: &'a Session, catalog: &'a Catalog) -> Lender<'a> {
    let identity = &session.effective.identity;
    Lender { role: identity.actor.role, identity, database: session.database.oid, catalog }
}

impl Lender<'_> {
    fn trusts(self, author: Oid) -> bool {
        self.identity.trusts(self.role, author, self.database, self.catalog)
    }

    fn check_statement(self, planned: &Planned, written: &BTreeSet<Oid>) -> Result<()> {
        let catalog = self.catalog;
        let part = match &planned.plan {
            Plan::Write(write) if matches!(write.op, WriteOp::Delete(_)) => Part::AllButDefaults,
            _ => Part::All,
        };
        let mut objects: BTreeSet<Oid> = planned.routines.iter().copied().collect();
        objects.extend(planned.types.iter().filter(|oid| catalog.defined_type(**oid).is_some()));
        for relation in planned.uses.iter().map(|used| used.relation) {
            if let Some(view) = catalog.view(relation) {
                objects.insert(relation);
                if planned.plan.writes() {
                    self.check_redirection(view, written)?;
                }
            } else if written.contains(&relation) {
                for table in
                    catalog.table_tree(relation).into_iter().chain(catalog.ancestors(relation))
                {
                    self.check(table.oid, part)?;
                    objects.extend(catalog.types_in_columns(table).iter().map(|ty| ty.oid));
                }
            } else {
                self.check(relation, Part::Policies)?;
            }
        }
        objects.into_iter().try_for_each(|oid| self.check(oid, Part::All))
    }

    /// A view with `security_invoker` could pass a write on to a relation that its owner may not change.
    fn check_redirection(self, view: &ViewDescriptor, written: &BTreeSet<Oid>) -> Result<()> {
        let catalog = self.catalog;
        if !view.options.security_invoker || self.trusts(view.owner) {
            return Ok(());
        }
        let author = Rights::of(view.owner, self.database, catalog);
        let is_forbidden = |oid: &Oid| {
            let changes = [Privileges::INSERT, Privileges::UPDATE, Privileges::DELETE];
            (written.contains(oid) || catalog.view(*oid).is_some())
                && !changes.iter().all(|own| author.has(*own, Securable::Relation(*oid), catalog))
        };
        match view.dependencies.iter().map(|own| own.relation).find(is_forbidden) {
            Some(target) => Err(self.refusal(&self.name(target), view.oid, view.owner)),
            None => Ok(()),
        }
    }

    /// The domains of its columns are left to `ExecContext::weakened_by_domains`.
    fn check_objects_within(self, table: &TableDescriptor) -> Result<()> {
        let in_columns = self.catalog.types_in_columns(table);
        // Stored text qualifies every routine and type of a user.
        for definition in table.all_definitions().filter(|own| own.sql.contains('.')) {
            let is_expiration = table.expiration().is_some_and(|own| **own == *definition.sql);
            for oid in binder::objects_within(self.catalog, self.database, definition)? {
                let is_weakened = !is_expiration && in_columns.iter().any(|ty| ty.oid == oid);
                if !is_weakened && self.catalog.table(oid).is_none() {
                    self.check(oid, Part::All)?;
                }
            }
        }
        Ok(())
    }

    fn check(self, object: Oid, part: Part) -> Result<()> {
        let Self { catalog, database, .. } = self;
        let found = usage::definitions_in_statement(catalog, object)
            .filter(|(owner, _)| !self.trusts(*owner));
        let Some((owner, mut definitions)) = found else { return Ok(()) };
        let [lender, author] = [self.role, owner].map(|role| Rights::of(role, database, catalog));
        definitions.retain(|definition| match definition.context {
            Context::Policy(table) => table.row_security.enabled && !lender.is_unrestricted(),
            Context::Default(_) => part == Part::All,
            _ => part != Part::Policies,
        });
        let (trusts, visited) = (&|role: Oid| self.trusts(role), RefCell::default());
        let borrower = Borrower { catalog, database, author, trusts, lender: &lender, visited };
        let mut borrowed = match catalog.table(object).filter(|_| part == Part::All) {
            Some(table) => borrower
                .in_objects(catalog.types_in_columns(table).iter().map(|ty| ty.oid).collect())?,
            None => catalog.routine(object).and_then(|routine| borrower.in_parts(routine)),
        };
        for definition in definitions {
            borrowed = borrowed.or(borrower.in_definition(definition)?);
        }
        borrowed.map_or(Ok(()), |borrowed| Err(self.refusal(&borrowed, object, owner)))
    }

    fn name(self, object: Oid) -> String {
        name_of(self.catalog, object).map_or(object.to_string(), |(_, name)| name.to_owned())
    }

    fn refusal(self, borrowed: &str, object: Oid, owner: Oid) -> SqlError {
        let name = self.name(object);
        let [owner, role] = [owner, self.role].map(|own| self.catalog.role_name(own));
        let message = format!(
            "the use of {borrowed} in \"{name}\" comes from role \"{owner}\", and cannot run as role \"{role}\" in the background"
        );
        let hint = "Give the object to the second role, or have a superuser set trusted_owner for the first.";
        SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).with_hint(hint)
    }
}

/// `None` unless `oid` is a table, a view, a routine or a defined type.
pub(crate) fn name_of(catalog: &Catalog, oid: Oid) -> Option<(&'static str, &str)> {
    let view = catalog.view(oid).map(|view| ("View", view.name.as_str()));
    view.or_else(|| Some(("Table", catalog.table(oid)?.name.as_str())))
        .or_else(|| Some(("Routine", catalog.routine(oid)?.name.as_str())))
        .or_else(|| Some(("Type", catalog.defined_type(oid)?.name.as_str())))
}
