//! How a request reaches the leader of its range.
//!
//! ```text
//! sender.rs         sends a request to the leader, with retries
//! patience.rs       how long a request waits for a leader
//! local.rs          admits and runs a request at a leader on this node
//! request_kinds.rs  which requests are quick, wait, or have effects
//! range_service.rs  the messages between nodes, and their handlers
//! range_cache.rs    the last known range and leader of a key
//! locate.rs         finds the range of a key
//! directory.rs      tells which nodes to ask for it
//! damage.rs         transfers a range whose replica here is damaged
//! relay.rs          calls a node through a third one
//! by_key.rs         requests that follow their keys through splits and merges
//! moves.rs          carries splits and leader transfers to the leader
//! epoch_leases.rs   revokes epoch leases before a schema change
//! injected.rs       delays and loses requests in a simulation
//! ```

pub(crate) mod by_key;
pub(crate) mod damage;
pub(crate) mod directory;
pub(crate) mod epoch_leases;
pub(crate) mod injected;
pub(crate) mod local;
pub(crate) mod locate;
mod lock_holders;
pub(crate) mod moves;
pub(crate) mod patience;
pub(crate) mod range_cache;
pub(crate) mod range_service;
pub(crate) mod relay;
pub(crate) mod request_kinds;
pub(crate) mod sender;
