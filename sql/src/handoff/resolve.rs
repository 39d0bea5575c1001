//! `resolve_conflict(id, choice)`: somebody decides about a conflict that was left open.
//!
//! ```text
//! 'ours'     the provisional writer's row          'merged'   the change between before and ours, made
//! 'theirs'   the one that the table had                       to the row as it is now, column by column
//!                                                  'table'    the row stays as it is now
//! ```
//!
//! Whoever chooses a side has seen both: if the table has a third row by now, only the last two are possible.

use super::batch;
use super::locks::lock;
use super::mapping::{Mapping, Obstacle, Target, table_of};
use super::record::{ConflictId, ConflictRecord, Sides, row_text};
use super::rows::{RowChange, copy_columns, fill_defaults, same, write_rows};
use catalog::conflict::{Conflict, Verdict, merge_columns};
use catalog::{Catalog, Oid, Privileges, Resolution, Securable, TableDescriptor};
use core_domain::{Key, KvReads, ReadAt, StatementMode, TableId, Timestamp, TxnOptions, Value};
use executor::execution::ExecContext;
use executor::large_values::has_externals;
use executor::table_code::TableCode;
use executor::write::Effects;
use expr::Needs;
use session::{Server, Session};
use settings::Actor;
use sql_base::Row;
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
    let group = record.key.table().map(|table| table.group);
    let catalog = server.catalog.for_login().await?;
    let storage = record.key.table().unwrap_or_default();
    let table = table_of(&*txn, storage, ReadAt::Snapshot, &catalog).await?;
    drop(txn);
    authorize(table.as_deref(), actor, &catalog)?;
    if let Some(database) = database
        && let Some(owner) = catalog.databases().find(|known| Some(known.group) == group)
        && owner.oid != database
    {
        let message = format!("conflict \"{id}\" is in another database");
        let hint = format!("Connect to \"{}\".", owner.name);
        return Err(SqlError::new("0A000", message).with_hint(hint));
    }
    let mut session = batch::inner_session(server, group).await?;
    let resolved = resolve(&mut session, id, choice_made, choice).await;
    if resolved.is_err() {
        session.abort().await;
    }
    Ok((resolved?, session.seen()))
}

