//! The thread that divides the cores among accounts, and begins the turns that have waited for time to pass.
//!
//! It is no task, because a busy runtime would run it late, and tokio's timers round up to a millisecond. It starts with the first
//! weight, and ends with its node.

use super::Resources;
use super::account::{Account, NodeState};
use super::group::Group;
use super::shares::{self, Claim};
use super::turns::cores;
use core_domain::blocking;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

/// How often the cores are divided.
const PERIOD: Duration = Duration::from_millis(50);

/// Returns whether it runs. A simulated node has no threads, and its statements take no processor time.
pub(super) fn start(resources: &Arc<Resources>) -> bool {
    let mut has_started = resources.has_scheduler.lock();
    if !*has_started && blocking::scheduler().is_none() {
        let (node, resources) = (resources.node.clone(), Arc::downgrade(resources));
        match blocking::spawn_thread("cpu-weights", move || run(&resources, &node)) {
            Ok(()) => *has_started = true,
            Err(error) => tracing::error!(
                target: "sql::resources",
                %error, "cannot start the thread that enforces cpu_weight"
            ),
        }
    }
    *has_started
}

fn run(resources: &Weak<Resources>, node: &NodeState) {
    loop {
        let began = Instant::now();
        while let Some(due) = next_alarms(node, began + PERIOD) {
            for account in due.iter().filter_map(Weak::upgrade) {
                account.with_turns(Instant::now(), |_| ());
            }
        }
        let Some(resources) = resources.upgrade() else { return };
        let accounts = Vec::from_iter(resources.accounts.read().values().cloned());
        let now = Instant::now();
        if resources.is_weighted() {
            divide(&accounts, now - began, now);
        } else {
            let release =
                |account: &Arc<Account>| account.with_turns(now, |own| own.release_all(now));
            accounts.iter().flat_map(release).for_each(Waker::wake);
        }
    }
}

/// Waits for alarms that are due. `None` from `end` on.
fn next_alarms(node: &NodeState, end: Instant) -> Option<Vec<Weak<Account>>> {
    let mut alarms = node.alarms.lock();
    loop {
        let now = Instant::now();
        if now >= end {
            return None;
        }
        let first = alarms.iter().map(|(due, _)| *due).fold(end, Instant::min);
        if first <= now {
            let due = alarms.extract_if(.., |(due, _)| *due <= now);
            return Some(due.map(|(_, account)| account).collect());
        }
        node.alarm_set.wait_until(&mut alarms, first);
    }
}

fn divide(accounts: &[Arc<Account>], period: Duration, now: Instant) {
    let weighted = |group: &Arc<Group>| (group.id.oid(), group.limits().cpu_weight);
    let claims = accounts.iter().map(|account| {
        let [role, database] = account.groups().each_ref().map(weighted);
        Claim { role, database, cores: account.with_turns(now, |own| own.demand(period, now)) }
    });
    let allowed = shares::divide(cores(), &Vec::from_iter(claims));
    for (account, cores) in accounts.iter().zip(allowed) {
        account.with_turns(now, |own| own.allow(cores, now));
    }
}
