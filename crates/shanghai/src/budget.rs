//! Divides the process's memory and file descriptors between their users, so that none of them can
//! take what the storage engine needs to go on.

use anyhow::{Context, Result, ensure};
use std::io;
use std::path::Path;
use storage::{ROW_CACHE_BYTES_DEFAULT, RocksOptions};
use wire::config::SOCKETS_BEYOND_LIMIT;

/// With this much memory every budget has its full size. With less, all shrink in proportion.
const AMPLE_MEMORY_BYTES: u64 = 4 << 30;
/// Budgets shrink no further than to what this much memory gives.
const SCARCE_MEMORY_BYTES: u64 = 128 << 20;
/// Of the memory beyond the ample amount, the block cache and the row cache each get one part in so many. A read that misses
/// both decompresses a whole block, even if the operating system has cached the file.
const CACHE_SHARE: u64 = 8;

/// Standard streams, listeners, the runtimes, RocksDB's logs and the files that it is writing.
const OWN_DESCRIPTORS: usize = 48;
const CLIENTS_MAX: usize = 1000;
const TABLE_FILES_MAX: usize = 4096;
const DESCRIPTORS_MIN: usize = 256;
/// A higher soft limit would be of no use, and the hard one may be infinite.
const DESCRIPTORS_MAX: libc::rlim_t = 1 << 16;

/// Bytes.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    pub block_cache: usize,
    pub row_cache: usize,
    pub column_cache: usize,
    pub memtables: usize,
    /// All running statements together.
    pub queries: usize,
    /// The default of `transaction_memory`.
    pub transaction: usize,
}

/// Open files and sockets.
#[derive(Clone, Copy, Debug)]
pub struct Descriptors {
    pub table_files: usize,
    /// Connections from other nodes. As many are set aside for those to them.
    pub peers: usize,
    pub http: usize,
    /// The default of `max_connections`, and the most that it can be.
    pub clients: usize,
    pub clients_max: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct Budget {
    pub memory: Memory,
    pub descriptors: Descriptors,
}

impl Budget {
    /// Raises the soft limit on open files, divides what the process may have, and logs the result.
    ///
    /// # Errors
    /// Too few descriptors to run with.
    pub fn of_this_process() -> Result<Self> {
        let limit = raise_descriptor_limit().context("the limit on open files")?;
        ensure!(
            limit >= DESCRIPTORS_MIN,
            "the limit on open files is {limit}, and a node needs {DESCRIPTORS_MIN}: raise ulimit -n"
        );
        let descriptors = Descriptors::within(limit);
        let Descriptors { table_files, peers, http, clients, .. } = descriptors;
        tracing::info!(limit, clients, table_files, peers, http, "file descriptor budget");

        let limit = admin::memory_limit(Path::new("/"));
        let memory = Memory::within(limit.as_ref().map_or(AMPLE_MEMORY_BYTES, |limit| limit.bytes));
        tracing::info!(
            limit_mb = limit.as_ref().map(|limit| limit.bytes >> 20),
            source = limit.as_ref().and_then(|limit| limit.source.to_str()),
            block_cache_mb = memory.block_cache >> 20,
            row_cache_mb = memory.row_cache >> 20,
            column_cache_mb = memory.column_cache >> 20,
            memtables_mb = memory.memtables >> 20,
            queries_mb = memory.queries >> 20,
            transaction_mb = memory.transaction >> 20,
            "memory budget"
        );
        Ok(Self { memory, descriptors })
    }

    pub fn engine_options(&self) -> RocksOptions {
        RocksOptions {
            block_cache_bytes: self.memory.block_cache,
            memtable_bytes_max: self.memory.memtables,
            open_files_max: self.descriptors.table_files as i32,
            ..RocksOptions::default()
        }
    }
}

impl Memory {
    fn within(limit: u64) -> Self {
        let growth = (limit.saturating_sub(AMPLE_MEMORY_BYTES) / CACHE_SHARE) as usize;
        let limit = limit.clamp(SCARCE_MEMORY_BYTES, AMPLE_MEMORY_BYTES);
        let share = |full: usize| (full as u64 * limit / AMPLE_MEMORY_BYTES) as usize;
        let engine = RocksOptions::default();
        Self {
            block_cache: share(engine.block_cache_bytes) + growth,
            row_cache: share(ROW_CACHE_BYTES_DEFAULT) + growth,
            column_cache: share(sql::COLUMN_BYTES_DEFAULT) + growth,
            memtables: share(engine.memtable_bytes_max),
            queries: share(sql::QUERY_BYTES_DEFAULT),
            transaction: share(sql::TRANSACTION_BYTES_DEFAULT),
        }
    }
}

impl Descriptors {
    fn within(limit: usize) -> Self {
        let table_files = (limit / 8).min(TABLE_FILES_MAX);
        let peers = (limit / 16).min(256);
        let http = (limit / 32).min(256);
        let spill_files = (limit / 8).min(1024);
        let others = OWN_DESCRIPTORS + SOCKETS_BEYOND_LIMIT + table_files + 2 * peers + http;
        let clients_max = limit - others - spill_files;
        Self { table_files, peers, http, clients: clients_max.min(CLIENTS_MAX), clients_max }
    }
}

/// Returns the soft limit that holds afterwards.
#[allow(unsafe_code)]
pub fn raise_descriptor_limit() -> io::Result<usize> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: getrlimit(2) writes only the structure that it is given.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let raised = libc::rlimit { rlim_cur: limit.rlim_max.min(DESCRIPTORS_MAX), ..limit };
    // SAFETY: setrlimit(2) only reads the structure that it is given.
    if raised.rlim_cur > limit.rlim_cur
        && unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raised) } == 0
    {
        limit = raised;
    }
    Ok(limit.rlim_cur.min(DESCRIPTORS_MAX) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_caches_grow_beyond_the_ample_memory() {
        let (ample, large) = (Memory::within(4 << 30), Memory::within(20 << 30));
        assert_eq!((ample.block_cache >> 20, large.block_cache >> 20), (128, 2176));
        assert_eq!((ample.row_cache >> 20, large.row_cache >> 20), (256, 2304));
        assert_eq!((ample.column_cache >> 20, large.column_cache >> 20), (256, 2304));
        assert_eq!(large.queries, ample.queries);
    }
}
