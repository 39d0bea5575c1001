//! Routine accidents, and the operator's answers to them.

mod clocks;
mod identity;
mod members;
mod operator;

use crate::value;
use testkit::session::Session;

const BACKUPS: &str = "'s3://bucket/backups'";

/// Returns the backup's kind.
#[track_caller]
fn back_up(session: &mut Session) -> String {
    value(session, &format!("BACKUP INTO {BACKUPS}")).split('|').nth(1).unwrap().to_owned()
}

/// A replica that is being moved cannot be compared for a moment.
#[track_caller]
fn await_equal_replicas(session: &mut Session) {
    session.until("SELECT bool_and(status = 'consistent') FROM shanghai.check_ranges()", "t");
}
