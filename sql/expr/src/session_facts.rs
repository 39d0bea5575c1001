//! What functions may ask of the session and its catalog: implemented by sessions and the binder, absent in unit tests.
//!
//! All calls are synchronous. An implementation that needs I/O (sequences, sizes) blocks its worker
//! (`tokio::task::block_in_place`) or answers from what it prefetched; `Expr::is_volatile` and
//! `registry` names tell the planner beforehand that such a function occurs.

mod commands;
mod connection;
mod objects;

pub use commands::{
    Administration, AdvisoryKey, AdvisoryLocking, HypopgCall, NotifyChannels, ReplicationCall,
    RuleCall, SequenceAccess, StandbyCall, StatisticsReset,
};
pub use connection::{ConnectionInfo, TransactionInfo};
pub use objects::{
    DefinitionOf, LargeObjectInquiry, ObjectDefinitions, ObjectKind, ObjectName, ObjectNames,
    ObjectSizes, PrivilegeInquiry, RelationSize, StatisticsView,
};

use crate::BoundRoutine;
use crate::error::Result;
use datum::Datum;
use sql_error::SqlError;
use std::sync::Arc;

/// What statements commonly need for each row is a method of this trait. The rest is grouped into roles, and an implementation
/// overrides the accessors of those that it supports.
///
/// The defaults describe no session at all: absent objects, and 0A000. A client never sees them, since
/// what [reads the session](crate::Expr::reads_session) is only evaluated by its executors.
pub trait SessionFacts: Send + Sync {
    /// Whether the statement may go on; long computations ask now and then.
    ///
    /// # Errors
    /// 57014 after a cancel request, or when its time is over.
    fn check_cancel(&self) -> Result<()> {
        Ok(())
    }
    /// The caller is about to compute for milliseconds or longer without calling `check_cancel`.
    fn expect_long_computation(&self) {}
    /// Microseconds since 1970 UTC, now: `clock_timestamp()`.
    fn clock_timestamp(&self) -> i64 {
        std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, |elapsed| elapsed.as_micros() as i64)
    }
    /// Sends the client a WARNING.
    fn warn(&self, _message: &str) {}
    /// `setseed`.
    fn set_random_state(&self, _state: u64) -> Result<()> {
        Err(SqlError::not_supported("setseed()"))
    }
    /// Adds `step` to that state and answers it; `None` if the session has set none.
    fn advance_random_state(&self, _step: u64) -> Option<u64> {
        None
    }

    /// Runs a routine of the catalog. Returns one value for each row.
    fn call_routine(&self, routine: &Arc<BoundRoutine>, _args: &[Datum]) -> Result<Vec<Datum>> {
        Err(SqlError::not_supported(format!("calling function {} here", routine.name)))
    }
    /// What the running event trigger may know of `event`. `None` outside an event trigger.
    fn event_rows(&self, _event: &str) -> Option<Vec<Vec<Datum>>> {
        None
    }
    /// How many triggers are running inside each other.
    fn trigger_depth(&self) -> u32 {
        0
    }

    /// `current_setting`; `None`: no such parameter.
    fn setting(&self, _name: &str) -> Result<Option<String>> {
        Ok(None)
    }
    /// `set_config`; answers the new value.
    fn set_setting(&self, name: &str, _value: Option<&str>, _is_local: bool) -> Result<String> {
        Err(SqlError::not_supported(format!("set_config of \"{name}\"")))
    }

    /// The argument is a `regclass`.
    fn nextval(&self, _sequence: u32) -> Result<i64> {
        Err(SqlError::not_supported("nextval()"))
    }
    /// The statement is about to compute `count` new rows, each of which may call `nextval`.
    fn expect_rows(&self, _count: usize) {}

    fn sleep(&self, duration: std::time::Duration) -> Result<()> {
        std::thread::sleep(duration);
        Ok(())
    }

    fn connection_info(&self) -> &dyn ConnectionInfo {
        &NoSession
    }
    fn transaction_info(&self) -> &dyn TransactionInfo {
        &NoSession
    }
    fn sequence_access(&self) -> &dyn SequenceAccess {
        &NoSession
    }
    fn object_names(&self) -> &dyn ObjectNames {
        &NoSession
    }
    fn object_definitions(&self) -> &dyn ObjectDefinitions {
        &NoSession
    }
    fn privilege_inquiry(&self) -> &dyn PrivilegeInquiry {
        &NoSession
    }
    fn object_sizes(&self) -> &dyn ObjectSizes {
        &NoSession
    }
    fn advisory_locking(&self) -> &dyn AdvisoryLocking {
        &NoSession
    }
    fn notify_channels(&self) -> &dyn NotifyChannels {
        &NoSession
    }
    fn administration(&self) -> &dyn Administration {
        &NoSession
    }
    fn large_objects(&self) -> &dyn LargeObjectInquiry {
        &NoSession
    }
}

/// No session at all: constants in DDL, unit tests.
#[derive(Debug, Default)]
pub struct NoSession;

impl SessionFacts for NoSession {}
impl ConnectionInfo for NoSession {}
impl TransactionInfo for NoSession {}
impl SequenceAccess for NoSession {}
impl ObjectNames for NoSession {}
impl ObjectDefinitions for NoSession {}
impl PrivilegeInquiry for NoSession {}
impl ObjectSizes for NoSession {}
impl AdvisoryLocking for NoSession {}
impl NotifyChannels for NoSession {}
impl Administration for NoSession {}
impl LargeObjectInquiry for NoSession {}
