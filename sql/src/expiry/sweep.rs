//! Reads a page of keys, deletes the expired rows among them, and pauses.
//!
//! The DELETE evaluates the expression again on the locked row, so a row whose life was extended meanwhile stays.

use catalog::deparse::qualified;
use catalog::{BoundSql, Catalog, Oid, TableDescriptor};
use core_domain::time::cluster_micros;
use datum::keywords::quote_identifier;
use datum::{ColumnType, Datum};
use executor::table_code::{IndexCode, TableCode};
use jobs::Run;
use session::{Server, Session};
use sql_base::Row;
use sql_error::{About, SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Instant;

const PAGE_ROWS: usize = 1000;
/// Of single rows in a page. The rest of that page is then left for the next job.
const FAILURES_MAX: usize = 100;
const SETTINGS: [(&str, &str); 6] = [
    ("session_replication_role", "origin"),
    ("timezone", "UTC"),
    // An error, where a policy would hide rows.
    ("row_security", "off"),
    ("statement_timeout", "1min"),
    // Well below `deadlock_timeout`, so that the job gives way to clients.
    ("lock_timeout", "100ms"),
    // Or the database's owner could choose the functions that run with the rights of the table's owner.
    ("search_path", ""),
];

/// All that the statements depend on.
#[derive(PartialEq)]
struct Target {
    oid: Oid,
    owner: Oid,
    database: Oid,
    /// As it stands after FROM.
    relation: String,
    key: Vec<(String, ColumnType)>,
    expiration: BoundSql,
}

impl Target {
    /// `None` if the table's rows no longer expire.
    fn find(oid: Oid, catalog: &Catalog) -> SqlResult<Option<Self>> {
        let Some(table) = catalog.table(oid).filter(|table| table.expires_rows()) else {
            return Ok(None);
        };
        catalog::expiry_effects::check_levels(table, catalog)?;
        // Another role may have added a check to a domain, or a cast, that the expression would call.
        binder::check_expiration(catalog, table)?;
        // A partition's triggers run with the rights of the table's owner.
        let is_trusted =
            |owner| owner == table.owner || catalog.role(owner).is_some_and(|role| role.superuser);
        if let Some(other) =
            catalog.partition_tree(oid).into_iter().find(|own| !is_trusted(own.owner))
        {
            return Err(SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("partition \"{}\" has another owner than its table", other.name),
            ));
        }
        // So do the expressions of the indexes that a partition has from its ancestors.
        let calls_routine = |own: &Arc<TableDescriptor>| {
            let is_plain = |code: &TableCode| {
                !code.indexes.iter().chain(&code.inverted).any(IndexCode::calls_routine)
            };
            !TableCode::new(own, catalog).is_ok_and(|code| is_plain(&code))
        };
        if let Some(other) =
            catalog.ancestors(oid).find(|own| !is_trusted(own.owner) && calls_routine(own))
        {
            let message = format!(
                "table \"{}\" has another owner than its partition, and an index that calls a function",
                other.name
            );
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
        }
        let only = if table.is_partitioned() { "" } else { "ONLY " };
        let key = table.primary_key_ordinals().into_iter().map(|at| &table.columns[at]);
        Ok(table.expiration().map(|expiration| Self {
            oid,
            owner: table.owner,
            database: table.database,
            relation: format!("{only}{}", qualified(catalog, table.schema, &table.name)),
            key: key
                .map(|column| (quote_identifier(&column.name).to_string(), column.ty.clone()))
                .collect(),
            expiration: expiration.clone(),
        }))
    }

    fn columns(&self) -> String {
        Vec::from_iter(self.key.iter().map(|(name, _)| name.as_str())).join(", ")
    }

    /// Compares the key with the `nth` one among the parameters.
    fn compare(&self, operator: &str, nth: usize) -> String {
        let parameters = Vec::from_iter(
            (1..=self.key.len()).map(|at| format!("${}", nth * self.key.len() + at)),
        );
        format!("({}) {operator} ({})", self.columns(), parameters.join(", "))
    }
}

struct Sweep<'a> {
    run: &'a Run<Server>,
    session: Session,
    target: Target,
    /// The condition that a row has expired.
    is_expired: String,
    /// How many expired rows were left.
    skipped: usize,
    /// The first that was not a wait for a client.
    failure: Option<SqlError>,
}

/// Returns a warning for the job.
///
/// # Errors
/// That of the first row which could not be deleted, after the others have been. Class 40 if the pass must begin again.
pub(super) async fn sweep(run: &Run<Server>, table: Oid) -> SqlResult<Option<String>> {
    let server = &run.server;
    let Some(target) = Target::find(table, &*server.catalog.refresh().await?)? else {
        return Ok(None);
    };
    if target.key.is_empty() {
        return Err(SqlError::unsupported("expiry in a table without a primary key"));
    }
    // The oracle follows the majority's clocks, so one clock that is ahead deletes nothing early.
    let now = server.kv.now().await?;
    let cutoff = server.timeline().time_of(now).min(cluster_micros());
    // The expression may end with a comment.
    let is_expired = format!(
        "({}\n) <= pg_catalog.to_timestamp({}::float8)",
        target.expiration,
        cutoff / 1_000_000
    );
    let session = Session::for_job(
        server,
        target.owner,
        target.database,
        format!("expiry job {}", run.id),
        &SETTINGS,
    )
    .await?;
    server.background_waiters.add_session(session.core(), &run.tracker);
    let mut sweep = Sweep { run, session, target, is_expired, skipped: 0, failure: None };
    let outcome = sweep.all_pages().await;
    let Sweep { session, skipped, failure, .. } = sweep;
    session.close().await;
    match (outcome, failure) {
        // The table is locked. The job repeats this class of errors, and health shows a lock.
        (Err(error), _) if is_wait(&error) => {
            Err(SqlError::new(sqlstate::DEADLOCK_DETECTED, &error.message))
        }
        // The session was ended, perhaps with its node.
        (Err(error), _) if error.sqlstate.starts_with("57P") => {
            Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, &error.message))
        }
        (Err(error), _) => Err(error),
        // Not the error's own SQLSTATE, which a trigger could choose so that the job is repeated.
        (Ok(()), Some(error)) => Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("expired rows that could not be deleted: {skipped}; {:.1000}", error.message),
        )),
        (Ok(()), None) => Ok((skipped > 0)
            .then(|| format!("expired rows that were left because of locks: {skipped}"))),
    }
}

