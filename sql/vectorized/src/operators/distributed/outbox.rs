//! Sends the rows of one exchange from this node, in pages. Each receiver has one page under way at a time.

use super::messages::{Delivery, End, Failure, PageAddress, Request};
use super::participant::Participant;
use crate::fault::into_sql;
use crate::operators::partitioner::Partitioner;
use crate::operators::spool::{self, Pending};
use crate::operators::stage::Batches;
use arrow::record_batch::RecordBatch;
use core_domain::NodeId;
use core_domain::limits::Limit;
use futures::future::{try_join, try_join_all};
use futures::{FutureExt, StreamExt};
use plan::physical::Routing;
use plan::stack::with_stack;
use sql_base::memory;
use std::future::poll_fn;
use tokio::sync::mpsc;

const PAGE_BYTES: usize = 1 << 20;
/// Batches that wait for one receiver while its last page is under way.
const WAITING_BATCHES: usize = 4;

enum Item {
    Rows(RecordBatch),
    End(End),
}

impl Participant {
    /// `partitioner` is for a Repartition. `end` is called after the last row.
    pub(super) async fn send(
        &self,
        exchange: usize,
        mut batches: Batches,
        partitioner: Option<Partitioner>,
        end: impl FnOnce() -> End + Send,
    ) -> Result<(), Failure> {
        let receivers = match self.layout.exchanges[exchange].plan.routing {
            Routing::Gather => std::slice::from_ref(&self.run.coordinator),
            _ => &self.workers,
        };
        let (mut queues, mut links) = (Vec::new(), Vec::new());
        for receiver in receivers {
            let (queue, items) = mpsc::channel(WAITING_BATCHES);
            queues.push(queue);
            links.push(self.link(exchange, *receiver, items).boxed());
        }
        // A link that has failed takes no more, and ends the whole.
        let deal = async move {
            while let Some(batch) =
                poll_fn(|task| with_stack(|| batches.poll_next_unpin(task))).await
            {
                let batch = batch.map_err(into_sql)?;
                let parts = match &partitioner {
                    Some(partitioner) => partitioner.split(&batch).map_err(into_sql)?,
                    None => Vec::from_iter((0..queues.len()).map(|at| (at, batch.clone()))),
                };
                for (at, rows) in parts {
                    drop(queues[at].send(Item::Rows(rows)).await);
                }
            }
            drop(batches);
            let end = end();
            for queue in &queues {
                drop(queue.send(Item::End(end.clone())).await);
            }
            Ok(())
        };
        try_join(deal, try_join_all(links)).await.map(drop)
    }

    async fn link(
        &self,
        exchange: usize,
        receiver: NodeId,
        mut items: mpsc::Receiver<Item>,
    ) -> Result<(), Failure> {
        let mut address = PageAddress { exchange, sender: self.runs.node, page: 0 };
        let page_bytes = Limit::ExchangePageBytes.of(PAGE_BYTES).min(memory::batch_bytes_max());
        let mut pending = Pending::default();
        while let Some(item) = items.recv().await {
            let end = match item {
                Item::Rows(rows) => {
                    pending.push(rows);
                    None
                }
                Item::End(end) => Some(end),
            };
            if end.is_some() || pending.bytes >= page_bytes {
                self.deliver(receiver, address, pending.take().map_err(into_sql)?, end).await?;
                address.page += 1;
            }
        }
        Ok(())
    }

    async fn deliver(
        &self,
        receiver: NodeId,
        address: PageAddress,
        rows: Option<RecordBatch>,
        end: Option<End>,
    ) -> Result<(), Failure> {
        if receiver == self.runs.node {
            return Ok(self.inboxes[address.exchange].accept(address, rows, end).await?);
        }
        let rows = rows.map(|rows| spool::encode(&rows)).transpose().map_err(into_sql)?;
        let delivery = Delivery { run: self.run, address, rows: rows.map(Into::into), end };
        self.runs.call(receiver, &Request::Deliver(delivery)).await
    }
}
