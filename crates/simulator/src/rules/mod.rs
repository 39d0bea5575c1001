//! Checks the numbered rules of `docs/design/transactions.md` across all nodes, at the moment when one breaks.
//!
//! Nodes report [facts](core_domain::facts) at three interfaces. The model is one store that has every version and forgets no read.
//!
//! ```text
//! coordinators.rs  what SQL asks of a transaction, and is told ─┐   outcomes.rs    one outcome; what a commit must satisfy
//! answers.rs       what replicas answer                         ├─▶ reads.rs       what a read returns, and rules out
//! log.rs           what replicas apply                         ─┘   locks.rs       conflicting locks never overlap
//!                                                                   timestamps.rs  the oracle and the schema epoch
//! model.rs         the state of all these
//! copies.rs        compares a standby's rows with it
//! contention.rs    a workload that makes commits race
//! ```
//!
//! A leader may confirm its lease between an evaluation and its answer. So an answer need only reflect what had happened when its
//! request was received. The model uses no hash map and no random number, so a run is the same without it.

mod answers;
mod contention;
mod coordinators;
mod copies;
mod locks;
mod log;
mod model;
mod outcomes;
mod reads;
mod timestamps;

pub use contention::Contention;
pub use copies::first_difference;

use crate::timeline;
use crate::world::{DURABLE_WRITES, World};
use model::{Checked, Model};
use replication::facts::UnloggedWrite;
use std::cell::RefCell;

struct Watch {
    world: &'static World,
    first: Model,
    /// The machines of a second cluster, and its model.
    second: Option<(Vec<usize>, Model)>,
    standby: Model,
}

thread_local! {
    static WATCH: RefCell<Option<Watch>> = const { RefCell::new(None) };
}

/// From now on a broken rule fails the run, unless `SHANGHAI_SIM_RULES` is `off`.
pub fn watch(world: &'static World) {
    if std::env::var_os("SHANGHAI_SIM_RULES").is_some_and(|value| value == "off") {
        return;
    }
    WATCH.set(Some(Watch {
        world,
        first: Model::default(),
        second: None,
        standby: Model::default(),
    }));
    replication::facts::APPLIED_ENTRIES.observe(|entry| check(|model| model.on_applied(entry)));
    replication::facts::UNLOGGED_WRITES.observe(hold_until_synced);
    DURABLE_WRITES.observe(|write| check(|model| model.apply(&write.descriptor, &write.ops)));
    transactions::facts::REPLICA_FACTS.observe(|fact| check(|model| model.on_replica_fact(fact)));
    transactions::facts::ALLOCATIONS.observe(|last| {
        check(|model| {
            model.timestamps.allocated = model.timestamps.allocated.max(last);
            Ok(())
        });
    });
    query::facts::TXN_FACTS.observe(|id, fact| check(|model| model.on_txn_fact(id, fact)));
    query::facts::STATUSES.observe(|txn, status| check(|model| model.on_status(txn, status)));
}

/// The model has only durable writes, so an answer that shows another one breaks a rule.
fn hold_until_synced(write: UnloggedWrite) {
    let world = WATCH.with_borrow(|watch| watch.as_ref().map(|watch| watch.world));
    let Some((world, machine)) = world.zip(timeline::running_machine()) else { return };
    let machine = world.machine_by_index(machine);
    if machine.process().is_some() {
        machine.disk().note_unlogged(write);
    }
}

/// These machines are about to found another cluster on empty disks.
pub fn found_cluster(machines: &[usize]) {
    set_second_cluster(Some((machines.to_vec(), Model::default())));
}

pub fn return_to_first_cluster() {
    set_second_cluster(None);
}

fn set_second_cluster(second: Option<(Vec<usize>, Model)>) {
    WATCH.with_borrow_mut(|watch| {
        if let Some(watch) = watch {
            watch.second = second;
        }
    });
}

fn check(step: impl FnOnce(&mut Model) -> Checked) {
    WATCH.with_borrow_mut(|watch| {
        let (Some(watch), Some(machine)) = (watch, timeline::running_machine()) else { return };
        // A process that has ended itself runs until the end of the millisecond, but nothing leaves it.
        if watch.world.machine_by_index(machine).process().is_none() {
            return;
        }
        let model = match &mut watch.second {
            Some((machines, model)) if machines.contains(&machine) => model,
            _ if watch.world.machine_by_index(machine).is_standby.get() => &mut watch.standby,
            _ => &mut watch.first,
        };
        if let Err(broken) = step(model) {
            timeline::fail(
                &format!("rule {}", broken.rule),
                format!("m{machine}: {}", broken.message),
            );
        }
    });
}
