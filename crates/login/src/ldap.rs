//! A password that a directory checks: by a bind under a name made from the role's, or under one that a search finds.

use crate::lines::Options;
use crate::{Denial, invalid, unsupported};
use ldap3::exop::Exop;
use ldap3::{
    LdapConnAsync, LdapConnSettings, Scope, SearchEntry, StdStream, dn_escape, ldap_escape,
};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// For each server.
const TIMEOUT: Duration = Duration::from_secs(5);
const START_TLS: &str = "1.3.6.1.4.1.1466.20037";
const NO_ATTRIBUTES: &str = "1.1";
const USER: &str = "$username";

pub struct Ldap {
    /// With blanks between them.
    servers: String,
    port: u16,
    encryption: Encryption,
    naming: Naming,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encryption {
    None,
    Tls,
    StartTls,
}

enum Naming {
    Affixes {
        prefix: String,
        suffix: String,
    },
    /// `account` is a name, and the file with its password.
    Search {
        base: String,
        filter: String,
        account: Option<(String, String)>,
    },
}

/// The directory's own answer: the name that has bound, or why not.
type Verdict = Result<String, Denial>;

impl Ldap {
    pub(crate) fn parse(options: &mut Options) -> crate::Result<Self> {
        if options.take("ldapbindpasswd").is_some() {
            return Err(unsupported(
                "ldapbindpasswd, which every role could read (use ldapbindpasswdfile),",
            ));
        }
        if options.take("ldapurl").is_some() {
            return Err(unsupported("ldapurl"));
        }
        let (encryption, port) =
            match (options.take("ldapscheme").as_deref(), options.take("ldaptls").as_deref()) {
                (None | Some("ldap"), None | Some("0")) => (Encryption::None, 389),
                (None | Some("ldap"), Some("1")) => (Encryption::StartTls, 389),
                (Some("ldaps"), None | Some("0")) => (Encryption::Tls, 636),
                _ => return Err(invalid("TLS takes either ldapscheme=ldaps or ldaptls=1")),
            };
        let port = options
            .take("ldapport")
            .map_or(Ok(port), |text| text.parse())
            .map_err(|_| invalid("ldapport is no port"))?;
        Ok(Self {
            servers: options.require("ldapserver")?,
            port,
            encryption,
            naming: Naming::parse(options)?,
        })
    }

    /// Returns the distinguished name. The first server that answers decides.
    ///
    /// # Errors
    /// The password is wrong, or no server answers.
    pub async fn check(&self, user: &str, password: &str) -> Verdict {
        // A directory takes a bind without a password for an anonymous one, and accepts it.
        if password.is_empty() {
            return Err("the password is empty".into());
        }
        for server in self.servers.split_whitespace() {
            match tokio::time::timeout(TIMEOUT, self.ask(server, user, password))
                .await
                .unwrap_or_else(|elapsed| Err(elapsed.into()))
            {
                Ok(verdict) => return verdict,
                Err(Denial(error)) => tracing::warn!(server, error, "failed to ask an LDAP server"),
            }
        }
        Err("no LDAP server has answered".into())
    }

    async fn ask(&self, server: &str, user: &str, password: &str) -> Result<Verdict, Denial> {
        let mut socket = TcpStream::connect((server, self.port)).await?;
        socket.set_nodelay(true)?;
        let bind = |ldap| self.naming.bind(ldap, user, password);
        match self.encryption {
            Encryption::None => return converse(&mut socket, bind).await,
            Encryption::StartTls => converse(&mut socket, start_tls).await?,
            Encryption::Tls => {}
        }
        let mut stream = tls::connect_with_system_roots(server, socket).await?;
        converse(&mut stream, bind).await
    }
}

impl Naming {
    fn parse(options: &mut Options) -> crate::Result<Self> {
        let Some(base) = options.take("ldapbasedn") else {
            return match (options.take("ldapprefix"), options.take("ldapsuffix")) {
                (None, None) => Err(invalid("ldap needs ldapbasedn, ldapprefix or ldapsuffix")),
                (prefix, suffix) => Ok(Self::Affixes {
                    prefix: prefix.unwrap_or_default(),
                    suffix: suffix.unwrap_or_default(),
                }),
            };
        };
        let filter = options.take("ldapsearchfilter").unwrap_or_else(|| {
            format!("({}={USER})", options.take("ldapsearchattribute").as_deref().unwrap_or("uid"))
        });
        if !filter.contains(USER) || ldap3::parse_filter(&filter).is_err() {
            return Err(invalid(format_args!("ldapsearchfilter must be a filter with {USER}")));
        }
        let account = options
            .take("ldapbinddn")
            .map(|name| options.require("ldapbindpasswdfile").map(|file| (name, file)))
            .transpose()?;
        Ok(Self::Search { base, filter, account })
    }

    async fn bind(
        &self,
        mut ldap: ldap3::Ldap,
        user: &str,
        password: &str,
    ) -> Result<Verdict, Denial> {
        let name = match self {
            Self::Affixes { prefix, suffix } => format!("{prefix}{}{suffix}", dn_escape(user)),
            Self::Search { base, filter, account } => {
                if let Some((name, file)) = account {
                    let text = tokio::fs::read_to_string(file)
                        .await
                        .map_err(|error| format!("{file}: {error}"))?;
                    ldap.simple_bind(
                        name,
                        text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default(),
                    )
                    .await?
                    .success()?;
                }
                let (mut entries, _) = ldap
                    .search(
                        base,
                        Scope::Subtree,
                        &filter.replace(USER, &ldap_escape(user)),
                        [NO_ATTRIBUTES],
                    )
                    .await?
                    .success()?;
                if entries.len() != 1 {
                    return Ok(Err(format!("the search finds {} entries", entries.len()).into()));
                }
                SearchEntry::construct(entries.remove(0)).dn
            }
        };
        Ok(ldap.simple_bind(&name, password).await?.success().map(|_| name).map_err(Denial::from))
    }
}

async fn start_tls(mut ldap: ldap3::Ldap) -> Result<(), Denial> {
    ldap.extended(Exop { name: Some(START_TLS.to_owned()), val: None }).await?.success()?;
    Ok(())
}

/// Runs `requests` on `stream`. ldap3 takes only sockets, so a socket pair joins it to the node's own TLS. Each conversation has a
/// new client, so nothing that arrived before StartTLS can pass for an answer after it.
async fn converse<T, F: Future<Output = Result<T, Denial>>>(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    requests: impl FnOnce(ldap3::Ldap) -> F,
) -> Result<T, Denial> {
    let (mut ours, theirs) = UnixStream::pair()?;
    let settings = LdapConnSettings::new().set_std_stream(StdStream::Unix(theirs.into_std()?));
    let (connection, ldap) = LdapConnAsync::with_settings(settings, "ldapi:///").await?;
    let relay = async move { tokio::io::copy_bidirectional(&mut ours, stream).await };
    tokio::select! {
        biased;
        answer = requests(ldap) => answer,
        _ = async { tokio::join!(relay, connection.drive()) } => Err("the connection was closed".into()),
    }
}
