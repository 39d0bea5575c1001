//! The backup job.
//!
//! ```text
//! place the hold ─▶ check the chain ─▶ pick a timestamp ─▶ export to data files ─▶ check the claim and the hold ─▶ manifest ─▶ move the hold
//! ```
//!
//! Each destination has a hold (`core_domain::history`) at the end of its newest backup. A chain goes on only from there, so
//! an increment never lacks a version that garbage collection has taken. A full backup in a living chain is preceded by an
//! increment to the same timestamp, which leaves no moment between the two chains uncovered.

use super::{Backups, chains, schedule, snapshot, unreadable};
use async_trait::async_trait;
use backup::{BackupError, Chain, DataWriter, Destination, Link, Manifest, format_time};
use core_domain::history::{Export, encode_hold, hold_key};
use core_domain::key::TABLE_PREFIX;
use core_domain::{
    DomainEvent, Key, KvStore, KvTransaction, Span, StatementMode, Timeline, Timestamp, TxnOptions,
};
use encryption::KeyId;
use jobs::{BackupTask, JobKind, PATIENCE, Run, Task, persistently, store};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::{Duration, Instant};

const ESTIMATE_INTERVAL: Duration = Duration::from_secs(1);
/// Continuous backups begin a new chain after so many, which bounds the listing that each one checks.
const CHAIN_BACKUPS_MAX: usize = 20_000;

struct Backup<'a> {
    run: &'a Run<Server>,
    destination: Destination,
    hold: Timestamp,
    /// The hold is at the end of an earlier backup, which should therefore be there.
    is_continued: bool,
}

pub(crate) struct BackupJob;

#[async_trait]
impl JobKind<Server, BackupTask> for BackupJob {
    async fn carry_out(&self, task: BackupTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        carry_out(task, run).await
    }

    async fn clean_up(
        &self,
        task: &BackupTask,
        run: &Run<Server>,
        txn: &dyn KvTransaction,
        error: &SqlError,
    ) -> SqlResult<()> {
        clean_up(task, &run.server, txn, error).await
    }
}

async fn carry_out(task: BackupTask, run: &Run<Server>) -> SqlResult<()> {
    let (server, destination) =
        (&run.server, run.server.open_destination(&task.url)?.with_patience(PATIENCE));
    destination.check_is_lasting().await?;
    if let Some(link) = task.writing {
        link.remove_unfinished(&destination).await?;
    }
    let (hold, is_new) = place_hold(run, &task.url).await?;
    let mut backup = Backup { run, hold, destination, is_continued: !is_new };
    let newest = Chain::newest(&backup.destination).await?;
    let last = backup.continuation(newest.as_ref(), task.is_full).await?;
    let is_long = newest.as_ref().is_some_and(|chain| chain.links.len() >= CHAIN_BACKUPS_MAX);
    let old_chain = newest.as_ref().map(|chain| chain.start);
    // A whole millisecond, so that the time which SHOW BACKUPS prints means exactly this timestamp.
    let now = server.kv.now().await?.max(newest.and_then(|chain| chain.end()).unwrap_or_default());
    let end = Timestamp::new(now.physical_ms() + 1, 0);
    server.kv.advance_oracle(end).await?;
    let mut needs_full = true;
    if let Some(last) = last {
        let (timeline, interval) =
            (server.timeline(), server.settings.current().duration("backup_full_interval"));
        let age = timeline.time_of(end).abs_diff(timeline.time_of(last.chain));
        let is_due = Duration::from_micros(age) >= interval;
        match backup.write(Link { start: last.end, end, ..last }).await {
            Err(error) if error.sqlstate == sqlstate::SNAPSHOT_TOO_OLD => {
                backup.report_end_of_chain(&error.message).await?
            }
            written => {
                needs_full =
                    written.map(|()| task.is_full || (task.is_scheduled && (is_due || is_long)))?
            }
        }
    }
    if needs_full {
        backup.write(Link::full(end)).await?;
        Backups::of(server).chains.forget(&task.url, old_chain);
    }
    if task.is_scheduled {
        backup.apply_retention(end).await;
    }
    let succeed = || async {
        let txn = records::begin(&*server.kv).await?;
        run.succeed(&*txn, run.lock(&*txn).await?).await?;
        Ok(txn.commit().await?)
    };
    persistently(succeed).await.map(drop)
}

