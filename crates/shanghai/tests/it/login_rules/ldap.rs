use super::*;
use std::process::Child;
use std::time::{Duration, Instant};
use testkit::node_process::free_ports;

/// As Active Directory does, it accepts a name with an empty password.
const CONFIG: &str = "include /etc/ldap/schema/core.schema
allow bind_anon_dn
TLSCertificateFile directory.crt
TLSCertificateKeyFile directory.key
database ldif
suffix o=corp
directory .
access to * by users read by * auth
";

struct Directory {
    process: Child,
    /// Without and with TLS.
    ports: [u16; 2],
}

impl Directory {
    fn start(pki: &Pki) -> Self {
        pki.issue("directory");
        let people = ["ann", "eve", "reader"].map(|name| format!("\ndn: cn={name},o=corp\nobjectClass: person\nsn: {name}\nuserPassword: {name}-Kq7\n"));
        fs::write(
            pki.path("entries"),
            format!("dn: o=corp\nobjectClass: organization\n{}", people.concat()),
        )
        .unwrap();
        fs::write(pki.path("slapd.conf"), CONFIG).unwrap();
        output_of(
            Command::new("/usr/sbin/slapadd")
                .args(["-f", "slapd.conf", "-l", "entries"])
                .current_dir(pki.path("")),
        )
        .unwrap();
        let ports @ [plain, secure] = free_ports();
        let urls = format!("ldap://127.0.0.1:{plain} ldaps://127.0.0.1:{secure}");
        let process = Command::new("/usr/sbin/slapd")
            .args(["-d0", "-f", "slapd.conf", "-h", &urls])
            .current_dir(pki.path(""))
            .spawn()
            .unwrap();
        let (directory, began) = (Self { process, ports }, Instant::now());
        while std::net::TcpStream::connect(("127.0.0.1", secure)).is_err() {
            assert!(began.elapsed() < Duration::from_secs(30), "slapd does not start");
            std::thread::sleep(Duration::from_millis(50));
        }
        directory
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[test]
fn a_directory_checks_the_password() {
    let (pki, mut node) = (Pki::create(), NodeProcess::new(binary(), Vec::new(), &[]));
    let directory = Directory::start(&pki);
    node.start_with(&["env", &format!("SSL_CERT_FILE={}", pki.path("ca.crt"))], &[]);
    node.wait_ready();
    psql(&node.server(), "CREATE USER ann PASSWORD 'stored'; CREATE USER \"an*\"");
    fs::write(pki.path("password"), "reader-Kq7\r\n").unwrap();
    let [plain, secure] = directory.ports;
    let affixes = "ldapprefix=cn= ldapsuffix=\",o=corp\"";
    let search = format!(
        "ldapbasedn=o=corp ldapsearchattribute=sn ldapbinddn=\"cn=reader,o=corp\" ldapbindpasswdfile={}",
        pki.path("password")
    );
    let mut anns = "a=b".to_owned();
    for options in [
        format!("ldapport={plain} {affixes}"),
        format!("ldapport={plain} ldaptls=1 {search}"),
        format!("ldapport={secure} ldapscheme=ldaps {affixes}"),
    ] {
        // The first server is down.
        set_rules(
            &node,
            &format!("host all all all ldap ldapserver=\"127.0.0.2 127.0.0.1\" {options}"),
        );
        assert_eq!(
            log_in(&node, "user=ann password=ann-Kq7"),
            Ok("ldap:cn=ann,o=corp".to_owned()),
            "{}",
            node.log_tail()
        );
        assert_refused(log_in(&node, "user=ann password=stored"), "authentication failed");
        assert_refused(log_in(&node, "user=an* password=ann-Kq7"), "authentication failed");
        assert_refused(log_in(&node, "user=eve password=eve-Kq7"), "authentication failed");
        assert_eq!((status(&node, &anns), cookie(&node, "ann", "")), (401, None));
        anns = cookie(&node, "ann", "ann-Kq7").unwrap();
        assert_eq!(status(&node, &anns), 200);
    }
    // The certificate lacks that name.
    set_rules(
        &node,
        &format!("host all all all ldap ldapserver=localhost ldapport={plain} ldaptls=1 {affixes}"),
    );
    assert_refused(log_in(&node, "user=ann password=ann-Kq7"), "authentication failed");
    assert!(!node.log().contains("-Kq7"));
}
