//! What the SQL functions and system tables of logical replication ask about slots.

use super::claim::Claim;
use super::decoder::{Batch, Decoder, Step};
use super::options::StreamOptions;
use super::{Feeds, creation, position, slots};
use async_trait::async_trait;
use catalog::feeds::SlotInfo;
use core_domain::{KvStore, Timestamp};
use datum::{Datum, Lsn};
use session::server::services::{FeedService, SlotRead};
use session::{Server, SessionCore};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

#[async_trait]
impl FeedService for Feeds {
    async fn slots(&self, server: &Server) -> SqlResult<Vec<SlotInfo>> {
        slots::slot_infos(server).await
    }

    async fn create_slot(
        &self,
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
        plugin: &str,
        is_temporary: bool,
    ) -> SqlResult<(Timestamp, Lsn)> {
        let start = creation::create(server, core, name, plugin, is_temporary).await?;
        Ok((start, position::after(start)))
    }

    async fn drop_slot(
        &self,
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
    ) -> SqlResult<()> {
        Claim::drop_slot(server, core, name, false).await
    }

    async fn advance_slot(
        &self,
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
        to: Lsn,
    ) -> SqlResult<Lsn> {
        let claim = Claim::take_to_read(server, core, name).await?;
        let (_, confirmed, _) = claim.start().await?;
        if to < confirmed {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("cannot advance replication slot to {to}, minimum is {confirmed}"),
            ));
        }
        let to = to.min(position::after(position::next_boundary(&*server.kv).await?));
        claim.progress().confirmed = Some(to);
        claim.finish().await.map(|()| to)
    }

    async fn read_slot(
        &self,
        server: &Arc<Server>,
        core: &Arc<SessionCore>,
        request: SlotRead<'_>,
        check_cancel: &(dyn Fn() -> SqlResult<()> + Sync),
    ) -> SqlResult<Vec<Row>> {
        let SlotRead { slot, upto, count, options, consumes } = request;
        let claim = Claim::take_to_read(server, core, slot).await?;
        let mut decoder =
            Decoder::open(&claim, Lsn(0), StreamOptions::parse(options)?, core).await?;
        decoder.limit = upto.unwrap_or(decoder.limit);
        decoder.extend(position::next_boundary(&*server.kv).await?).await?;
        let (mut rows, kept) = (Vec::new(), Kept::new());
        loop {
            check_cancel()?;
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
            core.forbid_retry();
            claim.progress().confirmed = Some(decoder.position);
        }
        claim.finish().await.map(|()| rows)
    }

    async fn current_position(&self, kv: &dyn KvStore) -> SqlResult<Lsn> {
        Ok(position::after(position::next_boundary(kv).await?))
    }

    fn position_before(&self, at: Timestamp) -> Lsn {
        position::after(position::boundary_before(at))
    }
}
