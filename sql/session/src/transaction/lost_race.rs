//! What a session does about a lost race: begins again where nobody has seen anything yet, and
//! else says what was lost to whom.
//!
//! ```text
//! alone                       rolled back, executed again        (statement.rs)
//! first of a block            the same; the block stays as BEGIN made it
//! later in a block, COMMIT    40001: Key (id)=(7) of table "t" was changed by transaction 4711…
//! ```

use super::Session;
use super::provisional::name_full_table;
use catalog::keys::{IndexKeys, RowKeys};
use catalog::table::ROWS_INDEX;
use catalog::{Catalog, TableDescriptor};
use core_domain::{IsolationLevel, Key, TxnId};
use datum::{Datum, TypeContext};
use sql_base::limits::Limits;
use sql_base::{About, Loss, LostRace, READ_WRITE_DEPENDENCIES, SqlError};
use std::sync::Arc;

/// Stands for whoever could not be found out.
const UNKNOWN: TxnId = TxnId(0);

impl Session {
    /// Whether nothing of the block has happened yet: its first statement may be executed again.
    pub(super) fn is_untouched(&self) -> bool {
        self.txn.kv.is_none()
            && self.txn.snapshot_catalog.is_none()
            && self.txn.catalog.is_none()
            && self.txn.temporary.is_none()
    }

    /// Takes back the block's first statement, and with it its transaction; what BEGIN, SET and
    /// SAVEPOINT said stays.
    pub(super) async fn begin_block_again(&mut self) {
        self.open_stream = None;
        if let Some(kv) = self.txn.kv.take() {
            kv.rollback().await;
        }
        self.txn.guards = None;
        self.txn.catalog = None;
        self.txn.snapshot_catalog = None;
        // The next key-value transaction must be told again whether it writes provisionally.
        self.txn.replication = None;
        self.txn.at_commit = Default::default();
        for savepoint in &mut self.txn.savepoints {
            savepoint.kv = None;
        }
    }

    /// Finds out to whom a race was lost, if `error` does not say, and as far as the statement's `limits` allow.
    pub(super) async fn name_the_winner(&self, error: &mut SqlError, limits: Limits) {
        if let Some(About::Race(LostRace { key, how: Loss::ChangedBy(by) })) = &mut error.about
            && *by == UNKNOWN
            && let Some(kv) = &self.txn.kv
        {
            tokio::select! {
                biased;
                winner = kv.changed_by(key) => *by = winner.unwrap_or(UNKNOWN),
                _ = limits.reached(&self.core) => {}
            }
        }
    }

    /// Says what a lost race was about, in the words of tables.
    pub(super) fn explain_conflict(&self, error: SqlError) -> SqlError {
        match self.txn.snapshot_catalog.clone().or_else(|| self.known_catalog()) {
            Some(catalog) => explain(error, &catalog, &self.effective.types),
            None => error,
        }
    }

    /// A commit that was refused: under SERIALIZABLE nearly always for what was read.
    pub(super) fn explain_refused_commit(
        &self,
        mut error: SqlError,
        isolation: IsolationLevel,
    ) -> SqlError {
        if isolation == IsolationLevel::Serializable
            && let Some(About::Race(LostRace { how: Loss::ChangedBy(_), .. })) = error.about
        {
            error.message = READ_WRITE_DEPENDENCIES.to_owned();
            error.hint = Some("The transaction might succeed if retried.".to_owned());
        }
        self.explain_conflict(error)
    }
}

/// As [`Session::explain_conflict`], for rows that come after their statement has answered.
pub(super) fn explain(mut error: SqlError, catalog: &Catalog, types: &TypeContext) -> SqlError {
    match error.about.take() {
        Some(About::Race(lost)) => describe(&mut error, &lost, catalog, types),
        Some(About::Table(id)) => name_full_table(&mut error, id, catalog),
        about => error.about = about,
    }
    error
}

pub(super) fn describe(
    error: &mut SqlError,
    lost: &LostRace,
    catalog: &Catalog,
    types: &TypeContext,
) {
    let what = match lost.how {
        Loss::ChangedBy(UNKNOWN) => "was changed by another transaction".to_owned(),
        Loss::ChangedBy(TxnId(by)) => format!("was changed by transaction {by}"),
        Loss::Deadlock { waiter: TxnId(waiter), holder: TxnId(by) } => {
            format!("is locked by transaction {by}, and transaction {waiter} waits for it")
        }
        Loss::OfItsLock => "was locked, and the lock was lost in a leader change".to_owned(),
    };
    let id = lost.key.table();
    let Some(table) = id.and_then(|id| catalog.table_by_storage(id)) else {
        let which = match &lost.key {
            key if key.is_advisory() => "An advisory lock".to_owned(),
            key if key.is_catalog() => "The schema".to_owned(),
            key if id.is_some() => format!("A table that was emptied or dropped ({key})"),
            key => key.to_string(),
        };
        error.detail = Some(format!("{which} {what}."));
        return;
    };
    let row = row_text(table, &lost.key, types).unwrap_or_else(|| "A row".to_owned());
    error.detail = Some(format!("{row} of table \"{}\" {what}.", table.name));
    error.shown_columns = Some((table.oid, table.columns.iter().map(|column| column.id).collect()));
    error.schema = catalog.schema_name(table.schema).map(str::to_owned);
    error.table = Some(table.name.clone());
}

/// `Key (id)=(7)`; `None` for rows without a key.
fn row_text(table: &Arc<TableDescriptor>, key: &Key, types: &TypeContext) -> Option<String> {
    let index = key.index()?;
    let keys = if index == ROWS_INDEX {
        let rows = RowKeys::new(table);
        if rows.is_hidden() {
            return None;
        }
        rows.keys().clone()
    } else {
        IndexKeys::new(
            table,
            table.secondary_indexes().find(|known| known.id == index && known.is_ordered())?,
        )
    };
    let values = keys.decode(key).ok()?;
    let table = table.with_keys_of(table.index_by_id(index)?);
    let columns: Vec<_> = keys.ordinals().map(|ordinal| &table.columns[ordinal]).collect();
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let text = |value: &Datum, column: &catalog::ColumnDescriptor| match value {
        Datum::Null => "null".to_owned(),
        value => datum::text::to_string(value, &column.ty.ty, types),
    };
    let values: Vec<String> =
        values.iter().zip(&columns).map(|(value, column)| text(value, column)).collect();
    Some(format!("Key ({})=({})", names.join(", "), values.join(", ")))
}
