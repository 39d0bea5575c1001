//! From a socket to a session: TLS, the start-up message and authentication.

use crate::client::{server_error, unexpected};
use crate::reader::Reader;
use crate::{Client, ConnInfo, Dialer, Error, Mode, Result, Socket};
use bytes::{Bytes, BytesMut};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::frontend;
use socket2::{SockRef, TcpKeepalive};
use std::path::Path;
use std::time::Duration;
use tls::{ClientTls, Verification};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// They override the defaults of the server, the database and the role, so that values read back as they were, no user's object
/// captures a name, and no policy hides rows silently.
const SETTINGS: [(&str, &str); 14] = [
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    ("standard_conforming_strings", "on"),
    ("search_path", "pg_catalog"),
    ("row_security", "off"),
    ("default_transaction_read_only", "off"),
    ("statement_timeout", "0"),
    ("lock_timeout", "0"),
    ("idle_session_timeout", "0"),
    ("idle_in_transaction_session_timeout", "0"),
];

// The codes of the server's authentication requests.
const OK: u32 = 0;
const CLEARTEXT: u32 = 3;
const MD5: u32 = 5;
const SASL: u32 = 10;

pub(crate) async fn log_in(
    info: &ConnInfo,
    (host, port): (&str, u16),
    mode: Mode,
    dialer: Option<&Dialer>,
) -> Result<Client> {
    let socket = match dialer {
        Some(dial) => dial(host, port).await?,
        None => dial(host, port).await?,
    };
    let (socket, end_point) = secure(socket, info, host).await?;
    let mut client = Client::new(socket);
    let named = [
        ("user", "user"),
        ("database", "dbname"),
        ("options", "options"),
        ("application_name", "application_name"),
    ];
    let mut parameters = Vec::from(SETTINGS);
    parameters.extend(named.iter().filter_map(|(name, option)| Some((*name, info.get(option)?))));
    parameters.extend((mode == Mode::Replication).then_some(("replication", "database")));
    client.send(|out| frontend::startup_message(parameters, out)).await?;
    authenticate(&mut client, info, end_point).await?;
    client.until_ready().await?;
    Ok(client)
}

async fn dial(host: &str, port: u16) -> std::io::Result<Box<dyn Socket>> {
    if host.starts_with('/') {
        return Ok(Box::new(UnixStream::connect(format!("{host}/.s.PGSQL.{port}")).await?));
    }
    let socket = TcpStream::connect((host, port)).await?;
    socket.set_nodelay(true)?;
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(&socket).set_tcp_keepalive(&keepalive)?;
    Ok(Box::new(socket))
}

/// Also returns the hash of the server's certificate, for channel binding.
async fn secure(
    mut socket: Box<dyn Socket>,
    info: &ConnInfo,
    host: &str,
) -> Result<(Box<dyn Socket>, Option<Vec<u8>>)> {
    let roots = info.get("sslrootcert");
    let mode = info.get("sslmode").unwrap_or(if roots == Some("system") {
        "verify-full"
    } else {
        "prefer"
    });
    if mode == "disable" || host.starts_with('/') {
        return Ok((socket, None));
    }
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await?;
    match (socket.read_u8().await?, mode) {
        (b'S', _) => {}
        (b'N', "allow" | "prefer") => return Ok((socket, None)),
        _ => return Err(Error::new("08001", "the server does not offer TLS")),
    }
    let roots_file = roots.filter(|roots| *roots != "system").map(Path::new);
    let verification = match (mode, roots) {
        ("allow" | "prefer" | "require", None) => Verification::None,
        // Anyone can get a certificate from a public authority, so there the name must match too.
        _ if mode == "verify-full" || roots_file.is_none() => Verification::Full,
        _ => Verification::Authority,
    };
    let identity = info.get("sslcert").map(Path::new).zip(info.get("sslkey").map(Path::new));
    let secured =
        ClientTls { verification, roots: roots_file, identity }.connect(host, socket).await;
    let (stream, end_point) = secured.map_err(|error| Error::new("08001", error.to_string()))?;
    Ok((Box::new(stream), end_point))
}

async fn authenticate(
    client: &mut Client,
    info: &ConnInfo,
    end_point: Option<Vec<u8>>,
) -> Result<()> {
    let password = || {
        let missing = || {
            Error::new(
                "28P01",
                "the server asks for a password, and the connection string has none",
            )
        };
        info.get("password").map(str::as_bytes).ok_or_else(missing)
    };
    let (method, data) = request(client).await?;
    let end_point = end_point.filter(|_| info.get("channel_binding") != Some("disable"));
    let offers_binding = method == SASL
        && data.split(|byte| *byte == 0).any(|name| name == SCRAM_SHA_256_PLUS.as_bytes());
    if info.get("channel_binding") == Some("require") && !(offers_binding && end_point.is_some()) {
        return Err(Error::new(
            "28000",
            "channel binding is required, and the server does not offer it",
        ));
    }
    match method {
        OK if info.requires_password => {
            return Err(Error::new(
                "2F003",
                "password is required, and the server has not asked for it",
            ));
        }
        OK => return Ok(()),
        CLEARTEXT => {
            let password = password()?;
            client.send(|out| frontend::password_message(password, out)).await?;
        }
        MD5 => {
            let user = info.get("user").unwrap_or_default();
            let hash = md5_hash(user.as_bytes(), password()?, Reader(data).u32()?.to_be_bytes());
            client.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
        }
        SASL => {
            let (mechanism, binding) = match end_point {
                Some(hash) if offers_binding => {
                    (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
                }
                Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
                None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
            };
            let mut scram = ScramSha256::new(password()?, binding);
            client
                .send(|out| frontend::sasl_initial_response(mechanism, scram.message(), out))
                .await?;
            scram.update(&request(client).await?.1)?;
            client.send(|out| frontend::sasl_response(scram.message(), out)).await?;
            scram.finish(&request(client).await?.1)?;
        }
        other => {
            return Err(Error::new(
                "0A000",
                format!("authentication method {other} is not supported"),
            ));
        }
    }
    match request(client).await? {
        (OK, _) => Ok(()),
        _ => Err(unexpected(b'R')),
    }
}

async fn request(client: &mut Client) -> Result<(u32, Bytes)> {
    match client.receive().await? {
        (b'R', body) => {
            let mut input = Reader(body);
            Ok((input.u32()?, input.0))
        }
        (b'E', body) => Err(server_error(body)),
        (tag, _) => Err(unexpected(tag)),
    }
}
