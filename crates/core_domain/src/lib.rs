//! The shared words of Shanghai, without I/O.
//!
//! ```text
//! key.rs          Key, Span, the keyspace's top-level layout
//! time.rs         Timestamp (oracle time), Clock, cluster time
//! scope.rs        NodeScope: the cluster time and the random numbers of one node
//! services.rs     Service, Tracker: what background work waits for
//! blocking.rs     blocking work: on threads, or as tasks of a simulated node
//! boxed.rs        futures that stay out of their callers' stack frames
//! hash.rs         hash tables for hot paths
//! timeline.rs     Timeline: which timestamp belongs to which time, pure
//! id.rs           NodeId, RangeId, ReplicaId, TxnId, LogSequenceNumber, ...
//! consistency.rs  ConsistencyLevel, IsolationLevel, Guarantee (the receipt)
//! token.rs        CausalToken: authenticated, versioned
//! kv/             KvTransaction, KvStore: the one interface between SQL and the ranges
//! scan.rs         SpansPage, Pushdown: scans over several spans
//! packed_writes.rs PackedWrites: a part of a large transaction, in one buffer
//! dropped.rs      spans that a transaction drops, until they are erased
//! history.rs      Export: committed versions, for backups; holds on garbage collection
//! handoff.rs      Hint: provisional writes
//! dot_set.rs      DotSet: which hints, as runs of counters
//! edge.rs         Edge: the copy and the link of an edge node
//! prepared.rs     the keys of prepared transactions
//! standby.rs      which keys are data; WriteGuard, which keeps a standby cluster read-only
//! write_buffer.rs WriteBuffer: a running transaction's own writes, pure
//! sorted_map.rs   its map, for keys that mostly ascend
//! read_set.rs     ReadSet: what a serializable transaction has read, pure
//! record.rs       the encoding of records that gain fields; the data format's number
//! version.rs      ClusterVersion: which messages and records all nodes understand
//! error.rs        KvError, classified by what the caller can do
//! node.rs         NodeState, Locality, ReplicationMode
//! placement.rs    Rules: how many replicas a span has, and where
//! event.rs        DomainEvent, EventBus: what nodes tell each other
//! live.rs         Live: a configuration value that can change at run time
//! planted.rs      bugs that tests put in to try their checkers
//! limits.rs       limits that a simulation shrinks
//! probes.rs       places that a simulation should reach
//! listed.rs       declares the enums of those three
//! facts.rs        what nodes report to a simulation
//! ```
//!
//! Invariants, as absences: nothing here touches a disk or a network; only `time.rs` reads the wall
//! clock; nothing here knows SQL, Raft or RocksDB; there is no second definition of any of these words
//! elsewhere.

pub mod blocking;
mod boxed;
pub mod change_log;
pub mod consistency;
mod dot_set;
pub mod dropped;
pub mod edge;
pub mod error;
pub mod event;
pub mod facts;
pub mod fail_points;
pub mod handoff;
pub mod hash;
pub mod history;
pub mod id;
pub mod key;
pub mod kv;
pub mod limits;
mod listed;
pub mod live;
pub mod node;
pub mod packed_writes;
pub mod placement;
pub mod planted;
pub mod prepared;
pub mod probes;
pub mod read_set;
pub mod record;
pub mod round_trips;
pub mod scan;
pub mod scope;
pub mod services;
mod sorted_map;
pub mod standby;
pub mod time;
pub mod timeline;
pub mod token;
pub mod version;
pub mod write_buffer;

pub use boxed::{OutOfLine, box_in_place, out_of_line};
pub use consistency::{ConsistencyLevel, Guarantee, IsolationLevel, ReadWish};
pub use dot_set::{DotSet, Origin};
pub use error::{KvError, KvResult};
pub use event::{AuditKind, DomainEvent, EventBus, LocalEvents, SeenEvent, Subscriber};
pub use handoff::{HandOff, Hint, HintChange, HintPage, LeftHint, Overlay, Seen};
pub use id::{
    ClusterId, Generation, LogSequenceNumber, NodeId, RangeId, ReplicaId, TableId, TxnId, Version,
};
pub use key::{Key, Span, Value};
pub use kv::{
    ChangeList, Changes, CommitCheck, CommitGate, CommitPoint, CommitReceipt, Cutoff,
    KvCommitConditions, KvCommitted, KvLocks, KvNoWait, KvReads, KvSavepoints, KvShared,
    KvStatements, KvStore, KvTransaction, KvWrites, LockMode, LockWait, LockedValue,
    NearestReplicas, OtherWaits, PointRead, RangeAdmin, RangeVersion, ReadAt, RecentStatement,
    RecentUse, SavepointId, SavepointKind, ScanOptions, ScanPage, SharedSnapshot, StatementMode,
    StatementState, TimestampOracle, TxnOptions, TxnSettings, TxnStatus, TxnSummary, Unlock,
    WaitGraph, WaitLimit, WaitPolicy,
};
pub use live::Live;
pub use node::{Locality, NodeState, ReplicationMode, next_node_key};
pub use packed_writes::{PackedWrites, WritePacker, WriteRef};
pub use read_set::{ReadSet, ReadSpan};
pub use round_trips::RoundTrips;
pub use scan::{PackedRows, PageBuilder, Pushdown, PushdownDecoder, SpansPage};
pub use scope::{NodeScope, Randomness, random, random_range};
pub use thread_safe::thread_safe;
pub use time::{Clock, SystemClock, Timestamp};
pub use timeline::{CLOCK_OFFSET_MAX, Moment, Timeline};
pub use token::{CausalToken, TokenError, TokenKey, TokenSigner};
pub use version::{ClusterVersion, Feature};
pub use write_buffer::WriteBuffer;
