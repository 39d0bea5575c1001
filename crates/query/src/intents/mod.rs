//! Finishes what other transactions have left in the way.
//!
//! ```text
//! resolver.rs  asks an intent's primary for the outcome, and resolves the intent
//! recovery.rs  decides an asynchronous commit whose coordinator is gone
//! orphans.rs   finds transactions whose node has died
//! ```

pub(crate) mod orphans;
mod recovery;
pub(crate) mod resolver;
