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

    /// Makes `NAME.crt` and `NAME.key`, for 127.0.0.1 and `NAME.invalid`.
    pub fn issue(&self, name: &str) {
        self.openssl(&format!(
            "-subj /CN={name} -CA ca.crt -CAkey ca.key -keyout {name}.key -out {name}.crt \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,DNS:{name}.invalid \
             -addext extendedKeyUsage=serverAuth,clientAuth"
        ));
    }

    /// Makes `NAME-expired.crt` of `NAME.crt`.
    pub fn expire(&self, name: &str) {
        self.run(&format!("x509 -in {name}.crt -key {name}.key -out self-signed.crt"));
        self.run(&format!(
            "x509 -in self-signed.crt -CA ca.crt -CAkey ca.key -days -1 -out {name}-expired.crt"
        ));
    }

    /// Returns a revocation list with `NAME.crt`, in PEM.
    pub fn revoke(&self, name: &str) -> String {
        let config = "[own]\ndatabase=index\ncrlnumber=number\ncertificate=ca.crt\nprivate_key=ca.key\ndefault_md=sha256";
        for (file, text) in [("config", config), ("index", ""), ("number", "01")] {
            std::fs::write(self.path(file), text).expect("the directory is writable");
        }
        self.run(&format!("ca -config config -name own -revoke {name}.crt"));
        self.run("ca -config config -name own -gencrl -crldays 2")
    }
    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }

    fn openssl(&self, arguments: &str) {
        self.run(&format!("{NEW_CERTIFICATE} {arguments}"));
    }

    /// Runs openssl in the authority's directory.
    pub fn run(&self, arguments: &str) -> String {
        output_of(Command::new("openssl").args(arguments.split(' ')).current_dir(&self.0))
            .expect("openssl succeeds")
    }
}
