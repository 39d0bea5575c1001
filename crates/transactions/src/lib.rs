//! What the leader of a range decides about transactions: reads, locks, intents, status records, fences and timestamps.
//!
//! A request comes from a coordinator in `query`. The leader evaluates it into plain writes, and proposes those through
//! `replication`. Followers apply the bytes and decide nothing. Each module imports only those below it:
//!
//! ```text
//! evaluator      the interface: takes requests and the replicas' events
//! system         handlers: garbage collection, deadlock detection, boundaries
//! commit                   the commit protocols
//! lock                     row locks, advisory locks, schema fences
//! read                     reads at the leader, and below a closed timestamp
//! context        what all handlers need: leadership checks, proposals, thresholds
//! node_state     what the ranges of a node share
//! state          per-range leader state: `max_ts`, intents, fences, closed timestamps
//! propose        in-flight proposals, and their batching into log entries
//! oracle         allocates timestamps
//! clock          cluster time, which the oracle follows
//! oracle_record  the oracle's window and timeline on disk
//! disk_space     refuses rows when the disk is nearly full
//! hints          provisional writes on this node's disk
//! reserves       this node's reserves of sequence values, on its disk
//! reclaim        what a new leader asks the coordinators about their locks
//! lock_horizon   the record of which locks it may restore
//! group          what evaluation needs of a replica
//! request        requests, responses and errors, as they are sent
//! record         status records and intents, as they are stored
//! lock_table     lock holders, waiters and wait-for cycles
//! ```
//!
//! A one-phase commit, with the rules of `docs/design/transactions.md`:
//!
//! ```text
//! wait for in-flight proposals on the keys ─▶ a status record exists? answer from it (rule 4)
//! ─▶ locks held, versions unchanged? (rule 3) ─▶ C = max(max_ts + 1, newest + 1, floor)
//! ─▶ record the proposal as in flight (rule 1) ─▶ propose the versions at C and the status record
//! ─▶ applied: free the locks, answer C
//! ```
//!
//! A read at R raises `max_ts` to R, waits for in-flight proposals and refuses intents with `min_commit` ≤ R, and reads. Only
//! then does it check that the replica still leads under the same generation.
//!
//! This crate knows no SQL and no openraft type. It routes no request and coordinates no transaction. It changes replicated
//! data only through [`Group::propose`].

pub mod clock;
mod commit;
mod context;
mod counters;
mod disk_space;
mod evaluator;
mod group;
mod hints;
mod lock;
mod lock_horizon;
mod lock_table;
mod node_state;
mod oracle;
mod oracle_record;
mod propose;
mod read;
mod reclaim;
mod record;
mod request;
mod reserves;
mod state;
mod system;

#[cfg(test)]
mod tests;

pub use commit::async_commit::ASYNC_KEYS_MAX;
pub use commit::one_log::Share;
pub use evaluator::{Evaluator, facts};
pub use group::Group;
pub use hints::{HintBatch, HintDisk, HintSummary, HintVersion, OriginSummary};
pub use lock_table::deadlock::{Victim, WaitEdge, WaitReport};
pub use lock_table::hand_over::{HeldLocks, Holder};
pub use lock_table::{Acquired, LockTable, TXN_EXPIRY, TXN_QUIET, Ticket, Wake};
pub use node_state::TimestampSource;
pub use read::scan::ScanRef;
pub use read::try_read::KeyUse;
pub use reclaim::{Claim, LockHolders, Reclaim};
pub use record::{Intents, LockIntent, Outcome, WriteIntent};
pub use request::{
    AsyncPrewrite, BulkPart, BulkScope, ChangesRequest, ForeignIntent, LockedKey, RangeError,
    RangeRequest, RangeResponse, ScanRequest, ValidatedCommit, Write, kv_error,
};
pub use reserves::ReserveRecord;
pub use state::closed::Closing;
pub use state::gate::Admission;
pub use state::load::Load;
pub use storage::Marks;
pub use system::leftovers::Leftovers;
