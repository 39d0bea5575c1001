//! Routine accidents and the operator's answers to them, on real processes.

mod backups;
mod clocks;
mod identity;
mod members;
mod operator;
mod overload;
mod restarts;
