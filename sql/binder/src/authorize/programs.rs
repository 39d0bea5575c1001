//! Privilege checks for defining routines and triggers.

use super::{Authorizer, denied};
use catalog::routine::RoutineDescriptor;
use catalog::{Oid, Privileges, Securable};
use plan::{AlterRoutine, RoutineChange, TriggerChange};
use syntax::Result;
use syntax::options::RoutineOption;

impl Authorizer<'_> {
    pub(super) fn change_routine(&self, change: &RoutineChange) -> Result<()> {
        let schema_of = |oid: Oid| self.catalog.routine(oid).map_or(0, |own| own.schema);
        match change {
            RoutineChange::Create { routine, options, or_replace } => {
                self.create_routine(routine, *or_replace)?;
                self.routine_options(options)
            }
            RoutineChange::Alter(oid, action) => {
                let routine = Securable::Routine(*oid);
                self.require_routine_owner(*oid)?;
                match action {
                    AlterRoutine::Rename(_) => self.create_in(schema_of(*oid)),
                    AlterRoutine::SetSchema(schema) => self.create_in(*schema),
                    AlterRoutine::Owner(to)
                        if self.rights.is_unrestricted() || *to == self.catalog.owner(routine) =>
                    {
                        Ok(())
                    }
                    AlterRoutine::Owner(to) => self.may_own_in(*to, schema_of(*oid)),
                    AlterRoutine::Options(options) => self.routine_options(options),
                }
            }
            RoutineChange::Drop { routines, .. } => routines
                .iter()
                .filter(|oid| {
                    let is_cast =
                        self.catalog.routine(**oid).is_some_and(|own| own.cast().is_some());
                    is_cast || !self.rights.owns(Securable::Schema(schema_of(**oid)), self.catalog)
                })
                .try_for_each(|oid| self.require_routine_owner(*oid)),
        }
    }

    /// A cast belongs to the owners of its two types.
    pub(super) fn require_routine_owner(&self, oid: Oid) -> Result<()> {
        match self.catalog.routine(oid) {
            Some(own) if own.cast().is_some() => self.require_cast_owner(own),
            Some(own)
                if own.operator().is_some()
                    && !self.rights.owns(Securable::Routine(oid), self.catalog) =>
            {
                Err(denied(format!("must be owner of operator {}", own.name)))
            }
            _ => self.require_owner(Securable::Routine(oid)),
        }
    }

    fn require_cast_owner(&self, cast: &RoutineDescriptor) -> Result<()> {
        let owns = |oid: Oid| match self.catalog.defined_type(oid) {
            Some(ty) => self.rights.inherits(ty.owner),
            None => self
                .catalog
                .relation_by_oid(oid)
                .is_some_and(|own| self.rights.inherits(own.owner())),
        };
        if self.rights.is_unrestricted() || cast.types().filter_map(|ty| ty.defined_oid()).any(owns)
        {
            return Ok(());
        }
        let names = Vec::from_iter(cast.types().map(|ty| ty.ty.name()));
        Err(denied(format!("must be owner of type {}", names.join(" or type "))))
    }

    pub(super) fn change_trigger(&self, relation: Oid, change: &TriggerChange) -> Result<()> {
        let TriggerChange::Create { trigger, .. } = change else {
            return self.require_owner(Securable::Relation(relation));
        };
        let partitions = self
            .catalog
            .partition_tree(relation)
            .into_iter()
            .filter(|_| trigger.for_each_row)
            .map(|own| own.oid);
        let referenced = trigger.constraint.and_then(|own| own.referenced_table);
        for table in std::iter::once(relation).chain(partitions).chain(referenced) {
            self.require(Privileges::TRIGGER, Securable::Relation(table))?;
        }
        trigger
            .function
            .routine()
            .map_or(Ok(()), |oid| self.require(Privileges::EXECUTE, Securable::Routine(oid)))
    }

    /// ENABLE and DISABLE TRIGGER ALL also switch the checks of foreign keys.
    pub(super) fn switch_all_triggers(&self, table: Oid) -> Result<()> {
        let has_keys = self
            .catalog
            .partition_tree(table)
            .into_iter()
            .chain(self.catalog.ancestors(table))
            .any(|own| {
                own.foreign_keys().next().is_some()
                    || self.catalog.referenced_by(own.oid).next().is_some()
            });
        if has_keys {
            self.rights.require_superuser("enable or disable the triggers of foreign keys")?;
        }
        Ok(())
    }

    fn create_routine(&self, routine: &RoutineDescriptor, or_replace: bool) -> Result<()> {
        match routine.cast() {
            Some(_) => self.require_cast_owner(routine)?,
            None => self.create_in(routine.schema)?,
        }
        if routine.aliased_built_in().is_some() && !self.rights.is_unrestricted() {
            return Err(denied("permission denied for language internal"));
        }
        for oid in routine.routines_used() {
            self.require(Privileges::EXECUTE, Securable::Routine(oid))?;
        }
        let mut overloads = self.catalog.routines_named(routine.schema, &routine.name);
        match overloads.find(|old| or_replace && old.input_oids() == routine.input_oids()) {
            Some(old) => self.require_owner(Securable::Routine(old.oid)),
            None => Ok(()),
        }
    }

    fn routine_options(&self, options: &[RoutineOption]) -> Result<()> {
        let is_leakproof = options.iter().any(|own| matches!(own, RoutineOption::Leakproof(true)));
        if is_leakproof && !self.rights.is_unrestricted() {
            return Err(denied("only superuser can define a leakproof function"));
        }
        Ok(())
    }
}
