//! CREATE, ALTER and DROP STATISTICS.

use super::role::resolve_role;
use crate::planned::ddl;
use crate::state::Binder;
use catalog::temporary::is_temporary;
use catalog::{Oid, Relation, statistics};
use plan::{DdlPlan, Planned};
use schema_changes::{AlterStatistics, NewStatistics, StatisticsChange};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{CreateStatisticsStmt, Ident, ObjectName, StatisticsAction, StatisticsStmt};

pub(super) fn statistics_statement(
    binder: &mut Binder<'_>,
    stmt: &StatisticsStmt,
) -> Result<Planned> {
    let (change, tag) = match stmt {
        StatisticsStmt::Create(create) => {
            (StatisticsChange::Create(new_statistics(binder, create)?), "CREATE STATISTICS")
        }
        StatisticsStmt::Alter { name, action } => {
            let oid = statistics_object(binder, name)?;
            let action = match action {
                StatisticsAction::Rename(to) => AlterStatistics::Rename(to.name.clone()),
                StatisticsAction::SetSchema(to) => {
                    AlterStatistics::SetSchema(binder.schema(&to.name, to.pos)?)
                }
                StatisticsAction::Owner(to) => AlterStatistics::Owner(resolve_role(binder, to)?),
            };
            (StatisticsChange::Alter(oid, action), "ALTER STATISTICS")
        }
        StatisticsStmt::Drop { names, if_exists } => {
            let (mut objects, mut missing) = (Vec::new(), Vec::new());
            for name in names {
                match statistics_object(binder, name) {
                    Ok(oid) => objects.push(oid),
                    Err(error)
                        if *if_exists
                            && matches!(
                                error.sqlstate.as_str(),
                                sqlstate::UNDEFINED_OBJECT | sqlstate::INVALID_SCHEMA_NAME
                            ) =>
                    {
                        missing.push(error.message.clone());
                    }
                    Err(error) => return Err(error),
                }
            }
            (StatisticsChange::Drop { objects, missing }, "DROP STATISTICS")
        }
    };
    Ok(ddl(DdlPlan::Statistics(change), tag))
}

fn new_statistics(binder: &mut Binder<'_>, stmt: &CreateStatisticsStmt) -> Result<NewStatistics> {
    let table = match binder.relation(&stmt.table)? {
        Relation::Table(table) => table,
        Relation::Virtual(table) => {
            let message = format!("permission denied: \"{}\" is a system catalog", table.name);
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        other => {
            let message = format!("cannot define statistics for relation \"{}\"", other.name());
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
    };
    if table.is_partitioned() {
        binder.found.ignore(
            "a statistics object on a partitioned table",
            "the planner uses those of the partitions",
        );
    }
    let schema = match &stmt.name {
        Some(name) if name.schema().is_some() || !is_temporary(table.oid) => {
            binder.creation_schema(name)?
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

fn statistics_object(binder: &Binder<'_>, name: &ObjectName) -> Result<Oid> {
    binder.check_database(name)?;
    binder.check_usage(name)?;
    let catalog = binder.context.catalog;
    let found = match name.schema() {
        Some(schema) => {
            statistics::statistics_named(catalog, binder.schema(schema, name.pos())?, name.name())
        }
        None => statistics::resolve_statistics(
            catalog,
            binder.context.database,
            &binder.search_path,
            name.name(),
        ),
    };
    found.map(|(_, object)| object.oid).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("statistics object \"{name}\" does not exist"),
        )
    })
}
