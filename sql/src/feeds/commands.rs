//! The commands of a replication connection.

use super::claim::Claim;
use super::decoder::Decoder;
use super::options::StreamOptions;
use super::stream::ChangeStream;
use super::{creation, position};
use core_domain::TxnOptions;
use datum::{Datum, SqlType};
use executor::stream::ColumnDesc;
use futures::future::BoxFuture;
use pgstream::{Command, Snapshot};
use session::{Block, Session, failed_block, require_replication};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};

pub enum Reply {
    /// The command's tag, and its row if it has one.
    Done(&'static str, Option<(Vec<ColumnDesc>, Row)>),
    Stream(Box<ChangeStream>),
}

/// `None` if `text` is SQL.
///
/// # Errors
/// The session has noted it.
pub fn replication_command<'a>(
    session: &'a mut Session,
    text: &'a str,
) -> BoxFuture<'a, SqlResult<Option<Reply>>> {
    Box::pin(async move {
        session.exported_snapshot = None;
        let Some(command) = Command::parse(text).inspect_err(|_| session.fail())? else {
            return Ok(None);
        };
        session.core().clear_cancel();
        session.note_activity("active", Some(&text.into()));
        let (core, limits) = (session.core().clone(), session.limits());
        let reply = tokio::select! {
            biased;
            reply = carry_out_command(session, command) => reply,
            error = core.limit_reached(limits) => Err(error),
        };
        if !matches!(reply, Ok(Reply::Stream(_))) {
            session.end_replication_command();
        }
        reply.map(Some).inspect_err(|_| session.fail())
    })
}

async fn carry_out_command(session: &mut Session, command: Command) -> SqlResult<Reply> {
    if session.txn.has_failed() {
        return Err(failed_block());
    }
    let (server, core, catalog) =
        (session.server().clone(), session.core().clone(), session.catalog_for_checks().await?);
    let rights =
        session.effective().identity.session_actor.rights(session.database().oid, &catalog);
    require_replication(&rights, &catalog, "use replication slots")?;
    Ok(match command {
        Command::IdentifySystem => {
            let position = position::after(position::next_boundary(&*server.kv).await?);
            // Clients read it as a signed or an unsigned number of 64 bits.
            let id = server.config.cluster.0 as u64 >> 1;
            let row = [
                id.to_string().into(),
                Datum::Int4(1),
                position.to_string().into(),
                core.database.clone().into(),
            ];
            one_row("IDENTIFY_SYSTEM", ["systemid", "timeline", "xlogpos", "dbname"], row)
        }
        Command::CreateSlot { name, plugin, is_temporary, snapshot } => {
            check_block_for(session, snapshot)?;
            // The slot's own hold moves on while nothing is published.
            let as_of = Some(server.kv.now().await?);
            let held = server
                .kv
                .begin(TxnOptions { read_only: true, as_of, ..TxnOptions::default() })
                .await?;
            let start = creation::create(&server, &core, &name, &plugin, is_temporary).await?;
            let id = start.0.to_string();
            if snapshot == Snapshot::Use {
                session.import_snapshot(&id).await?;
            }
            session.exported_snapshot = (snapshot == Snapshot::Export).then_some(held);
            let exported = if snapshot == Snapshot::Export { id.into() } else { Datum::Null };
            let row =
                [name.into(), position::after(start).to_string().into(), exported, plugin.into()];
            one_row(
                "CREATE_REPLICATION_SLOT",
                ["slot_name", "consistent_point", "snapshot_name", "output_plugin"],
                row,
            )
        }
        Command::AlterSlot { name } => {
            Claim::take_to_read(&server, &core, &name).await?.finish().await?;
            Reply::Done("ALTER_REPLICATION_SLOT", None)
        }
        Command::DropSlot { name, waits } => {
            Claim::drop_slot(&server, &core, &name, waits).await?;
            Reply::Done("DROP_REPLICATION_SLOT", None)
        }
        Command::Start { .. } if session.txn.block != Block::None => {
            return Err(SqlError::new(
                sqlstate::ACTIVE_SQL_TRANSACTION,
                "START_REPLICATION cannot run inside a transaction block",
            ));
        }
        Command::Start { slot, from, options } => {
            let claim = Claim::take_to_read(&server, &core, &slot).await?;
            let decoder =
                Decoder::open(&claim, from, StreamOptions::parse(&options)?, &core).await?;
            Reply::Stream(Box::new(ChangeStream::new(claim, decoder)))
        }
    })
}

fn check_block_for(session: &Session, snapshot: Snapshot) -> SqlResult<()> {
    let txn = &session.txn;
    let is_fresh = txn.kv.is_none() && txn.as_of.is_none() && txn.savepoints.is_empty();
    let demand = match snapshot {
        Snapshot::Export if txn.block != Block::None => {
            "(SNAPSHOT 'export') must not be called inside a transaction"
        }
        Snapshot::Use if !(txn.is_explicit() && txn.isolation.keeps_snapshot() && is_fresh) => {
            "(SNAPSHOT 'use') must be the first statement of a REPEATABLE READ transaction"
        }
        Snapshot::Nothing if !is_fresh => "must be called before any query of its transaction",
        _ => return Ok(()),
    };
    Err(SqlError::new(
        sqlstate::ACTIVE_SQL_TRANSACTION,
        format!("CREATE_REPLICATION_SLOT ... {demand}"),
    ))
}

fn one_row(tag: &'static str, names: [&str; 4], row: [Datum; 4]) -> Reply {
    let columns = names.into_iter().zip(&row).map(|(name, value)| {
        let ty = if matches!(value, Datum::Int4(_)) { SqlType::Int4 } else { SqlType::Text };
        ColumnDesc { name: name.into(), ty: ty.into(), table_oid: 0, attnum: 0, collation: None }
    });
    Reply::Done(tag, Some((columns.collect(), row.into())))
}
