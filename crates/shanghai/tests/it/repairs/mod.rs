//! Routine accidents and the operator's answers to them, on real processes. Those that only wait for timers run on simulated nodes.

mod backups;
mod clocks;
mod identity;
mod members;
mod overload;
mod restarts;
