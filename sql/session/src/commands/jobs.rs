//! BACKUP, RESTORE, SHOW BACKUPS and CANCEL JOB.

use super::subscriptions;
use crate::state::Session;
use crate::state::transaction::Block;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use plan::{JobPlan, Tag};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub(crate) async fn job_command(
    session: &mut Session,
    plan: &JobPlan,
    tag: Tag,
    columns: Option<&Arc<[ColumnDesc]>>,
) -> SqlResult<Outcome> {
    if let JobPlan::Subscription { name, action, options } = plan {
        subscriptions::subscription_command(session, name, action, options, tag).await?;
        return Ok(Outcome::Complete { tag: tag.0.to_owned() });
    }
    let is_listing = matches!(plan, JobPlan::ShowBackups { .. });
    let command = if is_listing { "SHOW BACKUPS" } else { tag.0 };
    if !session.effective.identity.actor.is_superuser(&*session.catalog_for_checks().await?) {
        return Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            format!("must be superuser to execute {command}"),
        ));
    }
    if session.txn.block != Block::None && !is_listing {
        return Err(SqlError::new(
            sqlstate::ACTIVE_SQL_TRANSACTION,
            format!("{command} cannot run inside a transaction block"),
        ));
    }
    if matches!(plan, JobPlan::Restore { .. })
        && session.core.settings.lock().show("default_transaction_read_only")? == "on"
    {
        return Err(SqlError::new(
            sqlstate::READ_ONLY_SQL_TRANSACTION,
            "cannot execute RESTORE in a read-only transaction",
        ));
    }
    let (caller, backups) = (session.caller(), &session.server.services.backups);
    let rows = match plan {
        JobPlan::Subscription { .. } => unreachable!("it has returned above"),
        JobPlan::ShowBackups { url } => {
            caller.within_limits(backups.get()?.list(&session.server, url)).await?
        }
        JobPlan::Cancel { job } => {
            let id = u64::try_from(*job).map_err(|_| {
                SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("job {job} does not exist"))
            })?;
            caller.within_limits(session.server.cancel_job(id)).await?;
            caller.audit_job(format!("cancelled job {id}"));
            Vec::new()
        }
        JobPlan::Backup { url, is_full, is_detached } => {
            vec![backups.get()?.back_up(&caller, url, *is_full, *is_detached).await?]
        }
        JobPlan::Restore { selection, url, as_of, is_detached } => {
            let as_of = as_of.as_deref();
            vec![backups.get()?.restore(&caller, selection, url, as_of, *is_detached).await?]
        }
    };
    Ok(match columns {
        Some(columns) => {
            Outcome::Rows { columns: columns.clone(), rows: RowStream::ready_tagged(rows, tag.0) }
        }
        None => Outcome::Complete { tag: tag.0.to_owned() },
    })
}
