//! This node as a participant of the distributed queries that other nodes coordinate.

mod stand_in;

use crate::server::Server;
use bytes::Bytes;
use futures::future::BoxFuture;
use sql_error::{SqlError, SqlResult, sqlstate};
use stand_in::stand_in;
use std::sync::Arc;
use vectorized::distributed::messages::{self, Answer, Request, Start};

impl Server {
    /// Answers what [`ClusterView::ask_worker`](crate::ClusterView::ask_worker) has sent.
    ///
    /// # Errors
    /// The message is of another release.
    pub fn answer_as_worker<'a>(
        self: &'a Arc<Self>,
        message: &'a [u8],
    ) -> BoxFuture<'a, Result<Bytes, String>> {
        Box::pin(async move {
            let runs = &vectorized::Engine::of(&self.shared).runs;
            let answer: Answer = match messages::decode(message)? {
                Request::Start(start) => {
                    let run = start.run;
                    match self.start_part(*start).await {
                        Ok(()) => runs.poll(run).await,
                        Err(error) => Err(error.into()),
                    }
                }
                Request::Poll(run) => runs.poll(run).await,
                Request::Deliver(delivery) => runs.deliver(delivery).await,
                Request::End(run) => {
                    runs.end(run);
                    Ok(())
                }
            };
            messages::encode(&answer)
        })
    }

    async fn start_part(self: &Arc<Self>, start: Start) -> SqlResult<()> {
        if self.is_shutting_down() {
            return Err(SqlError::new(
                sqlstate::CANNOT_CONNECT_NOW,
                "the database system is shutting down",
            ));
        }
        let mut catalog = self.catalog.current().await?;
        let mut plan = start.plan.decode(&catalog);
        if plan.is_err() {
            catalog = self.catalog.refresh().await?;
            plan = start.plan.decode(&catalog);
        }
        let (plan, (context, core)) = (plan?, stand_in(self, &start, catalog)?);
        // The tasks that it spawns are charged to the same session.
        let (runs, consumer) = (&vectorized::Engine::of(&self.shared).runs, core.consumer.clone());
        consumer.enter(|| runs.start(start, &plan, &context, move || core.cancel()));
        Ok(())
    }
}
