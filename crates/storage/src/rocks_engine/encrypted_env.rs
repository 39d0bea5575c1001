//! Gives the file system of `encrypted_env.cc` its keys and ciphers.
#![allow(unsafe_code)]

use super::gated_env::GateCallbacks;
use crate::disk_gate::DiskGate;
use encryption::{HEADER_BYTES, Header, KeyId, Keys, Keystream};
use librocksdb_sys::rocksdb_env_t;
use rocksdb::Env;
use std::slice;
use std::sync::Arc;

/// The C++ side sees `Keys` and `Keystream` only as pointers. Each pointer to bytes that it passes is valid for its length.
#[repr(C)]
struct Callbacks {
    keys: Box<Keys>,
    drop_keys: extern "C" fn(Box<Keys>),
    create: unsafe extern "C" fn(&Keys, *mut u8, usize) -> Option<Box<Keystream>>,
    open: unsafe extern "C" fn(&Keys, *const u8, usize, &mut Option<Box<Keystream>>) -> bool,
    has_active_key: unsafe extern "C" fn(&Keys, *const u8, usize) -> bool,
    apply: unsafe extern "C" fn(&Keystream, u64, *mut u8, usize),
    drop_stream: extern "C" fn(Box<Keystream>),
}

unsafe extern "C" {
    #[allow(improper_ctypes)]
    fn shanghai_encrypted_env(callbacks: Callbacks, gate: &GateCallbacks) -> *mut rocksdb_env_t;
}

/// An environment that encrypts new files with the active key, and reads each file with the key that its header names.
/// Its writes pass through `gate`.
pub(super) fn encrypted_env(keys: &Keys, gate: Arc<DiskGate>) -> Env {
    let keys = Box::new(keys.clone());
    let callbacks = Callbacks {
        keys,
        drop_keys: release,
        create,
        open,
        has_active_key,
        apply,
        drop_stream: release,
    };
    // SAFETY: `Callbacks` has the layout of its C++ twin, and the new environment has no other owner.
    unsafe { Env::from_raw(shanghai_encrypted_env(callbacks, &GateCallbacks::new(gate))) }
}

extern "C" fn release<T>(owned: Box<T>) {
    drop(owned);
}

/// Writes the header of a new file into `prefix`. `None` if the file is to be plain.
unsafe extern "C" fn create(keys: &Keys, prefix: *mut u8, length: usize) -> Option<Box<Keystream>> {
    let keyring = keys.current();
    let header = keyring.new_header()?;
    // SAFETY: see `Callbacks`.
    let prefix = unsafe { slice::from_raw_parts_mut(prefix, length) };
    prefix[..HEADER_BYTES].copy_from_slice(&header.encode());
    Some(Box::new(keyring.keystream(&header).expect("the active key is in the keyring")))
}

/// Sets `stream` if the file is encrypted. False if its key is missing.
unsafe extern "C" fn open(
    keys: &Keys,
    prefix: *const u8,
    length: usize,
    stream: &mut Option<Box<Keystream>>,
) -> bool {
    // SAFETY: see `Callbacks`.
    let Some(header) = Header::decode(unsafe { slice::from_raw_parts(prefix, length) }) else {
        return true;
    };
    *stream = keys.current().keystream(&header).ok().map(Box::new);
    stream.is_some()
}

unsafe extern "C" fn has_active_key(keys: &Keys, prefix: *const u8, length: usize) -> bool {
    // SAFETY: see `Callbacks`.
    KeyId::of_file(unsafe { slice::from_raw_parts(prefix, length) }) == keys.current().active()
}

unsafe extern "C" fn apply(stream: &Keystream, offset: u64, bytes: *mut u8, length: usize) {
    // SAFETY: see `Callbacks`.
    stream.apply(offset, unsafe { slice::from_raw_parts_mut(bytes, length) });
}
