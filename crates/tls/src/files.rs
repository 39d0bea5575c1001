//! Certificates and keys in PEM files.

use crate::x509::{RevocationList, signature};
use crate::{Result, error, file_error, provider};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls::sign::CertifiedKey;

const FILE_BYTES_MAX: u64 = 16 << 20;

/// A certificate with its private key.
pub(crate) struct Certified {
    /// The certificate first, then those of intermediate authorities.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

impl Certified {
    pub fn read(certificate: &Path, key: &Path) -> Result<Self> {
        Self::read_with_password(certificate, key, None)
    }

    pub fn read_with_password(
        certificate: &Path,
        key: &Path,
        password: Option<&str>,
    ) -> Result<Self> {
        Ok(Self { chain: read_certificates(certificate)?, key: read_key(key, password)? })
    }

    /// Checks that the key is the certificate's. rustls's own check refuses version 1.
    pub fn into_signer(self) -> Result<Arc<CertifiedKey>> {
        let key = provider().key_provider.load_private_key(self.key).map_err(error)?;
        let certified = self.chain.first().map(|own| signature::encoded_key_of(own));
        if key.public_key() != certified.transpose().map_err(error)? {
            return Err(error("the private key does not belong to the certificate"));
        }
        Ok(Arc::new(CertifiedKey::new(self.chain, key)))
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

pub(crate) fn read_revocation_lists(path: &Path) -> Result<Vec<RevocationList>> {
    CertificateRevocationListDer::pem_slice_iter(read_text(path)?.as_bytes())
        .map(|der| RevocationList::parse(&der.map_err(|cause| file_error(path, cause))?))
        .collect()
}

/// `openssl rehash` names them `HASH.r0`, `HASH.r1` and so on.
pub(crate) fn revocation_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let paths: io::Result<Vec<_>> = fs::read_dir(directory)
        .and_then(|all| all.map(|entry| entry.map(|own| own.path())).collect());
    let number = |path: &Path| path.extension()?.to_str()?.strip_prefix('r')?.parse::<u32>().ok();
    let mut paths = paths.map_err(|cause| file_error(directory, cause))?;
    paths.retain(|path| number(path).is_some());
    Ok(paths)
}

pub(crate) fn has_key(path: &Path) -> bool {
    read_text(path).is_ok_and(|text| text.contains("PRIVATE KEY-----"))
}

/// In PEM or DER. An encrypted key must be PKCS #8 in PEM.
fn read_key(path: &Path, password: Option<&str>) -> Result<PrivateKeyDer<'static>> {
    let text = read_text(path)?;
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(file_error(path, "convert this encrypted key with `openssl pkcs8 -topk8`"));
    }
    if !text.contains("-----BEGIN") {
        return PrivateKeyDer::try_from(read(path)?).map_err(|cause| file_error(path, cause));
    }
    let sections = pem::parse_many(&text).unwrap_or_default();
    let Some(encrypted) = sections.iter().find(|own| own.tag() == "ENCRYPTED PRIVATE KEY") else {
        return PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|cause| file_error(path, cause));
    };
    let password = password.ok_or_else(|| file_error(path, "the key needs a password"))?;
    let key = EncryptedPrivateKeyInfoRef::try_from(encrypted.contents())
        .and_then(|key| key.decrypt(password))
        .map_err(|cause| file_error(path, format_args!("cannot decrypt the key: {cause}")))?;
    Ok(PrivateKeyDer::Pkcs8(key.as_bytes().to_vec().into()))
}

fn read_text(path: &Path) -> Result<String> {
    Ok(String::from_utf8_lossy(&read(path)?).trim_start_matches('\u{feff}').to_owned())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|cause| file_error(path, cause))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(file_error(path, "it is larger than 16 MB"));
    }
    Ok(bytes)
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
