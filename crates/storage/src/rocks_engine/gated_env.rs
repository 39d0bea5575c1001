//! Connects the file system of `gated_env.cc` to the [`DiskGate`].
#![allow(unsafe_code)]

use crate::disk_gate::DiskGate;
use librocksdb_sys::rocksdb_env_t;
use rocksdb::Env;
use std::sync::Arc;

/// Holds a reference to the gate. Exactly one file system must take it over, which releases it.
#[repr(C)]
pub(super) struct GateCallbacks {
    gate: *const DiskGate,
    drop_gate: unsafe extern "C" fn(*const DiskGate),
    admits_compaction: extern "C" fn(&DiskGate, u64) -> bool,
    make_room: extern "C" fn(&DiskGate, bool, u64) -> bool,
}

impl GateCallbacks {
    pub fn new(gate: Arc<DiskGate>) -> Self {
        Self { gate: Arc::into_raw(gate), drop_gate, admits_compaction, make_room }
    }
}

unsafe extern "C" {
    #[allow(improper_ctypes)]
    fn shanghai_gated_env(callbacks: &GateCallbacks) -> *mut rocksdb_env_t;
}

/// An environment whose writes pass through `gate`.
pub(super) fn gated_env(gate: Arc<DiskGate>) -> Env {
    // SAFETY: `GateCallbacks` has the layout of its C++ twin, and the new environment has no other owner.
    unsafe { Env::from_raw(shanghai_gated_env(&GateCallbacks::new(gate))) }
}

unsafe extern "C" fn drop_gate(gate: *const DiskGate) {
    // SAFETY: the pointer is from `Arc::into_raw`, and the file system's destructor passes it once.
    drop(unsafe { Arc::from_raw(gate) });
}

extern "C" fn admits_compaction(gate: &DiskGate, bytes: u64) -> bool {
    gate.admits_compaction(bytes)
}

/// Returns whether to repeat the write that the file system has refused.
extern "C" fn make_room(gate: &DiskGate, is_compaction: bool, bytes: u64) -> bool {
    if is_compaction {
        return gate.make_room_for_compaction(bytes);
    }
    gate.make_room(bytes);
    true
}
