//! The settings that exist, and their values in a cluster, a node and a session. From the top down:
//!
//! ```text
//! session/     one session's values, and the role that it acts as
//! version.rs   the PostgreSQL version that the server reports
//! system.rs    the values of the cluster and of a node
//! domain.rs    parses and checks a value
//! registry.rs  every setting, with its domain, scope and default
//! ```
//!
//! Invariant: nothing here reads or writes the store.

mod domain;
pub mod registry;
mod session;
pub mod system;
pub mod version;

pub use domain::search_path;
pub use session::{
    Actor, ColumnCacheMode, Delegate, Distribution, Effective, Identity, Restriction,
    RoutineSettings, SavedSetting, Settings, UNPRIVILEGED, identifiers, ignored, is_causal_token,
    isolation_level, join_values, restricted,
};
