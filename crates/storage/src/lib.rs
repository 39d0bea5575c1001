//! Ordered versioned bytes on disk.
//!
//! ```text
//! ballast.rs       room that is given back to a store whose disk is full
//! cached_engine.rs the caches and the change index, in front of any engine
//! change_index.rs  which keys were written lately
//! disk_gate.rs     decides which writes may take the last room on the disk
//! export.rs        committed versions, for backups and checksums
//! fail_stop.rs     ends the process when a write, sync or rename fails
//! file_keys.rs     which encryption key each file has
//! engine.rs        Engine, WriteBatch, iterators: the trait
//! rocks_engine.rs  the real one, on RocksDB
//! crash_engine.rs  in memory; a crash discards a suffix of what was not synced
//! hidden.rs        versions of transactions that were not decided when they wrote them
//! hidden_part.rs   those of one part, packed
//! gc.rs           what nobody may ask for any more, and how it goes
//! keyspace.rs      user keys to engine keys, spans to bounds
//! lookup.rs        exact reads of many keys by one cursor
//! mvcc.rs          versions of a key: formats, point reads
//! row_cache.rs     newest versions of rows that are read one by one
//! scan.rs          scans at a timestamp
//! space.rs         how much room the file system has
//! span_cache.rs    newest versions of all keys in some spans
//! span_reader.rs   the rows of spans, from the caches or by a scan
//! sync_mark.rs     detects a write-ahead log that has lost synced writes
//! ```
//!
//! Invariants, as absences: storage knows nothing about ranges, Raft, locks or SQL. It never decides a
//! transaction's outcome: it stores uncommitted versions (`hidden.rs`) and asks its caller whether each is
//! visible. Nothing here reads the wall clock or allocates a timestamp. `rocksdb` is named nowhere else. No failed write to the disk
//! is returned to a caller.

mod ballast;
mod cached_engine;
mod change_index;
pub mod crash_engine;
mod disk_gate;
pub mod engine;
pub mod error;
mod export;
mod fail_stop;
mod file_keys;
pub mod gc;
pub mod hidden;
mod hidden_part;
pub mod keyspace;
pub mod lookup;
pub mod mvcc;
pub mod rocks_engine;
pub mod row_cache;
mod scan;
mod space;
mod span_cache;
mod span_reader;
mod sync_mark;

pub use cached_engine::{CachedEngine, ROW_CACHE_BYTES_DEFAULT};
pub use change_index::{ChangeIndex, Changed, RecentWrites};
pub use crash_engine::CrashEngine;
pub use disk_gate::DiskGate;
pub use engine::{
    BatchOp, Cf, DERIVED_PREFIX, DamagedFile, Engine, EngineIterator, EngineMetric, EngineReader,
    IterOptions, WriteBatch,
};
pub use error::{StorageError, StorageResult};
pub use export::export;
pub use fail_stop::{fail_stop, replace_file, sync_directory};
pub use file_keys::{FileKey, file_keys, first_undecryptable, readable_file_keys};
pub use gc::{Garbage, Marks};
pub use hidden_part::HiddenPart;
pub use lookup::Lookup;
pub use rocks_engine::{RocksEngine, RocksOptions};
pub use row_cache::RowCache;
pub use space::{Claim, Space, space_of};
pub use span_cache::SpanCache;
pub use span_reader::SpanReader;
pub use sync_mark::{LogLoss, LossKind};
