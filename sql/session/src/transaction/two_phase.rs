//! PREPARE TRANSACTION, COMMIT PREPARED and ROLLBACK PREPARED.
//!
//! PREPARE TRANSACTION takes the steps of COMMIT (`control.rs`), and ends with [`KvTransaction::prepare`]. That keeps row
//! locks, and `sql/locks/src/prepared.rs` keeps weak table locks. A transaction that relies on anything else is refused.

use super::lock_table;
use crate::server::Server;
use crate::state::Session;
use crate::state::transaction::{Block, Transaction};
use catalog::placement::REPLICATION_FACTOR;
use catalog::temporary::is_temporary;
use catalog::{Catalog, placement_rules};
use core_domain::prepared::{Verdict, name_key};
use core_domain::time::cluster_micros;
use core_domain::{
    IsolationLevel, Key, KvStore, KvTransaction, LockMode, LockedValue, ReplicationMode, Span,
    TxnOptions, WaitPolicy,
};
use executor::execution::ExecContext;
use locks::prepared::{self, PreparedTransaction};
use plan::DdlPlan;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::atomic::Ordering;
use std::time::Duration;
use syntax::locks::TableLockMode;

/// PostgreSQL's GIDSIZE, less its terminator.
const NAME_BYTES_MAX: usize = 199;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Checks that the transaction can be prepared, after its deferred triggers have run.
///
/// # Errors
/// 0A000, 22023, 42710, 53200, 55000. The caller rolls back.
pub(super) async fn describe_prepared(
    session: &mut Session,
    name: &str,
) -> SqlResult<PreparedTransaction> {
    session.server.require_centre("PREPARE TRANSACTION")?;
    if let Some(what) = unpreparable(session) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot PREPARE a transaction that {what}"),
        ));
    }
    if name.len() > NAME_BYTES_MAX {
        let message = format!("transaction identifier \"{name}\" is too long");
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    let limit: usize = session.server.settings.current().number("max_prepared_transactions");
    if limit == 0 {
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "prepared transactions are disabled",
        )
        .with_hint("Set \"max_prepared_transactions\" to a nonzero value."));
    }
    let (server, core, limits) = (session.server.clone(), session.core.clone(), session.limits());
    let others = tokio::select! {
        biased;
        others = prepared::list(&*server.kv) => others?,
        error = core.limit_reached(limits) => return Err(error),
    };
    if others.iter().any(|other| other.name == name) {
        return Err(name_in_use(name));
    }
    // Transactions that are prepared at the same moment do not count each other.
    if others.len() >= limit {
        return Err(SqlError::new(
            sqlstate::OUT_OF_MEMORY,
            "maximum number of prepared transactions reached",
        )
        .with_hint("Commit or roll back some of those in pg_prepared_xacts."));
    }
    let catalog = session.catalog().await?;
    let owner = session.effective.identity.actor.rights(session.database.oid, &catalog).role();
    let kv = session.txn.open(&server).await?;
    let has_peers = kv.summary().is_distributed || server.locks.has_peers();
    if has_peers && locks_unreplicated_rows(&session.txn, &session.server, &catalog) {
        let message = "cannot PREPARE a transaction that writes or locks rows with one replica";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let txn = kv.assign_id().await?;
    session.txn.go_by(&session.core, txn);
    let mut tables = session.txn.table_locks_held().to_vec();
    tables.extend(
        session.core.sequence_use.lock().sequences().map(|oid| (oid, TableLockMode::RowExclusive)),
    );
    Ok(PreparedTransaction {
        name: name.to_owned(),
        txn,
        owner,
        database: session.database.oid,
        prepared_at: cluster_micros(),
        tables,
    })
}

/// Finishing needs every range with a prepared lock. If one were lost, the transaction would keep its other locks for good,
/// and the lost table could not be dropped.
fn locks_unreplicated_rows(txn: &Transaction, server: &Server, catalog: &Catalog) -> bool {
    let replicas = server.settings.current().number(REPLICATION_FACTOR);
    let rules = placement_rules::placement_rules(catalog, replicas, "");
    txn.table_locks_held()
        .iter()
        .filter(|(_, mode)| *mode != TableLockMode::AccessShare)
        .filter_map(|(table, _)| catalog.table(*table))
        .filter(|table| !table.is_partitioned())
        .any(|table| rules.at(&Key::table_prefix(table.id)).replicas == 1)
}

/// Why the transaction cannot be prepared, as the end of a sentence.
fn unpreparable(session: &Session) -> Option<&'static str> {
    let (txn, tables) = (&session.txn, session.txn.table_locks_held());
    let kv = txn.kv.as_deref();
    let uses_temporary =
        txn.temporary.is_some() || tables.iter().any(|(table, _)| is_temporary(*table));
    let holds_cursor =
        session.portals.cursors.values().any(|cursor| cursor.info.is_holdable && !cursor.is_held());
    let notifies = !session.core.pending.lock().is_empty();
    let has_exported = session.core.has_exported_snapshot.load(Ordering::Relaxed);
    let system_keys = Span::prefix(Key::system(""));
    let reasons = [
        (uses_temporary, "has operated on temporary objects"),
        (holds_cursor, "has created a cursor WITH HOLD"),
        (notifies, "has executed LISTEN, UNLISTEN, or NOTIFY"),
        (has_exported, "has exported snapshots"),
        (txn.catalog.is_some(), "has changed the schema"),
        (txn.isolation == IsolationLevel::Serializable, "is SERIALIZABLE"),
        (txn.as_of.is_some(), "reads the past or an imported snapshot"),
        (txn.replication == Some(ReplicationMode::Provisional), "has provisional writes"),
        (session.core.advisory.mark() > 0, "holds transaction-level advisory locks"),
        (
            tables.iter().any(|(_, mode)| mode.is_strong()),
            "holds a table lock stronger than ROW EXCLUSIVE",
        ),
        (
            kv.is_some_and(|kv| kv.summary().has_spilled),
            "is large enough to write ahead of its commit",
        ),
        (kv.is_some_and(|kv| kv.may_have_written(&system_keys)), "has changed system records"),
    ];
    reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

