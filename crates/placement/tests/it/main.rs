//! The allocator alone. What needs running nodes is tested in `crates/query/tests/it`.

mod allocator;
mod simulation;
