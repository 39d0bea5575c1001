//! Finds what a definition could do with the privileges of the role that runs it, and not with those of its author.

use super::{with_binder, with_bound};
use crate::notes::Notes;
use crate::query::scalar::inline::body_statements;
use crate::query::scalar::variables::with_parameters;
use crate::query::top_query;
use crate::state::Binder;
use catalog::definitions::{Context, Definition};
use catalog::routine::{FunctionRef, Language, RoutineDescriptor};
use catalog::{Catalog, FIRST_NORMAL_OID, Oid, Privileges, Rights, Securable, usage};
use datum::{Datum, TypeContext};
use std::cell::RefCell;
use std::collections::HashSet;
use syntax::Result;
use syntax::ast::Stmt;
use syntax::schema::Volatility;

/// The volatile built-ins whose names start like this do the same for every role. All others count as using privileges.
const UNPRIVILEGED: [&str; 9] = [
    "array_",
    "clock_timestamp",
    "gen_",
    "normal_rand",
    "pg_notify",
    "pgp_",
    "random",
    "timeofday",
    "uuid",
];

/// The routines and types whose own definitions become part of `definition`.
///
/// # Errors
/// Those of binding its text.
pub fn objects_within(
    catalog: &Catalog,
    database: Oid,
    definition: Definition<'_>,
) -> Result<Vec<Oid>> {
    let types = TypeContext::default();
    Ok(with_bound(catalog, database, definition, &types, |binder, _, _| Ok(objects_bound(binder)))?
        .concat())
}

fn objects_bound(binder: &Binder<'_>) -> Vec<Oid> {
    binder.found.all_routines.iter().chain(&*binder.found.types.borrow()).copied().collect()
}

/// The author of definitions that an internal session would run as another role.
pub struct Borrower<'a> {
    pub catalog: &'a Catalog,
    pub database: Oid,
    pub author: Rights,
    /// Whether the running role trusts the code of this role.
    pub trusts: &'a dyn Fn(Oid) -> bool,
    /// The running role.
    pub lender: &'a Rights,
    /// The objects that have been searched. Empty at first.
    pub visited: RefCell<HashSet<Oid>>,
}

