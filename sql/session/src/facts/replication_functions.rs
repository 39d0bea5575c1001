//! The SQL functions of logical replication. As in PostgreSQL, those on slots take effect at once, whatever becomes of the
//! caller's transaction.

use super::{Facts, edge_functions, standby_functions};
use crate::server::centre_only;
use crate::server::services::SlotRead;
use crate::session_core::identity::require_replication;
use catalog::publishing;
use core_domain::Timestamp;
use datum::{Datum, Lsn};
use executor::change_log::{Record, log_of};
use expr::{ReplicationCall, SessionFacts};
use sql_base::{Row, records};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::atomic::Ordering;
use system_tables::column_numbers;

/// Of a message with its prefix, like the limit of a row.
const MESSAGE_BYTES_MAX: usize = 3 << 20;

impl Facts {
    pub(crate) fn call_replication(&self, call: ReplicationCall<'_>) -> SqlResult<Vec<Row>> {
        use ReplicationCall as C;
        let (server, core, catalog) = (&self.server, &self.core, &self.scope.catalog);
        centre_only::check_call(server, &call)?;
        if matches!(
            call,
            C::CreateSlot { .. } | C::DropSlot(_) | C::AdvanceSlot(..) | C::Changes { .. }
        ) {
            require_replication(&self.scope.authority.rights, catalog, "use replication slots")?;
            self.permit_effect()?;
        }
        let feeds = server.services.feeds.get()?;
        let row = match call {
            C::PublishedTables(names) => return self.published_tables(names),
            C::Standby(call) => return standby_functions::call(self, call),
            C::RemoveEdge(node) => edge_functions::remove(self, node).map(|()| Row::new())?,
            C::Changes { slot, upto, count, options, consumes } => {
                let request = SlotRead { slot, upto, count, options: &options, consumes };
                let check_cancel = || self.check_cancel();
                return self.wait_for(feeds.read_slot(server, core, request, &check_cancel));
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
                vec![self.wait_for(feeds.current_position(&*server.kv))?.into()]
            }
            // It waits for all transactions that have an id, so two such callers would wait for each other. Virtual ids are higher.
            C::CreateSlot { .. }
                if self.txn.id().0 < self.wait_for(async { Ok(server.kv.now().await?) })?.0 =>
            {
                return Err(SqlError::new(
                    sqlstate::ACTIVE_SQL_TRANSACTION,
                    "cannot create logical replication slot in transaction that has performed writes",
                ));
            }
            C::CreateSlot { name, plugin, is_temporary } => {
                let (start, position) =
                    self.wait_for(feeds.create_slot(server, core, name, plugin, is_temporary))?;
                core.saw_beside(start);
                vec![name.into(), position.into()]
            }
            C::DropSlot(name) => {
                self.wait_for(feeds.drop_slot(server, core, name)).map(|()| Row::new())?
            }
            C::AdvanceSlot(name, to) => {
                vec![name.into(), self.wait_for(feeds.advance_slot(server, core, name, to))?.into()]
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
        let publications = names
            .iter()
            .map(|name| self.scope.catalog.publication_named(self.scope.database, name));
        let routes = publishing::published_relations(
            &self.scope.catalog,
            self.scope.database,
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

    /// Returns a position above the message. That of a transactional one is unknown until the commit, so it returns one below.
    async fn emit(&self, is_transactional: bool, prefix: &str, content: &[u8]) -> SqlResult<Lsn> {
        if prefix.len() + content.len() > MESSAGE_BYTES_MAX {
            return Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "a logical decoding message may have at most 3 MB",
            ));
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
            self.core.permit_effect().await?;
            records::begin(&*self.server.kv).await?
        };
        // The id has come with the schema epoch, and the statement's catalog may be older.
        if self.server.catalog.is_outdated() {
            self.server.catalog.catch_up().await?;
        }
        if let Some(log) = log_of(self.scope.database, &*self.server.catalog.current().await?) {
            Record::Message {
                is_transactional,
                prefix: prefix.to_owned(),
                content: content.to_vec().into(),
            }
            .append_to(log, &*txn)?;
        }
        let feeds = self.server.services.feeds.get()?;
        if is_transactional {
            txn.spill().await?;
            return Ok(feeds.position_before(Timestamp(txn.id().0)));
        }
        txn.commit().await?;
        feeds.current_position(&*self.server.kv).await
    }
}