fn is_wait(error: &SqlError) -> bool {
    [sqlstate::LOCK_NOT_AVAILABLE, sqlstate::DEADLOCK_DETECTED].contains(&error.sqlstate.as_str())
}

impl Sweep<'_> {
    async fn all_pages(&mut self) -> SqlResult<()> {
        let (mut after, width) = (Vec::new(), self.target.key.len());
        loop {
            let began = Instant::now();
            let mut page = match self.page(after.clone(), self.is_expired.clone()).await {
                // The expression fails for some row, which halving the batch then finds.
                Err(error) if error.sqlstate.starts_with("22") => {
                    self.session.query("ROLLBACK", Vec::new()).await?;
                    self.page(after, "true".to_owned()).await?
                }
                page => page?,
            };
            let Some(last) = page.last() else { return Ok(()) };
            after = last[..width].to_vec();
            page.retain_mut(|row| row.pop().and_then(|flag| flag.as_bool()) == Some(true));
            self.run.pace(began, 0).await;
            self.delete_all(&page).await?;
        }
    }

    /// Each row has a key, and the value of `condition`.
    async fn page(&mut self, after: Vec<Datum>, condition: String) -> SqlResult<Vec<Row>> {
        let (columns, relation) = (self.target.columns(), &self.target.relation);
        let start = if after.is_empty() { "true".to_owned() } else { self.target.compare(">", 0) };
        let sql = format!(
            "SELECT {columns}, {condition} FROM {relation} WHERE {start} ORDER BY {columns} LIMIT {PAGE_ROWS}"
        );
        self.begin("ACCESS SHARE").await?;
        let rows = self.session.query(&sql, after).await?;
        self.session.query("COMMIT", Vec::new()).await.map(|_| rows)
    }

    /// Halves a batch that fails, so that one row does not keep the others.
    async fn delete_all(&mut self, keys: &[Row]) -> SqlResult<()> {
        let (mut batches, mut failures) = (Vec::from_iter(keys.chunks(PAGE_ROWS)), 0);
        while let Some(batch) = batches.pop_if(|_| failures < FAILURES_MAX) {
            let began = Instant::now();
            match self.delete(batch).await? {
                Ok(()) => self.run.tracker.progress(),
                Err(_) if batch.len() > 1 => batches.extend(batch.rchunks(batch.len().div_ceil(2))),
                Err(error) => {
                    failures += 1;
                    if !is_wait(&error) {
                        self.failure.get_or_insert(error);
                    }
                }
            }
            self.run.pace(began, 0).await;
        }
        self.skipped += failures + batches.iter().map(|batch| batch.len()).sum::<usize>();
        Ok(())
    }

    /// The inner error is of these rows, and the outer one ends the pass.
    async fn delete(&mut self, batch: &[Row]) -> SqlResult<SqlResult<()>> {
        let target = &self.target;
        let sql = format!(
            "DELETE FROM {} WHERE {} AND {} AND {}",
            target.relation,
            target.compare(">=", 0),
            target.compare("<=", 1),
            self.is_expired
        );
        let bounds = batch.first().into_iter().chain(batch.last()).flatten().cloned().collect();
        self.begin("ROW EXCLUSIVE").await?;
        let deleted = async {
            self.session.query(&sql, bounds).await?;
            // No trigger may run while the job's row is locked.
            self.session.query("SET CONSTRAINTS ALL IMMEDIATE", Vec::new()).await
        };
        match deleted.await {
            Ok(_) => {}
            Err(error)
                if error.sqlstate == sqlstate::SERIALIZATION_FAILURE
                    || matches!(error.about, Some(About::Range(_))) =>
            {
                return Err(error);
            }
            Err(error) => {
                return self.session.query("ROLLBACK", Vec::new()).await.map(|_| Err(error));
            }
        }
        self.check_target().await?;
        let txn = self
            .session
            .txn
            .kv
            .clone()
            .ok_or_else(|| SqlError::internal("a DELETE has no transaction"))?;
        self.run.lock(&*txn).await?;
        self.session.query("COMMIT", Vec::new()).await.map(|_| Ok(()))
    }

    /// The lock keeps the table's name, owner and options until the transaction ends.
    async fn begin(&mut self, mode: &str) -> SqlResult<()> {
        self.session.query("BEGIN", Vec::new()).await?;
        let locked = self
            .session
            .query(&format!("LOCK {} IN {mode} MODE", self.target.relation), Vec::new())
            .await;
        self.check_target().await.and(locked.map(drop))
    }

    async fn check_target(&mut self) -> SqlResult<()> {
        match Target::find(self.target.oid, &*self.run.server.catalog.refresh().await?)? {
            Some(target) if target == self.target => Ok(()),
            _ => Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, "the table was changed")),
        }
    }
}
