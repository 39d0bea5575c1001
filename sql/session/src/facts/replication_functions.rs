//! The SQL functions of logical replication. As in PostgreSQL, those on slots take effect at once, whatever becomes of the
//! caller's transaction.

use super::facts::Facts;
use super::replication::require_replication;
use crate::feeds::claim::Claim;
use crate::feeds::decoder::{Batch, Decoder, Step};
use crate::feeds::options::StreamOptions;
use crate::feeds::{creation, position};
use crate::jobs::store;
use catalog::publishing;
use core_domain::Timestamp;
use datum::{Datum, Lsn};
use executor::change_log::{Record, log_of};
use expr::{ReplicationCall, SessionFacts};
use sql_base::memory::Kept;
use sql_base::{Row, SqlError, SqlResult};
use std::sync::atomic::Ordering;
use system_tables::column_numbers;

/// Of a message with its prefix, like the limit of a row.
const MESSAGE_BYTES_MAX: usize = 3 << 20;

impl Facts {
    pub(super) fn call_replication(&self, call: ReplicationCall<'_>) -> SqlResult<Vec<Row>> {
        let (server, core, catalog) = (&self.server, &self.core, &self.catalog);
        if matches!(
            call,
            C::CreateSlot { .. } | C::DropSlot(_) | C::AdvanceSlot(..) | C::Changes { .. }
        ) {
            require_replication(&self.authority.rights, catalog, "use replication slots")?;
        }
        let row = match call {
            C::PublishedTables(names) => return self.published_tables(names),
            C::Changes { slot, upto, count, options, consumes } => {
                return self.wait_for(self.slot_changes(slot, upto, count, &options, consumes));
            }
            C::IsPublishable(oid) => {
                vec![
                    catalog
                        .relation_by_oid(oid)
                        .map(|_| {
                            catalog.table(oid).is_some_and(|own| {
                                own.is_publishable() && !own.publishing.is_unlogged
                            })
                        })
                        .into(),
                ]
            }
            C::IdentityIndex(oid) => vec![
                catalog.table(oid).and_then(|own| Some(own.replica_identity_index()?.oid)).into(),
            ],
            C::CurrentPosition => {
                vec![position::after(self.wait_for(position::next_boundary(&*server.kv))?).into()]
            }
            // It waits for all transactions that have an id, so two such callers would wait for each other. Virtual ids are higher.
            C::CreateSlot { .. }
                if self.txn.id().0 < self.wait_for(async { Ok(server.kv.now().await?) })?.0 =>
            {
                return Err(SqlError::new(
                    "25001",
                    "cannot create logical replication slot in transaction that has performed writes",
                ));
            }
            C::CreateSlot { name, plugin, is_temporary } => {
                let start =
                    self.wait_for(creation::create(server, core, name, plugin, is_temporary))?;
                core.saw_beside(start);
                vec![name.into(), position::after(start).into()]
            }
            C::DropSlot(name) => {
                self.wait_for(Claim::drop_slot(server, core, name, false)).map(|()| Row::new())?
            }
            C::AdvanceSlot(name, to) => {
                vec![name.into(), self.wait_for(self.advance_slot(name, to))?.into()]
            }
            C::Emit { is_transactional, prefix, content } => {
                vec![self.wait_for(self.emit(is_transactional, prefix, content))?.into()]
            }
        };
        Ok(vec![row])
    }

    fn published_tables(&self, mut names: Vec<&str>) -> SqlResult<Vec<Row>> {
        names.sort_unstable();
        names.dedup();
        let publications =
            names.iter().map(|name| self.catalog.publication_named(self.database, name));
        let routes = publishing::published_relations(
            &self.catalog,
            self.database,
            &publications.collect::<Result<Vec<_>, _>>()?,
        );
        let rows = routes.into_iter().map(|route| {
            let columns = column_numbers(route.columns().map(|column| column.id));
            vec![
                Datum::Oid(route.publication.oid),
                Datum::Oid(route.relation.oid),
                route.columns().next().map_or(Datum::Null, |_| columns),
                route.filter().into(),
            ]
        });
        Ok(rows.collect())
    }

