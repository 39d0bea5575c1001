//! Checks the causal tokens that clients present.

use super::Server;
use core_domain::{
    CausalToken, ConsistencyLevel, KvError, ReadWish, StatementMode, Timestamp, TokenError,
    TxnOptions,
};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Between two looks at whether provisional writes are in their tables.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);

/// So long one look may take, whatever `causal_timeout` is.
pub(crate) const LOOK: Duration = Duration::from_millis(100);

impl Server {
    /// # Errors
    /// 22023 unless this cluster has given the token out; 58030 if that is not known after `timeout`.
    pub(crate) async fn open_token(&self, text: &str, timeout: Duration) -> SqlResult<CausalToken> {
        let config = &self.config;
        let open = |now| CausalToken::open(text, &config.token_key, config.cluster, now);
        // The schema was read at a snapshot, too: after a restart that is all that is known.
        let newest_seen = self.newest_seen().max(self.catalog.last_change());
        let token = match open(newest_seen) {
            // Another node may have given it out: what replicas here have by now was no future by then. Else the oracle
            // is asked.
            Err(TokenError::FromTheFuture) => {
                match open(self.shown_here().await.unwrap_or_default()) {
                    Err(TokenError::FromTheFuture) => open(newest_possible(self, timeout).await?),
                    answer => answer,
                }
            }
            answer => answer,
        };
        token.map_err(|error| {
            SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("invalid value for parameter \"causal_token\": {error}"),
            )
        })
    }

    /// Up to where an eventual session of this node would see now.
    async fn shown_here(&self) -> SqlResult<Timestamp> {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let txn = self.kv.begin(options).await?;
        let wish = ReadWish { level: ConsistencyLevel::Eventual, ..ReadWish::default() };
        Ok(txn.begin_statement(StatementMode::Read(&wish, &[])).await?)
    }

    /// The oracle's time, by which a token is checked; in a cut-off minority as soon as that is over.
    pub(crate) async fn await_oracle(&self, timeout: Duration) -> SqlResult<Timestamp> {
        let deadline = Instant::now() + timeout.max(LOOK);
        loop {
            match timeout_at(deadline, self.kv.now()).await {
                Ok(Err(KvError::Unavailable { .. })) if Instant::now() < deadline => {
                    tokio::time::sleep(PAUSE).await;
                }
                Ok(now) => return Ok(now?),
                Err(_) => {
                    let text = "the causal token is newer than this node's data".to_owned();
                    return Err(KvError::Behind(text).into());
                }
            }
        }
    }
}

/// No token that the cluster has given out is above this. An edge node that does not reach the oracle at once trusts the signature
/// alone. A causal statement then still needs a cut at the token's timestamp, or the leaders.
async fn newest_possible(server: &Server, timeout: Duration) -> SqlResult<Timestamp> {
    match server.kv.edge() {
        None => server.await_oracle(timeout).await,
        Some(edge) if edge.is_connected() => {
            Ok(server.await_oracle(LOOK).await.unwrap_or(Timestamp::MAX))
        }
        Some(_) => Ok(Timestamp::MAX),
    }
}