impl Borrower<'_> {
    /// The name of a function or relation for which `definition` would use the lender's privileges.
    ///
    /// # Errors
    /// Those of binding its text.
    pub fn in_definition(&self, definition: Definition<'_>) -> Result<Option<String>> {
        let reads_as_author = matches!(definition.context, Context::Query(view)
            if self.catalog.view(view).is_some_and(|view| !view.options.security_invoker));
        let types = TypeContext::default();
        let found =
            with_bound(self.catalog, self.database, definition, &types, |binder, _, notes| {
                if let Some(found) =
                    self.in_calls(notes).or_else(|| self.in_reads(notes, reads_as_author))
                {
                    return Ok(Some(found));
                }
                let views = notes
                    .relations
                    .values()
                    .copied()
                    .filter(|oid| self.catalog.view(*oid).is_some());
                self.in_objects(views.chain(objects_bound(binder)).collect())
            })?;
        Ok(found.into_iter().flatten().next())
    }

    /// The same for views, domains and routines' defaults that the author has chosen to use, whichever role owns them.
    ///
    /// # Errors
    /// Those of binding their texts.
    pub fn in_objects(&self, mut objects: Vec<Oid>) -> Result<Option<String>> {
        objects.retain(|oid| {
            self.catalog.table(*oid).is_none() && self.visited.borrow_mut().insert(*oid)
        });
        let all = objects
            .into_iter()
            .filter_map(|oid| usage::definitions_in_statement(self.catalog, oid));
        all.flat_map(|(_, definitions)| definitions)
            .find_map(|own| plan::stack::with_stack(|| self.in_definition(own)).transpose())
            .transpose()
    }

    /// Whether its body is one query that only computes, with built-ins that need no privileges.
    fn only_computes(&self, routine: &RoutineDescriptor) -> bool {
        // A name in a quoted body may find its owner's overload when it runs.
        let has_known_names = routine.standard_body.is_some() || (self.trusts)(routine.owner);
        if routine.language != Language::Sql || !has_known_names {
            return false;
        }
        let statements = body_statements(routine).unwrap_or_default();
        let [statement] = &statements[..] else { return false };
        let Stmt::Query(query) = &*statement.ast else { return false };
        let inspect = |binder: &mut Binder<'_>| {
            let (_, notes) =
                with_parameters(binder, routine, |b| b.noting(|b| top_query(b, query)))?;
            Ok(notes.relations.is_empty()
                && objects_bound(binder).is_empty()
                && self.in_calls(&notes).is_none())
        };
        let types = TypeContext::default();
        with_binder(self.catalog, self.database, None, &statement.text, &types, inspect)
            .unwrap_or(false)
    }

    /// The same for the functions behind an aggregate, an operator or a cast.
    pub fn in_parts(&self, routine: &RoutineDescriptor) -> Option<String> {
        let steps = routine.aggregate().into_iter().flat_map(|own| {
            [&own.transition].into_iter().chain(&own.final_function).chain(&own.combine)
        });
        steps.chain(routine.implementation()).find_map(|function| match function {
            FunctionRef::Routine(oid) => self.in_routine(*oid),
            FunctionRef::BuiltIn(name) => self.in_built_in(name, None),
        })
    }

    fn in_calls(&self, notes: &Notes) -> Option<String> {
        let mut built_ins = notes.built_ins.iter();
        built_ins
            .find_map(|(name, first)| self.in_built_in(name, first.as_ref()))
            .or_else(|| notes.routines_used().into_iter().find_map(|oid| self.in_routine(oid)))
    }

    fn in_reads(&self, notes: &Notes, reads_as_author: bool) -> Option<String> {
        // System tables and policies choose their rows by the running role.
        let is_readable = |oid: Oid| {
            let has_policies = self
                .catalog
                .table(oid)
                .is_some_and(|own| own.row_security.enabled && !self.author.inherits(own.owner));
            let may_select =
                self.author.has(Privileges::SELECT, Securable::Relation(oid), self.catalog);
            let is_foreign_invoker = self.catalog.view(oid).is_some_and(|own| {
                own.options.security_invoker && !self.author.inherits(own.owner)
            });
            oid >= FIRST_NORMAL_OID
                && !is_foreign_invoker
                && (reads_as_author || may_select && !has_policies)
        };
        let hidden = notes.relations.values().copied().filter(|oid| !is_readable(*oid)).min()?;
        Some(
            self.catalog
                .relation_by_oid(hidden)
                .map_or(hidden.to_string(), |own| own.name().to_owned()),
        )
    }

    fn in_routine(&self, oid: Oid) -> Option<String> {
        let (catalog, routine) = (self.catalog, self.catalog.routine(oid)?);
        if routine.aggregate().is_some() || routine.is_syntax() {
            return self.in_parts(routine);
        }
        let gains_nothing = if routine.security_definer || self.only_computes(routine) {
            true
        } else if (self.trusts)(routine.owner) {
            routine.volatility == Volatility::Immutable
        } else {
            // An internal session runs it as its owner.
            self.lender.may_become(routine.owner, catalog)
                && self.author.may_become(routine.owner, catalog)
        };
        let may_call = self.author.has(Privileges::EXECUTE, Securable::Routine(oid), catalog);
        (!gains_nothing || !may_call).then(|| format!("{}()", routine.name))
    }

    fn in_built_in(&self, name: &str, first: Option<&Datum>) -> Option<String> {
        let gains_nothing = match (name, first) {
            ("nextval", Some(Datum::Oid(sequence))) => self.author.has(
                Privileges::USAGE | Privileges::UPDATE,
                Securable::Relation(*sequence),
                self.catalog,
            ),
            // These run the query that they are given.
            _ if name.starts_with("crosstab") || name == "connectby" => false,
            _ => {
                UNPRIVILEGED.iter().any(|start| name.starts_with(start))
                    || expr::registry::functions(name)
                        .iter()
                        .all(|def| def.volatility != expr::Volatility::Volatile)
            }
        };
        (!gains_nothing).then(|| format!("{name}()"))
    }
}