    async fn advance_slot(&self, name: &str, to: Lsn) -> SqlResult<Lsn> {
        let claim = Claim::take_to_read(&self.server, &self.core, name).await?;
        let (_, confirmed, _) = claim.start().await?;
        if to < confirmed {
            return Err(SqlError::new(
                "55000",
                format!("cannot advance replication slot to {to}, minimum is {confirmed}"),
            ));
        }
        let to = to.min(position::after(position::next_boundary(&*self.server.kv).await?));
        claim.progress().confirmed = Some(to);
        claim.finish().await.map(|()| to)
    }

    async fn slot_changes(
        &self,
        slot: &str,
        upto: Option<Lsn>,
        count: Option<i64>,
        options: &[(String, String)],
        consumes: bool,
    ) -> SqlResult<Vec<Row>> {
        let claim = Claim::take_to_read(&self.server, &self.core, slot).await?;
        let mut decoder =
            Decoder::open(&claim, Lsn(0), StreamOptions::parse(options)?, &self.core).await?;
        decoder.limit = upto.unwrap_or(decoder.limit);
        decoder.extend(position::next_boundary(&*self.server.kv).await?).await?;
        let (mut rows, kept) = (Vec::new(), Kept::new());
        loop {
            self.check_cancel()?;
            let mut batch = Batch::default();
            let step = decoder.step(&mut batch).await?;
            // A description has the position of the change that it precedes.
            for at in (1..batch.messages.len()).rev() {
                if batch.messages[at - 1].at == Lsn(0) {
                    batch.messages[at - 1].at = batch.messages[at].at;
                }
            }
            // The caller copies the rows, and must not run out of memory once they are consumed.
            kept.bytes(2 * (batch.bytes + batch.messages.len() * size_of::<(Row, [Datum; 3])>()))?;
            rows.extend(batch.messages.iter().map(|own| {
                vec![own.at.into(), Datum::Oid(own.xid), Datum::Bytea(own.message.to_vec().into())]
            }));
            if step == Step::End
                || step == Step::AfterTransaction
                    && count.is_some_and(|count| rows.len() as i64 >= count)
            {
                break;
            }
        }
        if consumes {
            self.core.forbid_retry();
            claim.progress().confirmed = Some(decoder.position);
        }
        claim.finish().await.map(|()| rows)
    }

    /// Returns a position above the message. That of a transactional one is unknown until the commit, so it returns one below.
    async fn emit(&self, is_transactional: bool, prefix: &str, content: &[u8]) -> SqlResult<Lsn> {
        if prefix.len() + content.len() > MESSAGE_BYTES_MAX {
            return Err(SqlError::new("54000", "a logical decoding message may have at most 3 MB"));
        }
        let txn = if is_transactional {
            self.refuse_if_read_only("pg_logical_emit_message()")?;
            if self.core.sequence_use.lock().is_provisional {
                return Err(SqlError::unsupported(
                    "pg_logical_emit_message() in a transaction whose writes are provisional",
                ));
            }
            self.core.assigned_id.store(self.txn.assign_id().await?.0, Ordering::Relaxed);
            self.txn.clone()
        } else {
            self.core.forbid_retry();
            store::begin(&*self.server.kv).await?
        };
        // The id has come with the schema epoch, and the statement's catalog may be older.
        if self.server.catalog.is_outdated() {
            self.server.catalog.catch_up().await?;
        }
        if let Some(log) = log_of(self.database, &*self.server.catalog.current().await?) {
            Record::Message {
                is_transactional,
                prefix: prefix.to_owned(),
                content: content.to_vec().into(),
            }
            .append_to(log, &*txn)?;
        }
        if is_transactional {
            txn.spill().await?;
            return Ok(position::after(position::boundary_before(Timestamp(txn.id().0))));
        }
        txn.commit().await?;
        Ok(position::after(position::next_boundary(&*self.server.kv).await?))
    }
}
