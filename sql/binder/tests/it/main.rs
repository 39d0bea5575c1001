//! Statements parsed, bound and planned, but not run.

mod access_paths;
mod binding;
mod definitions;
mod missing_features;
mod semantics;
mod support;
