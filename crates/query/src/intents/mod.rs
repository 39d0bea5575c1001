//! Finishes what other transactions have left in the way.
//!
//! ```text
//! resolver.rs  asks an intent's primary for the outcome, and resolves the intent
//! recovery.rs  decides an asynchronous commit whose coordinator is gone
//! orphans.rs   finds transactions whose node has died
//! sweeper.rs   frees the space that such transactions have taken
//! ```

pub(crate) mod orphans;
mod recovery;
pub(crate) mod resolver;
mod sweeper;
