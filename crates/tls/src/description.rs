//! What a connection has negotiated, in OpenSSL's words.

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{CommonState, ProtocolVersion};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::name::Name;

/// The protocol's version, the cipher suite, and the bits of its key. `None` before the handshake is complete.
pub fn negotiated(connection: &CommonState) -> Option<(&'static str, String, i32)> {
    let suite = connection.negotiated_cipher_suite()?.suite().as_str()?;
    let bits = if suite.contains("AES_128") { 128 } else { 256 };
    if connection.protocol_version()? == ProtocolVersion::TLSv1_3 {
        return Some(("TLSv1.3", suite.replacen("TLS13", "TLS", 1), bits));
    }
    let name = suite
        .trim_start_matches("TLS_")
        .replace("WITH_", "")
        .replace("AES_", "AES")
        .replace("POLY1305_SHA256", "POLY1305");
    Some(("TLSv1.2", name.replace('_', "-"), bits))
}

/// The subject, the serial number in hexadecimal after `0x`, and the issuer.
pub fn identity(certificate: &CertificateDer<'_>) -> Option<[String; 3]> {
    let certificate = Certificate::from_der(certificate).ok()?;
    let own = certificate.tbs_certificate();
    let path =
        |name: &Name| name.iter_rdn().fold(String::new(), |path, part| format!("{path}/{part}"));
    let serial = own.serial_number().to_string().replace(':', "");
    Some([path(own.subject()), format!("0x{serial}"), path(own.issuer())])
}
