//! Backups as files: where they are, what is in them, and which moments they can restore (docs/formats.md).
//!
//! ```text
//! <url>/<chain>/manifests/<start>-<end>.manifest    one for each backup, written last
//! <url>/<chain>/data/<end>/<number>.zst             its versions, in key order
//!
//! destination.rs  S3 or a local folder
//! bucket/         the settings of an S3 client
//! folder.rs       lists a local folder, and tells whether it outlasts the process
//! data.rs         writes and reads data files
//! manifest.rs     what one backup consists of
//! chain.rs        a full backup and its increments
//! check.rs        checks a chain a little at a time; retention
//! verify.rs       checks every file
//! ```
//!
//! Nothing here knows a cluster, a table or a transaction.

mod bucket;
mod chain;
mod check;
mod data;
mod destination;
mod error;
mod folder;
mod manifest;
mod report;
mod verify;

pub use chain::{Chain, Link, Part};
pub use check::{Checker, Finding, Pace, Unpaced};
pub use data::{DataWriter, Rows};
pub use destination::{Bucket, Destination};
pub use error::{BackupError, Result};
pub use manifest::{DataFile, Manifest};
pub use report::VERIFY_HINT;
pub use verify::{Verdict, verify};

use core_domain::Timestamp;

/// As SQL reads it, in UTC.
pub fn format_time(at: Timestamp) -> String {
    match chrono::DateTime::from_timestamp_millis(at.physical_ms().cast_signed()) {
        Some(time) => time.format("%Y-%m-%d %H:%M:%S%.3f+00").to_string(),
        None => at.0.to_string(),
    }
}