/// A resolution shows the row, and may insert, update or delete it.
fn authorize(table: Option<&TableDescriptor>, actor: Actor, catalog: &Catalog) -> SqlResult<()> {
    let Some(table) = table else {
        return actor.rights(0, catalog).require_superuser("close a conflict whose table is gone");
    };
    let (rights, object) = (actor.rights(table.database, catalog), Securable::Relation(table.oid));
    let changes = Privileges::INSERT | Privileges::UPDATE | Privileges::DELETE;
    match rights.reads_table(Some(table.oid), catalog)
        && rights.privileges(object, catalog).contains(changes)
    {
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
    let (catalog, server) = (session.catalog().await?, session.server().clone());
    let storage = record.key.table().unwrap_or_default();
    let mut ctx = None;
    if choice != Choice::Table || catalog.table_by_storage(storage).is_some() {
        ctx = hold(session, &*kv, storage, &catalog).await?;
    }
    let mut text = None;
    if let Some(ctx) = ctx {
        // The table may have been rewritten while this session waited for it.
        let mapping = Mapping::load(&*kv, storage, &ctx.catalog, &server).await?;
        match mapping.target {
            Some(target) => {
                let sides = Sides::load(&*kv, id, ReadAt::Latest).await?;
                text = session.lending(apply(&ctx, &target, &record.key, sides, choice)).await?;
            }
            None => require_no_change(choice, mapping.obstacle.unwrap_or(Obstacle::Dropped))?,
        }
    } else {
        require_no_change(choice, Obstacle::Unrecorded)?;
    }
    record.close(&*kv, id, outcome)?;
    session.commit().await?;
    Ok(text)
}

/// `None` if the table is gone.
async fn hold(
    session: &mut Session,
    kv: &dyn KvReads,
    storage: TableId,
    catalog: &Catalog,
) -> SqlResult<Option<Arc<ExecContext>>> {
    let Some(table) = table_of(kv, storage, ReadAt::Latest, catalog).await? else {
        return Ok(None);
    };
    let code = session.server().shared.codes.get(&table, catalog)?;
    session.hold_for_writes(&code).await.map(Some)
}

fn require_no_change(choice: Choice, obstacle: Obstacle) -> SqlResult<()> {
    if choice == Choice::Table {
        return Ok(());
    }
    Err(SqlError::new("55000", obstacle.reason())
        .with_hint("Choose 'table' to close the conflict without a change."))
}

/// Writes the chosen row, and returns its text. `key` and `sides` are as they were recorded.
async fn apply(
    ctx: &Arc<ExecContext>,
    target: &Target,
    key: &Key,
    sides: Sides,
    choice: Choice,
) -> SqlResult<Option<String>> {
    let code = target.code.clone();
    let decode = |side: Option<Value>| target.decode(side.as_ref(), ctx);
    let mut rows = [decode(sides.before)?, decode(sides.ours)?, decode(sides.theirs)?];
    let key = target.key(key, rows.iter().flatten().next())?;
    let stored = lock(&*ctx.txn, &key).await?.0;
    let mut now = stored.map(|value| code.decode_all(&value)).transpose()?;
    // The record of a very large row has its pointers. Those values exist only while the row has them.
    if same(&code, rows[2].as_ref(), now.as_ref()) {
        ctx.locked_values().fetch(rows[2].as_mut_slice(), Needs::all).await?;
    }
    ctx.locked_values().fetch(now.as_mut_slice(), Needs::all).await?;
    let unknown = target.unknown();
    if let Some(now) = &now {
        for row in rows.iter_mut().flatten() {
            copy_columns(now, row, &unknown);
        }
    }
    let mut row = choose(&code, rows, now.as_ref(), choice, &ctx.catalog)?;
    match (&mut row, &now) {
        // A sum must not count them twice.
        (Some(row), Some(now)) => copy_columns(now, row, &unknown),
        (Some(row), None) => fill_defaults(ctx, &code, row, &target.unset())?,
        (None, _) => {}
    }
    let text = row.as_ref().map(|row| row_text(&code, row));
    let change = RowChange {
        code,
        key,
        old: now,
        new: row,
        locked: None,
        mark: None,
        is_renewed: false,
        deleted_at: None,
    };
    write_rows(ctx, &[&change], Effects::default()).await?;
    Ok(text)
}

fn choose(
    code: &TableCode,
    [before, ours, theirs]: [Option<Row>; 3],
    now: Option<&Row>,
    choice: Choice,
    catalog: &Catalog,
) -> SqlResult<Option<Row>> {
    let is_on_record = [&ours, &theirs].iter().any(|row| same(code, row.as_ref(), now));
    Ok(match choice {
        Choice::Table => now.cloned(),
        Choice::Merged => {
            let resolution = Resolution::in_force(&code.table, catalog)?;
            let conflict = Conflict {
                before: before.as_deref(),
                ours: ours.as_deref(),
                theirs: now.map(Vec::as_slice),
                ours_is_later: true,
                merges: resolution.as_ref().map_or(&[], |known| &known.merges),
            };
            match merge_columns(&conflict)?.fit(&code.table)? {
                Verdict::Ours => ours,
                Verdict::Theirs => now.cloned(),
                Verdict::Merged(row) => Some(row),
            }
        }
        Choice::Ours if is_on_record => ours,
        Choice::Theirs if is_on_record && !theirs.as_deref().is_some_and(has_externals) => theirs,
        Choice::Ours | Choice::Theirs => {
            let now = now.map_or_else(|| "deleted".to_owned(), |row| row_text(code, row));
            return Err(SqlError::new("55000", "the row has changed since the conflict")
                .with_detail(format!("It is now: {now}"))
                .with_hint("Choose 'merged' or 'table', or UPDATE the row first."));
        }
    })
}
