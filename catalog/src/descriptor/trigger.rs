//! Triggers. A table or view keeps its own, sorted by name, which is the order in which they fire.

use crate::BoundSql;
use crate::change::name::mentions;
use crate::definitions::{Context, Definition};
use crate::routine::FunctionRef;
use crate::{Catalog, ColumnId, Oid, Privileges, Rights, Securable, TableDescriptor};
use serde::{Deserialize, Serialize};
pub use syntax::schema::{TriggerConstraint, TriggerEnabled, TriggerEvent, TriggerTiming};

/// The built-in trigger functions, with their OIDs in `pg_proc`.
pub const BUILT_IN_FUNCTIONS: [(&str, Oid); 3] = [
    ("suppress_redundant_updates_trigger", 1291),
    ("tsvector_update_trigger", 3752),
    ("tsvector_update_trigger_column", 3753),
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerDescriptor {
    pub oid: Oid,
    pub name: String,
    pub timing: TriggerTiming,
    pub events: Vec<TriggerEvent>,
    /// UPDATE OF. Empty: any column.
    pub update_columns: Vec<ColumnId>,
    pub for_each_row: bool,
    /// SQL text over `old` and `new`.
    pub when: Option<BoundSql>,
    pub function: FunctionRef,
    pub arguments: Vec<String>,
    /// REFERENCING OLD TABLE AS.
    pub old_table: Option<String>,
    pub new_table: Option<String>,
    pub constraint: Option<TriggerConstraint>,
    pub enabled: TriggerEnabled,
    /// The trigger of the partitioned table that this one is cloned from.
    pub parent: Option<Oid>,
    /// The role that has created it, if that could not become the relation's owner. Recorded from format 9 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attached_by: Option<Oid>,
}

impl Catalog {
    /// The triggers of a table or view, in the order of their names.
    pub fn triggers_on(&self, relation: Oid) -> &[TriggerDescriptor] {
        match self.table(relation) {
            Some(table) => &table.triggers,
            None => self.view(relation).map_or(&[], |view| &view.triggers),
        }
    }

    /// The roles that may have chosen what a trigger of `table` runs.
    ///
    /// Older formats and dumps do not say which role has attached it. So the owner of a routine or domain in it counts too,
    /// if that role may create triggers on the table. With `suspects_all`, every role that may create them does.
    pub fn trigger_authors(
        &self,
        table: &TableDescriptor,
        trigger: &TriggerDescriptor,
        suspects_all: bool,
    ) -> Vec<Oid> {
        if let Some(role) = trigger.attached_by {
            return vec![role];
        }
        if let Some((parent, original)) = trigger.parent.and_then(|oid| self.trigger(oid))
            && let Some(parent) = self.table(parent)
        {
            return self.trigger_authors(parent, original, suspects_all);
        }
        let may_attach = |role: &Oid| {
            let rights = Rights::of(*role, table.database, self);
            rights.has(Privileges::TRIGGER, Securable::Relation(table.oid), self)
        };
        let others = self.roles().take_while(|_| suspects_all).map(|role| role.oid);
        self.owners_in_trigger(table, trigger)
            .into_iter()
            .chain(others.filter(|role| !crate::privileges::predefined::is_predefined(*role)))
            .filter(may_attach)
            .chain([table.owner])
            .collect()
    }

    /// The owners of the routines and domains that a trigger names.
    pub fn owners_in_trigger(
        &self,
        table: &TableDescriptor,
        trigger: &TriggerDescriptor,
    ) -> Vec<Oid> {
        let in_condition = trigger.when.iter().flat_map(|sql| {
            let definition = Definition { sql, context: Context::Trigger(table) };
            self.routines_called(table.database, definition, None)
        });
        let called = in_condition.chain(trigger.function.routine());
        let owners = called.filter_map(|oid| Some(self.routine(oid)?.owner));
        let named = trigger.when.iter().flat_map(|sql| {
            self.types_of(table.database).filter(move |ty| {
                ty.domain().is_some()
                    && self
                        .schema_name(ty.schema)
                        .is_some_and(|schema| mentions(sql, schema, &ty.name))
            })
        });
        owners.chain(named.map(|ty| ty.owner)).collect()
    }

    /// A trigger, with the OID of its relation.
    pub fn trigger(&self, oid: Oid) -> Option<(Oid, &TriggerDescriptor)> {
        self.holders_of(crate::snapshot::references::Reference::Part(oid))
            .triggers()
            .find(|(_, trigger)| trigger.oid == oid)
    }
}