async fn clean_up(
    task: &BackupTask,
    server: &Server,
    txn: &dyn KvTransaction,
    error: &SqlError,
) -> SqlResult<()> {
    if task.new_hold.is_some()
        && records::lock_record(txn, &hold_key(&task.url)).await? == task.new_hold
    {
        txn.delete(hold_key(&task.url))?;
    }
    if let (Some(link), Ok(destination)) = (task.writing, server.open_destination(&task.url)) {
        // The destination may be what has failed. Files without a manifest do no harm, and go with their chain.
        tokio::spawn(async move { link.remove_unfinished(&destination).await });
    }
    if task.is_scheduled { schedule::note_failure(txn, &task.url, error).await } else { Ok(()) }
}

/// Returns the destination's hold, after placing one if there is none, and whether this job has placed it.
async fn place_hold(run: &Run<Server>, url: &str) -> SqlResult<(Timestamp, bool)> {
    let txn = records::begin(&*run.server.kv).await?;
    let mut job = run.lock(&*txn).await?;
    if let Some(hold) = records::lock_record(&*txn, &hold_key(url)).await? {
        let is_new = matches!(&job.task, Task::Backup(task) if task.new_hold == Some(hold));
        return Ok((hold, is_new));
    }
    let hold = run.server.kv.now().await?;
    txn.put(hold_key(url), encode_hold(hold))?;
    edit(&mut job.task, |task| task.new_hold = Some(hold));
    run.save(&*txn, job)?;
    txn.commit().await?;
    Ok((hold, true))
}

/// As manifests have it.
pub(super) fn cluster_name(server: &Server) -> String {
    format!("{:032x}", server.config.cluster.0)
}

/// Has the end of the backup whose manifest this cluster is about to write, until the hold is moved there.
fn sealed_key(url: &str) -> Key {
    Key::system(&format!("backups/sealed/{url}"))
}

fn edit(task: &mut Task, change: impl FnOnce(&mut BackupTask)) {
    if let Task::Backup(task) = task {
        change(task);
    }
}

