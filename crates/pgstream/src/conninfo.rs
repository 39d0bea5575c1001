//! Connection strings in libpq's two forms: `host=a dbname=b` and `postgresql://a/b` (manual, 32.1.1).

use crate::{Error, Result};
use std::collections::BTreeMap;
use std::str::FromStr;

const BYTES_MAX: usize = 8 << 10;
const DEFAULT_PORT: u16 = 5432;

/// Each with the values that it may have; any, if there are none.
const OPTIONS: [(&str, &[&str]); 15] = [
    ("application_name", &[]),
    ("channel_binding", &["disable", "prefer", "require"]),
    ("connect_timeout", &[]),
    ("dbname", &[]),
    ("gssencmode", &["disable", "prefer"]),
    ("host", &[]),
    ("options", &[]),
    ("password", &[]),
    ("port", &[]),
    ("sslcert", &[]),
    ("sslkey", &[]),
    ("sslmode", &["disable", "allow", "prefer", "require", "verify-ca", "verify-full"]),
    ("sslrootcert", &[]),
    ("target_session_attrs", &["any"]),
    ("user", &[]),
];

/// It is neither `Debug` nor `Display`, so that its password reaches no log.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ConnInfo {
    options: BTreeMap<&'static str, String>,
    /// The login fails unless the server asks for the password.
    pub requires_password: bool,
}

impl ConnInfo {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// An empty value removes the option.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: &str) -> Self {
        self.options.insert(name, value.to_owned());
        self
    }

    /// Gives the option a value if it has none.
    #[must_use]
    pub fn or(self, name: &'static str, value: &str) -> Self {
        if self.get(name).is_some() { self } else { self.with(name, value) }
    }

    /// Whether connecting reads files that the string names.
    pub fn names_files(&self) -> bool {
        self.get("sslcert").or(self.get("sslkey")).is_some()
            || self.get("sslrootcert").is_some_and(|roots| roots != "system")
    }

    /// The form with keywords, including the password.
    pub fn to_secret_string(&self) -> String {
        let options = self.options.iter().filter(|(_, value)| !value.is_empty());
        let options = options.map(|(name, value)| {
            format!("{name}='{}'", value.replace('\\', "\\\\").replace('\'', "\\'"))
        });
        options.collect::<Vec<_>>().join(" ")
    }

    /// In the order in which they are tried. A host that begins with a slash is the directory of a Unix socket.
    pub(crate) fn servers(&self) -> Result<Vec<(&str, u16)>> {
        let hosts: Vec<&str> = self.get("host").unwrap_or("localhost").split(',').collect();
        let port =
            |text: &str| if text.is_empty() { Some(DEFAULT_PORT) } else { text.parse().ok() };
        let ports: Option<Vec<u16>> =
            self.get("port").unwrap_or_default().split(',').map(port).collect();
        let ports = ports.filter(|ports| ports.len() == 1 || ports.len() == hosts.len());
        let ports =
            ports.ok_or_else(|| invalid("it needs one port number, or one for each host"))?;
        Ok(hosts.into_iter().zip(ports.into_iter().cycle()).collect())
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        // An unknown name may be the rest of an unquoted password.
        let Some((name, allowed)) = OPTIONS.iter().find(|(known, _)| *known == name) else {
            return Err(invalid(&format!(
                "the options are {}",
                OPTIONS.map(|(name, _)| name).join(", ")
            )));
        };
        if !allowed.is_empty() && !allowed.contains(&value.as_str()) {
            return Err(invalid(&format!("{name} must be one of {}", allowed.join(", "))));
        }
        self.options.insert(name, value);
        Ok(())
    }

    fn read_keywords(&mut self, mut text: &str) -> Result<()> {
        while !text.trim().is_empty() {
            let (name, rest) =
                text.split_once('=').ok_or_else(|| invalid("an option lacks \"=\""))?;
            let rest = rest.trim_start();
            let is_quoted = rest.starts_with('\'');
            let (mut chars, mut value) = (rest[usize::from(is_quoted)..].chars(), String::new());
            loop {
                match chars.next() {
                    None if is_quoted => return Err(invalid("a quoted value does not end")),
                    None => break,
                    Some('\'') if is_quoted => break,
                    Some(c) if c.is_ascii_whitespace() && !is_quoted => break,
                    Some('\\') => value.extend(chars.next()),
                    Some(c) => value.push(c),
                }
            }
            self.set(name.trim(), value)?;
            text = chars.as_str();
        }
        Ok(())
    }

    /// After the scheme. It is no standard URL, because it may list several hosts.
    fn read_url(&mut self, text: &str) -> Result<()> {
        fn cut(text: &str, at: char) -> (&str, &str) {
            text.split_once(at).unwrap_or((text, ""))
        }
        let login_end = cut(text, '/').0.rfind('@');
        let (login, rest) = login_end.map_or(("", text), |end| (&text[..end], &text[end + 1..]));
        let ((user, password), (rest, query)) = (cut(login, ':'), cut(rest, '?'));
        let (servers, database) = cut(rest, '/');
        let servers = servers.split(',').map(|server| match server.strip_prefix('[') {
            Some(bracketed) => {
                (cut(bracketed, ']').0, cut(bracketed, ']').1.trim_start_matches(':'))
            }
            None => cut(server, ':'),
        });
        let (hosts, ports): (Vec<_>, Vec<_>) = servers.unzip();
        let (hosts, ports) = (hosts.join(","), ports.join(","));
        let fixed = [
            ("user", user),
            ("password", password),
            ("host", &hosts),
            ("port", &ports),
            ("dbname", database),
        ];
        let listed = query.split_terminator('&').map(|pair| cut(pair, '='));
        for (name, value) in fixed.into_iter().chain(listed) {
            let value = percent_encoding::percent_decode_str(value).decode_utf8();
            self.set(name, value.map_err(|_| invalid("it is not UTF-8"))?.into_owned())?;
        }
        Ok(())
    }
}

impl FromStr for ConnInfo {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        if text.len() > BYTES_MAX {
            return Err(invalid("it is longer than 8 kB"));
        }
        let mut info = Self::default();
        match text.strip_prefix("postgresql://").or_else(|| text.strip_prefix("postgres://")) {
            Some(url) => info.read_url(url)?,
            None => info.read_keywords(text)?,
        }
        info.servers()?;
        Ok(info)
    }
}

fn invalid(why: &str) -> Error {
    Error::new("42601", format!("invalid connection string syntax: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_and_its_keywords_mean_the_same() {
        let url: ConnInfo =
            "postgres://u:p%27%20@?%5C@a:1,[::1]/d?sslmode=require".parse().unwrap();
        assert_eq!(url.get("password"), Some("p' @?\\"));
        assert_eq!(url.servers().unwrap(), [("a", 1), ("::1", 5432)]);
        assert!(url.to_secret_string().parse::<ConnInfo>().unwrap() == url);
    }

    #[test]
    fn an_error_repeats_nothing_of_the_string() {
        for text in [
            "password=a secret",
            "password=a secret=b",
            "password='secret",
            "postgres://u:secret/x@h",
        ] {
            assert!(!text.parse::<ConnInfo>().err().unwrap().message.contains("secret"));
        }
    }
}
