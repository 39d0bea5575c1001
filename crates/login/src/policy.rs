//! The three settings that govern logins, parsed.

use crate::lines::parse_lines;
use crate::maps::Mapping;
use crate::rules::CertificateCheck;
use crate::{Client, Denial, Method, Result, Role, Rule, Transport, invalid};
use ipnet::{IpAdd, IpNet};
use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use tls::{CertificateDer, ClientAuthorities};

pub const RULES: &str = "login_rules";
pub const MAPS: &str = "login_maps";
pub const AUTHORITIES: &str = "login_authorities";
pub const SETTINGS: [&str; 3] = [RULES, MAPS, AUTHORITIES];

#[derive(Default)]
pub struct Policy {
    /// What it was parsed from.
    texts: [String; 3],
    rules: Vec<Arc<Rule>>,
    mappings: Vec<Mapping>,
    authorities: Option<ClientAuthorities>,
}

/// # Errors
/// The value is not one of that setting.
pub fn check_setting(name: &str, value: &str) -> Result<()> {
    Policy::new(|own| if own == name { value } else { "" }).map(drop)
}

impl Policy {
    /// `setting` gives a value by its name.
    ///
    /// # Errors
    /// A value cannot be parsed.
    pub fn new<'a>(setting: impl Fn(&str) -> &'a str) -> Result<Self> {
        let texts @ [rules, maps, authorities] = SETTINGS.map(setting);
        Ok(Self {
            texts: texts.map(str::to_owned),
            rules: parse_lines(rules, |line| Rule::parse(line).map(Arc::new))?,
            mappings: parse_lines(maps, Mapping::parse)?,
            authorities: (!authorities.is_empty())
                .then(|| ClientAuthorities::parse(authorities))
                .transpose()
                .map_err(invalid)?,
        })
    }

    pub fn is_made_of<'a>(&self, setting: impl Fn(&str) -> &'a str) -> bool {
        self.texts == SETTINGS.map(setting)
    }

    /// Also if they are all comments, and so admit no client.
    pub fn has_rules(&self) -> bool {
        !self.texts[0].is_empty()
    }

    pub fn asks_for_certificates(&self) -> bool {
        self.rules.iter().any(|rule| rule.certificate.is_some())
    }

    /// The first that covers the client.
    pub fn rule_for(&self, client: Client<'_>) -> Option<&Arc<Rule>> {
        self.rules.iter().find(|rule| {
            rule.covers_transport(client.transport)
                && rule.covers_names(client.role, client.database)
        })
    }

    /// Returns the certificate's common name, if the rule asks for one.
    ///
    /// # Errors
    /// The client's `chain` does not satisfy the rule.
    pub fn check_certificate(
        &self,
        rule: &Rule,
        role: &Role,
        chain: &[CertificateDer<'_>],
    ) -> std::result::Result<Option<String>, Denial> {
        let Some(check) = rule.certificate else { return Ok(None) };
        let name = self.authorities.as_ref().ok_or("login_authorities is empty")?.verify(chain)?;
        if check == CertificateCheck::AuthorityAndName {
            self.check_identity(
                rule,
                role,
                name.as_deref().ok_or("the certificate has no common name")?,
            )?;
        }
        Ok(name)
    }

    /// # Errors
    /// The identity may not log in as that role.
    pub fn check_identity(
        &self,
        rule: &Rule,
        role: &Role,
        identity: &str,
    ) -> std::result::Result<(), Denial> {
        let is_allowed = match &rule.map {
            Some(map) => self.mappings_of(map).any(|mapping| mapping.allows(identity, role)),
            None => identity == role.name,
        };
        if is_allowed {
            Ok(())
        } else {
            Err(format!("the identity {identity:?} does not map to the role").into())
        }
    }

    fn mappings_of(&self, map: &str) -> impl Iterator<Item = &Mapping> {
        self.mappings.iter().filter(move |mapping| mapping.map == map)
    }

    /// # Errors
    /// A rule needs what the other two settings lack.
    pub fn check_references(&self) -> Result<()> {
        for rule in &self.rules {
            if rule.certificate.is_some() && self.authorities.is_none() {
                return Err(invalid(format_args!(
                    "line {} of {RULES} needs {AUTHORITIES}",
                    rule.line
                )));
            }
            if let Some(map) =
                rule.map.as_ref().filter(|map| self.mappings_of(map).next().is_none())
            {
                return Err(invalid(format_args!(
                    "line {} of {RULES} needs the map \"{map}\" in {MAPS}",
                    rule.line
                )));
            }
        }
        Ok(())
    }

    /// Whether the role can log in to one of the databases from somewhere. TCP counts only with TLS, which a node may require.
    pub fn can_admit(&self, role: &Role, databases: &[&str], has_unix_socket: bool) -> bool {
        let mut tried = HashSet::new();
        databases.iter().any(|database| {
            let rules =
                Vec::from_iter(self.rules.iter().filter(|rule| rule.covers_names(role, database)));
            // Between these addresses, the same rules apply.
            let addresses = rules
                .iter()
                .filter_map(|rule| rule.network)
                .flat_map(boundaries)
                .chain([Ipv4Addr::UNSPECIFIED.into()]);
            let mut transports = addresses
                .map(|address| Transport::Tcp { address, is_tls: true })
                .chain(has_unix_socket.then_some(Transport::UnixSocket));
            tried.insert(Vec::from_iter(rules.iter().map(|rule| rule.line)))
                && transports.any(|transport| {
                    rules
                        .iter()
                        .find(|rule| rule.covers_transport(transport))
                        .is_some_and(|rule| self.can_pass(rule, role))
                })
        })
    }

    fn can_pass(&self, rule: &Rule, role: &Role) -> bool {
        match rule.method {
            Method::Reject => false,
            Method::Password => role.has_password,
            Method::Trust | Method::Certificate | Method::Ldap(_) | Method::OAuth(_) => rule
                .map
                .as_ref()
                .is_none_or(|map| self.mappings_of(map).any(|mapping| mapping.may_reach(role))),
        }
    }
}

/// The first address of the network, and the first after it.
fn boundaries(network: IpNet) -> [IpAddr; 2] {
    match network.broadcast() {
        IpAddr::V4(last) => [network.network(), last.saturating_add(1).into()],
        IpAddr::V6(last) => [network.network(), last.saturating_add(1).into()],
    }
}
