//! `resolve_conflict(id, choice)`: somebody decides about a conflict that was left open.
//!
//! ```text
//! 'ours'     the provisional writer's row          'merged'   the change between before and ours, made
//! 'theirs'   the one that the table had                       to the row as it is now, column by column
//!                                                  'table'    the row stays as it is now
//! ```
//!
//! Whoever chooses a side has seen both: if the table has a third row by now, only the last two are possible.

use super::drain::{self, RowChange, lock, same, write_rows};
use super::record::{ConflictId, ConflictRecord, Sides, row_text};
use catalog::conflict::{Conflict, Verdict, merge_columns};
use catalog::{Catalog, Oid, Privileges, Resolution, Securable};
use core_domain::{Key, ReadAt, StatementMode, Timestamp, TxnOptions, Value};
use executor::large_values::has_externals;
use executor::write::Effects;
use expr::Needs;
use session::{Server, Session};
use settings::Actor;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    Ours,
    Theirs,
    Merged,
    Table,
}

impl Choice {
    fn parse(text: &str) -> SqlResult<Self> {
        match text {
            "ours" => Ok(Self::Ours),
            "theirs" => Ok(Self::Theirs),
            "merged" => Ok(Self::Merged),
            "table" => Ok(Self::Table),
            _ => Err(SqlError::new("22023", format!("invalid choice: \"{text}\""))
                .with_hint("It is one of 'ours', 'theirs', 'merged' and 'table'.")),
        }
    }
}

/// In a transaction of its own; the row as it is then, `None` if there is none, and when that was.
/// `database`: that of the session that asks, if one does.
///
/// # Errors
/// 22P02, 22023, 42704 for arguments that name nothing; 55000 if it was decided already, or the row
/// is another one by now; 0A000 for another database's; 42501 unless `actor` may read and change the table; what a constraint says.
pub(crate) async fn resolve_conflict(
    server: &Arc<Server>,
    database: Option<Oid>,
    actor: Actor,
    id: &str,
    choice: &str,
) -> SqlResult<(Option<String>, Timestamp)> {
    let (id, choice_made) = (ConflictId::parse(id)?, Choice::parse(choice)?);
    let txn = server.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    txn.begin_statement(StatementMode::Strong).await?;
    let record = decode(id, txn.get(&id.key(), ReadAt::Snapshot).await?)?;
    drop(txn);
    let group = record.key.table().map(|table| table.group);
    let catalog = server.catalog.for_login().await?;
    authorize(&record.key, actor, &catalog)?;
    if let Some(database) = database
        && let Some(owner) = catalog.databases().find(|known| Some(known.group) == group)
        && owner.oid != database
    {
        let message = format!("conflict \"{id}\" is in another database");
        let hint = format!("Connect to \"{}\".", owner.name);
        return Err(SqlError::new("0A000", message).with_hint(hint));
    }
    let mut session = drain::inner_session(server, group).await?;
    let resolved = resolve(&mut session, id, choice_made, choice).await;
    if resolved.is_err() {
        session.abort().await;
    }
    Ok((resolved?, session.seen()))
}

/// A resolution shows the row, and may insert, update or delete it.
fn authorize(row: &Key, actor: Actor, catalog: &Catalog) -> SqlResult<()> {
    let Some(table) = row.table().and_then(|id| catalog.table_by_storage(id)) else {
        return actor.rights(0, catalog).require_superuser("close a conflict whose table is gone");
    };
    let (rights, object) = (actor.rights(table.database, catalog), Securable::Relation(table.oid));
    let changes = Privileges::INSERT | Privileges::UPDATE | Privileges::DELETE;
    match rights.reads_row(row, catalog) && rights.privileges(object, catalog).contains(changes) {
        true => Ok(()),
        false => Err(catalog::permission_denied(object, catalog)),
    }
}

