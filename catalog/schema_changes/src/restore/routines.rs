//! Restores routines, and the triggers and policies of restored relations.

use super::copy::Copier;
use crate::routine;
use catalog::definitions::{Definition, Place};
use catalog::policy::PolicyDescriptor;
use catalog::routine::{FunctionRef, RoutineDescriptor, RoutineKind};
use catalog::trigger::TriggerDescriptor;
use catalog::{Dependency, FIRST_NORMAL_OID, Oid, Result, TableDescriptor, usage};
use sql_error::{SqlError, sqlstate};
use syntax::schema::Volatility;

impl Copier<'_> {
    /// For a whole database, whose schemas, relations and types have their new OIDs.
    pub(super) fn all_routines(&mut self, database: Oid, copy: Oid) -> Result<()> {
        let source = self.source;
        source.routines_of(database).for_each(|old| _ = self.allocate(old.oid));
        source.routines_of(database).try_for_each(|old| {
            // The schema of a cast does not tell its database.
            let moved = self.moved(old, self.current(old.schema));
            self.copy_routine(RoutineDescriptor { database: copy, ..moved })
        })
    }

    /// For a single table, after its types: the routines of its triggers and of its and its domains' definitions.
    pub(super) fn routines_for(&mut self, table: &TableDescriptor) -> Result<()> {
        let texts = table.definitions().into_iter();
        let called = texts
            .flat_map(|(_, own)| usage::routines_called(self.source, table.database, own, None));
        let functions = table.triggers.iter().filter_map(|trigger| trigger.function.routine());
        let wanted = called.chain(functions).collect();
        self.provide_routines(wanted)
    }

    /// Those `wanted`, and those of the domains that are copied. Existing routines with the same signature are used,
    /// missing ones are copied.
    pub(super) fn provide_routines(&mut self, mut wanted: Vec<Oid>) -> Result<()> {
        let source = self.source;
        let called = |database: Oid, texts: Vec<(Place, Definition<'_>)>| {
            let each = texts
                .into_iter()
                .map(|(_, own)| usage::routines_called(source, database, own, None));
            each.flatten().collect::<Vec<Oid>>()
        };
        let domains = self.copies.keys().filter_map(|old| source.defined_type(*old));
        wanted.extend(domains.flat_map(|ty| called(ty.database, ty.definitions())));
        let mut missing = Vec::new();
        while let Some(oid) = wanted.pop() {
            let Some(old) = source.routine(oid).filter(|_| !self.copies.contains_key(&oid)) else {
                continue;
            };
            let texts: Vec<_> = old.definitions().into_iter().map(|(_, text)| text.sql).collect();
            self.provide(old.database, &old.types().collect::<Vec<_>>(), &texts)?;
            self.want_sequences_of(old.database, &old.body);
            let schema =
                if old.cast().is_some() { old.schema } else { self.schema_like(old.schema)? };
            let routine = self.moved(old, schema);
            if let Some(existing) = routine::with_same_signature(self.change, &routine) {
                check_substitute(existing, &routine)?;
                self.check_owner([oid, existing.oid], [old.owner, existing.owner], &old.name)?;
                self.substitutes.insert(oid, existing.oid);
                continue;
            }
            self.allocate(oid);
            wanted.extend(old.routines_used().chain(called(old.database, old.definitions())));
            missing.push(routine);
        }
        missing.into_iter().try_for_each(|routine| self.copy_routine(routine))
    }

    /// `has_parent`: the relation is a partition whose parent is restored with it.
    pub(super) fn triggers(&mut self, triggers: &mut [TriggerDescriptor], has_parent: bool) {
        for trigger in triggers {
            trigger.oid = self.allocate(trigger.oid);
            trigger.parent = trigger.parent.filter(|_| has_parent).map(|old| self.allocate(old));
            trigger.attached_by = trigger.attached_by.map(|old| self.owner(old));
            self.redirect(&mut trigger.function);
            if let Some(own) = &mut trigger.constraint {
                own.oid = self.allocate(own.oid);
                own.referenced_table =
                    own.referenced_table.and_then(|old| self.copies.get(&old).copied());
            }
        }
    }

    /// A policy is left out if none of its roles exists here.
    pub(super) fn policies(&mut self, policies: &mut Vec<PolicyDescriptor>) -> Result<()> {
        for mut policy in std::mem::take(policies) {
            policy.roles = policy.roles.iter().filter_map(|old| self.role(*old)).collect();
            if policy.roles.is_empty() {
                let name = &policy.name;
                self.change.notice(format!(
                    "policy \"{name}\" is left out, because none of its roles exists here"
                ));
                continue;
            }
            policy.oid = self.allocate(policy.oid);
            for own in policy.using.iter_mut().chain(&mut policy.with_check) {
                own.dependencies.iter_mut().try_for_each(|used| self.relocate(used))?;
            }
            policies.push(policy);
        }
        Ok(())
    }

    /// Points a dependency at the copy of its relation, or else at the existing relation of that name.
    pub(super) fn relocate(&self, used: &mut Dependency) -> Result<()> {
        let is_outside =
            used.relation >= FIRST_NORMAL_OID && !self.copies.contains_key(&used.relation);
        let Some(old) = self.source.relation_by_oid(used.relation).filter(|_| is_outside) else {
            used.relation = self.current(used.relation);
            return Ok(());
        };
        let schema = self.source.schema_name(old.schema());
        let new =
            self.change.catalog.expect_relation(self.change.database, &[], schema, old.name());
        let new =
            new.map_err(|error| error.with_detail("A restored policy or function reads it."))?;
        self.check_owner([old.oid(), new.oid()], [old.owner(), new.owner()], new.name())?;
        let find = |(_, name)| {
            if self.restores_dependents && self.has_other_type(old.oid(), new.oid(), name) {
                let message =
                    format!("column \"{name}\" of \"{}\" has another type now", new.name());
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
            let found = new.columns().into_iter().find(|(_, own)| *own == name);
            found.map(|(id, _)| id).ok_or_else(|| SqlError::no_column(name, new.name()))
        };
        let columns = old.columns().into_iter().filter(|(id, _)| used.columns.contains(id));
        *used =
            Dependency { relation: new.oid(), columns: columns.map(find).collect::<Result<_>>()? };
        Ok(())
    }

    fn has_other_type(&self, old: Oid, new: Oid, column: &str) -> bool {
        let [was, is] = [(self.source, old), (&self.change.catalog, new)].map(|(catalog, oid)| {
            catalog.row_columns(oid)?.1.into_iter().find(|(name, _)| *name == column)
        });
        was.zip(is).is_some_and(|(was, is)| !self.counterparts().is_same_type(was.1, is.1))
    }

    /// The routine with the schema and the types that it has here.
    fn moved(&self, old: &RoutineDescriptor, schema: Oid) -> RoutineDescriptor {
        let mut routine =
            RoutineDescriptor { schema, database: self.database_of(schema), ..old.clone() };
        routine.types_mut().for_each(|ty| *ty = self.retyped(ty));
        routine
    }

    fn copy_routine(&mut self, mut routine: RoutineDescriptor) -> Result<()> {
        // The restoring role would own it, and lend its privileges to every caller.
        if routine.security_definer && self.role(routine.owner).is_none() {
            routine.security_definer = false;
            let name = &routine.name;
            self.change.notice(format!("function \"{name}\" is restored as SECURITY INVOKER, because its owner does not exist here"));
        }
        (routine.oid, routine.owner) = (self.current(routine.oid), self.owner(routine.owner));
        if let RoutineKind::Aggregate(own) = &mut routine.kind {
            self.redirect(&mut own.transition);
            own.final_function
                .iter_mut()
                .chain(&mut own.combine)
                .for_each(|part| self.redirect(part));
        }
        if let Some(function) = routine.implementation_mut() {
            self.redirect(function);
        }
        if let Some(body) = &mut routine.standard_body {
            body.routines.iter_mut().for_each(|oid| *oid = self.current(*oid));
            body.dependencies.iter_mut().try_for_each(|used| self.relocate(used))?;
        }
        self.change.put_routine(routine);
        Ok(())
    }

    fn redirect(&self, function: &mut FunctionRef) {
        if let FunctionRef::Routine(oid) = function {
            *oid = self.current(*oid);
        }
    }
}

/// Restored index entries and generated columns hold the results of immutable functions, so those must be the same.
fn check_substitute(existing: &RoutineDescriptor, old: &RoutineDescriptor) -> Result<()> {
    let is_immutable = old.volatility == Volatility::Immutable;
    if existing.returns.oid() == old.returns.oid() && (!is_immutable || existing.body == old.body) {
        return Ok(());
    }
    let message = format!("function \"{}\" exists, and differs from that in the backup", old.name);
    Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message)
        .with_hint("Use RESTORE DATABASE with AS."))
}
