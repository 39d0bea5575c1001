//! BACKUP, RESTORE and SHOW BACKUPS.

use super::{Backups, chains};
use async_trait::async_trait;
use backup::{BackupError, Chain, Checker, Destination, Finding, Unpaced, format_time};
use catalog::builtin::BOOTSTRAP_ROLE;
use core_domain::time::cluster_micros;
use core_domain::{Moment, Timeline, Timestamp};
use datum::Datum;
use datum::blanks::TrimBlanks;
use jobs::{BackupTask, RestoreTask, Task};
use schema_changes::restore::Selection;
use session::Server;
use session::moments::{self, Named};
use session::server::caller::{Caller, goes_on};
use session::server::services::BackupService;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};

#[async_trait]
impl BackupService for Backups {
    async fn back_up(
        &self,
        caller: &Caller<'_>,
        url: &str,
        is_full: bool,
        is_detached: bool,
    ) -> SqlResult<Row> {
        let destination = caller.server.open_destination(url)?;
        // A wrong bucket or key fails now. The job would wait minutes for it to become right.
        caller.within_limits(async { Ok(Chain::newest(&destination).await?) }).await?;
        let task = Task::Backup(BackupTask::new(destination.url().to_owned(), is_full));
        run_job(caller, task, format!("backup into {}", destination.url()), is_detached).await
    }

    async fn restore(
        &self,
        caller: &Caller<'_>,
        selection: &Selection,
        url: &str,
        as_of: Option<&str>,
        is_detached: bool,
    ) -> SqlResult<Row> {
        let task = caller.within_limits(restore_task(caller, selection, url, as_of)).await?;
        let description = format!(
            "restore {} from {} as of {}",
            describe(selection),
            task.url,
            format_time(Timestamp::from_micros(caller.server.timeline().time_of(task.at)))
        );
        let row = run_job(caller, Task::Restore(task), description, is_detached).await?;
        // The next statement goes by what was restored. If these fail, the node catches up by itself.
        let _ = futures::join!(caller.server.catalog.refresh(), caller.server.settings.reload());
        Ok(row)
    }

    async fn list(&self, server: &Server, url: &str) -> SqlResult<Vec<Row>> {
        show_backups(server, url).await
    }
}

async fn restore_task(
    caller: &Caller<'_>,
    selection: &Selection,
    url: &str,
    as_of: Option<&str>,
) -> SqlResult<RestoreTask> {
    let destination = caller.server.open_destination(url)?;
    let (chain, at) = match as_of {
        Some(text) => chain_at(caller, &destination, text).await?,
        None => {
            let newest = Chain::covering(&destination, None).await.map_err(SqlError::from);
            if let Err(error) = &newest {
                chains::note_bad_file(caller.server, &destination, None, error).await;
            }
            newest?
        }
    };
    Ok(RestoreTask {
        url: destination.url().to_owned(),
        chain: chain.start,
        at,
        selection: selection.clone(),
        database: caller.database.oid,
        // While privileges are open, a session need not have a role of the catalog.
        role: Some(caller.effective.identity.actor.role)
            .filter(|role| *role != 0)
            .unwrap_or(BOOTSTRAP_ROLE),
        search_path: caller.effective.schemas.to_vec(),
        reservation: None,
        checkpoint: None,
    })
}

async fn run_job(
    caller: &Caller<'_>,
    task: Task,
    description: String,
    is_detached: bool,
) -> SqlResult<Row> {
    let limits = caller.limits;
    let id = caller
        .server
        .create_job(task, description.clone(), caller.effective.identity.user.to_string())
        .await?;
    caller.audit_job(format!("started job {id}: {description}"));
    let job_id = Datum::Int8(id.cast_signed());
    if is_detached {
        return Ok(vec![job_id]);
    }
    let job = tokio::select! {
        job = caller.await_job(id, true) => job?,
        error = caller.core.limit_reached(limits) => return Err(give_up_job(caller, id, error).await),
    };
    job.warnings.iter().for_each(|warning| caller.core.warn_once(warning));
    job.outcome().transpose()?;
    let as_of = job.info(&caller.server.timeline()).as_of.map_or(Datum::Null, Datum::Timestamptz);
    Ok(vec![
        job_id,
        Datum::text(job.task.kind()),
        as_of,
        Datum::Int8(job.progress.bytes.cast_signed()),
    ])
}

