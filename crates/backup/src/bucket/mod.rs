//! Opens an S3 bucket with the settings in the `AWS_*` variables.
//!
//! ```text
//! environment.rs  checks the variables, and decides where the credentials come from
//! listing.rs      hides the keys that `object_store` cannot list
//! ```

mod environment;
mod listing;

use crate::error::{BackupError, Result};
use environment::{Environment, Source};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};

/// Sends no request yet.
///
/// # Errors
/// `Variable` or `NoCredentials`; otherwise whatever `other` makes of the library's error.
pub(crate) fn open(
    bucket: &str,
    other: impl FnOnce(&object_store::Error) -> BackupError,
) -> Result<AmazonS3> {
    let environment = Environment::parse(std::env::vars_os())?;
    if environment.source()? == Source::ContainerWithToken {
        check_token_file(&environment)?;
    }
    build(bucket, &environment, None).map_err(|error| {
        // The library does not say which variable it means.
        let mut names = environment.settings.iter().map(|setting| &setting.name);
        match names.find(|name| build(bucket, &environment, Some(name)).is_ok()) {
            Some(name) => {
                BackupError::Variable { name: name.clone(), reason: "has an invalid value" }
            }
            None => other(&error),
        }
    })
}

fn build(
    bucket: &str,
    environment: &Environment,
    without: Option<&str>,
) -> object_store::Result<AmazonS3> {
    // Not every server has the request that deletes several objects.
    let mut builder = AmazonS3Builder::new().with_disable_bulk_delete(true);
    for setting in &environment.settings {
        if without != Some(&setting.name) || setting.is_credential() {
            builder = builder.with_config(setting.key, &setting.value);
        }
    }
    if let Some(endpoint) = environment.get(Key::Endpoint) {
        builder = builder.with_allow_http(endpoint.to_ascii_lowercase().starts_with("http:"));
    }
    builder
        .with_bucket_name(bucket)
        .with_retry(RetryConfig { max_retries: 2, ..RetryConfig::default() })
        .with_http_connector(listing::Connector)
        .build()
}

/// The file's content becomes a header as it is. If it cannot be read, the first request says so.
fn check_token_file(environment: &Environment) -> Result<()> {
    let token = environment.get(Key::ContainerAuthorizationTokenFile).map(std::fs::read_to_string);
    match token {
        Some(Ok(token)) if token.contains(char::is_control) => Err(BackupError::Variable {
            name: "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE".to_owned(),
            reason: "names a file with a line break or another control character",
        }),
        _ => Ok(()),
    }
}
