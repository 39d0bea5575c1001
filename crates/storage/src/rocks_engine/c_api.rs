//! Calls of RocksDB's C API that the crate `rocksdb` does not wrap.
#![allow(unsafe_code)]

use super::Db;
use crate::error::{StorageError, StorageResult};
use librocksdb_sys as ffi;
use rocksdb::{AsColumnFamilyRef, AsRawPtr, ColumnFamily};
use std::ffi::{CStr, CString, c_char};
use std::ptr::{null, null_mut};

/// Rewrites the table file `name` into `level`. It fails if another compaction is using the file.
pub(super) fn compact_file(
    db: &Db,
    family: &ColumnFamily,
    name: &str,
    level: i32,
) -> StorageResult<()> {
    let name = CString::new(name).map_err(|error| StorageError::Io(error.to_string()))?;
    // SAFETY: the borrows outlive the call. The options and the outputs may be null.
    checked(|error| unsafe {
        ffi::rocksdb_compact_files_cf(
            db.as_raw_ptr(),
            family.inner(),
            null(),
            &name.as_ptr(),
            1,
            level,
            -1,
            null_mut(),
            null_mut(),
            null_mut(),
            error,
        );
    })
}

pub(super) fn set_db_options(db: &Db, options: &[(&CStr, &CStr)]) -> StorageResult<()> {
    let (names, values): (Vec<_>, Vec<_>) =
        options.iter().map(|(name, value)| (name.as_ptr(), value.as_ptr())).unzip();
    // SAFETY: the borrows outlive the call, and both lists have this length.
    checked(|error| unsafe {
        ffi::rocksdb_set_db_options(
            db.as_raw_ptr(),
            options.len() as i32,
            names.as_ptr(),
            values.as_ptr(),
            error,
        );
    })
}

/// About how many bytes of `[start, end)` are in memtables.
pub(super) fn memtable_bytes(
    db: &Db,
    family: &ColumnFamily,
    start: &[u8],
    end: &[u8],
) -> StorageResult<u64> {
    let (flags, mut bytes) = (ffi::rocksdb_size_approximation_flags_include_memtable as u8, 0);
    // SAFETY: the borrows outlive the call, and each list has one element.
    checked(|error| unsafe {
        ffi::rocksdb_approximate_sizes_cf_with_flags(
            db.as_raw_ptr(),
            family.inner(),
            1,
            &start.as_ptr().cast(),
            &start.len(),
            &end.as_ptr().cast(),
            &end.len(),
            flags,
            &raw mut bytes,
            error,
        );
    })?;
    Ok(bytes)
}

fn checked(call: impl FnOnce(*mut *mut c_char)) -> StorageResult<()> {
    let mut error: *mut c_char = null_mut();
    call(&raw mut error);
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: RocksDB has stored a C string there, which the caller must free.
    unsafe {
        let message = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        Err(StorageError::Io(message))
    }
}
