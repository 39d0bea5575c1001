//! The session that asks for a lock.

use core_domain::ConsistencyLevel;
use futures::future::BoxFuture;
use sql_base::limits::Limits;
use sql_error::SqlError;

/// A weak lock that is free is granted without a call of this trait.
pub trait Client: Sync {
    fn pid(&self) -> i32;

    fn consistency(&self) -> ConsistencyLevel;

    fn holds_advisory_locks(&self) -> bool;

    /// Returns when the statement is cancelled or has timed out.
    fn limit_reached(&self, limits: Limits) -> BoxFuture<'_, SqlError>;

    /// As `limit_reached`, and also after `lock_timeout`.
    fn lock_limit_reached(&self, limits: Limits) -> BoxFuture<'_, SqlError>;
}
