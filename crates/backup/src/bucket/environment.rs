//! What the `AWS_*` variables say. Nothing here reads the process's environment or sends a request.
//!
//! `object_store` needs this check before it sees them. It panics on a value that does not fit into a URL or a header. And
//! without a complete source of credentials, it asks the instance metadata service at an address that no operator has named.

use crate::error::{BackupError, Result};
use object_store::ClientConfigKey;
use object_store::aws::AmazonS3ConfigKey as Key;
use std::ffi::OsString;
use url::Url;

const URL_BYTES_MAX: usize = 2000;
/// `AWS_ENDPOINT_URL_S3` and `AWS_USE_DUALSTACK_ENDPOINT`. An environment that has them for other programs must not redirect backups.
const IGNORED: [Key; 2] = [Key::S3Endpoint, Key::UseDualstackEndpoint];

/// The variables that `object_store` knows and that are not empty, ordered by name and without blanks around their values.
/// A later one overrides its synonym.
pub(super) struct Environment {
    pub settings: Vec<Setting>,
}

pub(super) struct Setting {
    pub name: String,
    pub key: Key,
    pub value: String,
}

/// Where credentials come from, in the order in which `object_store` tries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Keys,
    WebIdentity,
    Container,
    ContainerWithToken,
    /// At the address in `AWS_METADATA_ENDPOINT`.
    Metadata,
}

