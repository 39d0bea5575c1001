//! Rows that the client has not fetched yet, in a transaction that goes on.

use super::Session;
use catalog::Catalog;
use datum::TypeContext;
use executor::stream::RowStream;
use sql_error::SqlError;
use std::sync::{Arc, Weak};

/// Rows that a block's next statement must not disturb.
pub(crate) type OpenStream = Weak<SharedStream>;

/// A stream that the session can read to its end when it must.
pub(crate) struct SharedStream {
    pub state: tokio::sync::Mutex<SharedState>,
    /// To explain its errors.
    pub catalog: Arc<Catalog>,
    pub types: Arc<TypeContext>,
}

pub(crate) struct SharedState {
    pub stream: RowStream,
    pub failed: Option<SqlError>,
}

impl Session {
    /// Reads what an unfinished stream of this block still has to give, or to lock: the statement that comes
    /// moves the transaction's snapshot.
    pub(crate) async fn drain_open_stream(&mut self) {
        let Some(shared) = self.open_stream.take().and_then(|weak| weak.upgrade()) else { return };
        let mut state = shared.state.lock().await;
        let drained = match state.stream.find_rest().await {
            Ok(false) => state.stream.read_ahead().await,
            found => found.map(drop),
        };
        if let Err(error) = drained {
            state.stream = RowStream::ready(Vec::new());
            state.failed = Some(error);
        }
    }
}