/// COMMIT PREPARED or ROLLBACK PREPARED. Returns the command's tag.
///
/// # Errors
/// 25001, 42704, 42501, 0A000; 40003 or 58030, after which the command can be repeated. Never a conflict.
pub(super) async fn finish_prepared(
    session: &mut Session,
    name: &str,
    verdict: Verdict,
) -> SqlResult<&'static str> {
    let tag = match verdict {
        Verdict::Commit => "COMMIT PREPARED",
        Verdict::Rollback => "ROLLBACK PREPARED",
    };
    if session.txn.block != Block::None {
        let message = format!("{tag} cannot run inside a transaction block");
        return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(no_such_transaction(name));
    }
    let (server, core, limits) = (session.server.clone(), session.core.clone(), session.limits());
    loop {
        let kv = server.kv.begin(TxnOptions::default()).await?;
        let finished = try_finish(session, &*kv, name, verdict).await;
        kv.rollback().await;
        match finished {
            // It has lost the lock on the record, or has met the cutoff of an index build.
            Err(error)
                if matches!(
                    error.sqlstate.as_str(),
                    sqlstate::SERIALIZATION_FAILURE | sqlstate::DEADLOCK_DETECTED
                ) => {}
            finished => return finished.map(|()| tag),
        }
        tokio::select! {
            biased;
            error = core.limit_reached(limits) => return Err(error),
            () = tokio::time::sleep(RETRY_PAUSE) => {}
        }
    }
}

async fn try_finish(
    session: &mut Session,
    kv: &dyn KvTransaction,
    name: &str,
    verdict: Verdict,
) -> SqlResult<()> {
    let (core, limits, keys) = (session.core.clone(), session.limits(), [name_key(name)]);
    let mut locked = tokio::select! {
        biased;
        locked = kv.claim(&keys, LockMode::Exclusive, WaitPolicy::Wait(None)) => locked?,
        error = core.limit_reached(limits) => return Err(error),
    };
    // The client may conclude from 42704 that an earlier attempt has taken effect, and then read its rows.
    session.causal.saw(&session.server, kv.summary().newest_met);
    let Some(LockedValue::Locked { value: Some(stored), .. }) = locked.pop() else {
        return Err(no_such_transaction(name));
    };
    let prepared = PreparedTransaction::decode(&stored)?;
    let catalog = session.catalog_for_checks().await?;
    let rights = session.effective.identity.actor.rights(session.database.oid, &catalog);
    if rights.role() != prepared.owner && !rights.is_unrestricted() {
        return Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            "permission denied to finish prepared transaction",
        )
        .with_hint("Must be superuser or the user that prepared the transaction."));
    }
    if prepared.database != session.database.oid && has_database(session, prepared.database).await?
    {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "prepared transaction belongs to another database",
        )
        .with_hint("Connect to the database where the transaction was prepared to finish it."));
    }
    let receipt = kv.finish_prepared(prepared.txn, name_key(name), verdict).await?;
    session.causal.saw(&session.server, receipt.timestamp);
    Ok(())
}

/// A transaction without tables can be prepared while another node drops its database. Any database may then finish it.
async fn has_database(session: &mut Session, database: u32) -> SqlResult<bool> {
    lock_table::reload_catalog(session).await?;
    Ok(session.catalog().await?.database(database).is_some())
}

/// # Errors
/// 55006 if `statement` drops a database that has prepared transactions.
pub(crate) async fn refuse_drop_of_database(
    kv: &dyn KvStore,
    statement: &DdlPlan,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let DdlPlan::DropDatabase { name, .. } = statement else { return Ok(()) };
    let Some(database) = ctx.catalog.database_named(name) else { return Ok(()) };
    let listed = prepared::list(kv).await?;
    let detail = match listed.iter().filter(|own| own.database == database.oid).count() {
        0 => return Ok(()),
        1 => "There is 1 prepared transaction using the database.".to_owned(),
        count => format!("There are {count} prepared transactions using the database."),
    };
    let message = format!("database \"{name}\" is being accessed by other users");
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, message).with_detail(detail))
}

pub(super) fn name_in_use(name: &str) -> SqlError {
    SqlError::new(
        sqlstate::DUPLICATE_OBJECT,
        format!("transaction identifier \"{name}\" is already in use"),
    )
}

fn no_such_transaction(name: &str) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("prepared transaction with identifier \"{name}\" does not exist"),
    )
}
