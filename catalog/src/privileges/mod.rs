//! Which role may do what with which object, as in PostgreSQL 15 (manual, 5.7 "Privileges").
//!
//! ```text
//! acl.rs         how GRANT and REVOKE change an access control list
//! grants.rs      the grants of one role, and their grantors
//! rights.rs      what one role may do, through all of its memberships
//! triggers.rs    the roles that can influence what a trigger runs
//! ```
//!
//! An object's ACL is stored apart from its descriptor, so GRANT locks no table. An object without a stored ACL has the
//! one that it was created with.
//!
//! Nothing here knows whether privileges are enforced. Where they are not, callers use [`Rights::unrestricted`].

mod acl;
mod grants;
mod rights;
mod triggers;

pub use grants::RoleGrants;
pub use rights::{Rights, permission_denied};
pub use triggers::{owners_in_trigger, trigger_authors};
