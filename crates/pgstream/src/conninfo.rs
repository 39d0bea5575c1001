//! Connection strings in libpq's two forms: `host=a dbname=b` and `postgresql://a/b` (manual, 32.1.1).

use crate::keywords::{self, KEYWORDS, Kind, unsupported};
use crate::{Error, Result};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;

const BYTES_MAX: usize = 8 << 10;
const DEFAULT_PORT: u16 = 5432;

/// It is neither `Debug` nor `Display`, so that its password reaches no log.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ConnInfo {
    options: BTreeMap<&'static str, String>,
    /// The login fails unless the server asks for the password.
    pub requires_password: bool,
    /// Nodes of format 8 cannot parse the string.
    pub needs_format_9: bool,
}

/// One entry of the lists `host`, `hostaddr` and `port`.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub name: &'a str,
    /// False if `name` only repeats `hostaddr`.
    pub is_named: bool,
    pub address: Option<IpAddr>,
    pub port: u16,
}

impl Host<'_> {
    pub fn is_unix_socket(&self) -> bool {
        self.address.is_none() && self.name.starts_with(['/', '@'])
    }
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
        KEYWORDS.iter().any(|(name, _)| self.file(name).is_some())
    }

    pub fn has_secrets(&self) -> bool {
        KEYWORDS.iter().any(|(name, kind)| *kind == Kind::Secret && self.get(name).is_some())
    }

    #[must_use]
    pub fn without_secrets(mut self) -> Self {
        self.options.retain(|name, _| !KEYWORDS.contains(&(*name, Kind::Secret)));
        self
    }

    /// The form with keywords, including the password.
    pub fn to_secret_string(&self) -> String {
        let options = self.options.iter().filter(|(_, value)| !value.is_empty());
        let options = options.map(|(name, value)| {
            format!("{name}='{}'", value.replace('\\', "\\\\").replace('\'', "\\'"))
        });
        options.collect::<Vec<_>>().join(" ")
    }

    /// Only an option of the kind `File` gives a path, so that none escapes [`names_files`](Self::names_files).
    pub(crate) fn file(&self, name: &str) -> Option<&str> {
        let path = self.get(name).filter(|_| KEYWORDS.contains(&(name, Kind::File)));
        path.filter(|path| (name, *path) != ("sslrootcert", "system"))
    }

    pub(crate) fn integer(&self, name: &str) -> Option<i32> {
        self.get(name)?.trim().parse().ok()
    }

    pub(crate) fn ssl_mode(&self) -> &str {
        let has_system_roots = self.get("sslrootcert") == Some("system");
        self.get("sslmode").unwrap_or(if has_system_roots { "verify-full" } else { "prefer" })
    }

    pub(crate) fn requires_tls(&self) -> bool {
        !matches!(self.ssl_mode(), "disable" | "allow" | "prefer")
    }

    /// Their minor numbers.
    pub(crate) fn tls_versions(&self) -> RangeInclusive<usize> {
        let bound = |name| self.get(name).and_then(keywords::tls_version);
        bound("ssl_min_protocol_version").unwrap_or(2)
            ..=bound("ssl_max_protocol_version").unwrap_or(3)
    }

    /// The minor numbers of PostgreSQL's protocol 3.
    pub(crate) fn protocol_versions(&self) -> RangeInclusive<u16> {
        let bound = |name| self.get(name).map(|version| if version == "3.0" { 0 } else { 2 });
        let lowest = bound("min_protocol_version").unwrap_or(0);
        lowest..=bound("max_protocol_version").unwrap_or(lowest)
    }

    pub(crate) fn hosts(&self) -> Result<Vec<Host<'_>>> {
        let [names, addresses, ports] = ["host", "hostaddr", "port"]
            .map(|name| Vec::from_iter(self.get(name).unwrap_or_default().split(',')));
        let count = names.len().max(addresses.len());
        if names.len() != addresses.len() && names != [""] && addresses != [""] {
            return Err(invalid("it needs one hostaddr for each host"));
        }
        let wrong_ports = || invalid("it needs one port number, or one for each host");
        if ports.len() != 1 && ports.len() != count {
            return Err(wrong_ports());
        }
        let hosts = (0..count).map(|at| {
            let [name, address, port] = [&names, &addresses, &ports]
                .map(|list| Some(list[at % list.len()]).filter(|item| !item.is_empty()));
            Ok(Host {
                name: name.or(address).unwrap_or("localhost"),
                is_named: name.is_some() || address.is_none(),
                address: address
                    .map(str::parse)
                    .transpose()
                    .map_err(|_| invalid("hostaddr must be an IP address"))?,
                port: port
                    .map_or(Ok(DEFAULT_PORT), |port| port.trim().parse())
                    .map_err(|_| wrong_ports())?,
            })
        });
        hosts.collect()
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        self.needs_format_9 |= !keywords::is_known_to_format_8(name, &value)
            || name == "port" && value.contains(char::is_whitespace);
        if name == "requiressl" {
            let mode = if value.starts_with('1') { "require" } else { "prefer" };
            return self.set("sslmode", mode.to_owned());
        }
        // An unknown name may be the rest of an unquoted password.
        let Some(&(name, kind)) = KEYWORDS.iter().find(|(known, _)| *known == name) else {
            return Err(invalid("an option is not one of libpq's keywords"));
        };
        kind.check(name, &value)?;
        if kind != Kind::Overridden {
            self.options.insert(name, value);
        }
        Ok(())
    }

    /// The checks that go beyond a keyword's kind.
    fn check(&self) -> Result<()> {
        self.hosts()?;
        keywords::allowed_methods(self.get("require_auth"))?;
        if self.get("gssencmode") == Some("require") {
            return Err(unsupported("gssencmode=require"));
        }
        if self.get("sslnegotiation") == Some("direct") && !self.requires_tls() {
            return Err(invalid("sslnegotiation=direct needs sslmode=require or stronger"));
        }
        if self.protocol_versions().is_empty() {
            return Err(invalid("min_protocol_version is above max_protocol_version"));
        }
        if self.tls_versions().is_empty() {
            return Err(invalid("ssl_min_protocol_version is above ssl_max_protocol_version"));
        }
        if *self.tls_versions().end() < 2 {
            return Err(unsupported("ssl_max_protocol_version below TLSv1.2"));
        }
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
            self.needs_format_9 |= name == "ssl" || name.contains('%');
            match (decode(name)?.as_str(), decode(value)?) {
                // JDBC's spelling.
                ("ssl", value) if value == "true" => self.set("sslmode", "require".to_owned())?,
                (name, value) => self.set(name, value)?,
            }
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
        info.check()?;
        Ok(info)
    }
}

fn decode(text: &str) -> Result<String> {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8().ok();
    let decoded = decoded.filter(|text| !text.contains('\0'));
    Ok(decoded.ok_or_else(|| invalid("it is not UTF-8, or has %00"))?.into_owned())
}

pub(crate) fn invalid(why: &str) -> Error {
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
        let hosts = url.hosts().unwrap().into_iter().map(|host| (host.name, host.port));
        assert_eq!(Vec::from_iter(hosts), [("a", 1), ("::1", 5432)]);
        assert!(url.to_secret_string().parse::<ConnInfo>().unwrap() == url);
    }

    #[test]
    fn spellings_that_format_8_lacks_are_marked() {
        let is_marked = |text: &str| text.parse::<ConnInfo>().unwrap().needs_format_9;
        assert!(!is_marked("postgres://u:p@a:1,b/d?sslmode=require&target_session_attrs=any"));
        for text in [
            "client_encoding=UTF8",
            "target_session_attrs=primary",
            "requiressl=1",
            "postgres://?ssl=true",
            "postgres://?%75ser=a",
        ] {
            assert!(is_marked(text), "{text}");
        }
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
