//! Where a step writes its rows and index entries. A job *stages* them: it commits them in batches, each with a checkpoint, while
//! the catalog does not name their storage yet. The change's own transaction then writes only what the writers have changed since.

use async_trait::async_trait;
use core_domain::limits::Limit;
use core_domain::{KvTransaction, Span, TableId, Timestamp, TxnSettings};
use executor::execution::ExecContext;
use schema_changes::checkpoint::{ChangeCheckpoint, Numbers};
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// Of rows that are read. The index entries of each batch spread over the whole index, so small batches would be slow.
const BATCH_BYTES: usize = 512 << 20;

#[async_trait]
pub trait CheckpointStore: Send + Sync {
    /// Writes `checkpoint` with `txn`, which can commit only while the job is this node's.
    async fn save(&self, txn: &dyn KvTransaction, checkpoint: ChangeCheckpoint) -> SqlResult<()>;
}

/// What a change needs in order to stage its work.
pub struct Staging {
    pub store: Arc<dyn CheckpointStore>,
    pub numbers: Numbers,
    /// That of an earlier attempt with the same numbers.
    pub resumed: Option<ChangeCheckpoint>,
}

/// The default is the change's own transaction.
#[derive(Default)]
pub(crate) struct Output(Option<Batches>);

struct Batches {
    store: Arc<dyn CheckpointStore>,
    /// As it will be once `open` has committed.
    checkpoint: ChangeCheckpoint,
    open: Option<Arc<dyn KvTransaction>>,
    bytes_left: usize,
}

fn batch_bytes() -> usize {
    Limit::CheckpointBytes.of(BATCH_BYTES)
}

impl Output {
    /// For `steps` that read at `at`.
    ///
    /// # Errors
    /// 55000 if the earlier attempt had other steps.
    pub fn staged(
        Staging { store, numbers, resumed }: Staging,
        steps: Vec<(TableId, Span)>,
        at: Timestamp,
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let checkpoint = match resumed {
            Some(resumed) if resumed.steps == steps => resumed,
            Some(_) => {
                let message = "the schema change has another meaning than when its job began";
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            None => {
                let (clock, unread) = ((ctx.types.now, ctx.statement_timestamp), Vec::new());
                ChangeCheckpoint { numbers, at, clock, steps, finished: 0, unread, rows: 0 }
            }
        };
        Ok(Self(Some(Batches { store, checkpoint, open: None, bytes_left: batch_bytes() })))
    }

    /// How many steps are complete.
    pub fn finished(&self) -> usize {
        self.0.as_ref().map_or(0, |own| own.checkpoint.finished)
    }

    /// If an earlier attempt has begun the next step: what it has left unread. Its rows count as progress.
    ///
    /// # Errors
    /// 57014.
    pub async fn resume(&self, ctx: &ExecContext) -> SqlResult<Option<Vec<Span>>> {
        let checkpoint = self.0.as_ref().map(|own| &own.checkpoint);
        let Some(begun) = checkpoint.filter(|own| !own.unread.is_empty()) else { return Ok(None) };
        ctx.note_work(begun.rows as usize, 0).await?;
        Ok(Some(begun.unread.clone()))
    }

    /// Once a step has read so many bytes, it should [advance](Self::advance).
    pub fn bytes_left(&self) -> usize {
        self.0.as_ref().map_or(usize::MAX, |own| own.bytes_left)
    }

    /// A copy of `ctx` for the writes up to the next [`advance`](Self::advance).
    ///
    /// # Errors
    /// Those of the store.
    pub async fn writer(&mut self, ctx: &Arc<ExecContext>) -> SqlResult<Arc<ExecContext>> {
        let Some(batches) = &mut self.0 else { return Ok(ctx.clone()) };
        let txn = match &batches.open {
            Some(open) => open,
            None => {
                let txn = records::begin(&*ctx.host.shared().kv).await?;
                let memory_bytes_max = Some(ctx.host.effective().transaction_memory);
                txn.configure(TxnSettings { memory_bytes_max, ..TxnSettings::default() });
                batches.open.insert(txn)
            }
        };
        Ok(Arc::new(ctx.apart(txn.clone()).with_limits(ctx.limits)))
    }

    /// The step has read `bytes` more, and has written the results of all rows but the `unread` ones.
    ///
    /// # Errors
    /// Those of [`commit`](Self::commit).
    pub async fn advance(
        &mut self,
        bytes: usize,
        unread: &[Span],
        ctx: &ExecContext,
    ) -> SqlResult<()> {
        let Some(Batches { checkpoint, bytes_left, .. }) = &mut self.0 else { return Ok(()) };
        checkpoint.finished += usize::from(unread.is_empty());
        checkpoint.unread = unread.to_vec();
        checkpoint.rows = ctx.host.progress().report().map_or(0, |report| report.rows_done);
        *bytes_left = bytes_left.saturating_sub(bytes);
        if *bytes_left == 0 { self.commit().await } else { Ok(()) }
    }

    /// # Errors
    /// 57014 if the job is cancelled or taken over; those of the store.
    pub async fn commit(&mut self) -> SqlResult<()> {
        let Some(batches) = &mut self.0 else { return Ok(()) };
        batches.bytes_left = batch_bytes();
        if let Some(txn) = batches.open.take() {
            batches.store.save(&*txn, batches.checkpoint.clone()).await?;
            txn.commit().await?;
        }
        Ok(())
    }
}
