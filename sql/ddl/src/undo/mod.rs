//! Keeps what DROP and TRUNCATE remove, and brings it back. docs/design/schema-changes.md has the reasons.
//!
//! ```text
//! DROP, TRUNCATE       a `Loss`: its spans are kept instead of dropped
//! its COMMIT           stores its entry; from then on each commit of the catalog stores the records that it replaces
//! UNDROP, UNTRUNCATE   rewinds the catalog to just before the statement, and copies the kept rows
//! expiry               drops the spans, and deletes the entry and the history that no other entry needs
//!
//! past.rs     the earlier state that a statement copies from
//! expiry.rs   releases entries
//! loss.rs     what one statement removes
//! store.rs    the rows in the system range
//! ```

mod expiry;
mod loss;
mod past;
mod store;

pub use expiry::release_due;
pub use loss::Loss;
pub use past::Past;
pub use store::{list, record_commit};
