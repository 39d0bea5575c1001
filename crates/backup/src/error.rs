//! What can go wrong with a destination or its files.

use crate::format_time;
use core_domain::Timestamp;
use thiserror::Error;

pub type Result<T> = std::result::Result<T, BackupError>;

/// No text here contains a credential.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum BackupError {
    #[error("invalid backup location: {0}")]
    Location(&'static str),
    #[error("this node has no credentials for S3: set {missing} in its environment")]
    NoCredentials { missing: &'static str },
    #[error("{name} in this node's environment {reason}")]
    Variable { name: String, reason: &'static str },
    #[error("could not access backup location {url}: {reason}")]
    Access { url: String, reason: String },
    #[error("there is no backup in {0}")]
    Empty(String),
    #[error("backup file {0} is missing")]
    Missing(String),
    #[error("backup file {file} is damaged: {reason}")]
    Damaged { file: String, reason: String },
    #[error("backup file {0} was written by a later release of Shanghai")]
    Newer(String),
    #[error("could not read backup file {file}: {reason}")]
    Key { file: String, reason: encryption::EncryptionError },
    #[error("the backups in {url} do not cover {}", format_time(*.at))]
    NotCovered { url: String, at: Timestamp, spans: Vec<(Timestamp, Timestamp)> },
}
