//! The statements about backups and jobs: their tags and columns. Names in a backup are looked up by the job.

use crate::planned::{ddl, planned};
use crate::state::Binder;
use datum::{ColumnType, SqlType};
use plan::{DdlPlan, JobPlan, OutColumn, Plan, Planned, Tag};
use schema_changes::restore::{Selection, TableName};
use syntax::Result;
use syntax::ast::{JobStmt, ObjectName, RestoreStmt, RestoreTarget};
use syntax::options::SubscriptionAction;

const OF_DETACHED: &[(&str, SqlType)] = &[("job_id", SqlType::Int8)];
const OF_JOB: &[(&str, SqlType)] = &[
    ("job_id", SqlType::Int8),
    ("kind", SqlType::Text),
    ("as_of", SqlType::Timestamptz),
    ("bytes", SqlType::Int8),
];
const OF_CHAIN: &[(&str, SqlType)] = &[
    ("restorable_from", SqlType::Timestamptz),
    ("restorable_to", SqlType::Timestamptz),
    ("increments", SqlType::Int8),
    ("bytes", SqlType::Int8),
    ("problem", SqlType::Text),
];

pub(super) fn job_statement(stmt: &JobStmt) -> Planned {
    job(match stmt.clone() {
        JobStmt::Subscription { name, action, options } => {
            JobPlan::Subscription { name, action, options }
        }
        JobStmt::Backup { url, is_full, is_detached } => {
            JobPlan::Backup { url, is_full, is_detached }
        }
        JobStmt::ShowBackups { url } => JobPlan::ShowBackups { url },
        JobStmt::Cancel { job } => JobPlan::Cancel { job },
    })
}

pub(super) fn job(plan: JobPlan) -> Planned {
    let of_job = |is_detached| Some(if is_detached { OF_DETACHED } else { OF_JOB });
    let (tag, columns) = match plan {
        JobPlan::Backup { is_detached, .. } => ("BACKUP", of_job(is_detached)),
        JobPlan::Restore { is_detached, .. } => ("RESTORE", of_job(is_detached)),
        JobPlan::ShowBackups { .. } => ("SHOW", Some(OF_CHAIN)),
        JobPlan::Cancel { .. } => ("CANCEL JOB", None),
        JobPlan::Subscription { action: SubscriptionAction::Create { .. }, .. } => {
            ("CREATE SUBSCRIPTION", None)
        }
        JobPlan::Subscription { action: SubscriptionAction::Drop { .. }, .. } => {
            ("DROP SUBSCRIPTION", None)
        }
        JobPlan::Subscription { .. } => ("ALTER SUBSCRIPTION", None),
    };
    let column = |(name, ty): &(&str, SqlType)| OutColumn {
        name: (*name).to_owned(),
        ty: ColumnType::plain(ty.clone()),
        table_oid: 0,
        attnum: 0,
        collation: None,
        field_collations: Vec::new(),
    };
    let columns = columns.map(|columns| columns.iter().map(column).collect());
    Planned { columns, ..planned(Plan::Job(Box::new(plan)), Tag(tag)) }
}

pub(super) fn bind_restore(binder: &Binder<'_>, statement: &RestoreStmt) -> Result<Planned> {
    let selection = selection_of(binder, &statement.target, statement.cascade)?;
    let RestoreStmt { url, as_of, is_detached, .. } = statement.clone();
    Ok(job(JobPlan::Restore { selection, url, as_of, is_detached }))
}

/// Tables come back with all that a DROP ... CASCADE has taken, unless one gets another name.
pub(super) fn bind_undrop(binder: &Binder<'_>, target: &RestoreTarget) -> Result<Planned> {
    let selection = selection_of(binder, target, matches!(target, RestoreTarget::Tables(_, None)))?;
    Ok(ddl(DdlPlan::Undrop(selection), "UNDROP"))
}

fn selection_of(binder: &Binder<'_>, target: &RestoreTarget, cascade: bool) -> Result<Selection> {
    let own = binder.context.catalog.database(binder.context.database).map_or("", |own| &own.name);
    let table_name = |name: &ObjectName| TableName {
        database: name.database().unwrap_or(own).to_owned(),
        schema: name.schema().map(str::to_owned),
        name: name.name().to_owned(),
    };
    Ok(match target {
        RestoreTarget::Cluster => Selection::Cluster,
        RestoreTarget::Database(name, new_name) => Selection::Database {
            name: name.name.clone(),
            new_name: new_name.as_ref().map(|name| name.name.clone()),
        },
        RestoreTarget::Schema(name) => {
            Selection::Schema { database: own.to_owned(), name: name.name.clone() }
        }
        RestoreTarget::Tables(names, new_name) => {
            new_name.iter().try_for_each(|name| binder.check_database(name))?;
            Selection::Tables {
                names: names.iter().map(table_name).collect(),
                new_name: new_name.as_ref().map(table_name),
                cascade,
            }
        }
    })
}
