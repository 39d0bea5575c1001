//! Negotiates TLS on a new socket, by the `ssl` options of the connection string.

use crate::conninfo::Host;
use crate::login::Failure;
use crate::{ConnInfo, Error, Socket};
use bytes::BytesMut;
use postgres_protocol::message::frontend;
use std::path::Path;
use tls::{ClientTls, ConnectError, Handshake, Verification};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The handshake is `None` if the server has no TLS and `sslmode` allows that.
pub(crate) async fn negotiate(
    mut socket: Box<dyn Socket>,
    info: &ConnInfo,
    host: Host<'_>,
) -> Result<(Box<dyn Socket>, Option<Handshake>), Failure> {
    let error = |message: &str| Error::new("08001", message);
    let is_direct = info.get("sslnegotiation") == Some("direct");
    if !is_direct {
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        socket.write_all(&request).await?;
        match socket.read_u8().await? {
            b'S' => {}
            b'N' if !info.requires_tls() => return Ok((socket, None)),
            _ => return Err(error("the server does not offer TLS").into()),
        }
    }
    let options = options(info);
    if options.verification == Verification::Full && !host.is_named {
        return Err(error("hostaddr needs a host to verify the certificate against").into());
    }
    let (stream, handshake) =
        options.connect(host.name, socket).await.map_err(|cause| match cause {
            ConnectError::Refused(cause) => Failure::Refused(error(&cause.to_string())),
            ConnectError::Unusable(cause) => Failure::Final(error(&cause.to_string())),
        })?;
    if is_direct && !handshake.has_protocol {
        return Err(error("the server has accepted direct TLS without ALPN").into());
    }
    Ok((Box::new(stream), Some(handshake)))
}

fn options(info: &ConnInfo) -> ClientTls<'_> {
    let verification = match (info.ssl_mode(), info.get("sslrootcert")) {
        ("allow" | "prefer" | "require", None)
            if info.get("sslcrl").or(info.get("sslcrldir")).is_none() =>
        {
            Verification::None
        }
        // Anyone can get a certificate from a public authority, so there the name must match too.
        ("verify-full", _) | (_, None | Some("system")) => Verification::Full,
        _ => Verification::Authority,
    };
    let file = |name| info.file(name).map(Path::new);
    let certificate = file("sslcert").filter(|_| info.get("sslcertmode") != Some("disable"));
    ClientTls {
        verification,
        roots: file("sslrootcert"),
        revocation_file: file("sslcrl"),
        revocation_directory: file("sslcrldir"),
        identity: certificate.map(|own| (own, file("sslkey").unwrap_or(own))),
        key_password: info.get("sslpassword"),
        sends_host_name: info.get("sslsni").is_none_or(|flag| flag.starts_with('1')),
        allows_tls12: info.tls_versions().contains(&2),
        allows_tls13: info.tls_versions().contains(&3),
    }
}
