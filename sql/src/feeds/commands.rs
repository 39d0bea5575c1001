//! The commands of a replication connection.

use super::Session;
use super::transaction::Block;
use crate::feeds::claim::Claim;
use crate::feeds::decoder::Decoder;
use crate::feeds::options::StreamOptions;
use crate::feeds::stream::ChangeStream;
use crate::feeds::{creation, position};
use catalog::{Catalog, Rights};
use core_domain::TxnOptions;
use datum::{Datum, SqlType};
use executor::stream::ColumnDesc;
use futures::future::BoxFuture;
use pgstream::{Command, Snapshot};
use sql_base::{Row, SqlError, SqlResult};
use std::time::Duration;

pub enum Reply {
    /// The command's tag, and its row if it has one.
    Done(&'static str, Option<(Vec<ColumnDesc>, Row)>),
    Stream(Box<ChangeStream>),
}

/// # Errors
/// 42501. `action` completes "permission denied to".
pub(crate) fn require_replication(
    rights: &Rights,
    catalog: &Catalog,
    action: &str,
) -> SqlResult<()> {
    if rights.has_attribute(|role| role.replication, catalog) {
        return Ok(());
    }
    Err(SqlError::new("42501", format!("permission denied to {action}"))
        .with_detail("Only roles with the REPLICATION attribute may do that."))
}

impl Session {
    /// Whether its simple queries go to [`replication_command`](Self::replication_command) first.
    pub fn is_for_replication(&self) -> bool {
        self.core.is_for_replication
    }

    /// `wal_sender_timeout`.
    pub fn consumer_timeout(&self) -> Option<Duration> {
        let setting = settings::registry::position("wal_sender_timeout")?;
        self.core
            .settings
            .lock()
            .get(setting)
            .parse()
            .ok()
            .filter(|ms| *ms > 0)
            .map(Duration::from_millis)
    }

    /// `None` if `text` is SQL.
    ///
    /// # Errors
    /// The session has noted it.
    pub fn replication_command<'a>(
        &'a mut self,
        text: &'a str,
    ) -> BoxFuture<'a, SqlResult<Option<Reply>>> {
        Box::pin(async move {
            self.exported_snapshot = None;
            let Some(command) = Command::parse(text).inspect_err(|_| self.fail())? else {
                return Ok(None);
            };
            self.core.clear_cancel();
            self.note_activity("active", Some(&text.into()));
            let (core, limits) = (self.core.clone(), self.limits());
            let reply = tokio::select! {
                biased;
                reply = self.carry_out_command(command) => reply,
                error = limits.reached(&core) => Err(error),
            };
            if !matches!(reply, Ok(Reply::Stream(_))) {
                self.end_replication_command();
            }
            reply.map(Some).inspect_err(|_| self.fail())
        })
    }

    /// After a stream.
    pub fn end_replication_command(&mut self) {
        self.note_activity(self.idle_state(), None);
    }

    async fn carry_out_command(&mut self, command: Command) -> SqlResult<Reply> {
        if self.has_failed() {
            return Err(super::statement::failed_block());
        }
        let (server, core, catalog) =
            (self.server.clone(), self.core.clone(), self.catalog_for_checks().await?);
        let rights = self.effective.identity.session_actor.rights(self.database.oid, &catalog);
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
                self.check_block_for(snapshot)?;
                // The slot's own hold moves on while nothing is published.
                let as_of = Some(server.kv.now().await?);
                let held = server
                    .kv
                    .begin(TxnOptions { read_only: true, as_of, ..TxnOptions::default() })
                    .await?;
                let start = creation::create(&server, &core, &name, &plugin, is_temporary).await?;
                let id = start.0.to_string();
                if snapshot == Snapshot::Use {
                    self.import_snapshot(&id).await?;
                }
                self.exported_snapshot = (snapshot == Snapshot::Export).then_some(held);
                let exported = if snapshot == Snapshot::Export { id.into() } else { Datum::Null };
                let row = [
                    name.into(),
                    position::after(start).to_string().into(),
                    exported,
                    plugin.into(),
                ];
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
            Command::Start { .. } if self.txn.block != Block::None => {
                return Err(SqlError::new(
                    "25001",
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

    fn check_block_for(&self, snapshot: Snapshot) -> SqlResult<()> {
        let txn = &self.txn;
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
        Err(SqlError::new("25001", format!("CREATE_REPLICATION_SLOT ... {demand}")))
    }
}

fn one_row(tag: &'static str, names: [&str; 4], row: [Datum; 4]) -> Reply {
    let columns = names.into_iter().zip(&row).map(|(name, value)| {
        let ty = if matches!(value, Datum::Int4(_)) { SqlType::Int4 } else { SqlType::Text };
        ColumnDesc { name: name.into(), ty: ty.into(), table_oid: 0, attnum: 0, collation: None }
    });
    Reply::Done(tag, Some((columns.collect(), row.into())))
}
