//! Decides whether an error has a cause at the time of its statement. One without a cause fails the run.
//!
//! | Error | Cause |
//! |---|---|
//! | 53100, and 53200 for the disk | A disk is nearly full, and the statement does more than delete. For the copy that a schema change makes, a small disk is enough. |
//! | 72000 | The statement reads a past near or beyond `gc_retention`, or its transaction has met a fault. |
//! | 08006, 08007, 57P01, 57P03 | A fault |
//! | 40003, 57P02, 58030 | A fault or a fail point; for 58030 also an `unavailable_timeout` below an election's time, or a merge that is awaited |
//! | 55P03 | NOWAIT, or `lock_timeout` has passed. |
//! | 57014 | `statement_timeout` has passed. |
//!
//! Other transactions are always there, so 40001 and 40P01 always have a cause.
//!
//! A fault of an edge node counts only for statements on edge nodes. The cluster neither keeps their snapshots nor asks them whether
//! their transactions live, so there 72000 and 57P02 always have a cause. [`on_copy`](crate::edges::on_copy) is stricter.

use crate::schedule::ClusterPlan;
use crate::timeline::now_ms;
use std::cell::Cell;
use testkit::protocol::Report;

/// For restarts, elections and late packets after the end of a fault.
const FAULT_AFTERMATH_MS: u64 = 10_000;
/// For all nodes to hear that a disk has room again.
const DISK_NEWS_MS: u64 = 4000;
/// Of cluster time, within the longest retention of a seed.
const CLOCK_ERROR_MS: u64 = 2000;
const ELECTION_MS: u64 = 1000;

#[derive(Clone, Copy)]
pub enum Cause {
    Fault,
    EdgeFault,
    FailPoint,
    FullDisk,
    SmallDisk,
}

#[derive(Clone, Copy, Default)]
struct Presence {
    count: u32,
    /// The end of the last aftermath.
    until_ms: u64,
}

thread_local! {
    static PRESENCES: [Cell<Presence>; 5] = Default::default();
}

/// Its cause is present until it is dropped.
pub struct Present(Cause);

impl Cause {
    pub fn begin(self) -> Present {
        PRESENCES
            .with(|all| all[self as usize].update(|it| Presence { count: it.count + 1, ..it }));
        Present(self)
    }

    pub fn was_present_since(self, since_ms: u64) -> bool {
        let presence = PRESENCES.with(|all| all[self as usize].get());
        presence.count > 0 || presence.until_ms > since_ms
    }
}

impl Drop for Present {
    fn drop(&mut self) {
        let until_ms = now_ms()
            + match self.0 {
                Cause::Fault | Cause::EdgeFault | Cause::FailPoint => FAULT_AFTERMATH_MS,
                Cause::FullDisk | Cause::SmallDisk => DISK_NEWS_MS,
            };
        PRESENCES.with(|all| {
            all[self.0 as usize].update(|it| Presence { count: it.count - 1, until_ms })
        });
    }
}

/// A statement that has just failed.
pub struct Attempt<'a> {
    pub sql: &'a str,
    pub sent_ms: u64,
    /// When its transaction block began, if it is in one.
    pub block_began_ms: Option<u64>,
    /// Its writes may be provisional, which a full node always refuses.
    pub is_eventual: bool,
    pub is_at_edge: bool,
}

impl Attempt<'_> {
    /// What would have to be true for the error to be right, unless it is.
    pub fn missing_cause(&self, error: &Report, plan: &ClusterPlan) -> Option<&'static str> {
        let met =
            |cause: Cause| cause.was_present_since(self.block_began_ms.unwrap_or(self.sent_ms));
        // A node's clock may be a tenth fast.
        let waited_ms = (now_ms() - self.sent_ms) * 9 / 8;
        let has_passed = |timeout| plan.duration_ms(timeout).is_some_and(|ms| waited_ms >= ms);
        let (is_present, cause) = match error.sqlstate.as_str() {
            _ if is_for_room(error) && self.only_frees_space() => {
                (false, "a write that needs room")
            }
            "53100" if error.message.contains("for this schema change") => {
                (met(Cause::FullDisk) || met(Cause::SmallDisk), "a small disk")
            }
            _ if is_for_room(error) => (met(Cause::FullDisk), "a full disk"),
            "57P02" | "72000" if self.is_at_edge => return None,
            "08006" | "08007" | "40003" | "57P01" | "57P03" | "58030"
                if self.is_at_edge && met(Cause::EdgeFault) =>
            {
                return None;
            }
            // A cut with a new layout waits for the backlog, which any row lock delays.
            "58030" if error.message.contains("copy does not have the cluster's newest schema") => {
                return None;
            }
            "72000" => (self.reads_collected_past(plan) || met(Cause::Fault), "an old snapshot"),
            "08006" | "08007" | "57P01" | "57P03" => {
                (met(Cause::Fault), "a node that stops or starts")
            }
            "58030"
                if plan.duration_ms("unavailable_timeout").is_some_and(|ms| ms < ELECTION_MS) =>
            {
                return None;
            }
            // Any row lock delays a merge.
            "58030" if error.message.contains("are not merged yet") => return None,
            "40003" | "57P02" | "58030" => (met(Cause::Fault) || met(Cause::FailPoint), "a fault"),
            "55P03" => {
                (self.sql.contains("NOWAIT") || has_passed("lock_timeout"), "NOWAIT or a timeout")
            }
            "57014" => (has_passed("statement_timeout"), "a timeout"),
            _ => return None,
        };
        (!is_present).then_some(cause)
    }

    fn reads_collected_past(&self, plan: &ClusterPlan) -> bool {
        let Some((_, time)) = self.sql.split_once("AS OF SYSTEM TIME '") else { return false };
        let ago_ms = time.strip_prefix('-').and_then(|it| it.split_once("ms")?.0.parse().ok());
        let read_ms = self.sent_ms.saturating_sub(ago_ms.unwrap_or(u64::MAX));
        // A full disk ends the retention, and a clock that jumps shortens it.
        Cause::Fault.was_present_since(read_ms)
            || plan
                .duration_ms("gc_retention")
                .is_none_or(|ms| now_ms() - read_ms + CLOCK_ERROR_MS >= ms)
    }

    fn only_frees_space(&self) -> bool {
        let frees = |statement: &str| {
            ["DELETE ", "TRUNCATE ", "DROP TABLE "]
                .iter()
                .any(|verb| statement.trim_start().starts_with(verb))
        };
        self.block_began_ms.is_none() && !self.is_eventual && self.sql.split(';').all(frees)
    }
}

/// Whether a write was refused for lack of disk space.
pub fn is_for_room(error: &Report) -> bool {
    error.sqlstate == "53100" || (error.sqlstate == "53200" && error.message.contains("the disk"))
}
