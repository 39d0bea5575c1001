//! What a row lock needs besides its entry in the lock table.
//!
//! `acquire.rs` waits for an obstacle and tries again. `try_lock.rs` gives up.

use crate::context::proposal::Obstacle;
use crate::state::concluded::Concluded;
use crate::state::gate::{Admission, GateState};
use crate::state::intents::refuse;
use core_domain::{Key, LockMode, Timestamp, TxnId};

/// Checks that no fence (rule 22), proposal in flight (rule 1) or intent keeps `txn` from `keys`. The caller takes the
/// values of the keys in `concluded` from there, so those are no obstacle. `on_fence` runs if a fence refuses.
pub(super) fn check_lockable<'k>(
    state: &mut GateState,
    admission: &Admission,
    txn: TxnId,
    keys: impl Iterator<Item = &'k Key> + Clone,
    mode: LockMode,
    concluded: &Concluded,
    on_fence: impl FnOnce(),
) -> Result<(), Obstacle> {
    state.check_admission(admission)?;
    // If the lock is lost, a later write of the key commits above the start of `txn`. Validation relies on that.
    state.raise(Timestamp(txn.0));
    state.fences.admit(txn, keys.clone()).inspect_err(|_| on_fence())?;
    state.check_latches(admission, keys.clone().filter(|key| !concluded.covers(key)))?;
    let mut intents = state.intents.foreign(txn, keys.map(|key| (key, mode)));
    concluded.forgive(&mut intents);
    Ok(refuse(intents)?)
}