impl Backup<'_> {
    /// The last backup of `newest`, if an increment can follow it.
    ///
    /// # Errors
    /// 55000 if the chain is another cluster's or has an unknown key, unless the backup `is_full`.
    async fn continuation(
        &mut self,
        newest: Option<&Chain>,
        is_full: bool,
    ) -> SqlResult<Option<Link>> {
        let Some(chain) = newest else {
            if self.is_continued {
                self.report_broken_chain("its files are gone").await?;
            }
            return Ok(None);
        };
        let read = match (chain.gap(&self.destination), chain.links.last()) {
            (None, Some(last)) => Manifest::read(&self.destination.accepting_plain(), *last).await,
            (gap, _) => {
                Err(gap.unwrap_or_else(|| BackupError::Empty(self.destination.url().to_owned())))
            }
        };
        let cluster = cluster_name(&self.run.server);
        let key = self.destination.active_key();
        // A node that was started without its keys must not put plain backups beside encrypted ones.
        let chain_key = chain.key(&self.destination).await?.unwrap_or(key);
        if chain_key != KeyId::Plain && self.run.server.config.keys.is_none() {
            let url = self.destination.url();
            let message = format!("the backups in {url} are encrypted, and this node has no keys");
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Give every node the same encryption keys."));
        }
        let reason = match read {
            Err(BackupError::Key { .. }) if is_full => return Ok(None),
            Err(error @ BackupError::Key { .. }) => return Err(error.into()),
            Err(error @ BackupError::Access { .. }) => return Err(error.into()),
            Err(error @ BackupError::Newer(_)) => error.to_string(),
            Err(error) => return self.report_broken_chain(&error.to_string()).await.map(|()| None),
            Ok(last) if last.cluster != cluster && is_full => return Ok(None),
            Ok(last) if last.cluster != cluster => {
                let error = SqlError::new(
                    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    format!("{} has the backups of another cluster", self.destination.url()),
                );
                return Err(error.with_hint(
                    "Choose another location, or take this one over with BACKUP INTO ... FULL.",
                ));
            }
            Ok(_) if chain_key != key => format!("the encryption key is now {key}"),
            Ok(last) if last.recovery != self.run.recovery => {
                "the cluster was recovered from a lost majority".to_owned()
            }
            Ok(last) if last.end == self.hold => return self.last_if_sound(chain).await,
            // A job was stopped between writing this manifest and moving the hold.
            Ok(last) if self.hold < last.end && self.sealed().await? == Some(last.end) => {
                let sound = self.last_if_sound(chain).await?;
                if let Some(link) = sound {
                    self.move_hold(link).await?;
                }
                return Ok(sound);
            }
            Ok(last) if self.is_continued && last.end < self.hold => {
                let reason = format!("the backup of {} is missing", format_time(self.hold));
                return self.report_broken_chain(&reason).await.map(|()| None);
            }
            Ok(_) => "the versions since its last backup were not kept".to_owned(),
        };
        self.report_end_of_chain(&reason).await.map(|()| None)
    }

    async fn last_if_sound(&self, chain: &Chain) -> SqlResult<Option<Link>> {
        match chains::fault_of(self.run, &self.destination, chain).await? {
            Some(fault) => self.report_broken_chain(&fault).await.map(|()| None),
            None => Ok(chain.links.last().copied()),
        }
    }

    async fn report_broken_chain(&self, reason: &str) -> SqlResult<()> {
        chains::note_broken(&self.run.server, self.destination.url(), reason).await?;
        self.report_end_of_chain(reason).await
    }

    async fn sealed(&self) -> SqlResult<Option<Timestamp>> {
        records::read_record(
            &*records::begin_reading(&*self.run.server.kv).await?,
            &sealed_key(self.destination.url()),
        )
        .await
    }

    async fn report_end_of_chain(&self, reason: &str) -> SqlResult<()> {
        let description = format!(
            "the backup chain in {} has ended, and a full backup begins a new one: {reason}",
            self.destination.url()
        );
        tracing::warn!(target: "sql::backups::export", "{description}");
        self.run.update(|job| job.warnings = vec![description.clone()]).await?;
        self.run.server.config.events.publish(DomainEvent::Job { description });
        Ok(())
    }

    /// # Errors
    /// 72000 if garbage collection has not waited.
    async fn write(&mut self, link: Link) -> SqlResult<()> {
        let (run, url) = (self.run, self.destination.url());
        let kv = &*run.server.kv;
        // Its snapshot keeps the versions of a full backup even if the hold is taken away.
        let reading = kv
            .begin(TxnOptions { read_only: true, as_of: Some(link.end), ..TxnOptions::default() })
            .await?;
        reading.begin_statement(StatementMode::Strong).await?;
        run.update(|job| edit(&mut job.task, |task| task.writing = Some(link))).await?;
        let mut writer = DataWriter::new(self.destination.clone(), link);
        for span in snapshot::spans() {
            self.export(&mut writer, link, span).await?;
        }
        // A restore reads the system keys first, without the rows.
        writer.end_file().await?;
        for span in table_spans(kv, link).await? {
            self.export(&mut writer, link, span).await?;
        }
        let files = writer.finish().await?;
        // Until it has a manifest, `shanghai.encryption_keys` does not show that this backup needs its key.
        if run
            .server
            .config
            .keys
            .as_ref()
            .is_some_and(|keys| keys.current().active() != self.destination.active_key())
        {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "the encryption key has changed during the backup",
            )
            .with_hint("Take the backup again."));
        }
        let seal = || async {
            let txn = records::begin(kv).await?;
            let mut job = run.lock(&*txn).await?;
            if !link.is_full()
                && records::lock_record(&*txn, &hold_key(url)).await? != Some(self.hold)
            {
                return Err(SqlError::new(
                    sqlstate::SNAPSHOT_TOO_OLD,
                    "garbage collection could not wait for this backup",
                ));
            }
            records::lock_value(&*txn, &sealed_key(url)).await?;
            records::put_record(&*txn, sealed_key(url), &link.end)?;
            edit(&mut job.task, |task| task.writing = None);
            run.save(&*txn, job)?;
            Ok(txn.commit().await?)
        };
        let (_, timeline) = persistently(|| run.server.now_on_timeline()).await?;
        persistently(seal).await?;
        let (cluster, recovery) = (cluster_name(&run.server), run.recovery);
        let manifest = Manifest {
            cluster,
            recovery,
            job: run.id,
            are_privileges_enforced: run.server.settings.current().text("privileges") == "enforced",
            follows_postgresql_18: run.server.settings.current().text("postgresql_version") == "18",
            data_format: run.server.config.cluster_view.cluster_version().active(),
            start: link.start,
            end: link.end,
            timeline: Timeline::clone(&timeline),
            files,
        };
        manifest.write(&self.destination, link.chain).await?;
        self.move_hold(link).await
    }

    /// `link` has its manifest.
    async fn move_hold(&mut self, link: Link) -> SqlResult<()> {
        persistently(|| self.note_written(link)).await?;
        self.hold = link.end;
        Ok(())
    }

    async fn export(&self, writer: &mut DataWriter, link: Link, span: Span) -> SqlResult<()> {
        let server = &self.run.server;
        let mut rest = Some(Export::new(span, (!link.is_full()).then_some(link.start), link.end));
        let mut estimated = Instant::now();
        while let Some(export) = rest {
            let (began, written) = (Instant::now(), writer.bytes());
            let page = unreadable::export_page(self.run, &export).await?;
            let bytes = page.versions.len();
            writer.add(page.versions).await?;
            self.run.progress.lock().bytes += writer.bytes() - written;
            self.run.pace(began, bytes).await;
            rest = page.rest;
            if let Some(rest) = rest.as_ref().filter(|_| estimated.elapsed() >= ESTIMATE_INTERVAL) {
                let done =
                    server.file_bytes_of_all(&Span::new(Key::MIN, rest.span.start.clone())).await;
                let all = server.file_bytes_of_all(&Span::all()).await;
                self.run.progress.lock().fraction = (done as f64 / all.max(1) as f64).min(0.99);
                estimated = Instant::now();
            }
        }
        Ok(())
    }

    async fn note_written(&self, link: Link) -> SqlResult<()> {
        let (txn, url) = (records::begin(&*self.run.server.kv).await?, self.destination.url());
        let mut job = self.run.lock(&*txn).await?;
        // A hold that garbage collection has taken away must stay away.
        if records::lock_record(&*txn, &hold_key(url)).await? == Some(self.hold) {
            txn.put(hold_key(url), encode_hold(link.end))?;
        }
        records::lock_value(&*txn, &sealed_key(url)).await?;
        txn.delete(sealed_key(url))?;
        schedule::note_backup(&self.run.server, &*txn, url, link).await?;
        edit(&mut job.task, |task| task.finished = Some(link));
        self.run.save(&*txn, job)?;
        txn.commit().await?;
        Ok(())
    }

    /// A failure leaves the old chains to the next backup.
    async fn apply_retention(&self, now: Timestamp) {
        let (server, url) = (&self.run.server, self.destination.url());
        let retention = server.settings.current().duration("backup_retention");
        let expire = async {
            let active = store::active(&*records::begin_reading(&*server.kv).await?).await?;
            let is_read = active
                .iter()
                .any(|job| matches!(&job.task, Task::Restore(restore) if restore.url == url));
            if is_read || retention.is_zero() {
                return Ok(0);
            }
            let (_, timeline) = server.now_on_timeline().await?;
            chains::expire(
                self.run,
                &self.destination.accepting_plain(),
                timeline.rewind(now, retention),
            )
            .await
        };
        match expire.await {
            Ok(0) => {}
            Ok(chains) => tracing::info!(
                target: "sql::backups::export",
                url, chains, "deleted backups beyond backup_retention"
            ),
            Err(error) => tracing::warn!(
                target: "sql::backups::export",
                url, %error, "failed to delete old backups"
            ),
        }
    }
}

/// The keys of all permanent tables. An increment needs the last versions of those that were dropped since its start.
async fn table_spans(kv: &dyn KvStore, link: Link) -> SqlResult<Vec<Span>> {
    let at = if link.is_full() { link.end } else { link.start };
    Ok(tables_without(unreadable::dropped_at(kv, at).await?))
}

/// The keys of all permanent tables that are in none of `holes`, in key order.
pub(crate) fn tables_without(mut holes: Vec<Span>) -> Vec<Span> {
    let (mut spans, mut start) = (Vec::new(), Key::from(vec![TABLE_PREFIX]));
    let end = Key::group_start(catalog::temporary::FIRST_TEMPORARY_GROUP);
    holes.sort_by(|a, b| a.start.cmp(&b.start));
    for hole in holes {
        if hole.start >= end {
            break;
        }
        if start < hole.start {
            spans.push(Span::new(start.clone(), hole.start));
        }
        start = start.max(hole.end);
    }
    spans.push(Span::new(start, end));
    spans
}