impl Environment {
    /// # Errors
    /// `Variable` for the first value that cannot be used.
    pub fn parse(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Result<Self> {
        let mut settings = Vec::new();
        for (name, value) in variables {
            let Some(name) = name.to_str().filter(|name| name.starts_with("AWS_")) else {
                continue;
            };
            let key = name.to_ascii_lowercase().parse().ok();
            let Some(key) = key.filter(|key| !IGNORED.contains(key)) else { continue };
            let value = value.into_string().map_err(|_| invalid(name, "is not UTF-8"))?;
            settings.push(Setting { name: name.to_owned(), key, value: value.trim().to_owned() });
        }
        settings.sort_by(|a, b| a.name.cmp(&b.name));
        let (empty, settings): (Vec<_>, Vec<_>) =
            settings.into_iter().partition(|setting| setting.value.is_empty());
        let environment = Self { settings };
        let is_amazon = environment.get(Key::Endpoint).is_none();
        // To ignore this one would send the backup to Amazon instead of the server that was meant.
        if let Some(endpoint) = empty.iter().find(|empty| is_amazon && empty.key == Key::Endpoint) {
            return Err(invalid(&endpoint.name, "is empty: give it a URL, or unset it"));
        }
        let is_region_in_url = is_amazon || environment.source() == Ok(Source::WebIdentity);
        for setting in &environment.settings {
            if let Some(reason) = setting.problem(is_region_in_url) {
                return Err(invalid(&setting.name, reason));
            }
        }
        Ok(environment)
    }

    pub fn get(&self, key: Key) -> Option<&str> {
        self.settings.iter().rfind(|setting| setting.key == key).map(|setting| &*setting.value)
    }

    /// The source that `object_store` will use.
    ///
    /// # Errors
    /// `NoCredentials` if no source is complete.
    pub fn source(&self) -> Result<Source> {
        let has = |key| self.get(key).is_some();
        let keys = [Key::AccessKeyId, Key::SecretAccessKey].map(has);
        let web = [Key::WebIdentityTokenFile, Key::RoleArn].map(has);
        let container =
            [Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile].map(has);
        let missing = match (keys, web, container) {
            ([true, true], ..) => return Ok(Source::Keys),
            ([true, false], ..) => "AWS_SECRET_ACCESS_KEY",
            ([false, true], ..) => "AWS_ACCESS_KEY_ID",
            (_, [true, true], _) => return Ok(Source::WebIdentity),
            _ if has(Key::ContainerCredentialsRelativeUri) => return Ok(Source::Container),
            (.., [true, true]) => return Ok(Source::ContainerWithToken),
            _ if has(Key::MetadataEndpoint) => return Ok(Source::Metadata),
            (_, [true, false], _) => "AWS_ROLE_ARN beside AWS_WEB_IDENTITY_TOKEN_FILE",
            (.., [true, false]) => {
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE beside AWS_CONTAINER_CREDENTIALS_FULL_URI"
            }
            _ => "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        };
        Err(BackupError::NoCredentials { missing })
    }
}

impl Setting {
    /// Whether it has a say in [`Environment::source`].
    pub fn is_credential(&self) -> bool {
        matches!(
            self.key,
            Key::AccessKeyId
                | Key::SecretAccessKey
                | Key::WebIdentityTokenFile
                | Key::RoleArn
                | Key::ContainerCredentialsRelativeUri
                | Key::ContainerCredentialsFullUri
                | Key::ContainerAuthorizationTokenFile
                | Key::MetadataEndpoint
        )
    }

    /// Why the value cannot be used.
    fn problem(&self, is_region_in_url: bool) -> Option<&'static str> {
        let value = &*self.value;
        let is_label = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        match self.key {
            Key::Client(ClientConfigKey::ProxyCaCertificate | ClientConfigKey::ProxyExcludes) => {
                None
            }
            _ if value.contains(char::is_control) => Some("contains a control character"),
            Key::Endpoint | Key::MetadataEndpoint if value.contains(['?', '#']) => {
                Some("must have no query and no fragment")
            }
            Key::Endpoint
            | Key::StsEndpoint
            | Key::MetadataEndpoint
            | Key::ContainerCredentialsFullUri => {
                (!is_url(value)).then_some("must be a URL that begins with http:// or https://")
            }
            Key::ContainerCredentialsRelativeUri => {
                let is_path = value.starts_with('/') && is_url(&format!("http://host{value}"));
                (!is_path).then_some("must be a path that begins with /")
            }
            Key::Region | Key::DefaultRegion if is_region_in_url => {
                let is_name = value.bytes().all(is_label) && is_url(&format!("http://{value}.com"));
                (!is_name).then_some("must be the name of a region, such as eu-central-1")
            }
            _ => None,
        }
    }
}

/// A request passes through both parsers, and each accepts texts that the other refuses.
fn is_url(text: &str) -> bool {
    text.len() <= URL_BYTES_MAX
        && Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"))
        && text.parse::<http::Uri>().is_ok_and(|uri| uri.scheme().is_some())
}

fn invalid(name: &str, reason: &'static str) -> BackupError {
    BackupError::Variable { name: name.to_owned(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(variables: &[(&str, &str)]) -> Result<Environment> {
        Environment::parse(variables.iter().map(|(name, value)| (name.into(), value.into())))
    }

    /// Every variable is unset, empty or set, in all combinations.
    #[test]
    fn only_a_complete_source_of_credentials_is_accepted() {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "/token"),
            ("AWS_ROLE_ARN", "arn:role"),
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/credentials"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1/credentials"),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "/token"),
            ("AWS_METADATA_ENDPOINT", "http://127.0.0.1"),
        ];
        let needs: [(Source, &[usize]); 5] = [
            (Source::Keys, &[0, 1]),
            (Source::WebIdentity, &[2, 3]),
            (Source::Container, &[4]),
            (Source::ContainerWithToken, &[5, 6]),
            (Source::Metadata, &[7]),
        ];
        for combination in 0..3usize.pow(8) {
            let state = |at: usize| combination / 3usize.pow(at as u32) % 3;
            let given: Vec<(&str, &str)> = (0..variables.len())
                .filter(|at| state(*at) > 0)
                .map(|at| (variables[at].0, if state(at) == 2 { variables[at].1 } else { "" }))
                .collect();
            let has_half_a_key = (state(0) == 2) != (state(1) == 2);
            let complete = needs.iter().find(|(_, all)| all.iter().all(|at| state(*at) == 2));
            let expected = complete.map(|(source, _)| *source).filter(|_| !has_half_a_key);
            assert_eq!(parse(&given).unwrap().source().ok(), expected, "{given:?}");
        }
    }

    #[test]
    fn the_endpoints_of_other_programs_do_not_redirect_backups() {
        let others =
            [("AWS_ENDPOINT_URL_S3", "http://127.0.0.1/"), ("AWS_USE_DUALSTACK_ENDPOINT", "true")];
        assert!(parse(&others).unwrap().settings.is_empty());
    }

    #[test]
    fn half_a_source_is_refused_with_the_name_of_the_other_half() {
        for (name, value, missing) in [
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "/token", "AWS_ROLE_ARN"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1/", "AUTHORIZATION_TOKEN_FILE"),
            ("AWS_ACCESS_KEY_ID", "id", "AWS_SECRET_ACCESS_KEY"),
        ] {
            let refusal = parse(&[(name, value)]).unwrap().source().unwrap_err().to_string();
            assert!(refusal.contains(missing), "{refusal}");
        }
    }

    #[test]
    fn a_bad_value_is_refused_by_name_and_never_repeated() {
        for (name, value) in [
            ("AWS_ENDPOINT_URL", ""),
            ("AWS_ENDPOINT_URL", " "),
            ("AWS_ENDPOINT", "http://secret/a b"),
            ("AWS_ENDPOINT_URL", "http:secret"),
            ("AWS_ENDPOINT_URL", "http://secret:99999"),
            ("AWS_ENDPOINT_URL", "http://secret?x"),
            ("AWS_ENDPOINT_URL", "http://sécret"),
            ("AWS_ENDPOINT_URL_STS", "secret"),
            ("AWS_METADATA_ENDPOINT", "secret"),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://secret/<"),
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "@secret/"),
            ("AWS_REGION", "secret one"),
            ("AWS_DEFAULT_REGION", "secret/"),
            ("AWS_ACCESS_KEY_ID", "secret\rmore"),
            ("AWS_SESSION_TOKEN", "secret\nmore"),
        ] {
            let refusal = parse(&[(name, value)]).err().expect(value).to_string();
            assert!(refusal.contains(name) && !refusal.contains("secret"), "{refusal}");
        }
        let usable = [
            ("AWS_ENDPOINT", ""),
            ("AWS_ENDPOINT_URL", " http://[::1]:9000/s3/\r\n"),
            ("AWS_REGION", "zone:placement"),
            ("AWS_SESSION_TOKEN", ""),
            ("AWS_PAGER", " "),
        ];
        assert_eq!(parse(&usable).unwrap().settings.len(), 2);
    }
}
