//! The rows that one exchange has brought to this node.
//!
//! A sender never waits for long: what the reader has not taken goes to a file. So exchanges cannot deadlock, in whatever order the
//! nodes read them.

use super::messages::{End, PageAddress, Report};
use crate::fault::into_sql;
use crate::operators::spool::Spool;
use arrow::record_batch::RecordBatch;
use core_domain::NodeId;
use parking_lot::Mutex;
use sql_base::memory;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Notify;

/// An inbox keeps at most this share of the memory budget.
const MEMORY_SHARE: usize = 16;
/// How long a sender waits for room before its page goes to the file.
const ROOM_WAIT_MAX: Duration = Duration::from_millis(200);

pub(super) struct Inbox {
    state: Mutex<State>,
    changed: Notify,
}

struct State {
    spool: Spool,
    /// The senders that have not ended, each with the number of its next page.
    open: BTreeMap<NodeId, u64>,
    reports: Vec<Report>,
    error: Option<SqlError>,
    /// The reader has made no room lately.
    is_stalled: bool,
}

impl Inbox {
    pub fn new(senders: &[NodeId]) -> Self {
        let state = State {
            spool: Spool::new(memory::budget() / MEMORY_SHARE),
            open: senders.iter().map(|node| (*node, 0)).collect(),
            reports: Vec::new(),
            error: None,
            is_stalled: false,
        };
        Self { state: Mutex::new(state), changed: Notify::new() }
    }

    /// # Errors
    /// The page is not the sender's next: one has been lost or repeated. 53100 without room for it.
    pub async fn accept(
        &self,
        address: PageAddress,
        rows: Option<RecordBatch>,
        end: Option<End>,
    ) -> SqlResult<()> {
        let has_room =
            self.when(|state| (!state.spool.is_full() || state.is_stalled).then_some(()));
        let is_stalled = tokio::time::timeout(ROOM_WAIT_MAX, has_room).await.is_err();
        let state = &mut *self.state.lock();
        state.is_stalled |= is_stalled;
        if state.open.get(&address.sender) != Some(&address.page) {
            return Err(SqlError::new(
                sqlstate::PROTOCOL_VIOLATION,
                "rows of a distributed query are out of order",
            ));
        }
        rows.into_iter().try_for_each(|rows| state.spool.push(rows)).map_err(into_sql)?;
        match end {
            None => drop(state.open.insert(address.sender, address.page + 1)),
            Some(_) => drop(state.open.remove(&address.sender)),
        }
        match end {
            Some(End::Reported(report)) => state.reports.push(report),
            Some(End::Failed(error)) => state.error = Some(error.into()),
            Some(End::Complete) | None => {}
        }
        self.changed.notify_waiters();
        Ok(())
    }

    /// The next page. Several readers may share the pages.
    pub async fn next(&self) -> SqlResult<Option<RecordBatch>> {
        let page = self.when(|state| match (&state.error, state.spool.pop()) {
            (Some(error), _) => Some(Err(error.clone())),
            (None, Ok(None)) if !state.open.is_empty() => None,
            (None, page) => {
                state.is_stalled = false;
                Some(page.map_err(into_sql))
            }
        });
        let page = page.await;
        self.changed.notify_waiters();
        page
    }

    /// All rows and reports, once every sender has ended.
    pub async fn complete(&self) -> SqlResult<(Spool, Vec<Report>)> {
        self.when(|state| match &state.error {
            Some(error) => Some(Err(error.clone())),
            None => state.open.is_empty().then(|| {
                Ok((std::mem::take(&mut state.spool), std::mem::take(&mut state.reports)))
            }),
        })
        .await
    }

    /// Drops its rows. Readers fail from now on, and so do senders.
    pub fn close(&self, error: &SqlError) {
        let state = &mut *self.state.lock();
        (state.spool, state.error, state.is_stalled) =
            (Spool::default(), Some(error.clone()), true);
        state.open.clear();
        self.changed.notify_waiters();
    }

    async fn when<T>(&self, look: impl Fn(&mut State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = look(&mut self.state.lock()) {
                return found;
            }
            changed.await;
        }
    }
}
