//! CREATE, ALTER and DROP STATISTICS.

use crate::bind::Binder;
use crate::bind::alter::ddl;
use catalog::temporary::is_temporary;
use catalog::{Oid, Relation, statistics};
use plan::{DdlPlan, Planned};
use schema_changes::{AlterStatistics, NewStatistics, StatisticsChange};
use syntax::ast::{CreateStatisticsStmt, Ident, ObjectName, StatisticsAction, StatisticsStmt};
use syntax::{PlanError, Result};

impl Binder<'_> {
    pub(super) fn statistics_statement(&mut self, stmt: &StatisticsStmt) -> Result<Planned> {
        let (change, tag) = match stmt {
            StatisticsStmt::Create(create) => {
                (StatisticsChange::Create(self.new_statistics(create)?), "CREATE STATISTICS")
            }
            StatisticsStmt::Alter { name, action } => {
                let oid = self.statistics_object(name)?;
                let action = match action {
                    StatisticsAction::Rename(to) => AlterStatistics::Rename(to.name.clone()),
                    StatisticsAction::SetSchema(to) => {
                        AlterStatistics::SetSchema(self.schema(&to.name, to.pos)?)
                    }
                    StatisticsAction::Owner(to) => AlterStatistics::Owner(self.role(to)?),
                };
                (StatisticsChange::Alter(oid, action), "ALTER STATISTICS")
            }
            StatisticsStmt::Drop { names, if_exists } => {
                let (mut objects, mut missing) = (Vec::new(), Vec::new());
                for name in names {
                    match self.statistics_object(name) {
                        Ok(oid) => objects.push(oid),
                        Err(error) if *if_exists && matches!(error.sqlstate, "42704" | "3F000") => {
                            missing.push(error.message);
                        }
                        Err(error) => return Err(error),
                    }
                }
                (StatisticsChange::Drop { objects, missing }, "DROP STATISTICS")
            }
        };
        Ok(ddl(DdlPlan::Statistics(change), tag))
    }

    fn new_statistics(&mut self, stmt: &CreateStatisticsStmt) -> Result<NewStatistics> {
        let table = match self.relation(&stmt.table)? {
            Relation::Table(table) => table,
            Relation::Virtual(table) => {
                let message = format!("permission denied: \"{}\" is a system catalog", table.name);
                return Err(PlanError::new("42501", message));
            }
            other => {
                let message = format!("cannot define statistics for relation \"{}\"", other.name());
                return Err(PlanError::new("42809", message));
            }
        };
        if table.is_partitioned() {
            self.ignore(
                "a statistics object on a partitioned table",
                "the planner uses those of the partitions",
            );
        }
        let schema = match &stmt.name {
            Some(name) if name.schema().is_some() || !is_temporary(table.oid) => {
                self.creation_schema(name)?
            }
            _ => table.schema,
        };
        let texts =
            |names: &[Ident]| -> Vec<String> { names.iter().map(|own| own.name.clone()).collect() };
        Ok(NewStatistics {
            table: table.oid,
            schema,
            name: stmt.name.as_ref().map(|name| name.name().to_owned()),
            if_not_exists: stmt.if_not_exists,
            columns: texts(&stmt.columns),
            kinds: texts(&stmt.kinds),
        })
    }

    fn statistics_object(&self, name: &ObjectName) -> Result<Oid> {
        self.check_database(name)?;
        self.check_usage(name)?;
        let catalog = self.context.catalog;
        let found = match name.schema() {
            Some(schema) => {
                statistics::statistics_named(catalog, self.schema(schema, name.pos())?, name.name())
            }
            None => statistics::resolve_statistics(
                catalog,
                self.context.database,
                &self.search_path,
                name.name(),
            ),
        };
        found.map(|(_, object)| object.oid).ok_or_else(|| {
            PlanError::new("42704", format!("statistics object \"{name}\" does not exist"))
        })
    }
}
