//! Certificates and keys in PEM files.

use crate::{Result, error, file_error};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// A certificate with its private key.
pub(crate) struct Certified {
    /// The certificate first, then those of intermediate authorities.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

impl Certified {
    pub fn read(certificate: &Path, key: &Path) -> Result<Self> {
        let chain = read_certificates(certificate)?;
        let key = PrivateKeyDer::from_pem_slice(read_text(key)?.as_bytes())
            .map_err(|cause| file_error(key, cause))?;
        Ok(Self { chain, key })
    }

    /// A self-signed certificate for loopback. It is made once and kept in `directory` as `sql.crt` and `sql.key`.
    pub fn self_signed(directory: &Path) -> Result<Self> {
        let (certificate, key) = (directory.join("sql.crt"), directory.join("sql.key"));
        if !certificate.exists() || !key.exists() {
            let names = ["localhost", "127.0.0.1", "::1"].map(str::to_owned);
            let made = rcgen::generate_simple_self_signed(names).map_err(error)?;
            write_whole(&key, &made.signing_key.serialize_pem(), 0o600)
                .map_err(|cause| file_error(&key, cause))?;
            write_whole(&certificate, &made.cert.pem(), 0o644)
                .map_err(|cause| file_error(&certificate, cause))?;
        }
        Self::read(&certificate, &key)
    }
}

/// At least one.
pub(crate) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let text = read_text(path)?;
    match CertificateDer::pem_slice_iter(text.as_bytes())
        .collect::<std::result::Result<Vec<_>, _>>()
    {
        Ok(all) if all.is_empty() => Err(file_error(path, "it holds no certificate")),
        Ok(all) => Ok(all),
        Err(cause) => Err(file_error(path, cause)),
    }
}

fn read_text(path: &Path) -> Result<String> {
    let bytes = fs::read(path).map_err(|cause| file_error(path, cause))?;
    Ok(String::from_utf8_lossy(&bytes).trim_start_matches('\u{feff}').to_owned())
}

/// The file appears whole or not at all.
fn write_whole(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let partial = path.with_extension("partial");
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file =
        fs::OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&partial)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&partial, path)
}
