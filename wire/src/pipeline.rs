//! The transaction of a pipeline: everything between two Syncs.
//!
//! Most pipelines have one Execute. If its Sync has arrived already, the statement commits by itself, which is fastest. If
//! not, the server cannot know whether more statements follow, so it opens a transaction. The client must not be able to tell
//! the two apart, so the end of the first statement's answer is held back until the next message:
//!
//! ```text
//! Execute ─▶ run ─▶ hold ─┬─ Sync ─▶ commit ─┬─ succeeded    CommandComplete
//!                         │                  ├─ lost a race  the statement runs again, by itself
//!                         │                  └─ failed       the error, in place of the rows and CommandComplete
//!                         └─ any other message               CommandComplete; Sync commits later
//! ```
//!
//! No client waits for what is held back, because answers leave only at Sync or Flush.

use crate::connection::{Connection, Ended, is_fatal};
use crate::failure::Failure;
use core_domain::out_of_line;
use sql::{PipelineStart, Portal, Run};

/// The first Execute of a pipeline, with what it takes to run it again.
pub(crate) struct First {
    start: PipelineStart,
    name: String,
    portal: Portal,
    rows_max: Option<usize>,
    /// Where its answer begins in the output.
    position: usize,
}

/// A first Execute that has run.
pub(crate) struct Held {
    pub first: First,
    /// `None`: its row limit was reached.
    pub ended: Option<Ended>,
}

impl Connection {
    /// Before `portal` is executed. Returns something if it is the first statement of the pipeline's transaction.
    pub(crate) fn join_pipeline(
        &mut self,
        name: &str,
        portal: &Portal,
        rows_max: Option<usize>,
    ) -> Option<First> {
        let start = self.session.join_pipeline(&portal.prepared, self.channel.sync_is_next())?;
        let Run::Ready(values) = &portal.run else { return None };
        let (prepared, formats) = (portal.prepared.clone(), portal.formats.clone());
        let portal = self.session.portals_mut().bind(prepared, formats, values.clone());
        let position = self.channel.position();
        Some(First { start, name: name.to_owned(), portal, rows_max, position })
    }

    /// Before any message but Sync is handled.
    #[inline]
    pub(crate) fn release_held(&mut self) {
        if let Some(held) = self.extended.held.take() {
            self.end_execute(held.ended.as_ref());
        }
    }

    /// Ends the pipeline's transaction, if there is one. Only a fatal error is returned; others are sent.
    pub(crate) async fn end_pipeline(&mut self) -> Result<(), Failure> {
        if !self.session.is_implicit() {
            return Ok(());
        }
        match out_of_line(|| self.commit_pipeline()).await {
            Err(Failure::Statement(error)) if !is_fatal(&error) => {
                self.send_error(error);
                Ok(())
            }
            ended => ended,
        }
    }

    async fn commit_pipeline(&mut self) -> Result<(), Failure> {
        let held = self.extended.held.take();
        self.rehearse_end(held.as_ref().map(|held| held.ended.as_ref()));
        self.extended.held = held;
        let loan = self.channel.lend();
        let committed = self.session.end_implicit().await;
        drop(loan);
        let Err(error) = committed else {
            self.release_held();
            return Ok(());
        };
        if let Some(Held { first, .. }) = self.extended.held.take().map(|held| *held)
            && self.channel.withdraw_rows(first.position)
            && self.session.may_repeat(&first.start, &error).await
        {
            let ended = self.execute_portal(&first.name, first.portal, first.rows_max).await?;
            self.end_execute(ended.as_ref());
            return Ok(());
        }
        self.send_notices();
        Err(error.into())
    }
}
