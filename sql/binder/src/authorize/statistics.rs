//! Privilege checks for statistics objects, which belong to the owner of their table.

use super::{Authorizer, denied};
use catalog::{Oid, Securable, statistics};
use schema_changes::{AlterStatistics, StatisticsChange};
use syntax::Result;

impl Authorizer<'_> {
    pub(super) fn change_statistics(&self, change: &StatisticsChange) -> Result<()> {
        let schema_of = |oid: Oid| {
            statistics::statistics_object(self.catalog, oid).map_or(0, |(_, own)| own.schema)
        };
        match change {
            StatisticsChange::Create(new) => {
                self.require_owner(Securable::Relation(new.table))?;
                self.create_in(new.schema)
            }
            StatisticsChange::Alter(oid, action) => {
                self.require_statistics_owner(*oid)?;
                match action {
                    AlterStatistics::Rename(_) => self.create_in(schema_of(*oid)),
                    AlterStatistics::SetSchema(schema) => self.create_in(*schema),
                    AlterStatistics::Owner(_) => Ok(()),
                }
            }
            StatisticsChange::Drop { objects, .. } => objects
                .iter()
                .filter(|oid| !self.rights.owns(Securable::Schema(schema_of(**oid)), self.catalog))
                .try_for_each(|oid| self.require_statistics_owner(*oid)),
        }
    }

    fn require_statistics_owner(&self, oid: Oid) -> Result<()> {
        match statistics::statistics_object(self.catalog, oid) {
            Some((table, own))
                if !self.rights.owns(Securable::Relation(table.oid), self.catalog) =>
            {
                Err(denied(format!("must be owner of statistics object {}", own.name)))
            }
            _ => Ok(()),
        }
    }
}
