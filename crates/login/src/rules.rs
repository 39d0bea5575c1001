//! One line of `pg_hba.conf`: which clients it covers, and how they prove their identity.

use crate::lines::{Line, Name, Options, Users, Word};
use crate::{Ldap, OAuth, Result, invalid, unsupported};
use ipnet::IpNet;
use std::net::IpAddr;

#[derive(Clone, Copy, Debug)]
pub enum Transport {
    UnixSocket,
    Tcp { address: IpAddr, is_tls: bool },
}

impl Transport {
    pub fn address(self) -> Option<IpAddr> {
        match self {
            Self::UnixSocket => None,
            Self::Tcp { address, .. } => Some(address),
        }
    }

    /// Whether a secret may be sent as it is.
    pub fn is_private(self) -> bool {
        !matches!(self, Self::Tcp { address, is_tls: false } if !address.to_canonical().is_loopback())
    }
}

/// The role that a client asks for, which need not exist.
pub struct Role {
    pub name: String,
    /// The roles that it is a member of, itself included.
    pub groups: Vec<String>,
    pub has_password: bool,
}

#[derive(Clone, Copy)]
pub struct Client<'a> {
    pub role: &'a Role,
    pub database: &'a str,
    pub transport: Transport,
}

pub enum Method {
    Trust,
    Reject,
    Password,
    Certificate,
    Ldap(Ldap),
    OAuth(OAuth),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CertificateCheck {
    Authority,
    AuthorityAndName,
}

enum Connections {
    UnixSocket,
    Tcp,
    TcpWithTls(bool),
    /// Shanghai has no GSSAPI encryption.
    None,
}

enum Databases {
    All,
    SameUser,
    SameRole,
    Named(Name),
}

pub struct Rule {
    pub line: usize,
    pub method: Method,
    connections: Connections,
    databases: Vec<Databases>,
    users: Vec<Users>,
    /// `None`: any address.
    pub(crate) network: Option<IpNet>,
    pub(crate) certificate: Option<CertificateCheck>,
    pub(crate) map: Option<String>,
}

impl Rule {
    pub(crate) fn parse(mut line: Line) -> Result<Self> {
        let connections = match line.word("connection type")?.text.as_str() {
            "local" => Connections::UnixSocket,
            "host" | "hostnogssenc" => Connections::Tcp,
            "hostssl" => Connections::TcpWithTls(true),
            "hostnossl" => Connections::TcpWithTls(false),
            "hostgssenc" => Connections::None,
            word @ ("include" | "include_if_exists" | "include_dir") => {
                return Err(unsupported(word));
            }
            _ => {
                return Err(invalid(
                    "the connection type must be local, host, hostssl or hostnossl",
                ));
            }
        };
        // That keyword stands for physical replication, which no client can ask for.
        let databases = line
            .list("database")?
            .into_iter()
            .filter(|word| !word.is("replication"))
            .map(databases)
            .collect::<Result<_>>()?;
        let users = line.list("user")?.into_iter().map(Users::parse).collect::<Result<_>>()?;
        let network =
            if matches!(connections, Connections::UnixSocket) { None } else { network(&mut line)? };
        let (number, name, mut options) = (line.number, line.word("method")?.text, line.options()?);
        let method = Method::parse(&name, &mut options)?;
        let certificate =
            match (options.take("clientcert").as_deref(), matches!(method, Method::Certificate)) {
                (None, false) => None,
                (Some("verify-ca"), false) => Some(CertificateCheck::Authority),
                (None, true) | (Some("verify-full"), _) => Some(CertificateCheck::AuthorityAndName),
                (Some(_), _) => {
                    return Err(invalid(
                        "clientcert must be verify-full, or verify-ca beside another method",
                    ));
                }
            };
        if certificate.is_some() && !matches!(connections, Connections::TcpWithTls(true)) {
            return Err(invalid("client certificates need hostssl"));
        }
        if options.take("clientname").is_some_and(|part| part != "CN") {
            return Err(unsupported("a clientname other than CN"));
        }
        let map = if matches!(method, Method::Certificate | Method::OAuth(_)) {
            options.take("map")
        } else {
            None
        };
        options.finish()?;
        Ok(Self { line: number, method, connections, databases, users, network, certificate, map })
    }

    pub(crate) fn covers_names(&self, role: &Role, database: &str) -> bool {
        let has_database = |own: &Databases| match own {
            Databases::All => true,
            Databases::SameUser => role.name == database,
            Databases::SameRole => role.groups.iter().any(|group| group == database),
            Databases::Named(name) => name.matches(database),
        };
        self.users.iter().any(|users| users.include(role))
            && self.databases.iter().any(has_database)
    }

    pub(crate) fn covers_transport(&self, transport: Transport) -> bool {
        let has_type = match (&self.connections, transport) {
            (Connections::UnixSocket, Transport::UnixSocket)
            | (Connections::Tcp, Transport::Tcp { .. }) => true,
            (Connections::TcpWithTls(wanted), Transport::Tcp { is_tls, .. }) => *wanted == is_tls,
            _ => false,
        };
        has_type
            && self
                .network
                .zip(transport.address())
                .is_none_or(|(network, address)| network.contains(&address.to_canonical()))
    }
}

impl Method {
    fn parse(name: &str, options: &mut Options) -> Result<Self> {
        Ok(match name {
            "trust" => Self::Trust,
            "reject" => Self::Reject,
            "scram-sha-256" | "md5" | "password" => Self::Password,
            "cert" => Self::Certificate,
            "ldap" => Self::Ldap(Ldap::parse(options)?),
            "oauth" => Self::OAuth(OAuth::parse(options)?),
            "peer" | "ident" | "gss" | "sspi" | "pam" | "bsd" | "radius" => {
                return Err(unsupported(format_args!("the method {name}")));
            }
            _ => {
                return Err(invalid(
                    "the method must be scram-sha-256, cert, oauth, ldap, trust or reject",
                ));
            }
        })
    }
}

fn databases(word: Word) -> Result<Databases> {
    Ok(match word {
        _ if word.is("all") => Databases::All,
        _ if word.is("sameuser") => Databases::SameUser,
        _ if word.is("samerole") || word.is("samegroup") => Databases::SameRole,
        _ => Databases::Named(Name::parse(word)?),
    })
}

fn network(line: &mut Line) -> Result<Option<IpNet>> {
    let word = line.word("address")?;
    let network: IpNet = match word.text.parse::<IpAddr>() {
        _ if word.is("all") => return Ok(None),
        Ok(address) => {
            let mask = line
                .word("mask")?
                .text
                .parse()
                .ok()
                .filter(|mask: &IpAddr| mask.is_ipv4() == address.is_ipv4());
            IpNet::with_netmask(
                address,
                mask.ok_or_else(|| invalid("the address needs a prefix length or a mask"))?,
            )
            .map_err(invalid)?
        }
        Err(_) if word.text.contains('/') => word.text.parse().map_err(invalid)?,
        Err(_) => {
            return Err(unsupported(format_args!(
                "the name \"{}\" in place of an address",
                word.text
            )));
        }
    };
    // No client would match it.
    if network.addr() != network.addr().to_canonical() {
        return Err(invalid("write an IPv4-mapped address as IPv4"));
    }
    Ok(Some(network))
}
