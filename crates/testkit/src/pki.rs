//! A certificate authority as an operator would make it, with openssl.

use crate::client::output_of;
use std::process::Command;
use tempfile::TempDir;

const NEW_CERTIFICATE: &str = "req -x509 -newkey rsa:2048 -nodes -days 2";

pub struct Pki(TempDir);

impl Pki {
    /// Its certificate is `ca.crt`.
    pub fn create() -> Self {
        let pki = Self(tempfile::tempdir().expect("a temporary directory"));
        pki.openssl("-subj /CN=authority -keyout ca.key -out ca.crt");
        pki
    }

    /// Makes `NAME.crt` and `NAME.key`, for 127.0.0.1.
    pub fn issue(&self, name: &str) {
        self.openssl(&format!(
            "-subj /CN={name} -CA ca.crt -CAkey ca.key -keyout {name}.key -out {name}.crt \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1 \
             -addext extendedKeyUsage=serverAuth,clientAuth"
        ));
    }

    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    fn openssl(&self, arguments: &str) {
        let mut openssl = Command::new("openssl");
        openssl.args(NEW_CERTIFICATE.split(' ')).args(arguments.split(' ')).current_dir(&self.0);
        output_of(&mut openssl).expect("openssl makes the certificate");
    }
}
