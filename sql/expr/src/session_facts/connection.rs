//! What functions may ask about the connection and its transaction.

use crate::error::Result;
use sql_error::SqlError;

/// The client, its role and its server.
pub trait ConnectionInfo {
    fn current_user(&self) -> String {
        "shanghai".to_owned()
    }

    fn session_user(&self) -> String {
        self.current_user()
    }

    /// `method:name` of the login. `None` if the client was not authenticated.
    fn system_user(&self) -> Option<String> {
        None
    }

    fn current_database(&self) -> String {
        "shanghai".to_owned()
    }

    /// `version()`.
    fn version(&self) -> String {
        "PostgreSQL 15.0 (Shanghai)".to_owned()
    }

    fn backend_pid(&self) -> i32 {
        0
    }

    fn postmaster_start_time(&self) -> i64 {
        0
    }

    fn is_in_recovery(&self) -> bool {
        false
    }

    fn client_address(&self) -> Option<String> {
        None
    }

    fn client_port(&self) -> Option<i32> {
        None
    }

    /// Where this node serves SQL.
    fn server_address(&self) -> Option<std::net::SocketAddr> {
        None
    }

    fn current_query(&self) -> Option<String> {
        None
    }
}

/// Transaction ids and snapshots.
pub trait TransactionInfo {
    /// When the version of a row that has this `xmin` was committed. `None` for a version that this transaction has written.
    fn row_commit_timestamp(&self, _table: u32, _tid: &[u8], _xmin: u32) -> Result<Option<i64>> {
        Err(SqlError::not_supported("shanghai_commit_timestamp in this place"))
    }

    fn transaction_id(&self) -> Result<i64> {
        Err(SqlError::not_supported("txid_current()"))
    }

    /// `None` where no transaction id has been assigned.
    fn transaction_id_if_assigned(&self) -> Option<i64> {
        None
    }

    /// `committed`, `aborted`, `in progress`, or `None` when it is too old to know.
    fn transaction_status(&self, _id: i64) -> Result<Option<String>> {
        Err(SqlError::not_supported("txid_status()"))
    }

    /// What SET TRANSACTION SNAPSHOT takes to see the same.
    fn export_snapshot(&self) -> Result<String> {
        Err(SqlError::not_supported("pg_export_snapshot()"))
    }
}
