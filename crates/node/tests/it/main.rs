//! Whole nodes in one process, on the in-memory network and engine.

mod lifetime;
mod runtimes;
