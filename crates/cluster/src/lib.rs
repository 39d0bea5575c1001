//! Who is alive, and how to reach them.
//!
//! ```text
//! transport.rs   bytes between named services: the trait
//! grpc.rs        the real one
//! identities.rs  refuses calls that were meant for another node or cluster
//! versions.rs    which releases work together
//! listener.rs    a port with a bounded number of connections
//! handshake.rs   TLS and clear text on one port
//! memory.rs      one within a process, for tests
//! discovery.rs   --join to addresses
//! formation.rs   empty nodes become exactly one cluster
//! membership.rs  SWIM gossip
//! rivals.rs      a second cluster among the same nodes
//! phi.rs         how suspicious a silence is
//! health.rs      whether this node is well itself
//! events.rs      publish and subscribe
//! ```
//!
//! Invariants, as absences: cluster knows nothing about ranges, Raft or SQL; it moves bytes
//! between named services and tells who seems alive. Nothing here is trusted for safety.

pub mod discovery;
pub mod events;
pub mod formation;
pub mod grpc;
pub mod handshake;
pub mod health;
pub mod identities;
pub mod listener;
pub mod membership;
pub mod memory;
pub mod phi;
pub mod rivals;
pub mod transport;
pub mod versions;

pub use events::Events;
pub use formation::{Greeter, Hello, Identity, Step};
pub use grpc::GrpcTransport;
pub use health::{Health, Memory, Probe, Stalls};
pub use listener::BoundedListener;
pub use membership::{INCARNATIONS_PER_START, Member, MemberView, Membership, Peer};
pub use memory::{MemoryNetwork, MemoryTransport};
pub use transport::{Handler, Transport, TransportError};