fn decode(id: ConflictId, stored: Option<Value>) -> SqlResult<ConflictRecord> {
    let stored = stored
        .ok_or_else(|| SqlError::new("42704", format!("conflict \"{id}\" does not exist")))?;
    ConflictRecord::decode(&stored)
}

async fn resolve(
    session: &mut Session,
    id: ConflictId,
    choice: Choice,
    outcome: &str,
) -> SqlResult<Option<String>> {
    let kv = session.begin_internal().await?;
    let record = decode(id, lock(&*kv, &id.key()).await?.0)?;
    if !record.is_open {
        let message = format!("conflict \"{id}\" is resolved: {}", record.outcome);
        return Err(SqlError::new("55000", message));
    }
    let catalog = session.catalog().await?;
    let place = record.key.table();
    let held = match place.and_then(|place| catalog.table_by_storage(place)) {
        Some(table) => {
            let ctx = session
                .hold_for_writes(&*session.server().shared.codes.get(table, &catalog)?)
                .await?;
            // It may have been emptied meanwhile.
            let table = place.and_then(|place| ctx.catalog.table_by_storage(place)).cloned();
            table.map(|table| (ctx, table))
        }
        None => None,
    };
    let Some((ctx, table)) = held else {
        if choice != Choice::Table {
            let message = "the conflict's table was dropped, emptied or rewritten";
            return Err(SqlError::new("55000", message)
                .with_hint("Choose 'table' to close the conflict without a change."));
        }
        record.close(&*kv, id, outcome)?;
        session.commit().await?;
        return Ok(None);
    };
    let code = session.server().shared.codes.get(&table, &ctx.catalog)?;
    let decode = |value: &Option<Value>| value.as_ref().map(|v| code.decode_all(v)).transpose();
    let sides = Sides::load(&*kv, id, ReadAt::Latest).await?;
    let (before, ours) = (decode(&sides.before)?, decode(&sides.ours)?);
    let mut theirs = decode(&sides.theirs)?;
    let mut now = decode(&lock(&*kv, &record.key).await?.0)?;
    // The record of a very large row has its pointers. Those values exist only while the row has them.
    if same(&code, theirs.as_ref(), now.as_ref()) {
        ctx.locked_values().fetch(theirs.as_mut_slice(), Needs::all).await?;
    }
    ctx.locked_values().fetch(now.as_mut_slice(), Needs::all).await?;
    let is_on_record = [&ours, &theirs].iter().any(|row| same(&code, row.as_ref(), now.as_ref()));
    let row = match choice {
        Choice::Table => now.clone(),
        Choice::Merged => {
            let resolution = Resolution::of(&code.table)?;
            let conflict = Conflict {
                before: before.as_deref(),
                ours: ours.as_deref(),
                theirs: now.as_deref(),
                ours_is_later: true,
                merges: resolution.as_ref().map_or(&[], |known| &known.merges),
            };
            match merge_columns(&conflict)?.fit(&code.table)? {
                Verdict::Ours => ours,
                Verdict::Theirs => now.clone(),
                Verdict::Merged(row) => Some(row),
            }
        }
        Choice::Ours if is_on_record => ours,
        Choice::Theirs if is_on_record && !theirs.as_deref().is_some_and(has_externals) => theirs,
        Choice::Ours | Choice::Theirs => {
            let now = now.map_or("deleted".to_owned(), |row| row_text(&code, &row));
            return Err(SqlError::new("55000", "the row has changed since the conflict")
                .with_detail(format!("It is now: {now}"))
                .with_hint("Choose 'merged' or 'table', or UPDATE the row first."));
        }
    };
    let text = row.as_ref().map(|row| row_text(&code, row));
    let key = record.key.clone();
    let change = RowChange { code, key, old: now, new: row, mark: None, is_renewed: false };
    session.lending(write_rows(&ctx, &[&change], Effects::default())).await?;
    record.close(&*kv, id, outcome)?;
    session.commit().await?;
    Ok(text)
}
