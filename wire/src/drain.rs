//! The stages in which a stopping node closes its client connections. The caller decides how long each lasts.
//!
//! ```text
//! stage               a connection between transactions         an open transaction
//! AwaitPools          closes at a pool's check, or when idle    goes on
//! AwaitTransactions   closes                                    goes on
//! AwaitStatements     closes                                    closes after its running statement
//! Terminate           closes                                    its statement is interrupted
//! ```
//!
//! The protocol cannot ask a client to reconnect, and a client cannot tell a closed connection from a working one until it
//! uses it. Pools therefore check a connection before they lend it, and silently replace one that fails the check. Closing just
//! after a check would fail the application's statement, so the first stage closes a connection by failing the check itself.

use crate::channel::Frame;
use crate::connection::Connection;
use frontend::Message;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Pools that skip the check for a recently used connection do so for at most a second.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// A check is never longer than this.
const CHECK_BYTES_MAX: usize = 256;

/// In order. The port closes with the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    AwaitPools,
    AwaitTransactions,
    AwaitStatements,
    Terminate,
}

/// The stage that the drain of a node has reached, if any. Clones share it.
#[derive(Clone, Debug)]
pub struct Drain {
    /// By stage. Each is a child of the next, so a stage implies the earlier ones.
    stages: [CancellationToken; 4],
}

impl Default for Drain {
    fn default() -> Self {
        let terminate = CancellationToken::new();
        let statements = terminate.child_token();
        let transactions = statements.child_token();
        Self { stages: [transactions.child_token(), transactions, statements, terminate] }
    }
}

impl Drain {
    /// Does nothing if that stage or a later one has been reached.
    pub fn enter(&self, stage: Stage) {
        self.token(stage).cancel();
    }

    pub fn has_reached(&self, stage: Stage) -> bool {
        self.token(stage).is_cancelled()
    }

    pub async fn reached(&self, stage: Stage) {
        self.token(stage).cancelled().await;
    }

    /// Follows this drain. A token has a lock, for which all connections would contend if they shared it.
    pub(crate) fn for_connection(&self) -> Self {
        Self { stages: self.stages.each_ref().map(CancellationToken::child_token) }
    }

    /// The stage from which a connection closes as soon as it has answered a message.
    pub(crate) fn closing_stage(in_transaction: bool) -> Stage {
        if in_transaction { Stage::AwaitStatements } else { Stage::AwaitTransactions }
    }

    /// Returns when a connection that waits for its client is to be closed.
    pub(crate) async fn ends_wait(&self, in_transaction: bool) {
        let is_idle = async {
            self.reached(Stage::AwaitPools).await;
            tokio::time::sleep(IDLE_TIMEOUT).await;
        };
        tokio::select! {
            () = self.reached(Self::closing_stage(in_transaction)) => {}
            () = is_idle, if !in_transaction => {}
        }
    }

    fn token(&self, stage: Stage) -> &CancellationToken {
        &self.stages[stage as usize]
    }
}

impl Connection {
    /// Whether `frame` starts a query that only checks whether the connection works.
    pub(crate) fn is_pool_check(&self, frame: &Frame) -> bool {
        match frontend::decode(frame.tag, &frame.body) {
            Ok(Message::Query(sql) | Message::Parse { sql, .. }) => is_check(sql),
            Ok(Message::Bind(bind)) => {
                self.statement(bind.statement).is_ok_and(|prepared| is_check(&prepared.text))
            }
            _ => false,
        }
    }
}

/// `SELECT 1`, or no statement at all: pools send an empty text, a semicolon or a comment.
fn is_check(sql: &str) -> bool {
    if sql.len() > CHECK_BYTES_MAX {
        return false;
    }
    let mut sql = sql.trim();
    if let Some((_, rest)) = sql.strip_prefix("/*").and_then(|rest| rest.split_once("*/")) {
        sql = rest;
    }
    let code = sql.split(['\n', '\r']).filter(|line| !line.trim_start().starts_with("--"));
    let words = code.flat_map(|line| line.split([' ', '\t', ';'])).filter(|word| !word.is_empty());
    match Vec::from_iter(words)[..] {
        [] => true,
        [verb, "1"] => verb.eq_ignore_ascii_case("select"),
        _ => false,
    }
}
