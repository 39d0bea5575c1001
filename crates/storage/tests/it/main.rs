//! Engines, versions and garbage collection, through the crate's public interface.

mod encrypted;
mod engines;
mod garbage;
mod lost_writes;
mod versions;
