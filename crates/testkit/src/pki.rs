//! A certificate authority as an operator would make it, with openssl.

use crate::client::output_of;
use std::process::Command;
use tempfile::TempDir;

const NEW_CERTIFICATE: &str = "req -x509 -newkey rsa:2048 -nodes -days 2";

const CA_CONFIG: &str = "[own]
certificate = ca.crt
private_key = ca.key
database = index
serial = number
crlnumber = number
new_certs_dir = .
default_md = sha256
copy_extensions = copy
policy = names
[unnumbered]
database = index
default_md = sha256
[names]
commonName = supplied";

/// The start and the end of a validity.
pub type Period = [&'static str; 2];
pub const PAST: Period = ["20200101000000Z", "20200102000000Z"];
pub const CURRENT: Period = ["20210101000000Z", "21000101000000Z"];
pub const FUTURE: Period = ["21000101000000Z", "21000102000000Z"];

pub const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE";
pub const PEER: &str = "basicConstraints=CA:FALSE";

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

    /// Makes `NAME-expired.crt` for `NAME.key`.
    pub fn expire(&self, name: &str) {
        self.run(&format!("req -new -key {name}.key -subj /CN={name} -addext basicConstraints=CA:FALSE -out request"));
        self.run_ca(&format!("-batch -notext -in request -startdate 200101000000Z -enddate 200102000000Z -out {name}-expired.crt"));
    }

    /// Returns a revocation list with only `NAME.crt`, in PEM.
    pub fn revoke(&self, name: &str) -> String {
        self.run_ca(&format!("-revoke {name}.crt"));
        self.run("ca -config config -name own -gencrl -crldays 2")
    }

    /// Makes `NAME.crt`, and `NAME.key` if it is missing. `extensions` are lines of openssl's configuration.
    /// Without any, the certificate is of version 1.
    pub fn certify(&self, name: &str, issuer: &str, [start, end]: Period, extensions: &str) {
        if !self.0.path().join(format!("{name}.csr")).exists() {
            self.run(&format!("req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key -out {name}.csr"));
        }
        std::fs::write(self.path("extensions"), extensions).expect("the directory is writable");
        let extended = if extensions.is_empty() { "" } else { " -extfile extensions" };
        let signer = if name == issuer { "-selfsign" } else { &format!("-cert {issuer}.crt") };
        self.run_ca(&format!(
            "-batch -notext -rand_serial {signer} -keyfile {issuer}.key -in {name}.csr -out {name}.crt \
             -startdate {start} -enddate {end}{extended}"
        ));
    }

    /// In PEM, and of version 1.
    pub fn revocation_list(
        &self,
        issuer: &str,
        [start, end]: Period,
        revoked: Option<&str>,
    ) -> String {
        let signer = format!("-cert {issuer}.crt -keyfile {issuer}.key");
        self.run_ca(&revoked.map_or(signer.clone(), |name| format!("{signer} -revoke {name}.crt")));
        self.run(&format!("ca -config config -name unnumbered {signer} -gencrl -crl_lastupdate {start} -crl_nextupdate {end}")) + "\n"
    }

    /// The text of the files, whose names have blanks between them.
    pub fn read(&self, files: &str) -> String {
        let read = |file| std::fs::read_to_string(self.path(file)).expect("the file was made");
        files.split_whitespace().map(read).collect()
    }

    /// With an empty database.
    fn run_ca(&self, arguments: &str) {
        for (file, text) in [("config", CA_CONFIG), ("index", ""), ("number", "01\n")] {
            std::fs::write(self.path(file), text).expect("the directory is writable");
        }
        self.run(&format!("ca -config config -name own {arguments}"));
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
