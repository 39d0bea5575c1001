//! The layout of the node's identity and of the registry in version 1. **Never edit these types.**
//!
//! Version 1 is postcard, so the order and the types of fields are the format. Their names matter
//! too: a record is re-encoded as version 2 under these names, and the current type reads that.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct Saved {
    identity: Identity,
    founded: bool,
    incarnation: u64,
}

#[derive(Serialize, Deserialize)]
struct Identity {
    node: u64,
    cluster: Option<u128>,
    founders: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Others {
    addresses: Vec<String>,
    starts: u64,
}

#[derive(Serialize, Deserialize)]
pub struct ClusterRecord {
    cluster: u128,
    token_key: [u8; 32],
    founders: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct NodeRecord {
    address: String,
    sql_address: String,
    http_address: String,
}
