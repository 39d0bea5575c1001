//! Snapshots, schema changes and locks on three nodes, while the messages about them are lost.
//!
//! ```text
//!  node A: the open transaction ───╳─── node B: the session that acts meanwhile
//!              └──── node C: leads the table's range and the system range ────┘
//! ```
//!
//! The tests state promises, not mechanisms. Where two transactions conflict, either one may wait for the
//! other or fail with an error that asks for a retry. Timers only decide when a fault ends, and so which
//! of the correct outcomes occurs.

mod advisory_locks;
mod cluster;
mod failover;
mod lost_locks;
mod matrix;
mod missed_changes;
mod provisional;
mod running_commits;
mod sequence_reserves;
mod sequences;
mod snapshots;

/// Gives the tables of one of several schedules names of their own: `t#` becomes `t3`.
fn numbered(sql: &str, number: usize) -> String {
    sql.replace('#', &number.to_string())
}
