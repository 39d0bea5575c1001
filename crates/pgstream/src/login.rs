//! From a socket to a session: the start-up message and authentication.

use crate::client::{server_error, unexpected};
use crate::conninfo::Host;
use crate::reader::Reader;
use crate::{Client, ConnInfo, Error, Mode, Socket, keywords, password_file};
use bytes::Bytes;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;
use tls::Handshake;

/// They override the defaults of the server, the database and the role, so that values read back as they were, no user's object
/// captures a name, and no policy hides rows silently.
const SETTINGS: [(&str, &str); 12] = [
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    ("standard_conforming_strings", "on"),
    ("search_path", "pg_catalog"),
    ("row_security", "off"),
    ("statement_timeout", "0"),
    ("lock_timeout", "0"),
    ("idle_session_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];

// The codes of the server's authentication requests.
const OK: u32 = 0;
const CLEARTEXT: u32 = 3;
const MD5: u32 = 5;
const GSS: u32 = 7;
const SSPI: u32 = 9;
const SASL: u32 = 10;

/// Why an attempt to log in has ended.
pub(crate) enum Failure {
    /// The server may still admit the client with the other kind of encryption.
    Refused(Error),
    Final(Error),
}

impl Failure {
    pub fn into_error(self) -> Error {
        let (Self::Refused(error) | Self::Final(error)) = self;
        error
    }
}

impl<E: Into<Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Final(error.into())
    }
}

type Result<T> = std::result::Result<T, Failure>;

pub(crate) async fn log_in(
    socket: Box<dyn Socket>,
    handshake: Handshake,
    info: &ConnInfo,
    host: Host<'_>,
    mode: Mode,
) -> Result<Client> {
    if info.get("sslcertmode") == Some("require") && !handshake.has_sent_certificate {
        let message = "sslcertmode=require, and no client certificate was asked for and sent";
        return Err(Failure::Refused(Error::new("28000", message)));
    }
    let mut client = Client::new(socket);
    let first = start(&mut client, info, mode).await?;
    authenticate(&mut client, info, host, first, handshake.end_point_hash).await?;
    client.until_ready().await?;
    Ok(client)
}

/// Returns the server's first request.
async fn start(client: &mut Client, info: &ConnInfo, mode: Mode) -> Result<(u32, Bytes)> {
    let asks_if_read_only =
        matches!(info.get("target_session_attrs"), Some("read-write" | "read-only"));
    let overrides = mode != Mode::Application;
    let optional = [
        ("user", info.get("user")),
        ("database", info.get("dbname")),
        ("options", info.get("options")),
        (
            "application_name",
            info.get("application_name").or(info.get("fallback_application_name")),
        ),
        ("replication", (mode == Mode::Replication).then_some("database")),
        ("default_transaction_read_only", (overrides && !asks_if_read_only).then_some("off")),
    ];
    let mut parameters = vec![("client_encoding", "UTF8")];
    if overrides {
        parameters.extend(SETTINGS);
    }
    parameters.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
    let versions = info.protocol_versions();
    client
        .send(|out| {
            frontend::startup_message(parameters, out)?;
            // The minor version follows the length and the major version.
            out[6..8].copy_from_slice(&versions.end().to_be_bytes());
            Ok(())
        })
        .await?;
    match client.receive().await? {
        (b'v', body) => {
            if !versions.contains(&(Reader(body).u32()? as u16)) {
                return Err(Error::new(
                    "08001",
                    "the server's protocol is below min_protocol_version",
                )
                .into());
            }
            request(client).await
        }
        message => as_request(message),
    }
}

/// Refuses a method before any password is sent.
fn check_method(info: &ConnInfo, method: &str, binds_channel: bool) -> crate::Result<()> {
    if !keywords::allowed_methods(info.get("require_auth"))?.contains(&method) {
        return Err(Error::new(
            "28000",
            format!("require_auth does not allow the server's method, {method}"),
        ));
    }
    if info.get("channel_binding") == Some("require") && !binds_channel {
        return Err(Error::new(
            "28000",
            "channel binding is required, and the server does not offer it",
        ));
    }
    if info.requires_password && method == "none" {
        return Err(Error::new(
            "2F003",
            "password is required, and the server has not asked for it",
        ));
    }
    Ok(())
}

async fn password(info: &ConnInfo, host: Host<'_>) -> crate::Result<Vec<u8>> {
    match (info.get("password"), info.file("passfile")) {
        (Some(password), _) => Ok(password.into()),
        (None, Some(path)) => Ok(password_file::look_up(path, info, host).await?.into()),
        (None, None) => Err(Error::new(
            "28P01",
            "the server asks for a password, and the connection string has none",
        )),
    }
}

async fn authenticate(
    client: &mut Client,
    info: &ConnInfo,
    host: Host<'_>,
    (code, data): (u32, Bytes),
    end_point: Option<Vec<u8>>,
) -> Result<()> {
    let end_point = end_point.filter(|_| info.get("channel_binding") != Some("disable"));
    let offers = |mechanism: &str| {
        code == SASL && data.split(|byte| *byte == 0).any(|name| name == mechanism.as_bytes())
    };
    let offers_binding = offers(SCRAM_SHA_256_PLUS);
    let offers_scram = offers_binding || offers(SCRAM_SHA_256);
    let method = match code {
        OK => "none",
        CLEARTEXT => "password",
        MD5 => "md5",
        GSS => "gss",
        SSPI => "sspi",
        SASL if offers_scram => "scram-sha-256",
        SASL if offers("OAUTHBEARER") => "oauth",
        _ => {
            return Err(Error::new(
                "0A000",
                format!("authentication method {code} is not supported"),
            )
            .into());
        }
    };
    check_method(info, method, offers_binding && end_point.is_some())?;
    match code {
        OK => return Ok(()),
        CLEARTEXT => {
            let password = password(info, host).await?;
            client.send(|out| frontend::password_message(&password, out)).await?;
        }
        MD5 => {
            let (user, password) =
                (info.get("user").unwrap_or_default(), password(info, host).await?);
            let hash = md5_hash(user.as_bytes(), &password, Reader(data).u32()?.to_be_bytes());
            client.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
        }
        SASL if offers_scram => {
            let (mechanism, binding) = match end_point {
                Some(hash) if offers_binding => {
                    (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
                }
                Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
            };
            let mut scram = ScramSha256::new(&password(info, host).await?, binding);
            client
                .send(|out| frontend::sasl_initial_response(mechanism, scram.message(), out))
                .await?;
            scram.update(&request(client).await?.1)?;
            client.send(|out| frontend::sasl_response(scram.message(), out)).await?;
            scram.finish(&request(client).await?.1)?;
        }
        _ => {
            return Err(Error::new(
                "0A000",
                format!("authentication method {method} is not supported"),
            )
            .into());
        }
    }
    match request(client).await? {
        (OK, _) => Ok(()),
        _ => Err(unexpected(b'R').into()),
    }
}

async fn request(client: &mut Client) -> Result<(u32, Bytes)> {
    as_request(client.receive().await?)
}

fn as_request(message: (u8, Bytes)) -> Result<(u32, Bytes)> {
    match message {
        (b'R', body) => {
            let mut input = Reader(body);
            Ok((input.u32()?, input.0))
        }
        (b'E', body) => Err(match server_error(body) {
            // A server that is full or starting has no objection to the encryption.
            error if error.is_transient() => Failure::Final(error),
            error => Failure::Refused(error),
        }),
        (tag, _) => Err(unexpected(tag).into()),
    }
}
