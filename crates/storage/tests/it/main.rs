//! Engines, versions and garbage collection, through the crate's public interface.

mod engines;
mod garbage;
mod lost_writes;
mod versions;