/// A cancelled statement cancels its job. A session that is ended does not.
async fn give_up_job(caller: &Caller<'_>, id: u64, error: SqlError) -> SqlError {
    if error.sqlstate != sqlstate::QUERY_CANCELED {
        return error.with_detail(goes_on(id));
    }
    match caller.server.cancel_job(id).await {
        Ok(()) => error.with_detail(format!("Job {id} is cancelled.")),
        Err(refusal) => {
            error.with_detail(format!("Job {id} was not cancelled: {}.", refusal.message))
        }
    }
}

fn describe(selection: &Selection) -> String {
    let (what, new_name) = match selection {
        Selection::Cluster => ("cluster".to_owned(), None),
        Selection::Database { name, new_name } => (format!("database {name}"), new_name.as_ref()),
        Selection::Schema { name, .. } => (format!("schema {name}"), None),
        Selection::Tables { names, new_name, cascade } => {
            let names: Vec<&str> = names.iter().map(|table| table.name.as_str()).collect();
            let with = if *cascade { " with dependents" } else { "" };
            (
                format!("table {}{with}", names.join(", ")),
                new_name.as_ref().map(|table| &table.name),
            )
        }
    };
    new_name.map_or_else(|| what.clone(), |name| format!("{what} as {name}"))
}

async fn show_backups(server: &Server, url: &str) -> SqlResult<Vec<Row>> {
    let (destination, mut rows) = (server.open_destination(url)?, Vec::new());
    for chain in Chain::all(&destination).await? {
        let timeline = chain.timeline(&destination, cluster_micros()).await?;
        let time =
            |at: Option<_>| at.map_or(Datum::Null, |at| Datum::Timestamptz(timeline.time_of(at)));
        let (end, problem) = match Checker::default().check(&destination, &chain, &Unpaced).await {
            Ok(Finding::Sound { .. }) => (chain.end(), None),
            Ok(Finding::Broken { fault, sound_to }) => (sound_to, Some(fault)),
            Err(fault @ BackupError::Newer(_)) => (None, Some(fault)),
            Err(error) => return Err(error.into()),
        };
        if let Some(problem) = problem.clone() {
            chains::note_bad_file(server, &destination, Some(chain.start), &problem.into()).await;
        }
        rows.push(vec![
            time(end.map(|_| chain.start)),
            time(end),
            Datum::Int8(chain.links.len().saturating_sub(1) as i64),
            Datum::Int8(chain.bytes(&destination).await?.cast_signed()),
            problem.map_or(Datum::Null, |problem| Datum::text(problem.to_string())),
        ]);
    }
    Ok(rows)
}

/// The chain in `destination` that covers the time `text`, and the timestamp that this was in the cluster that wrote it.
async fn chain_at(
    caller: &Caller<'_>,
    destination: &Destination,
    text: &str,
) -> SqlResult<(Chain, Timestamp)> {
    let (named, now) =
        (moments::parse_past(caller.effective, text.trim_blanks())?, cluster_micros());
    let mut timeline = Timeline::default();
    let mut moment = named.on(&timeline, now);
    for chain in Chain::all(destination).await?.iter().rev() {
        timeline = chain.timeline(destination, now).await?;
        // The clock that wrote the backups may have been ahead of this one.
        let present = match (named, chain.end()) {
            (Named::Time(_), Some(end)) => now.max(timeline.time_of(end)),
            _ => now,
        };
        moment = named.on(&timeline, present);
        // An older chain may be of another cluster, with a timeline that begins earlier.
        if !matches!(moment, Moment::Assumed(at) if at < chain.start) {
            break;
        }
    }
    let at = moments::accept_moment(caller.core, text, moment, true)?;
    let shown = |at| Timestamp::from_micros(timeline.time_of(at));
    match Chain::covering(destination, Some(at)).await {
        Err(BackupError::NotCovered { url, at, spans }) => {
            let spans = spans.into_iter().map(|(start, end)| (shown(start), shown(end)));
            Err(BackupError::NotCovered { url, at: shown(at), spans: spans.collect() }.into())
        }
        found => Ok(found?),
    }
}
